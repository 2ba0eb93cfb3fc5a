/**
 * Lets threads work one at a time, for as long as each makes progress. The shared counter is odd while a
 * thread has the turn, and goes up whenever it renews it. A waiting thread takes over if it stands still.
 */
export class SharedTurn {
  readonly #counter: () => Int32Array;
  readonly #stalledMs: number;
  #own: number | undefined;
  #seen = { count: 0, sinceMs: 0 };

  constructor(counter: () => Int32Array, stalledMs: number) {
    [this.#counter, this.#stalledMs] = [counter, stalledMs];
  }

  /** Takes or renews the turn. @returns false if another thread has it. */
  tryTake(nowMs: number): boolean {
    const count = Atomics.load(this.#counter(), 0);
    if (count !== this.#seen.count) this.#seen = { count, sinceMs: nowMs };
    const isFree = count % 2 === 0 || count === this.#own;
    if (!isFree && nowMs - this.#seen.sinceMs < this.#stalledMs) return false;
    const next = (count + 1) | 1;
    const isOwn = Atomics.compareExchange(this.#counter(), 0, count, next) === count;
    this.#own = isOwn ? next : undefined;
    return isOwn;
  }

  /** Does nothing if this thread does not have the turn. */
  end(): void {
    if (this.#own === undefined) return;
    Atomics.compareExchange(this.#counter(), 0, this.#own, this.#own + 1);
    this.#own = undefined;
  }
}
