/**
 * Work that takes long within few SQLite opcodes can be interrupted, and counts as a proportional
 * number of steps. These tests are ignored on the system's library, which is used when there is no
 * C compiler.
 */
import { deepStrictEqual, ok, throws } from "node:assert/strict";
import { setAuthorizer } from "../hooks/authorizer.ts";
import type { Connection } from "../connection.ts";
import { SqliteError } from "../errors.ts";
import { setProgressHandler } from "../hooks/progress_handler.ts";
import { setLimits } from "../settings.ts";
import { StatementStatus } from "../statement.ts";
import { openMemory, testLibraryLocation } from "../testing/fixtures.ts";

const ignore = testLibraryLocation().origin === "system";
const STEPS = 10_000;
const DOCUMENT = "'[' || replace(hex(zeroblob(30000)), '00', '0,') || '0]'";

function times(count: number, part: (index: number) => string): string {
  return Array.from({ length: count }, (_, index) => part(index)).join(", ");
}

/** A polygon whose edges all lie above one another, with vertices at different x coordinates. */
function comb(bottom: number): string {
  const corners = times(3000, (index) => `[${index % 2 * 1e6 + index},${bottom + index}]`);
  return `'[${corners},[0,${bottom}]]'`;
}

const SUM = Array(100).fill("x").join(" + ");

/** Statements that are slow to compile. */
const LONG_TO_COMPILE: readonly (readonly [string, string])[] = [
  ["expressions", `SELECT x FROM ${doubled(12)}`],
  [
    "constants",
    `SELECT CASE x ${
      times(3000, (index) => `WHEN ${index} THEN 1`).replaceAll(",", "")
    } END FROM big`,
  ],
  ["table expressions", `WITH ${times(3000, (index) => `t${index} AS (SELECT 1)`)} SELECT 1`],
  ["names", `SELECT x IN (${times(20_000, (index) => `:p${index % 5000}`)}) FROM big`],
  [
    "terms of ORDER BY",
    `SELECT ${times(200, (index) => `${SUM} + ${index}`)} FROM big
      ORDER BY ${times(200, (index) => `${SUM} + y + ${index}`)}`,
  ],
];

/** A search with many terms, each of which copies the list of those before it. */
const WORDS = `SELECT * FROM f WHERE f MATCH '${"a ".repeat(3000)}'`;

/** Nested SELECTs, each of which uses the inner one's expression twice. */
function doubled(depth: number): string {
  return depth === 0 ? "big" : `(SELECT x + x AS x FROM ${doubled(depth - 1)})`;
}

/** None of these jumps backward, so unpatched SQLite never calls the progress handler for them. */
const LONG: readonly (readonly [string, string])[] = [
  ["functions", `SELECT ${times(20, (index) => `length(hex(zeroblob(${1e6 + index})))`)}`],
  ["concatenations", `SELECT ${times(20, (index) => `length(x || ${index})`)} FROM big`],
  ["comparisons", `SELECT ${times(20, () => "x = y")} FROM big`],
  ["large columns", `SELECT ${times(20, () => "typeof(x), typeof(y)")} FROM big`],
  ["json_extract()", `SELECT json_extract(j, ${times(50, () => "'$[#-1]'")}) FROM document`],
  ["json_remove()", `SELECT json_remove(j, ${times(50, () => "'$[#-1]'")}) FROM document`],
  ["json_set()", `SELECT json_set(j, ${times(50, () => "'$[#-1]', 1")}) FROM document`],
  ["geopoly_overlap()", `SELECT geopoly_overlap(${comb(0)}, ${comb(1e7)})`],
  ["geopoly_within()", `SELECT geopoly_within(${comb(0)}, ${comb(1e7)})`],
];

function openFilled(): Connection {
  const db = openMemory();
  db.exec(`CREATE TABLE big(x, y); CREATE TABLE document(j);
    INSERT INTO big SELECT hex(zeroblob(1000000)), hex(zeroblob(1000000));
    INSERT INTO document SELECT ${DOCUMENT}`);
  return db;
}

