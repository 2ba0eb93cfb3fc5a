/**
 * Prints the cost of vector search and of inserts in Dust's SQLite and in the `libsql` package, each
 * called directly on a file in /dev/shm, and how the time of regular expressions grows. Linux only.
 *
 *   deno run -A tests/figures/vectors.ts [ROWS...]
 */
import { Connection } from "../../src/sqlite/connection.ts";
import { openMemory, testLibrary } from "../../src/sqlite/testing/fixtures.ts";
import { LibsqlDatabase, randomNumbers, randomVector } from "../../src/sqlite/testing/vectors.ts";
import { residentMb } from "./process_memory.ts";
import { median, printRow } from "./table.ts";

const DIMENSIONS = 384;
/** libSQL's index takes too long to build for more. */
const INDEXED_ROWS = 1_000;
const TABLE = `CREATE TABLE t(id INTEGER PRIMARY KEY, v F32_BLOB(${DIMENSIONS}))`;
const INDEX = "CREATE INDEX i ON t(libsql_vector_idx(v))";
const TOP_K = "SELECT id FROM vector_top_k('i', ?, 10)";
const SORT = "SELECT id FROM t ORDER BY vector_distance_cos(v, ?) LIMIT 10";

type Database = Connection | LibsqlDatabase;

const random = randomNumbers(1);

function timeMs(work: () => unknown): number {
  const startedMs = performance.now();
  work();
  return performance.now() - startedMs;
}

/** @returns the milliseconds per row. */
function fill(database: Database, rows: number): number {
  const vectors = Array.from({ length: 1000 }, () => randomVector(random, DIMENSIONS));
  return timeMs(() => {
    database.exec("BEGIN");
    for (let row = 0; row < rows; row++) {
      database.query("INSERT INTO t(v) VALUES(?)", vectors[row % vectors.length] ?? null);
    }
    database.exec("COMMIT");
  }) / rows;
}

/** The median time of each search. They take turns. */
function searchMs(...searches: readonly (readonly [Database, string])[]): number[] {
  const rounds = Array.from({ length: 9 }, () => {
    const query = randomVector(random, DIMENSIONS);
    return searches.map(([database, sql]) => timeMs(() => database.query(sql, query)));
  });
  return searches.map((_, at) => median(rounds.map((round) => round[at] ?? NaN)));
}

function withBoth(work: (libsql: LibsqlDatabase, dust: Connection) => void): void {
  const folder = Deno.makeTempDirSync({ dir: "/dev/shm", prefix: "dust-figures-" });
  try {
    using libsql = new LibsqlDatabase(`${folder}/libsql`);
    using dust = Connection.open(testLibrary(), { path: `${folder}/dust`, mode: "create" });
    for (const each of [libsql, dust]) each.exec(TABLE);
    dust.exec(INDEX);
    work(libsql, dust);
  } finally {
    Deno.removeSync(folder, { recursive: true });
  }
}

function printTimes(title: string, rows: number, [theirs = NaN, ours = NaN]: number[]): void {
  printRow(title, rows, theirs.toPrecision(3), ours.toPrecision(3), (theirs / ours).toFixed(1));
}

printRow("Milliseconds", "Rows", "libSQL", "Dust", "Ratio");
for (const rows of Deno.args.length > 0 ? Deno.args.map(Number) : [20_000, 200_000]) {
  withBoth((libsql, dust) => {
    for (const each of [libsql, dust]) fill(each, rows);
    const beforeMb = residentMb(Deno.pid).all;
    printTimes("Exact top 10", rows, searchMs([libsql, SORT], [dust, TOP_K]));
    printRow(
      "Growth of memory, MB",
      rows,
      "",
      (residentMb(Deno.pid).all - beforeMb).toFixed(0),
      "",
    );
  });
}
withBoth((libsql, dust) => {
  libsql.exec(INDEX);
  const inserts = [libsql, dust].map((each) => fill(each, INDEXED_ROWS));
  printTimes("Insert into an indexed table", INDEXED_ROWS, inserts);
  printTimes(
    "Top 10, approximate in libSQL",
    INDEXED_ROWS,
    searchMs([libsql, TOP_K], [dust, TOP_K]),
  );
});

printRow("Pattern", "Milliseconds for 100 kB", "For 1 MB", "Ratio");
using memory = openMemory();
for (const pattern of ["(a+)+b", "(.*a){12}b", "a*b|a"]) {
  const [small = NaN, large = NaN] = [100_000, 1_000_000].map((size) => {
    const text = "a".repeat(size);
    const run = (): unknown => memory.query("SELECT regexp_replace(?, ?, '')", text, pattern);
    return median([1, 2, 3, 4, 5].map(() => timeMs(run)));
  });
  printRow(pattern, small.toFixed(1), large.toFixed(1), (large / small).toFixed(1));
}
