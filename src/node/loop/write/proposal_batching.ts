/**
 * Decides how long a leader delays writes to propose them in larger batches. Regardless of its
 * size, a batch costs each member a message, an fsync and thread switches: about as much as twenty
 * writes.
 *
 * Clients that got their results together write again together, but the first of them arrives
 * alone. It waits, for at most LINGER_MS, until the batch is as large as the previous one. A batch
 * also does not immediately follow larger ones in flight, which would split the clients into ever
 * more groups. They settle into two groups, one replicating while the other accumulates. A single
 * client waits only for its first write after a larger batch. Between regions, groups gain nothing and every wait adds to the latency, so a
 * batch waits only for the clients of the last one.
 *
 * A single node responds in less than LINGER_MS, so there the first write waits only for requests
 * that have already arrived.
 */
import type { Clock, Timer } from "../../../base/os/clock.ts";

/** The length of one wait for more writes. */
export const LINGER_MS = 2;

/**
 * Queued writes may wait one LINGER_MS per this many writes in flight, up to LINGER_MS_MAX, because
 * the other members may be slow.
 */
export const LINGER_WRITES_PER_WAIT = 4;
export const LINGER_MS_MAX = 10;

/** The leader's pending writes. */
export interface WriteCounts {
  /** Not proposed yet; at least 1. */
  readonly queuedCount: number;
  /** Proposed, and waiting for their result. */
  readonly placedCount: number;
}

/** One per node. */
export class ProposalBatching {
  readonly #clock: Clock;
  readonly #onDue: () => void;
  #lastCount = 0;
  #timer: Timer | undefined;
  /** How many times the queued writes have waited. */
  #waitCount = 0;

  /** `onDue` is called after each wait. */
  constructor(clock: Clock, onDue: () => void) {
    this.#clock = clock;
    this.#onDue = onDue;
  }

  /** Whether the queued writes should wait for more. Call again when writes arrive or complete. */
  shouldLinger(
    counts: WriteCounts,
    { isDistant }: { readonly isDistant?: boolean | undefined } = {},
  ): boolean {
    const waitMsMax = this.#waitMsMax(isDistant ? { ...counts, placedCount: 0 } : counts);
    if (this.#waitCount * LINGER_MS >= waitMsMax) return false;
    this.#timer ??= this.#clock.startTimer(LINGER_MS, this.#onWaited);
    return true;
  }

  /** For a single node: whether to wait until this thread has handled all pending input. */
  shouldAwaitEndOfTurn({ queuedCount }: WriteCounts): boolean {
    if (this.#waitCount > 0 || queuedCount >= this.#lastCount) return false;
    this.#timer ??= this.#clock.atEndOfTurn(this.#onWaited);
    return true;
  }

  /** Records the size of a proposed batch. */
  onProposed(count: number): void {
    this.stop();
    this.#lastCount = count;
    this.#waitCount = 0;
  }

  /** Cancels the timer. */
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
    if (queuedCount >= placedCount) return queuedCount >= this.#lastCount ? 0 : LINGER_MS;
    return Math.min(Math.ceil(placedCount / LINGER_WRITES_PER_WAIT) * LINGER_MS, LINGER_MS_MAX);
  }
}
