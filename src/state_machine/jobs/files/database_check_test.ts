/**
 * Tests which database files are accepted and which are rejected, with the reason for each.
 */
import { deepStrictEqual, doesNotThrow, strictEqual, throws } from "node:assert/strict";
import { Connection } from "../../../sqlite/connection.ts";
import { setSwitches } from "../../../sqlite/settings.ts";
import { pinnedOnly, TemporaryFolder, testLibrary } from "../../../sqlite/testing/fixtures.ts";
import {
  checkDatabase,
  checkForeignSchema,
  checkStateFile,
  configureForChecks,
} from "./database_check.ts";
import { changeBytes, createTestState, TestWriter } from "../../testing/fixtures.ts";

/** Creates a file from `sql`, as another program would. */
function makeFile(path: string, sql: string): void {
  using connection = Connection.open(testLibrary(), { path, mode: "create" });
  setSwitches(connection, { writableSchema: true, defensive: false });
  connection.exec(sql);
}

/** Overwrites the beginning of a range of 4 KiB pages, excluding page `to`. */
function damagePages(
  path: string,
  { from, to }: { readonly from: number; readonly to: number },
): void {
  const bytes = Deno.readFileSync(path);
  for (let page = from; page < to; page++) bytes.fill(0xa5, 4096 * page, 4096 * page + 200);
  Deno.writeFileSync(path, bytes);
}

const GOOD =
  `PRAGMA page_size=65536; CREATE TABLE p(a PRIMARY KEY, b DEFAULT (random())) WITHOUT ROWID;
  CREATE TABLE c(a REFERENCES p(a), d AS (a || 'x')); CREATE INDEX i ON c(d) WHERE a > 1;
  CREATE VIRTUAL TABLE f USING fts5(x); CREATE VIRTUAL TABLE r USING rtree(id, x0, x1);
  INSERT INTO p VALUES(1, 2); INSERT INTO c(a) VALUES(1); INSERT INTO f VALUES('some words');
  CREATE TRIGGER t AFTER INSERT ON c BEGIN INSERT INTO p(a) VALUES(datetime('now')); END;
  CREATE VIEW v AS SELECT * FROM c; CREATE VIEW broken AS SELECT * FROM gone; ANALYZE`;

/** Unusual objects that clients can also create on a node and have in their backups. */
const ODD: readonly string[] = [
  "CREATE TABLE p(a PRIMARY KEY); CREATE TABLE c(a REFERENCES p(a)); INSERT INTO c VALUES(7)",
  "CREATE TABLE p(a); CREATE TABLE c(a REFERENCES p(a)); INSERT INTO c VALUES(7)",
  "CREATE VIEW v AS SELECT * FROM pragma_database_list",
  "CREATE VIEW v AS SELECT sqlite_source_id()",
  "CREATE TABLE pragma_table_list(a); CREATE TABLE pragma_integrity_check(a)",
  "CREATE TABLE t(a); CREATE TRIGGER x AFTER INSERT ON t BEGIN SELECT sqlite_version(); END",
];

const BAD: readonly (readonly [string, RegExp])[] = [
  ["CREATE VIRTUAL TABLE d USING dbstat(main)", /table d uses a module that is not/],
  ["CREATE VIRTUAL TABLE d USING/**/dbstat(main)", /table d uses a module that is not/],
  ['CREATE VIRTUAL TABLE " using fts5(" USING dbstat(main)', /uses a module that is not/],
  ["CREATE TABLE sqlite_dust_state(a)", /sqlite_dust_state has a reserved name/],
  [
    "CREATE TABLE t(a); CREATE VIEW v AS SELECT * FROM sqlite_dust_state",
    /view v refers to a reserved table/,
  ],
];

Deno.test("checkDatabase() finishes although a generated column would take hours for the existing rows", () => {
  using folder = new TemporaryFolder();
  const path = folder.file("slow");
  makeFile(
    path,
    `CREATE TABLE t(a); 
    WITH RECURSIVE n(x) AS (SELECT 1 UNION ALL SELECT x + 1 FROM n WHERE x < 200000)
      INSERT INTO t SELECT x FROM n;
    ALTER TABLE t ADD COLUMN b TEXT AS (hex(zeroblob(5000000)))`,
  );
  doesNotThrow(() => checkDatabase(testLibrary(), { path }));
});

