/**
 * Runs the consistency check (V1), which verifies that all replicas hold the same database. The
 * leader periodically proposes a `compare` entry. After applying it, every member reports a digest
 * of its database to the leader. The leader compares the digests, raises an alarm immediately if
 * they differ, and commits them to the log as the check result. Each node evaluates that result
 * itself. quarantine.ts handles a node whose own database is wrong, and mixed_builds.ts what is
 * different during a rolling upgrade. check_planner.ts divides a large database into ranges.
 */
import { runInBackground } from "../../../base/async/background.ts";
import { failureOf, unlessFailed } from "../../../base/errors/errors.ts";
import { type LogIndex, logIndex, type NodeId } from "../../../base/names/ids.ts";
import type { CheckPlan } from "../../../command/check_plan.ts";
import type { CheckResultCommand, MemberDigest } from "../../../command/command.ts";
import { encodeCommand } from "../../../command/command_encoder.ts";
import type { Clock } from "../../../base/os/clock.ts";
import { allMembers } from "../../../raft/membership/configuration.ts";
import { NO_NODE } from "../../../raft/types.ts";
import { CheckPlanner } from "./check_planner.ts";
import { Comparison, type ComparisonReports, type ComparisonTimes } from "./comparison.ts";
import {
  type ConsistencyResult,
  endsUpgrade,
  evaluateDigests,
} from "../../member/health/consistency_result.ts";
import type { MixedBuilds } from "./mixed_builds.ts";
import type { Node, NodeObserver } from "../../member/node.ts";
import type { StateDigest } from "../../ports/integrity.ts";
import type { WrittenTables } from "../../ports/named_databases.ts";
import type { StateMachinePort } from "../../ports/state_machine.ts";
import type { ReplicaCommand } from "../../loop/apply/replica_entries.ts";
import type { ReplicaHealth } from "../../member/health/replica_health.ts";
import { confirmsCopies, type Copies, countedDigests } from "./witnesses.ts";

/** How long digests may keep failing before the operator is warned, and between warnings. */
export const COMPARE_MISSED_MS_MAX = 180_000;

/** Attempts to send a digest to the leader, and the pause between them. */
const REPORT_ATTEMPTS_MAX = 5;
const REPORT_RETRY_MS = 500;

/**
 * An undecided result blocks snapshots, and each check repeats it while it holds. The block is
 * lifted after this many intervals without a result.
 */
const SNAPSHOT_BLOCK_INTERVALS = 4;

/** Checks are this many times as frequent during an upgrade. */
const UPGRADE_FREQUENCY_FACTOR = 4;

/** How often the members' builds are read. */
const BUILDS_POLL_MS = 250;

/** An alarm for the operator. `index` is the entry after which the databases were compared. */
export type ReplicaAlarm =
  | {
    readonly kind: "differs";
    readonly index: LogIndex;
    readonly digests: readonly MemberDigest[];
  }
  /** The contents are equal, but the statement results that led to them differed. */
  | { readonly kind: "results"; readonly index: LogIndex; readonly chains: readonly MemberDigest[] }
  | { readonly kind: "diverged"; readonly index: LogIndex; readonly members: readonly NodeId[] }
  | {
    readonly kind: "tie_break";
    readonly index: LogIndex;
    readonly leader: NodeId;
    readonly member: NodeId;
  }
  | { readonly kind: "undecided"; readonly index: LogIndex };

export interface ReplicaWatchOptions extends Pick<Node, "status" | "writes" | "members"> {
  readonly stateMachine: Pick<
    StateMachinePort,
    "comparison" | "takeWritten" | "takeWrittenDatabases" | "named"
  >;
  readonly health: ReplicaHealth;
  readonly clock: Clock;
  readonly times: ComparisonTimes;
  /** If undefined, all members are taken to run one build. */
  readonly builds?: MixedBuilds;
  /** Whether a member's process is running. The leader does not wait for a dead member. */
  readonly isAlive: (member: NodeId) => boolean;
  /** Sends a digest to the leader. @throws {OperatingError} if it is not delivered. */
  readonly report: (leader: NodeId, digest: StateDigest) => Promise<void>;
  readonly onAlarm: (alarm: ReplicaAlarm) => void;
  /**
   * Called when local digests have failed for minutes, for lack of time or space. `count` is the
   * number of consecutive failures.
   */
  readonly onMissed: (count: number) => void;
  /**
   * Called when the result at `verdictIndex` shows that this database differed from the majority's
   * at `index`.
   */
  readonly onDiverged: (
    found: { readonly index: LogIndex; readonly verdictIndex: LogIndex },
  ) => void;
  /** @see Quarantine.onCopyConfirmed */
  readonly onCopyConfirmed: (index: number) => void;
  /** Called when no digest has a majority, except for results replayed after a restart. */
  readonly onUndecided: () => void;
  readonly onFatal: (error: unknown) => void;
}

