/**
 * Finds out whether this node is impaired (E7). It measures its waits for the log's disk and for the
 * writer, and its links, and exchanges the results with the other members. A wait counts if a majority
 * of the voters does far better, so load and hardware that all nodes share raise no alarm.
 *
 * Nothing here touches a disk. handover.ts moves the leadership.
 */
import type { NodeId } from "../../../base/names/ids.ts";
import type { Clock } from "../../../base/os/clock.ts";
import { allMembers, isVoter } from "../../../raft/membership/configuration.ts";
import { isQuorum } from "../../../raft/membership/quorum.ts";
import type { EventLoop } from "../../loop/event_loop.ts";
import type { ReplicaHealth } from "./replica_health.ts";
import { TICK_MS } from "../../limits.ts";
import type { IdleReplicas } from "./idle_replicas.ts";
import type { ApplyPort } from "../../ports/apply.ts";
import type { PeersPort, ProgressReport } from "../../ports/peers.ts";
import type { Impairment } from "./impairment.ts";
import { LinkMeter, REPORT_INTERVAL_MS } from "./link_meter.ts";
import { WaitMeter } from "./wait_meter.ts";

/** A wait is a stall after this many election timeouts, and no sooner than two pings are missed. */
const STALL_TIMEOUTS = 2.5;
const STALL_MS_MIN = 2_000;

/** Without a majority that does better, a wait must be this many times as long to be a stall. */
const LONE_STALL_FACTOR = 5;

/** What "far better" means. */
const BETTER_FACTOR = 4;

/** A usual wait below this is never slow. */
export const SLOW_MS_MIN = 25;

/** How long a finding must hold. The others may be about to report the same, or space be freed. */
const GRACE_MS: Partial<Record<Impairment, number>> = {
  disk_full: 3_000,
  log_slow: 1_500,
  database_slow: 1_500,
};

/** An older report says nothing. Reports on a lossy link can be seconds apart. */
const REPORT_AGE_MS_MAX = 3_000;

/** A shorter round trip is within a region. */
const DISTANCE_MS_MIN = 8;

/** An idle read replica (N5) and a voter send each other only one report in so many. */
const IDLE_REPORT_RATIO = 5;

/** A busy thread runs its timers, each a little late, and reads no socket for about so many ticks. */
const UNREAD_TICKS = 4;

export interface ProgressWatchOptions {
  readonly loop: EventLoop;
  readonly stateMachine: Pick<ApplyPort, "pollWriter" | "isCopying" | "pending">;
  readonly peers: Pick<PeersPort, "sendReport" | "isConnected">;
  readonly clock: Clock;
  readonly electionTimeoutMs: number;
  readonly health: Pick<ReplicaHealth, "mayLead">;
  readonly idle: Pick<IdleReplicas, "pollOwn" | "isIdle">;
}

/** What the node adds to its report to a member. @see LeaderPriority.reportFor */
export type Claims = (
  member: NodeId,
) => Pick<ProgressReport, "priority" | "chosenTerm" | "hasTransactions">;

/** One per node. */
export class ProgressWatch {
  /** Set when the process begins to stop, which the other members are told. */
  isLeaving: true | undefined;
  /** The round-trip time to the leader, or from the leader to a majority; 0 within a region. */
  distanceMs = 0;
  readonly #options: ProgressWatchOptions;
  readonly #stallMs: number;
  readonly #log = new WaitMeter();
  readonly #database = new WaitMeter();
  /** How late the ticks are. A busy main thread is as late to see a sync complete. */
  readonly #lateness = new WaitMeter();
  readonly #links = new Map<NodeId, LinkMeter>();
  #tickMs = 0;
  #tickCount = 0;
  #checkCount = 0;
  /** The work of recent long writes. Syncing what they wrote may take as long again. */
  #longWorkMs = 0;
  /** When the link with the leader was last not known to be stalled. */
  #followedMs = 0;
  /** At the last few checks. A report is compared with the oldest, because it is as old. */
  #appliedIndexes: number[] = [];
  #finding: Impairment | undefined;
  #foundMs = 0;
  #impairment: Impairment | undefined;

  constructor(options: ProgressWatchOptions) {
    this.#options = options;
    this.#stallMs = Math.max(STALL_MS_MIN, STALL_TIMEOUTS * options.electionTimeoutMs);
  }

  start(): void {
    this.#tickMs = this.#options.clock.monotonicMs();
    this.avoidLeadershipIfUnfit();
  }

  avoidLeadershipIfUnfit(): void {
    const avoidsLeadership = !this.#options.health.mayLead || this.#impairment !== undefined;
    this.#options.loop.setAvoidsLeadership({ avoidsLeadership });
  }