Deno.test("checkDatabase() accepts valid files from other programs, and Dust's state files", () => {
  using folder = new TemporaryFolder();
  const good = folder.file("good");
  makeFile(good, GOOD);
  doesNotThrow(() => checkDatabase(testLibrary(), { path: good }));
  makeFile(folder.file("wal"), `PRAGMA journal_mode=WAL; ${GOOD}`);
  doesNotThrow(() => checkDatabase(testLibrary(), { path: folder.file("wal") }));
  makeFile(folder.file("small"), GOOD.replace("65536", "512"));
  doesNotThrow(() => checkDatabase(testLibrary(), { path: folder.file("small") }));
  for (const [at, sql] of ODD.entries()) {
    const path = folder.file(`odd${at}`);
    makeFile(path, sql);
    doesNotThrow(() => checkDatabase(testLibrary(), { path }), sql);
  }
  const state = folder.file("state");
  createTestState(state);
  {
    using writer = TestWriter.reopen(state);
    writer.run(["CREATE TABLE t(a)", "CREATE VIEW v AS SELECT * FROM pragma_database_list"]);
  }
  doesNotThrow(() => checkDatabase(testLibrary(), { path: state }));
});

Deno.test("checkDatabase() rejects corruption, reserved names and forbidden modules (S32)", () => {
  using folder = new TemporaryFolder();
  for (const [at, [sql, reason]] of BAD.entries()) {
    const path = folder.file(`bad${at}`);
    makeFile(path, sql);
    using connection = Connection.open(testLibrary(), { path, mode: "readonly" });
    throws(() => checkForeignSchema(connection), reason, sql);
  }
  const garbage = folder.file("garbage");
  Deno.writeTextFileSync(garbage, "this is no database, whatever its name says ".repeat(200));
  throws(
    () => checkDatabase(testLibrary(), { path: garbage }),
    /Cannot use database: .*not a database/,
  );
});

const WHOLE: readonly (readonly [name: string, statements: readonly string[]])[] = [
  ["an index on a function that Dust overrides", [
    "CREATE TABLE t(a)",
    "CREATE INDEX i ON t(sin(a), exp(a), pow(a, 0.3), log(a), atan2(a, 3), replace(a, 1, 'x'), trim(a))",
    "INSERT INTO t WITH n(i) AS (SELECT 1 UNION ALL SELECT i+1 FROM n LIMIT 999) SELECT i/7.0 FROM n",
  ]],
  ["a CHECK that depends on randomness", [
    "CREATE TABLE t(a CHECK(a > abs(random() % 100)))",
    ...Array.from({ length: 40 }, () => "INSERT INTO t VALUES(50)"),
  ]],
  ["a generated column that fails for older rows", [
    "CREATE TABLE t(a)",
    "INSERT INTO t VALUES('no JSON')",
    "ALTER TABLE t ADD COLUMN b INT AS (json(a))",
  ]],
  ["a full-text index that does not match its content", [
    "CREATE TABLE t(a, b)",
    "INSERT INTO t VALUES('one', 'two')",
    "CREATE VIRTUAL TABLE f4 USING fts4(content='t', a, b)",
    "INSERT INTO f4(docid, a, b) VALUES(1, 'other', 'words'), (7, 'nowhere', 'else')",
    "CREATE VIRTUAL TABLE f5 USING fts5(a, b, content='t')",
    "INSERT INTO f5(rowid, a, b) VALUES(1, 'other', 'words')",
    "INSERT INTO f5(f5, rowid, a, b) VALUES('delete', 1, 'not', 'these')",
    "CREATE VIRTUAL TABLE fx USING fts5(a, content='')",
    "INSERT INTO fx(rowid, a) VALUES(1, 'word'), (2, 'word')",
    "INSERT INTO fx(fx, rowid, a) VALUES('delete', 2, 'nothing like it')",
  ]],
  ["full-text indexes whose content is infinite", [
    "CREATE TABLE t(a)",
    "CREATE VIRTUAL TABLE f4 USING fts4(content='t', a)",
    "CREATE VIRTUAL TABLE f5 USING fts5(a, content='t')",
    "DROP TABLE t",
    "CREATE VIEW t(rowid, a) AS WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT 1 FROM n) SELECT i, i FROM n",
  ]],
];

Deno.test("checkDatabase() accepts any state that statements can produce, whatever SQLite reports", () => {
  using folder = new TemporaryFolder();
  for (const [name, statements] of WHOLE) {
    const path = folder.file(name);
    {
      using writer = new TestWriter(path);
      for (const sql of statements) writer.run([sql]);
    }
    doesNotThrow(() => checkDatabase(testLibrary(), { path }), name);
  }
});

Deno.test("checkDatabase() finds a corrupt page", () => {
  using folder = new TemporaryFolder();
  const path = folder.file("damaged");
  makeFile(
    path,
    "CREATE TABLE t(a, b); CREATE INDEX i ON t(b);" +
      "WITH RECURSIVE n(x) AS (SELECT 1 UNION ALL SELECT x+1 FROM n WHERE x<5000) INSERT INTO t SELECT x, x FROM n",
  );
  damagePages(path, { from: 3, to: 4 });
  throws(() => checkDatabase(testLibrary(), { path }), /corrupt/);
});

