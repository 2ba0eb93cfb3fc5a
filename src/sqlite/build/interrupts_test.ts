/**
 * Ordinary SQL that takes long within few opcodes reaches the progress handler, which can stop it.
 * Test names refer to the hunk names in patches/. These tests are ignored on the system's library,
 * which is used when there is no C compiler.
 */
import { deepStrictEqual, ok, strictEqual, throws } from "node:assert/strict";
import type { Connection } from "../connection.ts";
import { SqliteError } from "../errors.ts";
import { setProgressHandler } from "../hooks/progress_handler.ts";
import { hasHitMemoryLimit, setMemoryLimit } from "../memory_limit.ts";
import { StatementStatus } from "../statement.ts";
import { openMemory, pinnedOnly } from "../testing/fixtures.ts";

const STEPS = 1_000;

function testPinned(name: string, fn: () => void): void {
  Deno.test({ ...pinnedOnly(name), fn });
}

function isInterrupt(error: unknown): boolean {
  return error instanceof SqliteError && error.class === "interrupted";
}

function numbers(count: number): string {
  return `WITH RECURSIVE n(x) AS (SELECT 1 UNION ALL SELECT x + 1 FROM n LIMIT ${count})`;
}

/** A full-text index `f` whose row `x` holds the expression `text`. */
function index(module: string, count: number, text: string): string {
  return `CREATE VIRTUAL TABLE f USING ${module}(a);
    INSERT INTO f ${numbers(count)} SELECT ${text} FROM n`;
}

/** How often `work` calls the progress handler. */
function callsOf(db: Connection, work: () => void): number {
  let calls = 0;
  setProgressHandler(db, STEPS, () => ++calls > 0);
  work();
  return calls;
}

const DOCUMENTS = `CREATE TABLE t(a, b);
  INSERT INTO t ${numbers(10)} SELECT hex(zeroblob(100000)), x FROM n`;

/** Statements with few steps of their own, each of which must call the handler `CALLS_MIN` times. */
const LONG: readonly (readonly [hunk: string, setup: string, sql: string])[] = [
  ["long-columns", DOCUMENTS, "SELECT sum(b) FROM t"],
  ["long-columns, one row at a time", DOCUMENTS, "SELECT b FROM t"],
  ["long-arguments", "", `${numbers(10)} SELECT sum(instr(hex(zeroblob(100000)), x)) FROM n`],
  [
    "count-rows",
    `CREATE TABLE t(a); INSERT INTO t ${numbers(2000)} SELECT zeroblob(1000) FROM n`,
    "SELECT count(*) FROM t",
  ],
  ["fts5-pages", index("fts5", 50_000, "'w' || x"), "SELECT * FROM f('w* AND z')"],
  [
    "fts5-matches",
    index("fts5", 1, "replace(hex(zeroblob(200)), '00', 'a ')"),
    "SELECT snippet(f, 0, '[', ']', '', 8) FROM f('a')",
  ],
  ["fts3-terms", index("fts4", 2000, "'w' || x"), "SELECT * FROM f WHERE f MATCH 'w*' LIMIT 1"],
  ["fts3-rows", index("fts4", 20_000, "'a b'"), "SELECT * FROM f WHERE f MATCH 'a NOT b'"],
  ["fts3-phrases", index("fts4", 5000, "'a b'"), `SELECT * FROM f WHERE f MATCH '"b a"'`],
  [
    "nested-steps, of statements too short to be noticed",
    `CREATE TABLE p(id INTEGER PRIMARY KEY); INSERT INTO p ${numbers(100)} SELECT x FROM n;
      CREATE TABLE t(a REFERENCES p); INSERT INTO t SELECT id FROM p`,
    `${numbers(40)} SELECT count(*) FROM n, pragma_foreign_key_check(iif(x, 't', ''))`,
  ],
  ["nested-steps, in FTS5", index("fts5", 900, "x"), "INSERT INTO f(f) VALUES ('rebuild')"],
  ["nested-steps, in FTS4", index("fts4", 900, "x"), "INSERT INTO f(f) VALUES ('rebuild')"],
];
const CALLS_MIN = 10;

