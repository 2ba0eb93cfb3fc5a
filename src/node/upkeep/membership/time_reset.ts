/**
 * Sets the replicated time (T1) back when it is far ahead of the voters' clocks, as it is after a
 * wrong clock has been corrected. The leader writes the same entry as `POST /time`, once the clocks
 * of a majority have agreed for a while. Until they do, it warns.
 *
 * A smaller lead, as after a step by NTP, is left to proposed_time.ts, which never goes back.
 */
import { runInBackground } from "../../../base/async/background.ts";
import { OperatingError } from "../../../base/errors/errors.ts";
import type { Node, NodeObserver } from "../../member/node.ts";
import type { NodeStatus } from "../../member/status/node_status.ts";
import { CLOCK_ERROR_MS_MAX, TIME_AHEAD_MS_MAX } from "../../loop/write/proposed_time.ts";
import type { MemberWrites } from "../../member/write/member_writes.ts";

const CHECK_MS = 500;

/** How long the clocks must agree, without a jump. */
export const AGREEMENT_MS = 5_000;

/** An earlier clock has never been set, as on a machine that boots without a hardware clock. */
const SET_CLOCK_MS_MIN = Date.UTC(2020, 0);

/** The interval between warnings. */
const REPEAT_MS = 60_000;

export interface TimeResetOptions {
  readonly status: Pick<NodeStatus, "isLeader" | "isReady">;
  readonly gauges: Pick<Node["gauges"], "stamps">;
  readonly writes: Pick<MemberWrites, "writeCommand">;
  readonly onReset: (aheadMs: number) => void;
  /** The time stays ahead. `cause` is undefined if the clocks do not agree, or were never set. */
  readonly warn: (aheadMs: number, cause: OperatingError | undefined) => void;
  readonly onFatal: (error: unknown) => void;
}

/** One per node. */
export class TimeReset implements NodeObserver {
  readonly #options: TimeResetOptions;
  #checkMs = 0;
  #warnMs = 0;
  /** Since when the clocks agree, and their time minus the monotonic clock at that moment. */
  #agreement: { readonly sinceMs: number; readonly offsetMs: number } | undefined;
  #isWriting = false;

  constructor(options: TimeResetOptions) {
    this.#options = options;
  }

  onTick(nowMs: number): void {
    if (nowMs < this.#checkMs || this.#isWriting) return;
    this.#checkMs = nowMs + CHECK_MS;
    const { status, gauges: { stamps } } = this.#options;
    // Until the node is ready, its database may have the time of an old entry.
    const aheadMs = status.isLeader && status.isReady ? stamps.aheadMs : 0;
    if (aheadMs <= TIME_AHEAD_MS_MAX) {
      this.#agreement = undefined;
      return;
    }
    const { agreedMs } = stamps;
    if (agreedMs === undefined || agreedMs < SET_CLOCK_MS_MIN) {
      this.#agreement = undefined;
      return this.#maybeWarn({ nowMs, aheadMs }, undefined);
    }
    const offsetMs = agreedMs - nowMs;
    const agreement = this.#agreement;
    if (agreement === undefined || Math.abs(offsetMs - agreement.offsetMs) > CLOCK_ERROR_MS_MAX) {
      this.#agreement = { sinceMs: nowMs, offsetMs };
    } else if (nowMs - agreement.sinceMs >= AGREEMENT_MS) {
      runInBackground(this.#reset({ nowMs, aheadMs }), this.#options.onFatal);
    }
  }

  async #reset(lead: Lead): Promise<void> {
    this.#isWriting = true;
    try {
      await this.#options.writes.writeCommand({ kind: "set_time", nowMs: 0 });
      this.#options.onReset(lead.aheadMs);
    } catch (error) {
      if (!(error instanceof OperatingError)) throw error;
      this.#maybeWarn(lead, error);
    } finally {
      this.#isWriting = false;
      this.#agreement = undefined;
    }
  }

  #maybeWarn({ nowMs, aheadMs }: Lead, cause: OperatingError | undefined): void {
    if (nowMs < this.#warnMs) return;
    this.#warnMs = nowMs + REPEAT_MS;
    this.#options.warn(aheadMs, cause);
  }
}

/** How far the replicated time was ahead at a moment of the monotonic clock. */
interface Lead {
  readonly nowMs: number;
  readonly aheadMs: number;
}