function isInterrupt(error: unknown): boolean {
  return error instanceof SqliteError && error.class === "interrupted";
}

for (const [name, sql] of LONG) {
  Deno.test({
    name: `The progress handler can interrupt ${name}`,
    ignore,
    fn(): void {
      using db = openFilled();
      let mayContinue = false;
      setProgressHandler(db, STEPS, () => mayContinue);
      throws(() => db.query(sql), isInterrupt);
      mayContinue = true;
      ok(db.query(sql).length === 1);
    },
  });
}

const LONG_TEXT = "a".repeat(400_000);

/** Single function calls that can run for a second. */
const LONG_CALLS: readonly (readonly [string, string, string])[] = [
  ["? LIKE ?", LONG_TEXT, `%${"a".repeat(40_000)}b`],
  ["json_patch(?, ?)", keys("a"), keys("b")],
  ["replace(?, ?, '')", LONG_TEXT, `${"a".repeat(100_000)}b`],
  ["unhex(?, ?)", "z".repeat(32_000), `${"y".repeat(32_000)}z`],
];

function keys(letter: string): string {
  return `{${times(15_000, (index) => `"${letter}${index}":1`)}}`;
}

for (const [call, first, second] of LONG_CALLS) {
  Deno.test({
    name: `SQLite stops ${call} promptly when interrupted mid-call`,
    ignore,
    fn(): void {
      using db = openMemory();
      let asked = 0;
      setProgressHandler(db, STEPS, () => ++asked < 3);
      throws(() => db.query(`SELECT ${call}`, first, second), isInterrupt);
      // The opcode after the function call may invoke the handler once more.
      ok(asked <= 4, `asked ${asked} times`);
    },
  });
}

for (const [name, sql] of LONG_TO_COMPILE) {
  Deno.test({
    name: `The progress handler can interrupt the compilation of many ${name}`,
    ignore,
    fn(): void {
      using db = openFilled();
      let mayContinue = false;
      setProgressHandler(db, STEPS, () => mayContinue);
      throws(() => db.prepare(sql), isInterrupt);
      mayContinue = true;
      using statement = db.prepare(sql);
      ok(statement.columnCount > 0);
    },
  });
}

Deno.test({
  name: "printf() counts steps for a text that turns out to be too long",
  ignore,
  fn(): void {
    using db = openMemory();
    setLimits(db, { length: 10_000_000 });
    for (const text of ["%6000000d%6000000d", "%.6000000d%.6000000d"]) {
      using statement = db.prepare(`SELECT printf('${text}', 1)`);
      throws(() => statement.step(), SqliteError);
      ok(statement.status(StatementStatus.VM_STEP, { reset: true }) > 100_000);
    }
  },
});

Deno.test({
  name: "Rows that an index search skips count as steps",
  ignore,
  fn(): void {
    using db = openMemory();
    const numbers = "WITH RECURSIVE n(x) AS (SELECT 1 UNION ALL SELECT x+1 FROM n LIMIT 50000)";
    db.exec(`CREATE VIRTUAL TABLE f USING fts5(a); CREATE VIRTUAL TABLE r USING rtree(id, a, b);
      INSERT INTO f ${numbers} SELECT 'a b' FROM n;
      INSERT INTO r ${numbers} SELECT x, x % 2 * 9, x % 2 * 9 + 1 FROM n`);
    for (const sql of ["SELECT * FROM f('a NOT b')", "SELECT * FROM r WHERE a >= 1 AND b < 2"]) {
      let asked = 0;
      setProgressHandler(db, STEPS, () => ++asked > 0);
      deepStrictEqual(db.query(sql), []);
      ok(asked > 0, sql);
    }
  },
});

