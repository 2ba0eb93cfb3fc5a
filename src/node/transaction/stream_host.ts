/**
 * What the streams of libSQL clients need from a node: interactive transactions (F2), and a way to
 * the node that holds a stream. src/http/hrana keeps the streams themselves.
 */
import { assertDefined } from "../../base/assert.ts";
import { notLeader, OperatingError } from "../../base/errors.ts";
import { nodeId } from "../../base/ids.ts";
import { FEATURE_LEVEL_CONNECTIONS } from "../../command/feature_level.ts";
import type { DatabaseResponse, StreamCall } from "../../command/request.ts";
import type { Entropy } from "../../os/entropy.ts";
import { NO_NODE } from "../../raft/types.ts";
import type { Forwarding } from "../forwarding/forwarding.ts";
import { ELECTION_TIMEOUT_MS } from "../limits.ts";
import type { Node } from "../node.ts";
import type { QueryPort } from "../ports.ts";
import {
  InteractiveTransaction,
  type InteractiveTransactionOptions,
} from "./interactive_transaction.ts";
import { RELAY_LEASE_ENDED_MS, type RelayLeases } from "./relay_leases.ts";
import type { Transaction } from "./transaction.ts";
import { LOCK_WAIT_MS_MAX } from "./write_lock.ts";

/** How long a client waits while this node finds out whether its lost transaction is over. */
const PROOF_MS_MAX = RELAY_LEASE_ENDED_MS;
const PROOF_POLL_MS = 50;

/** How long this node keeps trying to tell a lost node about an abandoned stream, and how often. */
const REVOKE_MS_MAX = 30_000;
const REVOKE_RETRY_MS = 200;

type Serve = (call: StreamCall, from: number) => Promise<string>;

export interface StreamHostOptions
  extends Pick<InteractiveTransactionOptions, "catchUp" | "propose"> {
  /** @throws {OperatingError} `not_ready` during startup. */
  readonly opened: () => {
    readonly node: Node;
    readonly stateMachine: QueryPort;
    readonly forwarding?: Forwarding | undefined;
  };
}

/** One per process. Its members throw `not_ready` during startup. */
export class StreamHost {
  readonly #options: StreamHostOptions;
  #serve: Serve | undefined;
  #lastId = 0;

  constructor(options: StreamHostOptions) {
    this.#options = options;
  }

  get nodeId(): number {
    return this.#options.opened().node.id;
  }

  get clusterId(): Uint8Array {
    return this.#options.opened().node.clusterId;
  }

  get hasConnections(): boolean {
    return this.#options.opened().node.featureLevel >= FEATURE_LEVEL_CONNECTIONS;
  }

  get hostsTransactions(): boolean {
    return this.#options.opened().node.isLeader || !this.hasConnections;
  }

  get relayLeases(): RelayLeases {
    return this.#options.opened().node.relayLeases;
  }

  begin(options: {
    readonly beginsItself: boolean;
    readonly sizeBytesMax: number;
    readonly entropy: Entropy;
  }): Transaction {
    const { opened, catchUp, propose } = this.#options;
    const { node, stateMachine } = opened();
    return new InteractiveTransaction({
      ...{ ...options, node, stateMachine, catchUp, propose },
      clock: node.clock,
      id: ++this.#lastId,
      usesLock: this.hasConnections,
    });
  }

  onCall(serve: Serve): void {
    this.#serve = serve;
  }

  /** Serves a call from another node. */
  serve(call: StreamCall, from: number): Promise<string> {
    return assertDefined(this.#serve, "StreamHost: the HTTP API has not started")(call, from);
  }

  async callLeader(
    call: StreamCall,
    onAttempt: (leader: number) => void,
  ): Promise<string | undefined> {
    const options = { timeoutMs: this.#callMsMax, onAttempt };
    const response = await this.#forwarding.streamToLeader(call, options);
    return response && await textOf(response);
  }

  async callNode(id: number, call: StreamCall): Promise<string> {
    return await textOf(await this.#forwarding.stream(nodeId(id), call, this.#callMsMax));
  }

  async revoke(id: number, call: StreamCall): Promise<boolean> {
    const { clock } = this.#options.opened().node;
    for (const untilMs = clock.monotonicMs() + REVOKE_MS_MAX; clock.monotonicMs() < untilMs;) {
      if (await succeeds(this.callNode(id, call))) return true;
      await clock.sleep(REVOKE_RETRY_MS);
    }
    return false;
  }

  async isOver(id: number, { revoked, isRelay }: {
    readonly revoked: Promise<boolean>;
    readonly isRelay: boolean;
  }): Promise<boolean> {
    const { node } = this.#options.opened();
    const { clock } = node;
    for (const untilMs = clock.monotonicMs() + PROOF_MS_MAX; clock.monotonicMs() < untilMs;) {
      if (isRelay && (node.leaderContactAgeMs ?? 0) >= RELAY_LEASE_ENDED_MS) return true;
      // A transaction does not outlive its node's leadership. This node's idea of the leader may be
      // outdated, so a majority must confirm it.
      const { leaderId } = node;
      const isReplaced = leaderId !== id && leaderId !== NO_NODE &&
        await succeeds(node.confirmRead(ELECTION_TIMEOUT_MS)) && node.leaderId === leaderId;
      if (isReplaced || await Promise.race([revoked, clock.sleep(PROOF_POLL_MS)])) return true;
    }
    return false;
  }

  get #forwarding(): Forwarding {
    const { forwarding } = this.#options.opened();
    if (forwarding === undefined) throw notLeader();
    return forwarding;
  }

  /** A call may wait for the lock, run for the time limit of a write, and commit within another. */
  get #callMsMax(): number {
    return LOCK_WAIT_MS_MAX + 2 * this.#options.opened().node.maxWriteMs;
  }
}

async function textOf({ results }: DatabaseResponse): Promise<string> {
  if (typeof results === "string") return results;
  try {
    return await new Response(results).text();
  } catch (error) {
    if (!(error instanceof OperatingError)) throw error;
    throw new OperatingError("outcome_unknown", error.message, { cause: error });
  }
}

async function succeeds(call: Promise<unknown>): Promise<boolean> {
  try {
    await call;
    return true;
  } catch (error) {
    if (!(error instanceof OperatingError)) throw error;
    return false;
  }
}