Deno.test("checkDatabase() names the first of many corrupt pages, in one line", () => {
  using folder = new TemporaryFolder();
  const path = folder.file("damaged");
  makeFile(
    path,
    "CREATE TABLE t(a); WITH RECURSIVE n(x) AS (SELECT 1 UNION ALL SELECT x+1 FROM n WHERE x<9000) " +
      "INSERT INTO t SELECT x FROM n",
  );
  damagePages(path, { from: 4, to: 16 });
  throws(
    () => checkDatabase(testLibrary(), { path }),
    /corrupt or not a database: Tree \d+ page \d+: [^\n]+$/,
  );
});

Deno.test("configureForChecks() limits the resources of a generated column", () => {
  using connection = Connection.open(testLibrary(), { path: ":memory:", mode: "create" });
  configureForChecks(connection);
  throws(() => connection.query("SELECT printf('%.*c', 900000000, 'x')"), /too big/);
});

Deno.test("checkDatabase() finds a corrupt index after a table whose rows cannot all be checked", async () => {
  using folder = new TemporaryFolder();
  const path = folder.file("damaged");
  makeFile(
    path,
    `CREATE TABLE a(a); INSERT INTO a VALUES('no JSON'); ALTER TABLE a ADD COLUMN b INT AS (json(a));
      CREATE TABLE t(v); CREATE INDEX i ON t('index ' || v); INSERT INTO t VALUES('one')`,
  );
  doesNotThrow(() => checkDatabase(testLibrary(), { path }));
  await changeBytes(path, "index one", "x");
  throws(() => checkDatabase(testLibrary(), { path }), /missing from index i/);
});

Deno.test({
  ...pinnedOnly(
    "checkDatabase() does not evaluate virtual generated columns, which could stall a snapshot",
  ),
  fn: async () => {
    using folder = new TemporaryFolder();
    const path = folder.file("computed");
    // The column always fails, which reveals any attempt to evaluate it.
    makeFile(
      path,
      `CREATE TABLE t(a); CREATE INDEX i ON t('index ' || a); INSERT INTO t VALUES('one');
        ALTER TABLE t ADD COLUMN b INT AS (json(a))`,
    );
    await changeBytes(path, "index one", "x");
    throws(() => checkDatabase(testLibrary(), { path }), /missing from index i/);
  },
});

Deno.test("checkDatabase() rejects a corrupt header (S32)", () => {
  using folder = new TemporaryFolder();
  const cases: readonly (readonly [string, number, number, RegExp])[] = [
    ["page size that is no power of two", 17, 3, /not a database/],
    ["bytes reserved that are in use", 20, 8, /corrupt/],
    ["unknown read format version", 19, 9, /not a database/],
  ];
  for (const [name, at, value, reason] of cases) {
    const path = folder.file(String(at));
    makeFile(path, "CREATE TABLE t(a); INSERT INTO t VALUES(1)");
    const bytes = Deno.readFileSync(path);
    bytes[at] = value;
    Deno.writeFileSync(path, bytes);
    throws(() => checkDatabase(testLibrary(), { path }), reason, name);
    deepStrictEqual(Deno.readFileSync(path), bytes);
  }
});

Deno.test("checkStateFile() reports a foreign key without a parent key as a note, not as corruption", () => {
  using folder = new TemporaryFolder();
  const path = folder.file("db.sqlite");
  {
    using writer = new TestWriter(path);
    writer.run([
      "CREATE TABLE p(a)",
      "CREATE TABLE c(b REFERENCES p(a))",
      "INSERT INTO c VALUES(1)",
    ]);
  }
  using connection = Connection.open(testLibrary(), { path, mode: "readonly" });
  const { damage, notes } = checkStateFile(connection);
  strictEqual(damage, undefined);
  strictEqual(notes[0], 'foreign key mismatch - "c" referencing "p"');
});

Deno.test("a check that skips indexes passes a table that another collation has sorted", () => {
  using folder = new TemporaryFolder();
  const path = folder.file("sorted");
  makeFile(
    path,
    `CREATE TABLE k(a PRIMARY KEY) WITHOUT ROWID; INSERT INTO k VALUES('B'), ('a');
    UPDATE sqlite_schema SET sql=replace(sql, 'KEY', 'KEY COLLATE NOCASE')`,
  );
  doesNotThrow(() => checkDatabase(testLibrary(), { path, skipsIndexes: true }));
  throws(() => checkDatabase(testLibrary(), { path }), /row not in PRIMARY KEY order for k/);
});
