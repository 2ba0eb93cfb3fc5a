/**
 * A flag in shared memory that each read checks before it starts; it enforces the WAL size limit
 * (D3). The writer closes the gate when the WAL has grown too large, because a checkpoint can
 * truncate the WAL only while no read is running. Running reads are unaffected, and new ones wait.
 *
 * The same memory holds three more values. One tells whether a digest of the whole database is
 * running: that read must be able to finish, so the WAL may grow further meanwhile. It may also
 * while read transactions are open, which the second counts. The third
 * counts running copies of the database: they cannot be interrupted, so reads are not made to wait
 * for them.
 */

const OPEN = 0;
const CLOSED = 1;

/** A view of the gate. Each thread creates its own over the same shared memory. */
export class ReadGate {
  /** Gate closed, digest running, number of running copies, number of read transactions. */
  readonly #state: Int32Array<SharedArrayBuffer>;

  constructor(memory: SharedArrayBuffer) {
    this.#state = new Int32Array(memory);
  }

  /** Allocates the shared memory for an open gate. */
  static allocate(): SharedArrayBuffer {
    return new SharedArrayBuffer(16);
  }

  /** Makes new reads wait. */
  close(): void {
    Atomics.store(this.#state, 0, CLOSED);
  }

  /** Wakes the waiting reads. */
  open(): void {
    Atomics.store(this.#state, 0, OPEN);
    Atomics.notify(this.#state, 0);
  }

  get isClosed(): boolean {
    return Atomics.load(this.#state, 0) === CLOSED;
  }

  /** Records whether a digest of the whole database is running. */
  setDigesting({ isDigesting }: { readonly isDigesting: boolean }): void {
    Atomics.store(this.#state, 1, isDigesting ? 1 : 0);
  }

  get isDigesting(): boolean {
    return Atomics.load(this.#state, 1) === 1;
  }

  /** Records that a copy of the whole database has started. */
  beginCopy(): void {
    Atomics.add(this.#state, 2, 1);
  }

  /** Records that a copy has finished or failed. */
  endCopy(): void {
    Atomics.sub(this.#state, 2, 1);
  }

  get isCopying(): boolean {
    return Atomics.load(this.#state, 2) > 0;
  }

  setSnapshotCount(count: number): void {
    Atomics.store(this.#state, 3, count);
  }

  get hasSnapshots(): boolean {
    return Atomics.load(this.#state, 3) > 0;
  }

  /** Blocks the thread while the gate is closed, for at most `waitMsMax`. */
  pass(waitMsMax: number): void {
    if (this.isClosed) {
      Atomics.wait(this.#state, 0, CLOSED, waitMsMax);
    }
  }
}
