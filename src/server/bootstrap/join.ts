/**
 * How an empty node joins an existing cluster (`--join`). It tries every discovered address, in
 * rounds, until it receives its node id and the cluster's initial state. Repeating the request is
 * harmless, because the node's incarnation is stored before the first one
 * (data_directory/data_directory.ts). The leader's side is in node/upkeep/membership/membership.ts.
 */
import { FatalError, OperatingError } from "../../base/errors/errors.ts";
import { NO_EXTENSIONS } from "../../command/extension_list.ts";
import { decodeGenesis } from "../../command/genesis.ts";
import type { Config } from "../../config/config.ts";
import type { Clock } from "../../base/os/clock.ts";
import type { Logger } from "../../base/telemetry/logger.ts";
import type { JoinRequest, JoinResponse } from "../../transport/rpc/peer_calls.ts";
import type { Initialization } from "../../data_directory/data_directory.ts";
import type { Discovery } from "../../services/discovery/discovery.ts";
import { isOpenByDefault } from "../access/access_control.ts";
import type { PeerPort } from "../network/peer_port.ts";

/**
 * How long, and at what interval, one address is retried within a round after transient errors. An
 * address that times out uses this up with its first request, so it delays the others no further.
 */
const RETRY_MS_MAX = 3_000;
const RETRY_PAUSE_MS = 100;

export interface JoinOptions {
  readonly config: Config;
  readonly port: PeerPort;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly stop: AbortSignal;
  /** Provides the addresses to try. */
  readonly others: Pick<Discovery, "find">;
  /** The maximum number of rounds. */
  readonly attemptsMax: number;
}

export function joinRequest(
  port: Pick<PeerPort, "identity" | "credentials">,
  config: Config,
): JoinRequest {
  const { name, incarnation, raftAddress, apiUrl, build } = port.identity;
  const { featureLevel, extensions = NO_EXTENSIONS } = port.identity;
  return {
    kind: "join",
    name,
    incarnation,
    raftAddress,
    apiUrl,
    isReadOnly: config.cluster.isReadOnly,
    build,
    featureLevel,
    extensions,
    isOpenByDefault: isOpenByDefault(config),
    credentials: port.credentials,
  };
}

/**
 * @throws {FatalError} (1) with the last error if no member admits this node within `attemptsMax`
 * rounds, or immediately if the rejection is permanent.
 */
export async function joinCluster(options: JoinOptions): Promise<Initialization> {
  const { config, clock, stop, attemptsMax } = options;
  let last = "";
  for (let round = 1; round <= attemptsMax && !stop.aborted; round++) {
    const outcome = await askAll(options, round);
    if (typeof outcome !== "string") return initializationFrom(outcome);
    last = outcome;
    if (round < attemptsMax) await clock.sleep(config.cluster.joinIntervalMs);
  }
  throw new FatalError(1, `Cannot join a cluster after ${attemptsMax} rounds: ${last}`);
}

/**
 * Runs one round.
 * @returns the response, or the last error, which is logged.
 * @throws {FatalError}
 */
async function askAll(options: JoinOptions, round: number): Promise<JoinResponse | string> {
  const { others, logger } = options;
  let last = "no node responded";
  try {
    for (const address of await others.find()) {
      const outcome = await ask(options, address);
      if (typeof outcome !== "string") return outcome;
      last = `${address}: ${outcome}`;
      logger.warn("Cannot join yet", { address, round, reason: outcome });
    }
  } catch (error) {
    // The address lookup failed.
    if (!(error instanceof OperatingError)) throw error;
    last = error.message;
    logger.warn("Cannot join yet", { round, reason: last });
  }
  return last;
}

/** @returns the response, or the last transient error. @throws {FatalError} */
async function ask(
  { config, port, clock, stop }: JoinOptions,
  address: string,
): Promise<JoinResponse | string> {
  const request = joinRequest(port, config);
  const timeoutMs = config.cluster.connectTimeoutMs;
  const untilMs = clock.monotonicMs() + RETRY_MS_MAX;
  let reason = "";
  do {
    if (reason !== "") await clock.sleep(RETRY_PAUSE_MS);
    try {
      return await port.call<"join">(address, request, { timeoutMs, signal: stop });
    } catch (error) {
      if (!(error instanceof OperatingError)) throw error;
      assertNoHttp(address, error);
      if (error.code === "conflict" || error.code === "unauthorized") {
        throw new FatalError(1, error.message, { cause: error });
      }
      reason = error.message;
    }
  } while (clock.monotonicMs() < untilMs && !stop.aborted);
  return reason;
}

/** @throws {FatalError} (2) if an HTTP server responded: most likely a node's API address. */
export function assertNoHttp(address: string, { message }: OperatingError): void {
  if (!message.includes("Received HTTP status code")) return;
  throw new FatalError(
    2,
    `Cannot join: join address ${address} appears to be serving HTTP when it should be Raft`,
  );
}

/** Decodes a new member's initial state from the join response. @throws {FatalError} (1) */
export function initializationFrom(
  { clusterId, nodeId, genesis: bytes }: JoinResponse,
): Initialization {
  const genesis = decodeGenesis(bytes);
  if (genesis === undefined) {
    throw new FatalError(
      1,
      "Cannot join: this version cannot read the cluster's initial state",
    );
  }
  return { clusterId, nodeId, genesis, isAlone: false };
}
