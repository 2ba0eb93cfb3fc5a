/**
 * The counters of /debug/vars for work that any thread may do: the `db` group, and the statements
 * received. All threads count in memory that the main thread owns, so the counts outlast a replaced
 * thread and can be read during a long write.
 */

const NAMES = {
  /** A write counts each time that it runs, also in a replay or retry. */
  db: [
    "checkpoint_busy_errors",
    "checkpoint_errors",
    "checkpoint_total",
    "checkpoint_wal_truncated",
    "checkpoints",
    "execute_transactions",
    "execution_errors",
    "executions",
    "queries",
    "query_errors",
    "query_transactions",
    "request_transactions",
    "requests",
  ],
  http: ["execute_stmts_rx", "query_stmts_rx", "request_stmts_rx"],
} as const;

type Group = keyof typeof NAMES;
type Name = typeof NAMES[Group][number];

const CELLS = Object.fromEntries(
  Object.values(NAMES).flat().map((name, cell) => [name, cell]),
) as Readonly<Record<Name, number>>;

/** The main thread passes its instance to the other threads. */
export const STATEMENT_COUNTER_MEMORY: SharedArrayBuffer = new SharedArrayBuffer(
  Object.keys(CELLS).length * BigInt64Array.BYTES_PER_ELEMENT,
);

let cells = new BigInt64Array(STATEMENT_COUNTER_MEMORY);

/** Makes this thread count in the main thread's memory. */
export function shareStatementCounters(memory: SharedArrayBuffer): void {
  cells = new BigInt64Array(memory);
}

export function addToCounter(name: Name, count = 1): void {
  Atomics.add(cells, CELLS[name], count === 1 ? 1n : BigInt(count));
}

/** The counters of one group, by name. */
export function statementCounts(group: Group): { readonly [name: string]: number } {
  return Object.fromEntries(
    NAMES[group].map((name) => [name, Number(Atomics.load(cells, CELLS[name]))]),
  );
}
