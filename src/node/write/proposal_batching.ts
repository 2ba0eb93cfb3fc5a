/**
 * How long a leader lets writes gather before it proposes them. A batch costs each member a message, an fsync
 * and switches of threads, whatever its size: as much as some twenty writes do.
 *
 * Clients that were answered together write again together, but the first of them comes alone: it waits until there are as
 * many as last time, for GATHER_MS at most. And a batch does not follow at once on larger ones that are under way, which
 * would split many clients into ever more groups: they end up in two, of which one is at the members while the other
 * gathers. A sole client waits for nobody.
 *
 * A node by itself answers in less than GATHER_MS, so there the first waits only for those that have come already.
 */
import type { Clock, Timer } from "../../os/clock.ts";

/** How long writes wait for others at a time. */
export const GATHER_MS = 2;

/** Behind so many that are under way they may wait GATHER_MS once more, up to GATHER_MS_MAX: the members may be far away. */
export const GATHER_WRITES_PER_WAIT = 4;
export const GATHER_MS_MAX = 10;

/** The writes that a leader has. */
export interface WriteCounts {
  /** Not proposed yet; at least 1. */
  readonly queuedCount: number;
  /** Proposed, and not answered yet. */
  readonly placedCount: number;
}

/** See the file's header. One per node. */
export class Gathering {
  readonly #clock: Clock;
  readonly #onDue: () => void;
  #lastCount = 0;
  #timer: Timer | undefined;
  /** How often those that are queued have waited. */
  #waitCount = 0;

  /** `onDue` is called when writes that were to wait may have waited long enough. */
  constructor(clock: Clock, onDue: () => void) {
    this.#clock = clock;
    this.#onDue = onDue;
  }

  /** Whether the queued writes should wait for more. To be asked again when some are added, or answered. */
  isBetterLater(counts: WriteCounts): boolean {
    if (this.#waitCount * GATHER_MS >= this.#waitMsMax(counts)) return false;
    this.#timer ??= this.#clock.startTimer(GATHER_MS, this.#onWaited);
    return true;
  }

  /** The same for a node by itself: whether they should wait until this thread has handled all that has come. */
  isTurnAwaited({ queuedCount }: WriteCounts): boolean {
    if (this.#waitCount > 0 || queuedCount >= this.#lastCount) return false;
    this.#timer ??= this.#clock.atEndOfTurn(this.#onWaited);
    return true;
  }

  /** So many were proposed together. */
  onProposed(count: number): void {
    this.stop();
    this.#lastCount = count;
    this.#waitCount = 0;
  }

  /** No timer runs on. */
  stop(): void {
    this.#timer?.cancel();
    this.#timer = undefined;
  }

  readonly #onWaited = (): void => {
    this.#timer = undefined;
    this.#waitCount += 1;
    this.#onDue();
  };

  #waitMsMax({ queuedCount, placedCount }: WriteCounts): number {
    if (queuedCount >= placedCount) return queuedCount >= this.#lastCount ? 0 : GATHER_MS;
    return Math.min(Math.ceil(placedCount / GATHER_WRITES_PER_WAIT) * GATHER_MS, GATHER_MS_MAX);
  }
}
