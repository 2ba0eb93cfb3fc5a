/**
 * A flag in shared memory that each read checks before it starts; it enforces the WAL size limit
 * (D3). The writer closes the gate when the WAL has grown too large, because a checkpoint can
 * truncate the WAL only while no read is running. Running reads are unaffected, and new ones wait.
 *
 * The same memory counts the reads that get special treatment. Digests, scans and read transactions
 * must be able to finish, so the WAL may grow further meanwhile. Copies of the database cannot be
 * interrupted, so reads are not made to wait for them. It also holds the time for queries.
 */
import { DEFAULT_DATABASE } from "../../../command/database_id.ts";

const OPEN = 0;
const CLOSED = 1;

const STATE_CELLS = 6;
const STATES_AT = 8;
/** Named databases share this many gates. A shared gate at worst delays a read or a checkpoint. */
const NAMED_GATES = 4096;

/** A view of one database's gate. Each thread creates its own over the same shared memory. */
export class ReadGate {
  /** Gate closed; the numbers of checks, copies and read transactions; WAL held; scanning. */
  readonly #state: Int32Array<SharedArrayBuffer>;
  readonly #timeMs: Float64Array<SharedArrayBuffer>;

  constructor(memory: SharedArrayBuffer, database = DEFAULT_DATABASE) {
    const gate = database === DEFAULT_DATABASE ? 0 : 1 + database % NAMED_GATES;
    this.#state = new Int32Array(memory, STATES_AT + 4 * STATE_CELLS * gate, STATE_CELLS);
    this.#timeMs = new Float64Array(memory, 0, 1);
  }

  get memory(): SharedArrayBuffer {
    return this.#state.buffer;
  }

  /** Allocates the shared memory for open gates. */
  static allocate(): SharedArrayBuffer {
    return new SharedArrayBuffer(STATES_AT + 4 * STATE_CELLS * (1 + NAMED_GATES));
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

  /** Counts a digest's read transaction until the result is disposed of. */
  beginCheck(): Disposable {
    Atomics.add(this.#state, 1, 1);
    return { [Symbol.dispose]: () => void Atomics.sub(this.#state, 1, 1) };
  }

  get isChecking(): boolean {
    return Atomics.load(this.#state, 1) > 0;
  }

  /** Marks a scan's read transaction until the result is disposed of. */
  beginScan(): Disposable {
    Atomics.store(this.#state, 5, 1);
    return { [Symbol.dispose]: () => void Atomics.store(this.#state, 5, 0) };
  }

  get isScanning(): boolean {
    return Atomics.load(this.#state, 5) === 1;
  }

  /** Whether a reader was in the way of the last checkpoint. */
  get isWalHeld(): boolean {
    return Atomics.load(this.#state, 4) === 1;
  }

  set isWalHeld(isHeld: boolean) {
    Atomics.store(this.#state, 4, isHeld ? 1 : 0);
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

  countSnapshots(change: number): void {
    Atomics.add(this.#state, 3, change);
  }

  get hasSnapshots(): boolean {
    return Atomics.load(this.#state, 3) > 0;
  }

  /** The voters' time (T1); undefined while this node's clock agrees with it. */
  get timeMs(): number | undefined {
    return this.#timeMs[0] || undefined;
  }

  set timeMs(timeMs: number | undefined) {
    this.#timeMs[0] = timeMs ?? 0;
  }

  /** Blocks the thread while the gate is closed, for at most `waitMsMax`. */
  pass(waitMsMax: number): void {
    if (this.isClosed) {
      Atomics.wait(this.#state, 0, CLOSED, waitMsMax);
    }
  }
}
