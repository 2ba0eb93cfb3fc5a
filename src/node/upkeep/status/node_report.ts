/** Collects an open node's data for /status and /readyz; src/api/http formats it. */
import { failureOf } from "../../../base/errors/errors.ts";
import type { QueryRequest } from "../../../command/request.ts";
import { NO_NODE } from "../../../raft/types.ts";
import { IMPAIRMENTS } from "../../member/health/impairment.ts";
import { LEADER_SILENCE_MS_MAX } from "../../limits.ts";
import type { Clock } from "../../../base/os/clock.ts";
import type { QueryPort, StateMachineStats } from "../../ports/queries.ts";
import { NO_HEALTHY_REPLICA_ADVICE } from "../integrity/quarantine_census.ts";
import { QUARANTINE_REASONS, type ReplicaHealth } from "../../member/health/replica_health.ts";
import { type StoreSources, type StoreStatus, storeStatus } from "./store_status.ts";
import { FEATURE_LEVEL_MIN } from "../../../command/feature_level.ts";

/** A leader of the last release raises the level to its own only once every member has announced it. */
const OLD_LEVEL_ADVICE = `the cluster's feature level is below ${FEATURE_LEVEL_MIN}: ` +
  "upgrade the leader, or remove the members that are down";

/** How long a status request waits for fresh stats from a busy writer. */
const STATS_WAIT_MS_MAX = 200;

/** Checks that a reader responds. Client ids are positive; several probes may be in flight. */
const PROBE: QueryRequest = {
  id: 0,
  // The reader still reads the applied index, but has no statement to count in /debug/vars.
  body: { kind: "json", text: '[""]' },
  transaction: false,
  format: 0,
  timeoutMs: 5_000,
  level: "none",
  freshnessMs: 0,
  freshnessStrict: false,
  linearizableTimeoutMs: 0,
};

/** Whether the node is ready, and if not, why. Failures are in the order in which they are checked. */
export type Readiness =
  | { readonly state: "ready" }
  | { readonly state: "no_leader" }
  | { readonly state: "leader_not_contactable"; readonly error: string }
  | { readonly state: "store_not_ready"; readonly error?: string }
  /** No leader would help: this node is stalled (E7), or no node has a healthy replica. */
  | { readonly state: "stranded"; readonly error: string }
  | { readonly state: "sync_failed"; readonly error: string }
  | { readonly state: "database_failed"; readonly error: string };

export interface NodeReportOptions extends StoreSources {
  readonly stateMachine: Pick<QueryPort, "stats" | "readers">;
  readonly health: Pick<ReplicaHealth, "hasNoHealthyReplica" | "quarantineCause">;
  readonly database: { readonly hasQueried: boolean };
  readonly clock: Clock;
  /** Aborted on a stop signal, after which the process soon refuses new connections. */
  readonly stop: AbortSignal;
}

export class NodeReport {
  readonly #options: NodeReportOptions;
  #lastStats: StateMachineStats | undefined;
  #asking: Promise<StateMachineStats> | undefined;

  constructor(options: NodeReportOptions) {
    this.#options = options;
  }

  /** The `store` section of /status. */
  store(stats: StateMachineStats): StoreStatus {
    return storeStatus(this.#options, { stats, isReady: this.isReady });
  }

  /**
   * Returns the state machine's stats, or the previous ones while the writer is busy with a long
   * statement. It must therefore be called once before the node starts.
   */
  async stats(): Promise<StateMachineStats> {
    const { stateMachine, clock } = this.#options;
    this.#asking ??= stateMachine.stats().then((stats) => {
      this.#lastStats = stats;
      return stats;
    }).finally(() => {
      this.#asking = undefined;
    });
    const { promise, resolve, reject } = Promise.withResolvers<StateMachineStats>();
    const timer = clock.startTimer(STATS_WAIT_MS_MAX, () => {
      if (this.#lastStats !== undefined) resolve(this.#lastStats);
    });
    this.#asking.then(resolve, reject);
    return await promise.finally(() => timer.cancel());
  }

  /** What `stats` last received from the state machine. */
  get lastStats(): StateMachineStats | undefined {
    return this.#lastStats;
  }

  /** The result of `readiness`, as far as it is known without asking a thread or another node. */
  get isReady(): boolean {
    return this.#obstacle() === undefined;
  }

  /**
   * Whether the node can serve. With `sync`, first waits until it has applied all that is
   * committed.
   */
  async readiness(
    options: { readonly sync: boolean; readonly timeoutMs: number },
  ): Promise<Readiness> {
    const { reads, database, stateMachine } = this.#options;
    const obstacle = this.#obstacle();
    if (obstacle !== undefined) return obstacle;
    if (options.sync) {
      const error = await failureOf(reads.confirm(options.timeoutMs));
      if (error?.code === "timeout") {
        return { state: "sync_failed", error: "timeout waiting for commit index" };
      }
      if (error !== undefined) return { state: "sync_failed", error: error.message };
    }
    // No reader runs before the first query, and a probe would start one needlessly: being ready
    // already implies that the database has applied an entry of this term.
    if (!database.hasQueried) return { state: "ready" };
    const error = await failureOf(stateMachine.readers.query(PROBE, { unified: false }));
    return error === undefined
      ? { state: "ready" }
      : { state: "database_failed", error: error.message };
  }

  /** Why the node cannot serve, from local knowledge only; undefined if it can. */
  #obstacle(): Readiness | undefined {
    const { status, health, view, stop } = this.#options;
    const { stall } = status;
    if (health.hasNoHealthyReplica) return { state: "stranded", error: NO_HEALTHY_REPLICA_ADVICE };
    if (stall !== undefined) return { state: "stranded", error: IMPAIRMENTS[stall].text };
    if (status.leaderId === NO_NODE) return { state: "no_leader" };
    const cause = health.quarantineCause;
    if (cause !== undefined) return { state: "store_not_ready", error: QUARANTINE_REASONS[cause] };
    if (status.featureLevel < FEATURE_LEVEL_MIN && !status.isLeader && status.isQuiet) {
      return { state: "store_not_ready", error: OLD_LEVEL_ADVICE };
    }
    if (!status.isReady || stop.aborted) return { state: "store_not_ready" };
    if ((status.leaderContactAgeMs ?? Infinity) > LEADER_SILENCE_MS_MAX) {
      return { state: "leader_not_contactable", error: "timeout waiting for node to respond" };
    }
    return view.isComplete ? undefined : { state: "store_not_ready" };
  }
}