  /** Undefined while this node is well. */
  get impairment(): Impairment | undefined {
    return this.#impairment;
  }

  /** Undefined if the member is silent. */
  reportOf(member: NodeId): ProgressReport | undefined {
    const link = this.#links.get(member);
    return link && this.#tickMs - link.heardMs <= REPORT_AGE_MS_MAX ? link.report : undefined;
  }

  /** The time since the member's last report. */
  silentMs(member: NodeId): number {
    return this.#tickMs - (this.#links.get(member)?.heardMs ?? -Infinity);
  }

  /** A member whose report has passed this index keeps up with this node. */
  get earlierAppliedIndex(): number {
    return this.#appliedIndexes[0] ?? 0;
  }

  /** Whether this node has good links to a majority. */
  get hasGoodQuorum(): boolean {
    const { self } = this.#options.loop.members;
    return this.#isQuorum((member) => member === self || this.linkTo(member) === "good");
  }

  /** For an entry that this node has applied. Waiting would not help a member that is silent. */
  hasMajorityApplied(index: number): boolean {
    return this.#isQuorum((member) => (this.reportOf(member)?.passedIndex ?? index) >= index);
  }

  /** The worse of the two directions between this node and a member. */
  linkTo(member: NodeId): "stalled" | "lossy" | "good" | "down" {
    const [link, report] = [this.#links.get(member), this.reportOf(member)];
    if (link === undefined || report === undefined) {
      return this.#options.peers.isConnected(member) ? "good" : "down";
    }
    if (link.stalledMs >= this.#stallMs || report.isLinkStalled) return "stalled";
    return link.isLossy || report.isLinkLossy ? "lossy" : "good";
  }

  /** @param bulkBytes counts what has arrived on the member's bulk streams. */
  onReport(from: NodeId, report: ProgressReport, bulkBytes: number): void {
    const nowMs = this.#options.clock.monotonicMs();
    const pauseMs = Math.max(0, nowMs - this.#tickMs - TICK_MS) +
      this.#lateness.sumOfLast(UNREAD_TICKS);
    this.#options.loop.stamps.recordClock(from, report.wallMs);
    this.#links.get(from)?.record(report, { nowMs, bulkBytes, pauseMs });
  }

  /** @param node.onChanged is called if the impairment has changed. */
  onTick(nowMs: number, node: { readonly claims: Claims; readonly onChanged: () => void }): void {
    this.#measure(nowMs);
    if (this.#tickCount++ % (REPORT_INTERVAL_MS / TICK_MS) !== 0) return;
    const finding = this.#diagnose();
    if (finding !== this.#finding) [this.#finding, this.#foundMs] = [finding, nowMs];
    const isEarly = finding !== undefined && nowMs - this.#foundMs < (GRACE_MS[finding] ?? 0);
    if (finding !== this.#impairment && (!isEarly || this.#impairment !== undefined)) {
      this.#impairment = finding;
      this.avoidLeadershipIfUnfit();
      node.onChanged();
    }
    this.#sendReports(node.claims);
    this.distanceMs = this.#measureDistance();
  }

  #measureDistance(): number {
    const { role: { leader }, members: { self, configuration } } = this.#options.loop;
    const tripTo = (id: NodeId): number =>
      id === self ? 0 : this.reportOf(id) ? this.#links.get(id)?.roundTripMs ?? 0 : Infinity;
    const trips = (leader === self ? configuration.voters : [leader]).map(tripTo);
    const tripMs = trips.sort((left, right) => left - right)[trips.length >> 1] ?? 0;
    return tripMs >= DISTANCE_MS_MIN && tripMs < Infinity ? tripMs : 0;
  }

  #measure(nowMs: number): void {
    const { loop, stateMachine } = this.#options;
    const elapsedMs = nowMs - this.#tickMs;
    this.#tickMs = nowMs;
    const options = { isExpected: stateMachine.isCopying };
    const writer = stateMachine.pollWriter();
    const writerMs = writer === "waiting" ? this.#database.currentMs + elapsedMs : 0;
    if (writer !== "waiting") {
      const changeMs = stateMachine.pending.longWrite === undefined ? -elapsedMs : elapsedMs;
      this.#longWorkMs = Math.max(0, this.#longWorkMs + changeMs);
    }
    this.#database.record(nowMs, writer === "idle" ? undefined : writerMs, options);
    this.#log.record(nowMs, loop.appendQueue.pollWaitMs(nowMs), options);
    this.#lateness.record(nowMs, Math.max(0, elapsedMs - TICK_MS));
  }

  #diagnose(): Impairment | undefined {
    const { loop } = this.#options;
    const log = this.#judge(this.#log, ({ logWaitMs }) => logWaitMs);
    this.#appliedIndexes = [...this.#appliedIndexes.slice(-4), loop.applyQueue.appliedIndex];
    const earlierIndex = this.earlierAppliedIndex;
    // A member that is behind has yet to show what the same entries cost it.
    const database = this.#judge(
      this.#database,
      ({ passedIndex, databaseWaitMs }) => passedIndex < earlierIndex ? Infinity : databaseWaitMs,
    );
    const network = this.#judgeLinks();
    if (log === "stalled") return "log_stalled";
    if (database === "stalled") return "database_stalled";
    if (network === "stalled") return "network_stalled";
    if (!loop.hasFreeSpace) return "disk_full";
    if (log === "slow") return "log_slow";
    if (database === "slow") return "database_slow";
    return network === "lossy" ? "network_lossy" : undefined;
  }

  #judge(
    { currentMs, usualMs }: WaitMeter,
    waitOf: (report: ProgressReport) => number,
  ): "stalled" | "slow" | "good" {
    const isOutdone = (ownMs: number): boolean =>
      this.#isQuorum((member) => {
        const report = this.reportOf(member);
        return report !== undefined && waitOf(report) * BETTER_FACTOR <= ownMs;
      });
    if (currentMs >= LONE_STALL_FACTOR * this.#stallMs + this.#longWorkMs) return "stalled";
    if (currentMs >= this.#stallMs && isOutdone(currentMs)) return "stalled";
    const isLong = usualMs >= SLOW_MS_MIN && usualMs >= BETTER_FACTOR * this.#lateness.highMs;
    return isLong && isOutdone(usualMs) ? "slow" : "good";
  }

  /** The worst link that this node needs, to reach a majority or to follow its leader. */
  #judgeLinks(): "stalled" | "lossy" | "good" {
    const { members: { self: id }, role: { leader } } = this.#options.loop;
    const hasQuorumOver = (...states: readonly string[]): boolean =>
      this.#isQuorum((member) => member === id || states.includes(this.linkTo(member)));
    // A leader that is at fault gets the time to find that out first.
    const isCutOff = this.reportOf(leader)?.isFit === true && this.linkTo(leader) === "stalled";
    if (!isCutOff) this.#followedMs = this.#tickMs;
    if (this.#tickMs - this.#followedMs >= this.#stallMs) return "stalled";
    // Raft itself deals with members that are down.
    if (hasQuorumOver("good") || !hasQuorumOver("good", "lossy", "stalled")) return "good";
    return hasQuorumOver("good", "lossy") ? "lossy" : "stalled";
  }

  /** False on a joining node, which knows no voters yet. */
  #isQuorum(counts: (voter: NodeId) => boolean): boolean {
    const { configuration } = this.#options.loop.members;
    return configuration.voters.length > 0 && isQuorum(configuration, counts);
  }

  #sendReports(claims: Claims): void {
    const { loop: { members: { configuration, self: id } }, idle } = this.#options;
    const others = allMembers(configuration).filter((member) =>
      member !== id && (isVoter(configuration, id) || isVoter(configuration, member))
    );
    for (const member of this.#links.keys()) {
      if (!others.includes(member)) this.#links.delete(member);
    }
    const isIdle = idle.pollOwn() && this.#finding === undefined;
    const mayOmit = this.#checkCount++ % IDLE_REPORT_RATIO !== 0;
    for (const member of others) {
      if (!mayOmit || !isIdle && !idle.isIdle(this.reportOf(member))) {
        this.sendReport(member, { isIdle, claims });
      }
    }
  }

  sendReport(
    member: NodeId,
    { isIdle, claims }: { readonly isIdle?: boolean; readonly claims: Claims },
  ): void {
    const { loop, stateMachine, peers, health, clock } = this.#options;
    const link = this.#links.get(member) ?? new LinkMeter();
    this.#links.set(member, link);
    const isRunning = stateMachine.pending.longWrite?.state === "running";
    peers.sendReport(member, {
      sentMs: clock.monotonicMs(),
      wallMs: clock.wallMs(),
      logWaitMs: this.#log.highMs,
      databaseWaitMs: this.#database.highMs,
      isLogStalled: this.#log.recentMs >= STALL_MS_MIN || undefined,
      passedIndex: loop.applyQueue.appliedIndex - (isRunning ? 1 : 0),
      isFit: this.#finding === undefined && health.mayLead,
      isLinkStalled: link.stalledMs >= this.#stallMs,
      isLinkLossy: link.isLossy,
      transitMsMin: link.transitMsMin,
      isLeaving: this.isLeaving,
      isIdle: isIdle || undefined,
      ...claims(member),
    });
  }
}
