/**
 * Collects the data for /status, /nodes and /readyz; src/http formats it. Also works while the node
 * is still opening, when the store is reported as closed and not ready.
 */
import { OperatingError } from "../../base/errors.ts";
import { extensionNames } from "../../command/extension_list.ts";
import type { MemberRow } from "../../command/member_table.ts";
import type { QueryRequest } from "../../command/request.ts";
import { NO_NODE } from "../../raft/types.ts";
import type { ClusterView, MemberReport } from "../membership/cluster_view.ts";
import type { OpenedNode } from "../database.ts";
import { LEADER_SILENCE_MS_MAX } from "../limits.ts";
import type { Clock } from "../../os/clock.ts";
import type { StateMachineStats } from "../ports.ts";
import { NO_HEALTHY_REPLICA_ADVICE } from "../integrity/quarantine_census.ts";
import { QUARANTINE_REASONS } from "../integrity/replica_health.ts";
import { type MemberStatus, type NodeStatus, storeStatus } from "./store_status.ts";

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

/** Raft roles as /status names them. */
const STATES = {
  leader: "Leader",
  follower: "Follower",
  candidate: "Candidate",
  pre_candidate: "Candidate",
} as const;

/** This node's identity and snapshot settings, from its configuration. */
export interface NodeIdentity {
  readonly nodeId: string;
  /** `host:port` for peers. */
  readonly raftAddress: string;
  /** `http://host:port` for clients. */
  readonly apiUrl: string;
  readonly version: string;
  readonly dataDirectory: string;
  readonly snapshotEntries: number;
  readonly snapshotIntervalMs: number;
  readonly trailingEntries: number;
}

/** Whether the node is ready, and if not, why. Failures are in the order in which they are checked. */
export type Readiness =
  | { readonly state: "ready" }
  | { readonly state: "no_leader" }
  | { readonly state: "leader_not_contactable"; readonly error: string }
  | { readonly state: "store_not_ready"; readonly error?: string }
  /** No node has a healthy replica, so an operator must choose one. */
  | { readonly state: "stranded"; readonly error: string }
  | { readonly state: "sync_failed"; readonly error: string }
  | { readonly state: "database_failed"; readonly error: string };

export class NodeReport {
  readonly #identity: NodeIdentity;
  readonly #opened: () => OpenedNode | undefined;
  readonly #hasQueried: () => boolean;
  readonly #clock: Clock;
  readonly #stop: AbortSignal;
  #lastStats: StateMachineStats | undefined;
  #asking: Promise<StateMachineStats> | undefined;

  constructor(options: {
    readonly identity: NodeIdentity;
    readonly opened: () => OpenedNode | undefined;
    /** Whether any query has arrived since startup. */
    readonly hasQueried: () => boolean;
    readonly clock: Clock;
    /** Aborted on a stop signal, after which the process soon refuses new connections. */
    readonly stop: AbortSignal;
  }) {
    this.#identity = options.identity;
    this.#opened = options.opened;
    this.#hasQueried = options.hasQueried;
    this.#clock = options.clock;
    this.#stop = options.stop;
  }

