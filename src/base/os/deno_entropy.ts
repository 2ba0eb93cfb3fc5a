/**
 * The operating system's random source. Cryptographically secure, so it is suitable for identities,
 * nonces and secrets.
 */
import { assert } from "../errors/assert.ts";
import type { Entropy } from "./entropy.ts";

const COUNT_MAX = 65_536;
const POOL_BYTES = 1024;
const WORD_VALUES = 0x1_0000_0000;

export class DenoEntropy implements Entropy {
  /** Each byte is used once. A call to the system costs about as much for 16 bytes as for all of these. */
  readonly #pool = new Uint8Array(POOL_BYTES);
  readonly #view = new DataView(this.#pool.buffer);
  #usedBytes = POOL_BYTES;

  bytes(count: number): Uint8Array {
    assert(count >= 0 && count <= COUNT_MAX, "DenoEntropy.bytes: count out of range");
    if (count > POOL_BYTES) return crypto.getRandomValues(new Uint8Array(count));
    const at = this.#take(count);
    return this.#pool.slice(at, at + count);
  }

  below(limit: number): number {
    assert(
      Number.isInteger(limit) && limit >= 1 && limit <= WORD_VALUES,
      "DenoEntropy.below: limit out of range",
    );
    // Rejection sampling: words above the last multiple of `limit` would favor small results.
    const fair = WORD_VALUES - WORD_VALUES % limit;
    for (;;) {
      const word = this.#view.getUint32(this.#take(4));
      if (word < fair) return word % limit;
    }
  }

  /** @returns the offset of `count` unused bytes in the pool. */
  #take(count: number): number {
    if (this.#usedBytes + count > POOL_BYTES) {
      crypto.getRandomValues(this.#pool);
      this.#usedBytes = 0;
    }
    this.#usedBytes += count;
    return this.#usedBytes - count;
  }
}
