/**
 * The leader's bookkeeping for the consistency check (V1), one check at a time: when the next is
 * due, which digests the members have reported, and when to stop waiting. A new leader has no
 * reports and starts a new check. A report may arrive before the leader has applied the `compare`
 * entry itself, so the latest report of each member is kept.
 *
 * consistency_result.ts evaluates the reports; replica_watch.ts proposes entries and raises alarms.
 */
import type { LogIndex, NodeId } from "../../../base/names/ids.ts";
import type { StateDigest } from "../../ports/integrity.ts";

/** The pause after computing a digest, as a multiple of the time the computation took. */
export const COMPARE_DURATION_FACTOR = 10;

/** After a range, the pause is also this multiple of its CPU time: under 2% of a core. */
export const RANGE_CPU_FACTOR = 60;

/** Target time for detecting divergence. The pause after a slow digest is shortened to meet it. */
const COMPARE_DETECTION_TARGET_MS = 60_000;

/** Lower bound of the shortened pause, as the same multiple, to leave time for other work. */
const COMPARE_DURATION_FACTOR_MIN = 4;

/** How long the leader waits for its own digest before it abandons the check. */
export const COMPARE_OWN_MS_MAX = 600_000;

/** The leader waits for members this many times as long as its own digest took. */
const MEMBER_DURATION_FACTOR = 2;

/** The check interval, and how long the leader waits for members after its own digest is done. */
export interface ComparisonTimes {
  readonly intervalMs: number;
  readonly waitMs: number;
}

/** The reports of a finished check. */
export interface ComparisonReports {
  readonly index: LogIndex;
  readonly reports: ReadonlyMap<NodeId, StateDigest>;
}

interface Running {
  readonly index: LogIndex;
  readonly startedMs: number;
  /** When the leader's own digest finished or was abandoned. */
  ownEndedMs: number | undefined;
}

/** The pause between two digests. Divergence right after one is detected when the next finishes. */
function pauseMs(tookMs: number): number {
  const urgentMs = Math.max(
    COMPARE_DETECTION_TARGET_MS - 2 * tookMs,
    COMPARE_DURATION_FACTOR_MIN * tookMs,
  );
  return Math.min(COMPARE_DURATION_FACTOR * tookMs, urgentMs);
}

/** Tracks the running check. One per node; only the leader's instance is used. */
export class Comparison {
  readonly #times: ComparisonTimes;
  readonly #newest = new Map<NodeId, StateDigest>();
  #running: Running | undefined;
  #nextMs = -Infinity;
  /** When the pause after the last digest ends. */
  #restedMs = -Infinity;

  constructor(times: ComparisonTimes) {
    this.#times = times;
  }

  /** Whether the next check should be proposed. */
  isDue(nowMs: number): boolean {
    return this.#running === undefined && nowMs >= this.#nextMs;
  }

  /**
   * Records that a check was proposed. If the proposal is lost, one is due again after the
   * interval.
   */
  proposed(nowMs: number, intervalMs: number = this.#times.intervalMs): void {
    this.#nextMs = nowMs + intervalMs;
  }

  /** Starts a check whose entry was applied locally, abandoning any check still running. */
  begin(index: LogIndex, nowMs: number): void {
    this.#running = { index, startedMs: nowMs, ownEndedMs: undefined };
  }

  /**
   * Records that the leader's own digest finished or failed. A slow digest delays the next check.
   */
  ownEnded(index: LogIndex, nowMs: number, cpuMs = 0): void {
    if (this.#running?.index !== index || this.#running.ownEndedMs !== undefined) return;
    const tookMs = nowMs - this.#running.startedMs;
    this.#running.ownEndedMs = nowMs;
    this.#restedMs = nowMs + Math.max(pauseMs(tookMs), RANGE_CPU_FACTOR * cpuMs);
    this.#nextMs = Math.max(this.#nextMs, this.#restedMs);
  }

  /** Makes the next check due after the pause, without waiting for the interval. */
  skipInterval(): void {
    this.#nextMs = this.#restedMs;
  }

  /** Records a member's report, unless the member has already sent a newer one. */
  recordReport(from: NodeId, digest: StateDigest): void {
    const known = this.#newest.get(from);
    if (known !== undefined && known.index >= digest.index) return;
    this.#newest.set(from, digest);
  }

  /**
   * Finishes the check if one of these holds:
   * - all `members` have reported;
   * - all `awaited` (live) members have reported, and no dispute remains that another report might
   *   settle (`isDisputed`);
   * - all `expected` members have reported, and their reports need action now (`isUrgent`);
   * - the deadline has passed.
   *
   * Members that are awaited but not expected had diverged earlier. They may have been re-seeded
   * since, or have diverged again.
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

  /** Discards the running check and all reports after a change of leader or of a build. */
  abandon(): void {
    this.#running = undefined;
    this.#nextMs = -Infinity;
    this.#newest.clear();
  }

  #deadlineMs({ startedMs, ownEndedMs }: Running, isUrgent: boolean): number {
    const { waitMs } = this.#times;
    if (ownEndedMs === undefined) return startedMs + COMPARE_OWN_MS_MAX;
    // A member with a busier machine or slower disk needs longer than the leader. Skip the extra
    // wait when a replica is already known to have diverged.
    const extraWaitMs = isUrgent ? 0 : MEMBER_DURATION_FACTOR * (ownEndedMs - startedMs);
    return ownEndedMs + Math.max(waitMs, extraWaitMs);
  }
}
