/**
 * The deterministic generator behind `random()` and `randomblob()` in writes. It is seeded from
 * each log entry, so all replicas draw the same values (faults S1, S3).
 *
 * The algorithm is sfc32 (Doty-Humphrey). It must never change: its output is stored in databases.
 */

const WARM_UP_ROUNDS = 15;

/** One per writer. Call `seed` for each entry. */
export class RandomSource {
  #a = 0;
  #b = 0;
  #c = 0;
  #counter = 1;
  /** Warm-up is deferred until the first draw, because most entries never draw. */
  #isReady = false;
  #detachedCount = 0;

  /** Restarts the sequence from the two 32-bit halves of an entry's seed. */
  seed(low: number, high: number): void {
    this.#a = low | 0;
    this.#b = high | 0;
    this.#isReady = false;
  }

  /** Runs `work`, which is no part of the entry, with another sequence. The entry's is unchanged. */
  detached<Result>(work: () => Result): Result {
    const saved = [this.#a, this.#b, this.#c, this.#counter, this.#isReady] as const;
    this.seed(~this.#a, this.#b + ++this.#detachedCount);
    try {
      return work();
    } finally {
      [this.#a, this.#b, this.#c, this.#counter, this.#isReady] = saved;
    }
  }

  /** Like SQLite's `random()`, never returns the smallest 64-bit integer, so that abs() works. */
  int64(): bigint {
    const value = BigInt.asIntN(64, (BigInt(this.#next()) << 32n) | BigInt(this.#next()));
    return value < 0n ? -(value & 0x7fff_ffff_ffff_ffffn) : value;
  }

  /** Returns a new array that the caller owns. */
  bytes(size: number): Uint8Array {
    const bytes = new Uint8Array(size);
    let at = 0;
    for (; at + 4 <= size; at += 4) {
      const word = this.#next();
      bytes[at] = word;
      bytes[at + 1] = word >>> 8;
      bytes[at + 2] = word >>> 16;
      bytes[at + 3] = word >>> 24;
    }
    for (let word = at < size ? this.#next() : 0; at < size; at++, word >>>= 8) bytes[at] = word;
    return bytes;
  }

  #next(): number {
    if (!this.#isReady) {
      this.#isReady = true;
      this.#c = 0x44757374;
      this.#counter = 1;
      for (let round = 0; round < WARM_UP_ROUNDS; round++) this.#step();
    }
    return this.#step();
  }

  #step(): number {
    const result = (this.#a + this.#b + this.#counter) | 0;
    this.#counter = (this.#counter + 1) | 0;
    this.#a = this.#b ^ (this.#b >>> 9);
    this.#b = (this.#c + (this.#c << 3)) | 0;
    this.#c = (((this.#c << 21) | (this.#c >>> 11)) + result) | 0;
    return result >>> 0;
  }
}
