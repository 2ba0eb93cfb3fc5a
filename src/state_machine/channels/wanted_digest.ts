/** Shared memory that tells the digest thread which digest is still wanted. Any other is canceled. */

const STOPPED = -1;

/** Each thread creates its own view. */
export class WantedDigest {
  readonly memory: SharedArrayBuffer;
  readonly #cell: Int32Array<SharedArrayBuffer>;

  constructor(memory = new SharedArrayBuffer(4)) {
    this.memory = memory;
    this.#cell = new Int32Array(memory);
  }

  /** Undefined if none is wanted any more. */
  set(index: number | undefined): void {
    Atomics.store(this.#cell, 0, index === undefined ? STOPPED : cellOf(index));
    Atomics.notify(this.#cell, 0);
  }

  is(index: number): boolean {
    return Atomics.load(this.#cell, 0) === cellOf(index);
  }

  get isStopped(): boolean {
    return Atomics.load(this.#cell, 0) === STOPPED;
  }

  /** Sleeps for as long as `index` is wanted, at most `durationMs`. */
  pause(index: number, durationMs: number): void {
    Atomics.wait(this.#cell, 0, cellOf(index), durationMs);
  }
}

/** The lower 31 bits, which never equal STOPPED. */
function cellOf(index: number): number {
  return index % 2 ** 31;
}