Deno.test({
  name: "A sort counts as steps and can be interrupted",
  ignore,
  fn(): void {
    using db = openMemory();
    db.exec(
      `CREATE TABLE t(a); WITH RECURSIVE r(i) AS (SELECT 1 UNION ALL SELECT i+1 FROM r LIMIT 200000)
      INSERT INTO t SELECT i*7919%100003 FROM r`,
    );
    let asked = 0;
    let askedMax = Infinity;
    setProgressHandler(db, STEPS, () => ++asked <= askedMax);
    using statement = db.prepare("SELECT a FROM t ORDER BY a, a+1");
    ok(statement.step());
    const askedBySteps = statement.status(StatementStatus.VM_STEP, { reset: true }) / STEPS;
    ok(asked > askedBySteps + 10, `${asked} times, ${askedBySteps} of them between steps`);
    statement.reset();
    askedMax = asked - 5;
    asked = 0;
    throws(() => statement.step(), isInterrupt);
    statement.reset();
    askedMax = Infinity;
    ok(statement.step());
    deepStrictEqual(db.query("SELECT count(*) FROM t"), [[200000]]);
  },
});

Deno.test({
  name: "Reloading the schema after ROLLBACK TO counts as steps",
  ignore,
  fn(): void {
    using db = openMemory();
    db.exec(`BEGIN; ${Array.from({ length: 500 }, (_, at) => `CREATE TABLE t${at}(a);`).join("")}`);
    let asked = 0;
    setProgressHandler(db, STEPS, () => ++asked > 0);
    db.exec("SAVEPOINT s; CREATE TABLE last(a); ROLLBACK TO s; SELECT * FROM t7");
    ok(asked >= 10, `${asked} times`);
  },
});

const NUMBERS = "WITH RECURSIVE n(x) AS (SELECT 1 UNION ALL SELECT x+1 FROM n LIMIT";

/** A group of 3,000 rows with long texts that leave the window one by one. */
function leavingWindow(aggregate: string): string {
  return `${NUMBERS} 3002) SELECT max(length(s)) FROM (SELECT ${aggregate}(iif(x<3000, hex(zeroblob(500)), 1))
    OVER (ORDER BY (x>=3000)+(x>3001) GROUPS BETWEEN 1 PRECEDING AND 1 PRECEDING) AS s FROM n)`;
}

/** Work that unpatched SQLite undercounts a thousandfold, and the minimum it must now count. */
const UNDERCOUNTED: readonly (readonly [name: string, sql: string, stepsMin: number])[] = [
  [
    "lookups in an index with a long value",
    "SELECT count(*) FROM ten CROSS JOIN k ON a = (SELECT v FROM k)",
    100_000,
  ],
  ["columns after a long one", "SELECT sum(c) FROM ten CROSS JOIN two ON id = i % 2", 100_000],
  ["long rows that are deleted", "DELETE FROM big", 30_000],
  ["tables that are dropped", "DROP TABLE big", 30_000],
  ["blobs of zeros", "SELECT count(DISTINCT zeroblob(2000000 + 0*i)) FROM ten", 100_000],
  ["zeros that are compared", "SELECT count(*) FROM ten, k WHERE +v = zeroblob(i)", 500_000],
  ["group_concat() of a window", leavingWindow("group_concat"), 10_000_000],
  ["json_group_array() of a window", leavingWindow("json_group_array"), 10_000_000],
  [
    "pragmas",
    "SELECT count((SELECT 1 FROM pragma_table_info('wide') WHERE cid >= i*0)) FROM ten",
    50_000,
  ],
  ["prefix queries in FTS5", "SELECT * FROM f WHERE f MATCH 'w* AND x'", 10_000],
  ["terms that fts4aux lists", "SELECT count(*) FROM words WHERE term = 'common'", 1_000],
  ["phrases that FTS4 does not find", `SELECT * FROM g WHERE g MATCH '"b common"'`, 20_000],
  ["columns that * expands to", "SELECT 1 FROM (SELECT * FROM wide)", 20_000],
  ["very long result column names", "SELECT * FROM named", 20_000],
  ["columns that two tables share", "SELECT 1 FROM shared NATURAL JOIN shared x", 30_000],
  ["triggers that no row fires", "DELETE FROM fired WHERE 0", 2_000],
  ["rows of many keys that may be replaced", "REPLACE INTO keys DEFAULT VALUES", 4_000],
  ["statements", "SELECT 1", 200],
  ["unused columns of a view", "SELECT a FROM unread", 20_000],
  ["CHECKs that an UPDATE does not affect", "UPDATE checked SET b = 1", 5_000],
  ["statements of triggers", "INSERT INTO long VALUES (1)", 80_000],
  ["a CHECK with a long text", "INSERT INTO texts VALUES (1)", 10_000],
  ["foreign keys of many columns", "INSERT INTO child(x) VALUES (1)", 20_000],
  ["the last of many columns", "SELECT count(c999) FROM ten, wide", 500],
  ["pages that are written", "INSERT INTO copied VALUES (zeroblob(9000000), 1)", 60_000],
  ["words of a search", WORDS, 500_000],
  ["words that FTS5 reindexes", "INSERT INTO l(l) VALUES ('rebuild')", 25_000],
  ["words that FTS4 reindexes", "INSERT INTO h(h) VALUES ('rebuild')", 25_000],
  ["words that fts5vocab counts", "SELECT * FROM vocabulary WHERE term = 'a'", 1_500],
  [
    "letters of matchinfo()",
    `SELECT matchinfo(h, '${"x".repeat(50)}') FROM h WHERE h MATCH 'a'`,
    10_000,
  ],
  ["column lookups in FTS5", `SELECT 1 FROM m('{${"c1 ".repeat(99)}}: a')`, 5_000],
  ["column lookups in FTS4", `SELECT 1 FROM n WHERE n MATCH '${"a ".repeat(99)}'`, 5_000],
];

