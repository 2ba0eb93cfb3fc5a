/**
 * A gate in shared memory before each read (rule D3): the writer closes it when the `-wal` has grown
 * too large, because a checkpoint can only empty it while nobody reads. Readers that are under way are
 * not touched; those that come wait.
 *
 * Beside it stands whether a digest of the whole state is being taken: that one reader must get to its end, so
 * the `-wal` may grow further meanwhile. And how many copies of it are being made: nothing ends those early, so no
 * read waits for them.
 */

const OPEN = 0;
const CLOSED = 1;

/** One view of the gate; each thread makes its own over the same memory. */
export class ReadGate {
  /** Whether the gate is closed, whether a digest is under way, and how many copies are. */
  readonly #state: Int32Array<SharedArrayBuffer>;

  constructor(memory: SharedArrayBuffer) {
    this.#state = new Int32Array(memory);
  }

  /** Memory for a gate, open. */
  static allocate(): SharedArrayBuffer {
    return new SharedArrayBuffer(12);
  }

  /** Reads that come from now on wait. */
  close(): void {
    Atomics.store(this.#state, 0, CLOSED);
  }

  /** Reads go on. */
  open(): void {
    Atomics.store(this.#state, 0, OPEN);
    Atomics.notify(this.#state, 0);
  }

  /** Whether reads that come now would wait. */
  get isClosed(): boolean {
    return Atomics.load(this.#state, 0) === CLOSED;
  }

  /** A digest of the whole state is under way, or is no more. */
  setDigesting({ isDigesting }: { readonly isDigesting: boolean }): void {
    Atomics.store(this.#state, 1, isDigesting ? 1 : 0);
  }

  /** Whether a digest of the whole state is under way. */
  get isDigesting(): boolean {
    return Atomics.load(this.#state, 1) === 1;
  }

  /** The whole state is being copied from now on. */
  beginCopy(): void {
    Atomics.add(this.#state, 2, 1);
  }

  /** A copy that was begun is being made no more. */
  endCopy(): void {
    Atomics.sub(this.#state, 2, 1);
  }

  /** The whole state is being copied. */
  get isCopying(): boolean {
    return Atomics.load(this.#state, 2) > 0;
  }

  /** Blocks the thread while the gate is closed, for at most `waitMsMax`. */
  pass(waitMsMax: number): void {
    if (this.isClosed) {
      Atomics.wait(this.#state, 0, CLOSED, waitMsMax);
    }
  }
}
