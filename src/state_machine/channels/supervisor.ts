/**
 * How the writer thread and the main thread communicate during a long write (A4). The writer is
 * inside SQLite then and reads no messages, so the main thread signals through shared memory.
 */

/** Sent by the writer when a write becomes long, when it becomes abortable, and when it finishes. */
export interface LongWriteReport {
  readonly index: number;
  /** The client's `db_timeout`; 0 for none. */
  readonly timeoutMs: number;
  readonly elapsedMs: number;
  /** `finished`: its transaction is open, and waits for the decision. */
  readonly state: "running" | "finished";
  /** Whether it is so long that no replica can commit it without a decision. */
  readonly isAbortable: boolean;
}

/** `run`: the write may commit. `stop`: it must be rolled back. */
export type Signal = "none" | "run" | "stop";

/** What the writer needs from its surroundings during a long write. */
export interface Supervisor {
  report(report: LongWriteReport): void;
  /** The signal for the entry. Blocks for up to `waitMs` while there is none. */
  signal(index: number, options: { readonly waitMs: number }): Signal;
  /** `stop` once the interactive transaction has been ended. Absent if none is ever stopped. */
  transactionSignal?(id: number): Signal;
  /** The memory that a long write may use, such that the smallest member has it too. */
  memoryBytes(): number;
  /** The CPU time of the calling thread. */
  cpuMs(): number;
}

/** For a writer outside a cluster, which needs nobody's decision: every write runs to its end. */
export const UNSUPERVISED: Supervisor = {
  report: () => {},
  signal: () => "run",
  memoryBytes: () => 0,
  cpuMs: () => 0,
};

const SIGNALS: readonly Signal[] = ["none", "run", "stop"];
const SIGNAL_COUNT = 4n;
/** Many transactions may be stopped before the writer looks at one of them. */
const STOPPED_SLOTS = 1024;
const SIZE_BYTES = 8 * (2 + STOPPED_SLOTS);

/**
 * The shared memory, as 64-bit integers: an entry's index together with its signal, the
 * memory limit of the smallest other member (0 if there is none), and the ids of the interactive
 * transactions that were stopped recently.
 */
export class SharedSignal {
  readonly memory: SharedArrayBuffer;
  readonly #slots: BigInt64Array<SharedArrayBuffer>;

  constructor(memory = new SharedArrayBuffer(SIZE_BYTES)) {
    this.memory = memory;
    this.#slots = new BigInt64Array(memory);
  }

  send(index: number, signal: Signal): void {
    Atomics.store(this.#slots, 0, BigInt(index) * SIGNAL_COUNT + BigInt(SIGNALS.indexOf(signal)));
    Atomics.notify(this.#slots, 0);
  }

  /** @see Supervisor.signal */
  receive(index: number, { waitMs }: { readonly waitMs: number }): Signal {
    const value = Atomics.load(this.#slots, 0);
    const isForEntry = value / SIGNAL_COUNT === BigInt(index);
    const signal = isForEntry ? SIGNALS[Number(value % SIGNAL_COUNT)] ?? "none" : "none";
    if (signal !== "none" || waitMs === 0) return signal;
    Atomics.wait(this.#slots, 0, value, waitMs);
    return this.receive(index, { waitMs: 0 });
  }

  stopTransaction(id: number): void {
    Atomics.store(this.#slots, 2 + id % STOPPED_SLOTS, BigInt(id));
  }

  /** @see Supervisor.transactionSignal */
  transactionSignal(id: number): Signal {
    return Number(Atomics.load(this.#slots, 2 + id % STOPPED_SLOTS)) === id ? "stop" : "none";
  }

  get othersMemoryBytes(): number {
    return Number(Atomics.load(this.#slots, 1)) || Infinity;
  }

  set othersMemoryBytes(bytes: number) {
    Atomics.store(this.#slots, 1, bytes === Infinity ? 0n : BigInt(Math.ceil(bytes)));
  }
}
