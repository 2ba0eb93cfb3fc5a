/**
 * What the streams of libSQL clients need from a node: interactive transactions (F2), and a way to
 * the node that holds a stream. src/http/hrana keeps the streams themselves.
 */
import { assertDefined } from "../../base/assert.ts";
import { isCode, notLeader, OperatingError } from "../../base/errors.ts";
import { nodeId } from "../../base/ids.ts";
import { FEATURE_LEVEL_CONNECTIONS } from "../../command/feature_level.ts";
import type { StreamCall } from "../../command/request.ts";
import type { Entropy } from "../../os/entropy.ts";
import { NO_NODE } from "../../raft/types.ts";
import { FORWARD_RETRY_MS, type Forwarding } from "../forwarding/forwarding.ts";
import { LEADER_WAIT_MS_MAX } from "../limits.ts";
import type { Node } from "../node.ts";
import type { QueryPort } from "../ports.ts";
import {
  InteractiveTransaction,
  type InteractiveTransactionOptions,
} from "./interactive_transaction.ts";
import type { Transaction } from "./transaction.ts";
import { LOCK_WAIT_MS_MAX } from "./write_lock.ts";

/** How long a call keeps looking for a leader that it can reach. */
const LEADER_SEARCH_MS_MAX = 2 * LEADER_WAIT_MS_MAX;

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
  #serve: ((call: StreamCall) => Promise<string>) | undefined;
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

  onCall(serve: (call: StreamCall) => Promise<string>): void {
    this.#serve = serve;
  }

  /** Serves a call from another node. */
  serve(call: StreamCall): Promise<string> {
    return assertDefined(this.#serve, "StreamHost: the HTTP API has not started")(call);
  }

  async callLeader(call: StreamCall): Promise<string | undefined> {
    const { node } = this.#options.opened();
    const { clock } = node;
    const untilMs = clock.monotonicMs() + LEADER_SEARCH_MS_MAX;
    while (clock.monotonicMs() < untilMs) {
      const leader = await node.leaderWaiters.untilKnown(LEADER_WAIT_MS_MAX);
      if (node.isLeader) return undefined;
      if (leader === NO_NODE) break;
      try {
        return await this.callNode(leader, call);
      } catch (error) {
        if (!isCode(error, "not_leader")) throw error;
      }
      await node.leaderWaiters.untilOther(leader, FORWARD_RETRY_MS);
    }
    throw notLeader();
  }

  async callNode(id: number, call: StreamCall): Promise<string> {
    const { node, forwarding } = this.#options.opened();
    if (forwarding === undefined) throw notLeader();
    // It may wait for the lock, run for the time limit of a write, and then commit within another.
    const timeoutMs = LOCK_WAIT_MS_MAX + 2 * node.maxWriteMs;
    const { results } = await forwarding.stream(nodeId(id), call, timeoutMs);
    if (typeof results === "string") return results;
    try {
      return await new Response(results).text();
    } catch (error) {
      if (!(error instanceof OperatingError)) throw error;
      throw new OperatingError("outcome_unknown", error.message, { cause: error });
    }
  }
}