function openCostly(): Connection {
  const db = openFilled();
  const columns = times(900, (index) => `c${index}`);
  db.exec(`CREATE TABLE ten(i); INSERT INTO ten ${NUMBERS} 10) SELECT x FROM n;
    CREATE TABLE k(a UNIQUE, v); INSERT INTO k VALUES (zeroblob(2000000), zeroblob(2000000));
    CREATE TABLE two(id INTEGER PRIMARY KEY, b, c);
    INSERT INTO two VALUES (0, zeroblob(2000000), 7), (1, zeroblob(2000000), 7);
    CREATE TABLE keys(${times(100, (index) => `c${index} UNIQUE`)}); CREATE TABLE fired(a);
    CREATE TABLE shared(${times(900, (index) => `c${index}`)});
    CREATE TABLE named(${"x".repeat(200_000)}); CREATE TABLE wide(${
    times(1000, (index) => `c${index}`)
  });
    CREATE VIEW unread(a, b) AS SELECT 1, 1 IN (${times(9000, () => "1")});
    CREATE TABLE checked(a, b, CHECK (a IN (${times(50_000, () => "1")})));
    CREATE TABLE long(a); CREATE TRIGGER fires AFTER INSERT ON long WHEN 0 BEGIN
      ${"DELETE FROM two;".repeat(2000)} END;
    CREATE TABLE parent(${columns}, UNIQUE (${columns}));
    CREATE TABLE child(x, ${columns}, FOREIGN KEY (${columns}) REFERENCES parent(${columns}));
    CREATE TABLE copied(x, y); CREATE TABLE texts(a CHECK (a <> '${"x".repeat(1_000_000)}'));
    INSERT INTO wide(c0) VALUES (1); PRAGMA foreign_keys = ON;
    CREATE VIRTUAL TABLE l USING fts5(a); CREATE VIRTUAL TABLE vocabulary USING fts5vocab(l, row);
    CREATE VIRTUAL TABLE h USING fts4(a); INSERT INTO h VALUES ('${"a ".repeat(30_000)}');
    INSERT INTO l SELECT a FROM h;
    CREATE VIRTUAL TABLE m USING fts5(${columns}); CREATE VIRTUAL TABLE n USING fts4(${columns});
    CREATE VIRTUAL TABLE f USING fts5(a); INSERT INTO f ${NUMBERS} 5000) SELECT 'w' || x FROM n;
    CREATE VIRTUAL TABLE g USING fts4(a); CREATE VIRTUAL TABLE words USING fts4aux(g);
    INSERT INTO g ${NUMBERS} 5000) SELECT 'common b' FROM n`);
  for (let at = 0; at < 90; at++) {
    db.exec(`CREATE TRIGGER t${at} AFTER DELETE ON fired BEGIN UPDATE ten SET i = 1; END`);
  }
  return db;
}

