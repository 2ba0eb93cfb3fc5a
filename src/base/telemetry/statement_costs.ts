/**
 * A bounded table of the costliest statement shapes, in memory that all threads share. It has no
 * locks, because a thread may be terminated at any point. A race with the replacement of a slot can
 * therefore credit one run to the wrong shape.
 *
 * A shape's hash selects a bucket. A full bucket gives up the shape with the least total time.
 */

const BUCKET_SLOTS = 8;
export const SHAPES_MAX = 512;

/** Only the pages of used slots take memory. */
export interface TableSize {
  readonly slotCount: number;
  readonly textBytes: number;
}

export const DEFAULT_TABLE: TableSize = { slotCount: SHAPES_MAX, textBytes: 4096 };
/** All named databases share one table. */
export const NAMED_TABLE: TableSize = { slotCount: 16_384, textBytes: 1024 };

/** The keys of a slot without a shape, and of one that a thread is filling. */
const EMPTY = 0;
const FILLING = 1;

/** A slot's counters. Times are in nanoseconds. */
const [CALLS, TOTAL, WORST, ROWS, CONFLICTS, CELL_COUNT] = [0, 1, 2, 3, 4, 5];

/** A slot has its counters, its key, the id of its database and its text. */
export function tableBytes({ slotCount, textBytes }: TableSize): number {
  return slotCount * (8 * CELL_COUNT + 4 + 4 + textBytes);
}

const ENCODER = new TextEncoder();
const CUT_END = ENCODER.encode("…\0");
const UTF8 = new TextDecoder();

/** A shape with its hash, which is worth keeping with a compiled statement. */
export interface Shape {
  readonly text: string;
  readonly key: number;
}

export interface StatementRun {
  readonly shape: Shape;
  readonly durationMs: number;
  /** Returned or changed. */
  readonly rows: number;
  /** Both are set for several runs, whose durations and rows are summed. */
  readonly calls?: number;
  readonly worstMs?: number;
}

export interface StatementCost {
  readonly sql: string;
  readonly calls: number;
  readonly totalMs: number;
  readonly worstMs: number;
  readonly rows: number;
  /** How often a transaction has failed because this statement gave another result. */
  readonly conflicts: number;
}

export function hashShape(text: string): Shape {
  // FNV-1a.
  let hash = 0x811c9dc5;
  for (let at = 0; at < text.length; at++) hash = Math.imul(hash ^ text.charCodeAt(at), 0x01000193);
  // The multiplication spreads the last character over the bits that select the bucket.
  return { text, key: Math.imul(hash, 0x9e3779b1) | 2 };
}

/** One thread's view of the table. */
export class StatementCosts {
  readonly #cells: BigInt64Array;
  readonly #keys: Int32Array;
  readonly #texts: Uint8Array;
  readonly #databases: Uint32Array;
  readonly #size: TableSize;

  constructor(memory: SharedArrayBuffer, from: number, size = DEFAULT_TABLE) {
    const { slotCount, textBytes } = this.#size = size;
    const after = (view: ArrayBufferView): number => view.byteOffset + view.byteLength;
    this.#cells = new BigInt64Array(memory, from, slotCount * CELL_COUNT);
    this.#keys = new Int32Array(memory, after(this.#cells), slotCount);
    this.#databases = new Uint32Array(memory, after(this.#keys), slotCount);
    this.#texts = new Uint8Array(memory, after(this.#databases), slotCount * textBytes);
  }

  add({ shape, durationMs, rows, calls = 1, worstMs }: StatementRun, database = 0): void {
    const cells = this.#cells;
    const at = this.#slotOf(shape, database) * CELL_COUNT;
    const total = BigInt(Math.round(durationMs * 1e6));
    const duration = calls === 1 ? total : BigInt(Math.round((worstMs ?? 0) * 1e6));
    Atomics.add(cells, at + CALLS, calls === 1 ? 1n : BigInt(calls));
    Atomics.add(cells, at + TOTAL, total);
    if (rows > 0) Atomics.add(cells, at + ROWS, rows === 1 ? 1n : BigInt(rows));
    for (let worst = Atomics.load(cells, at + WORST); worst < duration;) {
      worst = Atomics.compareExchange(cells, at + WORST, worst, duration);
    }
  }

