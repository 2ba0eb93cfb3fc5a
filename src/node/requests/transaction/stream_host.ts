/**
 * What the streams of libSQL clients need from a node: interactive transactions (F2), and a way to
 * the node that holds a stream. src/api/hrana keeps the streams themselves.
 */
import { assertDefined } from "../../../base/errors/assert.ts";
import { failureOf, OperatingError } from "../../../base/errors/errors.ts";
import { nodeId } from "../../../base/names/ids.ts";
import type { DatabaseResponse, StreamCall } from "../../../command/request.ts";
import type { Transaction, TransactionOptions } from "../../ports/transaction.ts";
import type { Forwarding } from "../forwarding/forwarding.ts";
import { FORWARD_TIMEOUT_MS_DEFAULT } from "../../limits.ts";
import type { Node } from "../../member/node.ts";
import type { QueryPort } from "../../ports/queries.ts";
import { Contention } from "./contention.ts";
import { heals, InteractiveTransaction, type TransactionHost } from "./interactive_transaction.ts";
import type { RelayLeases } from "../../member/lock/relay_leases.ts";
import { LOCK_WAIT_MS_MAX } from "../../member/lock/write_lock.ts";

const POLL_MS = 50;

/** A leader that heals a database hands over well within this time (upkeep/healing/healer.ts). */
const HEALING_WAIT_MS_MAX = 5_000;

/** How long this node keeps trying to tell a lost node about an abandoned stream, and how often. */
const REVOKE_MS_MAX = 30_000;
const REVOKE_RETRY_MS = 200;

type Serve = (call: StreamCall, from: number) => Promise<string>;

export interface StreamHostOptions
  extends Pick<TransactionHost, "catchUp" | "untilLocalRead" | "activities" | "lookUp"> {
  /** @see StreamsPort.readsLocally */
  readonly readsLocally: (database: number | undefined) => Promise<boolean>;
  /** @throws {OperatingError} `not_ready` during startup. */
  readonly opened: () => Pick<Node, "status" | "writes" | "reads" | "members"> & {
    readonly stateMachine: QueryPort;
    readonly forwarding: Forwarding;
  };
}

/** One per process. Its members throw `not_ready` during startup. */
export class StreamHost {
  readonly #options: StreamHostOptions;
  #serve: Serve | undefined;
  #host: TransactionHost | undefined;
  #lastId = 0;

  constructor(options: StreamHostOptions) {
    this.#options = options;
  }

  get nodeId(): number {
    return this.#options.opened().status.id;
  }

  get clusterId(): Uint8Array {
    return this.#options.opened().status.clusterId;
  }

  get timeMs(): number {
    return this.#options.opened().writes.timeMs;
  }

  get leadingTerm(): number | undefined {
    const { status, reads } = this.#options.opened();
    return status.isLeader && reads.mayReadWeakly() ? status.term : undefined;
  }

  get hostsTransactions(): boolean {
    const { isLeader, hasAppliedLevel } = this.#options.opened().status;
    return isLeader && hasAppliedLevel;
  }

  get hasStopped(): boolean {
    return this.#options.opened().status.leaderWaiters.isStopping;
  }

  get hasLocalReads(): boolean {
    return this.#options.opened().reads.local !== undefined;
  }

  readsLocally(database: number | undefined): Promise<boolean> {
    return this.#options.readsLocally(database);
  }

  healing(database: number | undefined): Promise<void> | undefined {
    const { status, stateMachine: { named } } = this.#options.opened();
    const isHealing = (): boolean => status.isLeader && heals(named, database);
    if (!isHealing()) return undefined;
    const untilMs = status.clock.monotonicMs() + HEALING_WAIT_MS_MAX;
    const wait = async (): Promise<void> => {
      while (isHealing() && status.clock.monotonicMs() < untilMs) await status.clock.sleep(POLL_MS);
    };
    return wait();
  }

  get relayLeases(): RelayLeases {
    return this.#options.opened().writes.relayLeases;
  }

  newTransaction(options: TransactionOptions): Transaction {
    const { opened, catchUp, untilLocalRead, activities, lookUp } = this.#options;
    const { status, writes, reads, members, stateMachine } = opened();
    const { clock } = status;
    // A process that rejoins (M4) opens a second node.
    if (this.#host?.status !== status) this.#host = undefined;
    this.#host ??= {
      ...{ status, writes, members, stateMachine, clock, catchUp, untilLocalRead, activities },
      lookUp,
      leadingTerm: () => this.leadingTerm,
      contention: new Contention(clock),
      untilWeakRead: () =>
        reads.mayReadWeakly() ? undefined : reads.confirmWeakly(FORWARD_TIMEOUT_MS_DEFAULT),
    };
    return new InteractiveTransaction(() => ++this.#lastId, this.#host, options);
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
    const options = { timeoutMs: this.#callMsMax(call), onAttempt };
    const response = await this.#forwarding.streamToLeader(call, options);
    return response && await textOf(response);
  }

  async callNode(id: number, call: StreamCall): Promise<string> {
    return await textOf(await this.#forwarding.stream(nodeId(id), call, this.#callMsMax(call)));
  }

  async revoke(id: number, call: StreamCall): Promise<void> {
    const { clock } = this.#options.opened().status;
    for (const untilMs = clock.monotonicMs() + REVOKE_MS_MAX; clock.monotonicMs() < untilMs;) {
      if (!await failureOf(this.callNode(id, call))) return;
      await clock.sleep(REVOKE_RETRY_MS);
    }
  }

  get #forwarding(): Forwarding {
    return this.#options.opened().forwarding;
  }

  /** A call may wait for the lock, run for the time limit of a write, and commit within another. */
  #callMsMax({ lockWaitMs = LOCK_WAIT_MS_MAX }: StreamCall): number {
    return lockWaitMs + 2 * this.#options.opened().writes.maxWriteMs;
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