for (const [name, sql, stepsMin] of UNDERCOUNTED) {
  Deno.test({
    name: `SQLite counts ${name} as a proportional number of steps`,
    ignore,
    fn(): void {
      using db = openCostly();
      let asked = 0;
      setProgressHandler(db, STEPS, () => ++asked > 0);
      using statement = db.prepare(sql);
      while (statement.step());
      const steps = statement.status(StatementStatus.VM_STEP, { reset: true });
      ok(Math.max(asked * STEPS, steps) >= stepsMin, `${asked} times asked, ${steps} steps`);
    },
  });
}

Deno.test({
  name: "A savepoint counts for each full-text index that is notified of it",
  ignore,
  fn(): void {
    using db = openMemory();
    for (let at = 0; at < 100; at++) db.exec(`CREATE VIRTUAL TABLE f${at} USING fts5(a)`);
    db.exec("BEGIN");
    for (let at = 0; at < 100; at++) db.exec(`INSERT INTO f${at} VALUES ('x')`);
    db.exec("SAVEPOINT s");
    using statement = db.prepare("ROLLBACK TO s");
    statement.step();
    ok(statement.status(StatementStatus.VM_STEP, { reset: true }) >= 10_000);
  },
});

Deno.test({
  name: "Very long names count as steps on each authorizer call",
  ignore,
  fn(): void {
    using db = openMemory();
    const table = "x".repeat(200_000);
    db.exec(`CREATE TABLE ${table}(a)`);
    setAuthorizer(db, () => "allow");
    let asked = 0;
    setProgressHandler(db, STEPS, () => ++asked > 0);
    db.prepare(`SELECT a IN (${times(100, () => "a")}) FROM ${table}`).finalize();
    db.prepare(`UPDATE ${table} SET ${times(100, () => "a=1")}`).finalize();
    ok(asked > 100, `${asked} times`);
  },
});

Deno.test({
  name: "An integrity check counts the free pages that it visits",
  ignore,
  fn(): void {
    using db = openMemory();
    db.exec("CREATE TABLE t(a); INSERT INTO t VALUES (zeroblob(9000000)); DELETE FROM t");
    using statement = db.prepare("PRAGMA quick_check");
    while (statement.step());
    ok(statement.status(StatementStatus.VM_STEP, { reset: true }) >= 2_000);
  },
});

Deno.test({
  name: "A tokenizer sorts 200,000 separator characters quickly",
  ignore,
  fn(): void {
    using db = openMemory();
    const letters = "ñé".repeat(100_000);
    const startMs = performance.now();
    db.exec(`CREATE VIRTUAL TABLE f USING fts5(a, tokenize = "unicode61 separators '${letters}'");
      CREATE VIRTUAL TABLE g USING fts4(a, tokenize=unicode61 "separators=${letters}");
      INSERT INTO f VALUES ('añbécüd'); INSERT INTO g VALUES ('añbécüd')`);
    ok(performance.now() - startMs < 3_000);
    for (const table of ["f", "g"]) {
      const found = `SELECT count(*) FROM ${table} WHERE ${table} MATCH`;
      deepStrictEqual(db.query(`${found} 'a b cüd'`), [[1]]);
      deepStrictEqual(db.query(`${found} 'c'`), [[0]]);
    }
  },
});
