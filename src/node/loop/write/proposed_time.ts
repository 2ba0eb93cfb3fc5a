/**
 * Chooses the replicated time (T1) that a leader proposes for its entries. Apply only moves time
 * forward, so one leader whose clock is a year ahead would shift every replica permanently. The
 * leader therefore proposes the lower median of the voters' known wall clocks. While the replicated
 * time is ahead of that median, it advances at half speed until the clocks catch up, or until
 * time_reset.ts sets it back.
 *
 * Votes and heartbeat responses carry the clocks, so a leader knows a majority of them before its
 * first entry. It extrapolates them with its monotonic clock, so they lag by the network latency.
 * No safety property depends on any of this.
 */
import type { NodeId } from "../../../base/names/ids.ts";
import { retainKeys } from "../../../base/collections/retain_keys.ts";

/** The replicated time is set back if it is further ahead of the voters' clocks than this. */
export const TIME_AHEAD_MS_MAX = 60_000;

/**
 * A clock within this distance of the median counts as correct, because the latency of reports may
 * explain the difference.
 */
export const CLOCK_ERROR_MS_MAX = 5_000;

/**
 * An older report does not count toward agreement, because the voter's clock may have changed
 * since.
 */
const REPORT_AGE_MS_MAX = 3_000;

/** This node's two clocks at one moment, in milliseconds. */
export interface Moment {
  readonly wallMs: number;
  readonly monotonicMs: number;
}

/** One per event loop. */
export class ProposedTime {
  /** For each voter that has reported: its wall clock, and this node's monotonic clock then. */
  readonly #reports = new Map<NodeId, Moment>();
  #lastMs = 0;
  #lastAtMs = 0;

  /** Records the wall clock that a voter has just reported. */
  recordClock(voter: NodeId, clock: Moment): void {
    this.#reports.set(voter, clock);
  }

  /**
   * Forgets the voters' clocks, which would be outdated by the next election, and the last proposed
   * time, which another leader may set back meanwhile.
   */
  reset(): void {
    this.#reports.clear();
    this.forget();
  }

  onMembersChanged(members: readonly NodeId[]): void {
    retainKeys(this.#reports, members);
  }

  /** Forgets the last proposed time, because the time is being set back. */
  forget(): void {
    this.#lastMs = 0;
  }

  /**
   * Returns the time to propose, in whole milliseconds. It never decreases, except after `forget`.
   * `stateMs` is the database's current replicated time.
   */
  next(
    now: Moment,
    cluster: { readonly others: readonly NodeId[]; readonly stateMs: number },
  ): number {
    this.#lastMs = this.peek(now, cluster);
    this.#lastAtMs = now.monotonicMs;
    return Math.floor(this.#lastMs);
  }

  /** The time that `next` would return, before rounding. Later times may be earlier than this one. */
  peek(
    now: Moment,
    cluster: { readonly others: readonly NodeId[]; readonly stateMs: number },
  ): number {
    const elapsedMs = Math.max(0, now.monotonicMs - this.#lastAtMs);
    const advancedMs = Math.max(this.#lastMs + elapsedMs / 2, cluster.stateMs);
    return Math.max(advancedMs, this.#medianMs(now, cluster.others));
  }

  /** How far the replicated time is ahead of the voters' clocks; 0 if it is not. */
  aheadMs(
    now: Moment,
    cluster: { readonly others: readonly NodeId[]; readonly stateMs: number },
  ): number {
    return Math.max(0, Math.floor(cluster.stateMs - this.#medianMs(now, cluster.others)));
  }

  /** The median, if at least two other clocks are known and show this node's to be wrong. */
  correctedMs(now: Moment, others: readonly NodeId[]): number | undefined {
    if (others.filter((voter) => this.#reports.has(voter)).length < 2) return undefined;
    const medianMs = Math.floor(this.#medianMs(now, others));
    return Math.abs(medianMs - now.wallMs) > CLOCK_ERROR_MS_MAX ? medianMs : undefined;
  }

  /** The median, if the recent reports of a majority of all voters are close to it. */
  agreedMs(now: Moment, others: readonly NodeId[]): number | undefined {
    const medianMs = this.#medianMs(now, others);
    const agreeing = [now, ...others.map((voter) => this.#reports.get(voter))].filter((report) => {
      if (report === undefined) return false;
      const ageMs = now.monotonicMs - report.monotonicMs;
      const errorMs = Math.abs(report.wallMs + ageMs - medianMs);
      return ageMs <= REPORT_AGE_MS_MAX && errorMs <= CLOCK_ERROR_MS_MAX;
    });
    return 2 * agreeing.length > others.length + 1 ? medianMs : undefined;
  }

  #medianMs({ wallMs, monotonicMs }: Moment, others: readonly NodeId[]): number {
    const clocks = [wallMs];
    for (const voter of others) {
      const report = this.#reports.get(voter);
      if (report !== undefined) clocks.push(report.wallMs + monotonicMs - report.monotonicMs);
    }
    clocks.sort((left, right) => left - right);
    return clocks[Math.floor((clocks.length - 1) / 2)] ?? wallMs;
  }
}
