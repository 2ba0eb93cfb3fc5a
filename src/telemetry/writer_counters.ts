/**
 * The `db` group of /debug/vars. The writer thread counts in memory that the main thread owns, so
 * the counts outlast a replaced writer and can be read during a long write.
 */

/** The cell of each counter. A statement counts each time that it runs, also in a replay or retry. */
export const WRITER_COUNTER = {
  checkpoint_busy_errors: 0,
  checkpoints: 1,
  execute_transactions: 2,
  execution_errors: 3,
  executions: 4,
} as const;

const CELL_COUNT = Object.keys(WRITER_COUNTER).length;

/** The main thread passes its instance to the writer. */
export const WRITER_COUNTER_MEMORY: SharedArrayBuffer = new SharedArrayBuffer(
  CELL_COUNT * Float64Array.BYTES_PER_ELEMENT,
);

let cells = new Float64Array(WRITER_COUNTER_MEMORY);

/** Makes this thread count in the main thread's memory. */
export function shareWriterCounters(memory: SharedArrayBuffer): void {
  cells = new Float64Array(memory);
}

/** Increments a cell of `WRITER_COUNTER`. */
export function countInWriter(cell: number): void {
  cells[cell] = (cells[cell] ?? 0) + 1;
}

/** All counters by name. */
export function writerCounts(): { readonly [name: string]: number } {
  return Object.fromEntries(
    Object.entries(WRITER_COUNTER).map(([name, cell]) => [name, cells[cell] ?? 0]),
  );
}
