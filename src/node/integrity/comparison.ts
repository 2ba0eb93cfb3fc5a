/**
 * The leader's record of comparing the members' states, one comparison at a time: when the next is due, who has
 * reported what, when it has waited long enough (rule V1). A new leader has no reports: it compares anew. Reports may
 * come before this node has applied the entry itself, so the newest of each member is kept.
 * Not here: what the reports mean (consistency_result.ts), proposing and telling (replica_watch.ts).
 */
import type { LogIndex, NodeId } from "../../base/ids.ts";
import type { StateDigest } from "../ports.ts";

/** The pause after a digest, as a multiple of the time that it took. */
export const COMPARE_DURATION_FACTOR = 10;

/** A difference is to be found within this time: after a slow digest the pause is shorter for that. */
const COMPARE_FOUND_MS = 60_000;

/** The shortest that the pause becomes by that, as the same multiple: the node has other things to do. */
const COMPARE_DURATION_FACTOR_MIN = 4;

/** How long a leader waits for its own digest before it gives up the comparison. */
export const COMPARE_OWN_MS_MAX = 600_000;

/** Members are waited for so many times as long as the leader's own digest took. */
const MEMBER_DURATION_FACTOR = 2;

/** How often states are compared, and how long members are waited for behind the leader. Milliseconds. */
export interface ComparisonTimes {
  readonly intervalMs: number;
  readonly waitMs: number;
}

/** A comparison that has ended. */
export interface ComparisonReports {
  readonly index: LogIndex;
  readonly reports: ReadonlyMap<NodeId, StateDigest>;
}

interface Running {
  readonly index: LogIndex;
  readonly startedMs: number;
  /** When the leader's own digest was done or given up. */
  ownEndedMs: number | undefined;
}

/** From one digest to the next: what changes right behind the one is found when the next has ended. */
function distanceMs(tookMs: number): number {
  const urgentMs = Math.max(COMPARE_FOUND_MS - 2 * tookMs, COMPARE_DURATION_FACTOR_MIN * tookMs);
  return Math.min(COMPARE_DURATION_FACTOR * tookMs, urgentMs);
}

/** See the file's header. One per node; only the leader's counts. */
export class Comparison {
  readonly #times: ComparisonTimes;
  readonly #newest = new Map<NodeId, StateDigest>();
  #running: Running | undefined;
  #nextMs = -Infinity;

  constructor(times: ComparisonTimes) {
    this.#times = times;
  }

  /** Whether the next one is to be proposed. */
  isDue(nowMs: number): boolean {
    return this.#running === undefined && nowMs >= this.#nextMs;
  }

  /** It is being proposed; should that come to nothing, it is due again after the interval. */
  proposed(nowMs: number): void {
    this.#nextMs = nowMs + this.#times.intervalMs;
  }

  /** Its entry is applied here. One that still ran is given up. */
  begin(index: LogIndex, nowMs: number): void {
    this.#running = { index, startedMs: nowMs, ownEndedMs: undefined };
  }

  /** The leader's own digest is done, or will not come. The next comparison keeps a distance to a slow one. */
  ownEnded(index: LogIndex, nowMs: number): void {
    if (this.#running?.index !== index || this.#running.ownEndedMs !== undefined) return;
    const tookMs = nowMs - this.#running.startedMs;
    this.#running.ownEndedMs = nowMs;
    this.#nextMs = Math.max(this.#nextMs, nowMs + distanceMs(tookMs));
  }

  /** A member's report. An older one than it has sent already is dropped. */
  hear(from: NodeId, digest: StateDigest): void {
    const known = this.#newest.get(from);
    if (known !== undefined && known.index >= digest.index) return;
    this.#newest.set(from, digest);
  }

  /**
   * Ends the comparison, if its time has come: all members have reported; or those `awaited` have, and nothing
   * `isDisputed` that another one might settle; or those `expected` have, and what they say `isUrgent`; or it has
   * waited long enough. Members that are not awaited had a wrong state, which may have been renewed since, or be
   * wrong again.
   */
  maybeEnd(
    nowMs: number,
    { members, awaited, expected, isUrgent, isDisputed }: {
      readonly members: readonly NodeId[];
      readonly awaited: readonly NodeId[];
      readonly expected: readonly NodeId[];
      readonly isUrgent: (reports: ComparisonReports["reports"]) => boolean;
      readonly isDisputed: (reports: ComparisonReports["reports"]) => boolean;
    },
  ): ComparisonReports | undefined {
    const running = this.#running;
    if (running === undefined) return undefined;
    for (const id of this.#newest.keys()) if (!members.includes(id)) this.#newest.delete(id);
    const reports = new Map([...this.#newest].filter(([, { index }]) => index === running.index));
    const haveAll = (ids: readonly NodeId[]): boolean => ids.every((id) => reports.has(id));
    const isComplete = haveAll(members) || (haveAll(awaited) && !isDisputed(reports)) ||
      (haveAll(expected) && isUrgent(reports));
    if (!isComplete && nowMs < this.#deadlineMs(running, isUrgent(reports))) return undefined;
    this.#running = undefined;
    return { index: running.index, reports };
  }

  /** This node leads no more, or anew. */
  abandon(): void {
    this.#running = undefined;
    this.#nextMs = -Infinity;
    this.#newest.clear();
  }

  #deadlineMs({ startedMs, ownEndedMs }: Running, isUrgent: boolean): number {
    const { waitMs } = this.#times;
    if (ownEndedMs === undefined) return startedMs + COMPARE_OWN_MS_MAX;
    // On a busier machine, or a slower disk, it takes longer than here. Who is wrong already is not left so long.
    const patienceMs = isUrgent ? 0 : MEMBER_DURATION_FACTOR * (ownEndedMs - startedMs);
    return ownEndedMs + Math.max(waitMs, patienceMs);
  }
}