for (const [hunk, setup, sql] of LONG) {
  testPinned(`Patch ${hunk}: the progress handler is called, and can stop the statement`, () => {
    using db = openMemory();
    db.exec(setup);
    const expected = db.query(sql);
    const calls = callsOf(db, () => deepStrictEqual(db.query(sql), expected));
    ok(calls >= CALLS_MIN, `${calls} calls`);
    for (const allowed of [0, 3, calls >> 1]) {
      let seen = 0;
      setProgressHandler(db, STEPS, () => ++seen <= allowed);
      throws(() => db.query(sql), isInterrupt);
      ok(seen <= allowed + 3, `${seen} calls after stopping at ${allowed}`);
    }
    setProgressHandler(db, STEPS, () => true);
    deepStrictEqual(db.query(sql), expected);
    deepStrictEqual(db.query("PRAGMA integrity_check"), [["ok"]]);
  });
}

testPinned("Patches sort, sort-rest: a sort can be stopped, and frees its records", () => {
  using db = openMemory();
  db.exec(`CREATE TABLE t(a); INSERT INTO t ${numbers(100_000)} SELECT x * 7919 % 100003 FROM n`);
  using statement = db.prepare("SELECT a FROM t ORDER BY a, a + 1");
  const calls = callsOf(db, () => ok(statement.step()));
  const inSort = calls - statement.status(StatementStatus.VM_STEP, { reset: true }) / STEPS;
  ok(inSort > 100, `${inSort} calls`);
  statement.reset();
  // Enough for one sort, but not for the records that several would leak.
  setMemoryLimit(db.library, 8 * 1024 * 1024);
  try {
    for (const share of [0.95, 0.9, 0.8, 0.7, 0.5, 0.1, 0.02]) {
      let seen = 0;
      setProgressHandler(db, STEPS, () => ++seen < calls - share * inSort);
      throws(() => statement.step(), isInterrupt);
      statement.reset();
    }
    setProgressHandler(db, STEPS, () => true);
    ok(statement.step());
  } finally {
    setMemoryLimit(db.library, Infinity);
  }
});

/** Views v1 to v`depth`, each of which is `select` with `$` standing for the view before it. */
function openViews(depth: number, select: string): Connection {
  const db = openMemory();
  db.exec("CREATE TABLE v0(a); INSERT INTO v0 VALUES (1)");
  for (let at = 1; at <= depth; at++) {
    db.exec(`CREATE VIEW v${at}(a) AS ${select.replaceAll("$", `v${at - 1}`)}`);
  }
  return db;
}

testPinned(
  "Patches compiler-guard: compiling views that build on each other can be stopped",
  () => {
    using db = openViews(14, "SELECT a + a FROM $");
    setProgressHandler(db, STEPS, () => false);
    throws(() => db.prepare("SELECT a FROM v14"), isInterrupt);
    setProgressHandler(db, STEPS, () => true);
    deepStrictEqual(db.query("SELECT a FROM v14"), [[2 ** 14]]);
  },
);

testPinned("Patches compiler-guard: a deep expression stops at the stack limit", () => {
  using db = openViews(0, "");
  const sql = `SELECT a${" + a".repeat(900)} FROM v0`;
  setMemoryLimit(db.library, Infinity, { stackBytes: 16 * 1024 });
  try {
    throws(() => db.query(sql), /out of memory/);
    ok(hasHitMemoryLimit(db.library));
  } finally {
    setMemoryLimit(db.library, Infinity);
  }
  deepStrictEqual(db.query(sql), [[901]]);
});

testPinned("Compiling an ordinary statement does not call the progress handler", () => {
  using db = openViews(5, "SELECT a + 1 FROM $ WHERE a > 0 ORDER BY a");
  strictEqual(callsOf(db, () => db.prepare("SELECT * FROM v5 JOIN v4 USING (a)").finalize()), 0);
});
