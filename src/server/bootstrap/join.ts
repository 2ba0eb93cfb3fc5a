/**
 * How an empty node becomes a member of a cluster that exists (`--join`): it asks at all addresses of others,
 * round after round, and is told its number and how the cluster began. What is repeated changes nothing,
 * since its incarnation is kept from before the first question (data_directory/data_directory.ts).
 * Not here: what the leader makes of it (node/membership/membership.ts).
 */
import { FatalError, OperatingError } from "../../base/errors.ts";
import { NO_EXTENSIONS } from "../../command/extension_list.ts";
import { decodeGenesis } from "../../command/genesis.ts";
import type { Config } from "../../config/config.ts";
import type { Clock } from "../../os/clock.ts";
import type { Logger } from "../../telemetry/logger.ts";
import type { JoinAnswer, JoinRequest } from "../../transport/rpc/peer_calls.ts";
import type { Birth } from "../data_directory/data_directory.ts";
import type { Discovery } from "../../discovery/discovery.ts";
import type { PeerPort } from "../peer_port.ts";

/**
 * How long an address is asked again within a round while it only says "not yet", and how far apart. One that is silent
 * has used that up with the first question: the others must not wait for it any longer.
 */
const KNOCKING_MS_MAX = 3_000;
const KNOCK_PAUSE_MS = 100;

/** What joining needs. */
export interface JoinOptions {
  readonly config: Config;
  readonly port: PeerPort;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly stop: AbortSignal;
  /** Whom to ask. */
  readonly others: Pick<Discovery, "find">;
  /** How many rounds of that. */
  readonly attemptsMax: number;
}

/** The request of this node. */
export function joinRequest(
  port: Pick<PeerPort, "identity" | "credentials">,
  config: Config,
): JoinRequest {
  const { name, incarnation, raftAddress, apiUrl, sqliteFingerprint } = port.identity;
  const { featureLevel, extensions = NO_EXTENSIONS } = port.identity;
  return {
    kind: "join",
    name,
    incarnation,
    raftAddress,
    apiUrl,
    isReadOnly: config.cluster.isReadOnly,
    sqliteFingerprint,
    featureLevel,
    extensions,
    credentials: port.credentials,
  };
}

/**
 * Joins, in so many rounds as it may take. @throws {FatalError} (1) with the last answer when nobody takes
 * this node in, at once when an answer will not change.
 */
export async function joinCluster(options: JoinOptions): Promise<Birth> {
  const { config, clock, stop, attemptsMax } = options;
  let last = "";
  for (let round = 1; round <= attemptsMax && !stop.aborted; round++) {
    const outcome = await askAll(options, round);
    if (typeof outcome !== "string") return birthOf(outcome);
    last = outcome;
    if (round < attemptsMax) await clock.sleep(config.cluster.joinIntervalMs);
  }
  throw new FatalError(1, `Cannot join a cluster after ${attemptsMax} rounds: ${last}`);
}

/** One round. @returns the answer, or why there is none yet, which is logged. @throws {FatalError} */
async function askAll(options: JoinOptions, round: number): Promise<JoinAnswer | string> {
  const { others, logger } = options;
  let last = "nobody answered";
  try {
    for (const address of await others.find()) {
      const outcome = await ask(options, address);
      if (typeof outcome !== "string") return outcome;
      last = `${address}: ${outcome}`;
      logger.warn("Cannot join yet", { address, round, reason: outcome });
    }
  } catch (error) {
    // They cannot be looked up.
    if (!(error instanceof OperatingError)) throw error;
    last = error.message;
    logger.warn("Cannot join yet", { round, reason: last });
  }
  return last;
}

/** @returns the answer, or why there is none yet. @throws {FatalError} */
async function ask(
  { config, port, clock, stop }: JoinOptions,
  address: string,
): Promise<JoinAnswer | string> {
  const request = joinRequest(port, config);
  const timeoutMs = config.cluster.connectTimeoutMs;
  const untilMs = clock.monotonicMs() + KNOCKING_MS_MAX;
  let reason = "";
  do {
    if (reason !== "") await clock.sleep(KNOCK_PAUSE_MS);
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

/** Throws when an HTTP server answered: most likely the address is that of a node's API. @throws {FatalError} (1) */
export function assertNoHttp(address: string, { message }: OperatingError): void {
  if (!message.includes("Received HTTP status code")) return;
  throw new FatalError(
    1,
    `Cannot join: join address ${address} appears to be serving HTTP when it should be Raft`,
  );
}

/** What a member is made from, as the cluster has answered. @throws {FatalError} (1) */
export function birthOf({ clusterId, nodeId, genesis: bytes }: JoinAnswer): Birth {
  const genesis = decodeGenesis(bytes);
  if (genesis === undefined) {
    throw new FatalError(
      1,
      "Cannot join: the cluster began in a way that this version cannot read",
    );
  }
  return { clusterId, nodeId, genesis, isAlone: false };
}
