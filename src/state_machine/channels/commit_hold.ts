/**
 * Shared memory through which the main thread keeps the writer from committing an entry that is not
 * durable yet (apply after fsync, D1). While it waits, the writer leaves the entry's result here, so
 * that the client need not wait for SQLite's commit as well.
 *
 * Layout: 32-bit cells for the state and the size of the result, then the result in UTF-8.
 */

const STATE = 0;
const SIZE = 1;
const CELLS_BYTES = 8;
const RESULT_BYTES_MAX = 4096;

const OPEN = 0;
const CLOSED = 1;
const HAS_RESULT = 2;

const ENCODER = new TextEncoder();
const DECODER = new TextDecoder();

/** One view of the memory; each thread makes its own. */
export class CommitHold {
  readonly memory: SharedArrayBuffer;
  readonly #cells: Int32Array<SharedArrayBuffer>;
  readonly #result: Uint8Array<SharedArrayBuffer>;

  constructor(memory = new SharedArrayBuffer(CELLS_BYTES + RESULT_BYTES_MAX)) {
    this.memory = memory;
    this.#cells = new Int32Array(memory, 0, 2);
    this.#result = new Uint8Array(memory, CELLS_BYTES);
  }

  get isClosed(): boolean {
    return Atomics.load(this.#cells, STATE) !== OPEN;
  }

  /** Main thread. The writer must have replied to all earlier batches. */
  close(): void {
    Atomics.store(this.#cells, STATE, CLOSED);
  }

  /** Main thread. @returns the result, if the writer has left one. */
  open(): string | undefined {
    const state = Atomics.exchange(this.#cells, STATE, OPEN);
    Atomics.notify(this.#cells, STATE);
    if (state !== HAS_RESULT) return undefined;
    return DECODER.decode(this.#result.subarray(0, this.#cells[SIZE]));
  }

  /** Writer. A result that is too long is not left. */
  leave(result: string): void {
    const { read, written } = ENCODER.encodeInto(result, this.#result);
    this.#cells[SIZE] = written;
    if (read === result.length) Atomics.compareExchange(this.#cells, STATE, CLOSED, HAS_RESULT);
  }

  /** Writer: blocks until the hold is open. */
  pass(result: string | undefined): void {
    const cells = this.#cells;
    if (result !== undefined) this.leave(result);
    for (let state; (state = Atomics.load(cells, STATE)) !== OPEN;) {
      Atomics.wait(cells, STATE, state);
    }
  }
}