/** The last consistency check that this node knows of. */
export interface LastComparison {
  readonly index: LogIndex;
  /** Number of members that reported in time; 0 on a follower. */
  readonly reportCount: number;
  /** Milliseconds since 1970. */
  readonly wallMs: number;
}

/** Takes part in consistency checks, and coordinates them while this node leads. One per node. */
export class ReplicaWatch implements NodeObserver {
  readonly #options: ReplicaWatchOptions;
  readonly #comparison: Comparison;
  readonly #planner: CheckPlanner;
  /**
   * Entries up to this index were committed before this process started, and were already handled.
   */
  readonly #replayedIndex: LogIndex;
  #leaderSeen: NodeId = NO_NODE;
  #ownIndex = 0;
  #plannedIndex = 0;
  #nextBuildsPollMs = -Infinity;
  /** When the latest check result was applied locally. */
  #lastResultMs = -Infinity;
  #last: LastComparison | undefined;
  #alarmCount = 0;
  #missedCount = 0;
  /** When digests began to fail, or when that was last reported; undefined while they succeed. */
  #missedMs: number | undefined;

  constructor(options: ReplicaWatchOptions) {
    this.#options = options;
    this.#comparison = new Comparison(options.times);
    const takeWritten = (): WrittenTables => options.stateMachine.takeWritten?.() ?? [];
    this.#planner = new CheckPlanner(
      options.times.intervalMs,
      takeWritten,
      () => options.stateMachine.takeWrittenDatabases?.() ?? [],
    );
    this.#replayedIndex = options.status.commitIndex;
  }

  /** The latest check in which this node took part. */
  get last(): LastComparison | undefined {
    return this.#last;
  }

  /** How long ago all of this node's rows were last found equal; undefined if that is not known. */
  get verifiedAgeMs(): number | undefined {
    const { status, writes, health } = this.#options;
    const verifiedMs = health.isQuarantined ? undefined : this.#planner.verifiedMs(status.id);
    return verifiedMs && Math.max(0, writes.timeMs - verifiedMs);
  }

  /** Number of alarms since startup. */
  get alarmCount(): number {
    return this.#alarmCount;
  }

  /** Number of consecutive local digests that failed. */
  get missedCount(): number {
    return this.#missedCount;
  }

  /** Receives a member's digest on the leader. */
  onReport(from: NodeId, digest: StateDigest): void {
    if (allMembers(this.#options.members.configuration).includes(from)) {
      this.#comparison.recordReport(from, digest);
    }
  }

  onRoleChanged(): void {
    const { leaderId } = this.#options.status;
    if (leaderId === this.#leaderSeen) return;
    this.#leaderSeen = leaderId;
    this.#comparison.abandon();
  }

  onTick(nowMs: number): void {
    const { status, members, health, times, isAlive, builds } = this.#options;
    if (nowMs >= this.#nextBuildsPollMs) this.#pollBuilds(nowMs);
    const isBlockOver = nowMs - this.#lastResultMs > SNAPSHOT_BLOCK_INTERVALS * times.intervalMs;
    // During an upgrade, a tie is broken by copying the leader's data, which needs a snapshot.
    if (isBlockOver || builds?.breaksTies === true) health.unblockSnapshots();
    if (!status.isLeader || !status.isReady) return;
    const { configuration } = members;
    const ids = allMembers(configuration);
    const awaited = ids.filter((id) => id === status.id || isAlive(id));
    const expected = awaited.filter((id) => !health.diverged.has(id));
    const evaluate = (reports: ComparisonReports["reports"]): ConsistencyResult =>
      evaluateDigests(this.#counted(reports), configuration);
    const ended = this.#comparison.maybeEnd(nowMs, {
      members: ids,
      awaited,
      expected,
      isUrgent: (reports) => {
        const result = evaluate(reports);
        return result.kind === "decided" && result.diverged.length > 0;
      },
      isDisputed: (reports) => evaluate(reports).kind === "undecided",
    });
    if (ended !== undefined) this.#evaluateReports(ended);
    if (this.#comparison.isDue(nowMs) && this.#canCompare()) {
      const factor = builds?.isUpgrading === true ? UPGRADE_FREQUENCY_FACTOR : 1;
      this.#comparison.proposed(nowMs, times.intervalMs / factor);
      const plan = this.#planner.next(nowMs, { isWhole: this.#needsWhole });
      this.#propose(encodeCommand({ kind: "compare", plan: this.#withOmitted(plan) }));
    }
  }

  onReplicaCommand(index: LogIndex, command: ReplicaCommand): void {
    if (command.kind === "check_result") return this.#applyResult(index, command);
    const { status, writes, onCopyConfirmed } = this.#options;
    this.#planner.onApplied(command.plan, writes.timeMs, index);
    const confirmed = command.plan?.confirmed;
    if (confirmed?.members.includes(status.id)) onCopyConfirmed(confirmed.index);
    this.#plannedIndex = index;
    if (index > this.#replayedIndex) this.#compare(index);
  }

  /** A database that no member can read would stop the checks of all after it. */
  #withOmitted(plan: CheckPlan): CheckPlan {
    const omitted = this.#options.stateMachine.named.faults().map(({ id }) => id);
    return omitted.length === 0 ? plan : { ...plan, omitted };
  }

  /** Agreement on a range cannot end an upgrade or a dispute. */
  get #needsWhole(): boolean {
    return this.#options.builds?.isUpgrading === true || this.#options.health.isUndecided;
  }

  /** A changed build starts a new check: the running one may predate the old build's last writes. */
  #pollBuilds(nowMs: number): void {
    this.#nextBuildsPollMs = nowMs + BUILDS_POLL_MS;
    if (this.#options.builds?.poll() === true) this.#comparison.abandon();
  }

  #canCompare(): boolean {
    const { members, stateMachine } = this.#options;
    return allMembers(members.configuration).length > 1 && stateMachine.comparison !== undefined;
  }

  /**
   * Handles a `compare` entry. A database that is quarantined, or was installed after the entry,
   * has no digest to report; a leader with such a database would wait for itself. A leader does not
   * collect reports for an earlier leader's entry, because members sent them to that leader.
   */
  #compare(index: LogIndex): void {
    const { status, health, clock } = this.#options;
    if (health.isQuarantined || index <= health.record.cleanIndex) return;
    if (status.isLeader && status.isOfOwnTerm(index)) {
      this.#comparison.begin(index, clock.monotonicMs());
    }
    this.#ownIndex = index;
    runInBackground(this.#takeDigest(index), this.#options.onFatal);
  }

  async #takeDigest(index: LogIndex): Promise<void> {
    const { status, stateMachine, clock, report } = this.#options;
    const own = await stateMachine.comparison?.(index);
    this.#comparison.ownEnded(index, clock.monotonicMs(), own?.cpuMs);
    if (own === undefined) return this.#missed();
    const isCopy = this.#options.health.record.copyIndex !== undefined;
    const digest = isCopy ? { ...own, isCopy } : own;
    this.#missedCount = 0;
    this.#missedMs = undefined;
    for (let attempt = 1; attempt <= REPORT_ATTEMPTS_MAX; attempt++) {
      // Stop if the database has been replaced or a newer check has started.
      if (index <= this.#options.health.record.cleanIndex || index !== this.#ownIndex) return;
      if (status.isLeader) return this.onReport(status.id, digest);
      if (status.leaderId !== NO_NODE && !await failureOf(report(status.leaderId, digest))) {
        this.#last = { index, reportCount: 0, wallMs: clock.wallMs() };
        return;
      }
      await clock.sleep(REPORT_RETRY_MS);
    }
  }

  /**
   * Counts a failed digest. A single failure is normal: a newer check started, or the database was
   * replaced.
   */
  #missed(): void {
    const { stateMachine, clock } = this.#options;
    if (stateMachine.comparison === undefined) return;
    this.#missedCount += 1;
    const nowMs = clock.monotonicMs();
    this.#missedMs ??= nowMs;
    if (nowMs - this.#missedMs < COMPARE_MISSED_MS_MAX) return;
    this.#missedMs = nowMs;
    this.#options.onMissed(this.#missedCount);
  }

  #evaluateReports({ index, reports }: ComparisonReports): void {
    const { status, members, health, clock, builds } = this.#options;
    this.#last = { index, reportCount: reports.size, wallMs: clock.wallMs() };
    const [digests, counted] = [contentsOf(reports), this.#counted(reports)];
    const result = evaluateDigests(counted, members.configuration);
    const isDiffering = new Set(digests.map(({ digest }) => digest)).size > 1;
    const chains = listed(reports, ({ resultChain }) => resultChain);
    if (isDiffering) this.#alarm({ kind: "differs", index, digests });
    else if (new Set(chains.map(({ digest }) => digest)).size > 1) {
      this.#alarm({ kind: "results", index, chains });
    }
    const own = index === this.#plannedIndex ? reports.get(status.id) : undefined;
    if (this.#planner.isRanged && this.#needsWhole) return this.#comparison.skipInterval();
    if (own !== undefined && result.kind === "decided" && !isDiffering) {
      const [{ configuration }, copies] = [members, copiesIn(reports)];
      const confirms = (agreed: readonly NodeId[]): boolean =>
        agreed.some((id) => copies.has(id)) && confirmsCopies(agreed, { copies, configuration });
      const outcome = { next: own.next, all: allMembers(configuration), confirms };
      if (this.#planner.onAgreed(result.healthy, outcome)) this.#comparison.skipInterval();
    }
    const ordinary = health.isWorthCommitting(result) ? counted : undefined;
    const conclusion = builds?.isUpgrading === true
      ? builds.conclude({ contents: digests, chains }, clock.monotonicMs())
      : ordinary;
    if (conclusion !== undefined) {
      this.#propose(encodeCommand({ kind: "check_result", index, digests: conclusion }));
    }
  }

  #counted(reports: ComparisonReports["reports"]): readonly MemberDigest[] {
    const { configuration } = this.#options.members;
    return countedDigests(contentsOf(reports), { copies: copiesIn(reports), configuration });
  }

  /**
   * Proposes without waiting. The entry takes effect when applied; if it is lost, the next check
   * finds the same thing.
   */
  #propose(payload: Uint8Array): void {
    const { writes, onFatal } = this.#options;
    runInBackground(unlessFailed(writes.write(payload, 0)), onFatal);
  }

  #applyResult(verdictIndex: LogIndex, command: CheckResultCommand): void {
    const { status, members, health, clock, builds } = this.#options;
    const { configuration } = members;
    const result = evaluateDigests(command.digests, configuration);
    health.recordResult(result, configuration);
    this.#lastResultMs = clock.monotonicMs();
    const index = logIndex(command.index);
    const isReplayed = verdictIndex <= this.#replayedIndex;
    if (!isReplayed && endsUpgrade(command.digests)) builds?.end();
    if (result.kind === "tie_break") {
      this.#alarm({ kind: "tie_break", index, leader: result.leader, member: result.member });
      // Of two voters, one may be in quarantine: the other is known to be the one to copy.
      const isAllowed = health.mayStayQuarantined(status.id, configuration);
      if (result.member === status.id) {
        this.#maybeQuarantine({ index, verdictIndex }, { isAllowed });
      }
    } else if (result.kind === "undecided") {
      this.#alarm({ kind: "undecided", index });
      if (!isReplayed) this.#options.onUndecided();
    } else if (result.kind === "decided" && result.diverged.length > 0) {
      this.#alarm({ kind: "diverged", index, members: result.diverged });
      builds?.onDiverged(result.diverged, clock.monotonicMs());
      const isAmongThem = result.diverged.includes(status.id);
      health.divergenceIndex = isAmongThem ? 0 : verdictIndex;
      if (!isAmongThem) return;
      const isAllowed = health.mayQuarantine(status.id, configuration);
      this.#maybeQuarantine({ index, verdictIndex }, { isAllowed });
    }
  }

  #maybeQuarantine(
    found: { readonly index: LogIndex; readonly verdictIndex: LogIndex },
    { isAllowed }: { readonly isAllowed: boolean },
  ): void {
    const { health, onDiverged } = this.#options;
    if (health.isQuarantined) return;
    // The compared database has since been replaced by another node's copy.
    if (found.index <= health.record.cleanIndex) return;
    if (isAllowed) onDiverged(found);
    else this.#alarm({ kind: "undecided", index: found.index });
  }

  #alarm(alarm: ReplicaAlarm): void {
    this.#alarmCount += 1;
    this.#options.onAlarm(alarm);
  }
}

function contentsOf(reports: ReadonlyMap<NodeId, StateDigest>): readonly MemberDigest[] {
  return listed(reports, ({ content }) => content);
}

function copiesIn(reports: ReadonlyMap<NodeId, StateDigest>): Copies {
  return new Set(reports.keys().filter((id) => reports.get(id)?.isCopy));
}

function listed(
  reports: ReadonlyMap<NodeId, StateDigest>,
  read: (digest: StateDigest) => string,
): readonly MemberDigest[] {
  return [...reports].sort(([left], [right]) => left - right).map(([nodeId, digest]) => ({
    nodeId,
    digest: read(digest),
  }));
}