  /** Also counts the run that has found it. */
  addConflict(shape: Shape, database = 0): void {
    this.add({ shape, durationMs: 0, rows: 0 }, database);
    Atomics.add(this.#cells, this.#slotOf(shape, database) * CELL_COUNT + CONFLICTS, 1n);
  }

  /** The greatest total time first. */
  list(database = 0): readonly StatementCost[] {
    const costs = new Map<string, StatementCost>();
    for (let slot = 0; slot < this.#size.slotCount; slot++) {
      const key = Atomics.load(this.#keys, slot);
      if (key === EMPTY || key === FILLING || this.#databases[slot] !== database) continue;
      const bytes = this.#textAt(slot).slice();
      const sql = UTF8.decode(bytes.subarray(0, bytes.indexOf(0)));
      const cell = (at: number): number =>
        Number(Atomics.load(this.#cells, slot * CELL_COUNT + at));
      // Two threads may have given a new shape a slot each.
      const { calls = 0, totalMs = 0, worstMs = 0, rows = 0, conflicts = 0 } = costs.get(sql) ?? {};
      const cost = {
        sql,
        calls: calls + cell(CALLS),
        totalMs: totalMs + cell(TOTAL) / 1e6,
        worstMs: Math.max(worstMs, cell(WORST) / 1e6),
        rows: rows + cell(ROWS),
        conflicts: conflicts + cell(CONFLICTS),
      };
      if (
        Atomics.load(this.#keys, slot) === key && this.#databases[slot] === database &&
        cost.calls > 0
      ) costs.set(sql, cost);
    }
    return [...costs.values()].sort((a, b) => b.totalMs - a.totalMs);
  }

  clear(database = 0): void {
    for (let slot = 0; slot < this.#size.slotCount; slot++) {
      if (this.#databases[slot] === database) Atomics.store(this.#keys, slot, EMPTY);
    }
  }

  /** The first texts of all buckets lie together, so that a table with few shapes uses few pages. */
  #textAt(slot: number): Uint8Array {
    const { slotCount, textBytes } = this.#size;
    const at = slot % BUCKET_SLOTS * slotCount / BUCKET_SLOTS + Math.floor(slot / BUCKET_SLOTS);
    return this.#texts.subarray(at * textBytes, (at + 1) * textBytes);
  }

  #slotOf(shape: Shape, database: number): number {
    const key = (shape.key + Math.imul(database, 0x9e3779b1)) | 2;
    const first = Math.floor((key >>> 0) / 2 ** 32 * this.#size.slotCount / BUCKET_SLOTS) *
      BUCKET_SLOTS;
    for (let slot = first; slot < first + BUCKET_SLOTS; slot++) {
      if (Atomics.load(this.#keys, slot) === key && this.#databases[slot] === database) return slot;
    }
    const slot = this.#cheapestSlot(first);
    if (Atomics.exchange(this.#keys, slot, FILLING) === FILLING) return slot;
    this.#cells.fill(0n, slot * CELL_COUNT, (slot + 1) * CELL_COUNT);
    this.#databases[slot] = database;
    const bytes = this.#textAt(slot);
    const { read, written } = ENCODER.encodeInto(shape.text, bytes.subarray(0, -CUT_END.length));
    bytes.set(read < shape.text.length ? CUT_END : [0], written);
    Atomics.store(this.#keys, slot, key);
    return slot;
  }

  #cheapestSlot(first: number): number {
    const total = (slot: number): bigint => Atomics.load(this.#cells, slot * CELL_COUNT + TOTAL);
    let cheapest: number | undefined;
    for (let slot = first; slot < first + BUCKET_SLOTS; slot++) {
      const key = Atomics.load(this.#keys, slot);
      if (key === EMPTY) return slot;
      if (key !== FILLING && (cheapest === undefined || total(slot) < total(cheapest))) {
        cheapest = slot;
      }
    }
    return cheapest ?? first;
  }
}