  /** The `store` section of /status; `{"open":false}` while the node opens. */
  async store(): Promise<Record<string, unknown>> {
    const opened = this.#opened();
    if (opened === undefined) return { open: false };
    return storeStatus(this.#status(opened), await this.stats(opened));
  }

  /**
   * Returns the state machine's stats, or the previous ones while the writer is busy with a long
   * statement. It must therefore be called once before the node starts.
   */
  async stats({ stateMachine }: Pick<OpenedNode, "stateMachine">): Promise<StateMachineStats> {
    this.#asking ??= stateMachine.stats().then((stats) => {
      this.#lastStats = stats;
      return stats;
    }).finally(() => {
      this.#asking = undefined;
    });
    const { promise, resolve, reject } = Promise.withResolvers<StateMachineStats>();
    const timer = this.#clock.startTimer(STATS_WAIT_MS_MAX, () => {
      if (this.#lastStats !== undefined) resolve(this.#lastStats);
    });
    this.#asking.then(resolve, reject);
    return await promise.finally(() => timer.cancel());
  }

  /** What `stats` last received from the state machine. */
  get lastStats(): StateMachineStats | undefined {
    return this.#lastStats;
  }

  /** All members, or only the voters. @throws {OperatingError} `not_ready` while the node opens. */
  async nodes(
    options: { readonly timeoutMs: number; readonly nonVoters: boolean },
  ): Promise<readonly MemberReport[]> {
    const startedMs = this.#clock.monotonicMs();
    const opened = this.#opened();
    if (opened === undefined) throw new OperatingError("not_ready", "store not open");
    if (opened.cluster !== undefined) {
      const reports = await opened.cluster.reports(options);
      return options.nonVoters ? reports : reports.filter(({ voter }) => voter);
    }
    const { nodeId, raftAddress, apiUrl, version } = this.#identity;
    return [{
      id: nodeId,
      address: raftAddress,
      voter: true,
      contact: {
        reachable: true,
        apiUrl,
        version,
        leader: opened.node.isLeader,
        durationMs: Math.max(this.#clock.monotonicMs() - startedMs, 0.001),
      },
    }];
  }

  /**
   * Undefined if no leader is known, the leader does not respond, or this node is still opening.
   */
  async leader(options: { readonly timeoutMs: number }): Promise<MemberReport | undefined> {
    const opened = this.#opened();
    if (opened === undefined) return undefined;
    const leader = opened.cluster === undefined
      ? (await this.nodes({ ...options, nonVoters: false }))[0]
      : await opened.cluster.leaderReport(options);
    return leader?.contact.reachable && leader.contact.leader ? leader : undefined;
  }

  /** The result of `readiness`, as far as it is known without asking a thread or another node. */
  get isReady(): boolean {
    const opened = this.#opened();
    return opened !== undefined && this.#obstacleOf(opened) === undefined;
  }

  /**
   * Whether the node can serve. With `sync`, first waits until it has applied all that is
   * committed.
   */
  async readiness(
    options: { readonly sync: boolean; readonly timeoutMs: number },
  ): Promise<Readiness> {
    const opened = this.#opened();
    if (opened === undefined) return { state: "no_leader" };
    const obstacle = this.#obstacleOf(opened);
    if (obstacle !== undefined) return obstacle;
    if (options.sync) {
      const error = await failureOf(opened.node.confirmRead(options.timeoutMs));
      if (error?.code === "timeout") {
        return { state: "sync_failed", error: "timeout waiting for commit index" };
      }
      if (error !== undefined) return { state: "sync_failed", error: error.message };
    }
    // No reader runs before the first query, and a probe would start one needlessly: being ready
    // already implies that the database has applied an entry of this term.
    if (!this.#hasQueried()) return { state: "ready" };
    const error = await failureOf(opened.stateMachine.query(PROBE, { unified: false }));
    return error === undefined
      ? { state: "ready" }
      : { state: "database_failed", error: error.message };
  }

  /** Why an open node cannot serve, from local knowledge only; undefined if it can. */
  #obstacleOf({ node, cluster }: OpenedNode): Readiness | undefined {
    if (node.hasNoHealthyReplica) return { state: "stranded", error: NO_HEALTHY_REPLICA_ADVICE };
    if (node.leaderId === NO_NODE) return { state: "no_leader" };
    const cause = node.quarantineCause;
    if (cause !== undefined) return { state: "store_not_ready", error: QUARANTINE_REASONS[cause] };
    if (!node.isReady || this.#stop.aborted) return { state: "store_not_ready" };
    if ((node.leaderContactAgeMs ?? Infinity) > LEADER_SILENCE_MS_MAX) {
      return { state: "leader_not_contactable", error: "timeout waiting for node to respond" };
    }
    return cluster?.isComplete === false ? { state: "store_not_ready" } : undefined;
  }

  #status({ node, cluster }: OpenedNode): NodeStatus {
    const { loop, compaction } = node;
    const { raft } = loop;
    const identity = this.#identity;
    const own = { id: identity.nodeId, addr: identity.raftAddress, voter: true };
    // Scripts wait for a leader to appear here and then assume that the node is ready.
    const leader = cluster === undefined
      ? (node.isReady ? own : undefined)
      : memberOf(cluster.isComplete ? cluster.leader : undefined, cluster);
    return {
      nodeId: identity.nodeId,
      raftAddress: identity.raftAddress,
      dataDirectory: identity.dataDirectory,
      state: STATES[node.loop.role.role],
      isVoter: node.isVoter,
      ready: this.isReady,
      extensions: extensionNames(node.extensions),
      leader: { addr: leader?.addr ?? "", nodeId: leader?.id ?? "" },
      leaderContactAgeMs: node.leaderContactAgeMs,
      members: cluster?.members.map((row) => memberOf(row, cluster)) ?? [own],
      term: raft.term,
      commitIndex: loop.hardState.commit,
      appliedIndex: loop.applyQueue.appliedIndex,
      appliedTerm: raft.term,
      ...node.logStats(),
      snapshotCount: compaction.snapshotCount,
      strongReadTerm: node.strongReadTerm,
      updateTimeMs: node.updateTimeMs,
      policy: {
        snapshotThreshold: identity.snapshotEntries,
        snapshotIntervalMs: identity.snapshotIntervalMs,
        trailingLogs: identity.trailingEntries,
      },
    };
  }
}

function memberOf(row: MemberRow, cluster: ClusterView): MemberStatus;
function memberOf(row: MemberRow | undefined, cluster: ClusterView): MemberStatus | undefined;
function memberOf(row: MemberRow | undefined, cluster: ClusterView): MemberStatus | undefined {
  if (row === undefined) return undefined;
  return { id: row.name, addr: row.raftAddress, voter: cluster.isVoter(row) };
}

/** The `OperatingError` with which `task` rejects; undefined if it succeeds. */
async function failureOf(task: Promise<unknown>): Promise<OperatingError | undefined> {
  try {
    await task;
    return undefined;
  } catch (error) {
    if (error instanceof OperatingError) return error;
    throw error;
  }
}
