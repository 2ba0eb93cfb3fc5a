/** The pause between handovers. It doubles, because their cause may follow the leadership from node to node. */

export interface Pauses {
  readonly first: number;
  readonly max: number;
}

/** The pause starts over if no handover was needed for twice its length, and this much more. */
const CALM_MS = 60_000;

export class BackOff {
  /** When the last handover began. */
  lastMs = -Infinity;
  /** How many there have been in a row. */
  #count = 0;

  isPausing(nowMs: number, pauses: Pauses): boolean {
    return nowMs - this.lastMs < this.#pauseMs(pauses);
  }

  onHandover(nowMs: number, pauses: Pauses): void {
    this.#count = nowMs - this.lastMs > 2 * this.#pauseMs(pauses) + CALM_MS ? 1 : this.#count + 1;
    this.lastMs = nowMs;
  }

  #pauseMs({ first, max }: Pauses): number {
    return Math.min(first * 2 ** (this.#count - 1), max);
  }
}
