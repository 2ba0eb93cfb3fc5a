/**
 * Judges the link from one member by the reports that arrive on its control stream (N1).
 *
 * Stalled: reports arrive, but nothing does on the bulk stream, where the member pings once a second,
 * or after three reports if those take longer. That is what a wrong MTU does to TCP.
 *
 * Lossy: again and again, reports take much longer than those before and after them, because TCP had
 * to retransmit. A transit time is the difference of two unrelated clocks, so only its changes count,
 * and distance alone means nothing.
 */
import type { ProgressReport } from "../../ports/peers.ts";

export const REPORT_INTERVAL_MS = 200;

const WINDOW_MS = 8_000;

/** A retransmission takes this long, and a round trip. */
const LATE_MS_MIN = 75;

/** So many late reports in the window, in so many separate runs, make a link lossy. */
const LATE_REPORTS_MIN = 5;
const LATE_RUNS_MIN = 3;

/** With more bulk data between two reports, a delay may come from that load. */
const BULK_BYTES_MAX = 128 * 1024;

/** Longer pauses of this process could make a report look late. */
const PAUSE_MS_MAX = 40;

export class LinkMeter {
  /** The member's last report, and when it arrived. */
  report: ProgressReport | undefined;
  heardMs = -Infinity;
  /** For how long only the control stream has delivered. */
  stalledMs = 0;
  #bulkBytes = 0;
  /** When the member's process started, by its wall clock. */
  #startedMs = Infinity;
  #transits: { readonly atMs: number; readonly transitMs: number }[] = [];
  #isLossy = false;

  /**
   * @param arrival.bulkBytes counts what has arrived on the member's bulk streams.
   * @param arrival.pauseMs how far this process has fallen behind its ticks just now.
   */
  record(
    report: ProgressReport,
    arrival: { readonly nowMs: number; readonly bulkBytes: number; readonly pauseMs: number },
  ): void {
    const { nowMs, bulkBytes, pauseMs } = arrival;
    const newBytes = bulkBytes - this.#bulkBytes;
    const heardForMs = Math.min(nowMs - this.heardMs, 2 * REPORT_INTERVAL_MS);
    // A new process sends its first ping only after a second.
    const startedMs = report.sentMs === 0 ? this.#startedMs : report.wallMs - report.sentMs;
    const hasRestarted = startedMs - this.#startedMs > REPORT_INTERVAL_MS;
    this.#startedMs = startedMs;
    this.stalledMs = newBytes === 0 && !hasRestarted ? this.stalledMs + heardForMs : 0;
    // The member has restarted with another clock, or has begun to send a snapshot.
    if (report.sentMs < (this.report?.sentMs ?? 0)) this.#transits = [];
    this.report = report;
    this.heardMs = nowMs;
    this.#bulkBytes = bulkBytes;
    this.#transits = this.#transits.filter(({ atMs }) => nowMs - atMs < WINDOW_MS);
    if (report.sentMs > 0 && newBytes <= BULK_BYTES_MAX && pauseMs <= PAUSE_MS_MAX) {
      this.#transits.push({ atMs: nowMs, transitMs: nowMs - report.sentMs });
    }
    this.#isLossy = this.#hasLosses();
  }

  get isLossy(): boolean {
    return this.#isLossy;
  }

  /** Together with the member's value for the way back, this is the round-trip time. */
  get transitMsMin(): number | undefined {
    if (this.#transits.length === 0) return undefined;
    return Math.min(...this.#transits.map(({ transitMs }) => transitMs));
  }

  /** The shortest of the last few seconds, which load does not raise; 0 if it is unknown. */
  get roundTripMs(): number {
    return Math.max(0, (this.transitMsMin ?? -Infinity) + (this.report?.transitMsMin ?? -Infinity));
  }

  #hasLosses(): boolean {
    const lateMs = LATE_MS_MIN + this.roundTripMs;
    const transits = this.#transits.map(({ transitMs }) => transitMs);
    // Comparing with both sides keeps a lasting change of the route from counting.
    const afterFaster = exceedsEarlier(transits, lateMs);
    const beforeFaster = exceedsEarlier(transits.toReversed(), lateMs).reverse();
    const late = afterFaster.map((isLate, at) => isLate && beforeFaster[at] === true);
    const runCount = late.filter((isLate, at) => isLate && late[at - 1] !== true).length;
    // Losses are random, so a lossy link stays so until a whole window has none.
    if (this.#isLossy) return runCount > 0;
    return runCount >= LATE_RUNS_MIN && late.filter(Boolean).length >= LATE_REPORTS_MIN;
  }
}

/** For each value, whether it exceeds an earlier one by `margin`. */
function exceedsEarlier(values: readonly number[], margin: number): boolean[] {
  let least = Infinity;
  return values.map((value) => value - (least = Math.min(least, value)) >= margin);
}
