import { deepStrictEqual, ok, throws } from "node:assert/strict";
import { ResultCode, SqliteError } from "../errors.ts";
import { setLimits } from "../settings.ts";
import { openMemory, pinnedOnly } from "../testing/fixtures.ts";

function testPinned(name: string, fn: () => void): void {
  Deno.test({ ...pinnedOnly(name), fn });
}

/** Transactions whose last statement fails after it has already changed a row. */
const FAILING_LATE: Readonly<Record<string, readonly string[]>> = {
  strict: ["CREATE TABLE t(a INT) STRICT", "INSERT INTO t VALUES(1), (2), ('x')"],
  "strict updates": [
    "CREATE TABLE t(a INT, b ANY) STRICT",
    "INSERT INTO t VALUES(1, 3), (2, 'x')",
    "UPDATE t SET a = b",
  ],
  cascades: [
    "CREATE TABLE t(a PRIMARY KEY, b REFERENCES t(a) ON DELETE CASCADE)",
    "INSERT INTO t VALUES(1, NULL), (2, 1), (3, 2), (4, 3), (5, 4)",
    "DELETE FROM t WHERE a = 1",
  ],
  concatenations: [
    "CREATE TABLE t(a)",
    `INSERT INTO t VALUES('x'), ('${"y".repeat(3000)}')`,
    "UPDATE t SET a = a || a",
  ],
  json: [
    "CREATE TABLE t(a)",
    "INSERT INTO t VALUES('[1, 2]'), ('[3')",
    "INSERT INTO t SELECT value FROM t, json_each(a)",
  ],
  queries: [
    "CREATE TABLE t(a)",
    "INSERT INTO t VALUES('[1, 2]'), ('[3')",
    "UPDATE t SET a = (SELECT sum(value) FROM json_each(a))",
  ],
  rows: [
    "CREATE TABLE t(a, b)",
    `INSERT INTO t VALUES(1, 1), (2, '${"y".repeat(3000)}')`,
    "INSERT INTO t SELECT b, b FROM t ORDER BY rowid",
  ],
};

for (const [name, statements] of Object.entries(FAILING_LATE)) {
  testPinned(
    `Patches undone: ${name}, a statement that fails in a transaction changes nothing`,
    () => {
      using db = openMemory();
      setLimits(db, { length: 5000, triggerDepth: 3 });
      db.exec("PRAGMA foreign_keys=ON; BEGIN");
      for (const sql of statements.slice(0, -1)) db.exec(sql);
      const before = db.query("SELECT * FROM t");
      throws(() => db.exec(statements.at(-1) ?? ""), SqliteError);
      deepStrictEqual(db.query("SELECT * FROM t"), before);
    },
  );
}

testPinned("Patches undone: an index discards its buffered part of a rejected change", () => {
  using db = openMemory();
  db.exec("CREATE TABLE t(a); CREATE VIRTUAL TABLE f USING fts5(a, content='t')");
  const before = db.query("SELECT * FROM f_data");
  db.exec("BEGIN");
  throws(() => db.exec("INSERT INTO f(f, rowid, a) VALUES('delete', 1, 'x')"), /malformed/);
  db.exec("COMMIT");
  deepStrictEqual(db.query("SELECT * FROM f_data"), before);
});

for (const [constraint, bad] of [["UNIQUE", 4], ["NOT NULL", "NULL"], ["CHECK(a < 9)", 9]]) {
  const name = `Patches or-rollback: ${constraint} rolls back its statement, not the transaction`;
  testPinned(name, () => {
    using db = openMemory();
    db.exec(`CREATE TABLE t(a ${constraint}, b); BEGIN`);
    db.exec(`INSERT INTO t VALUES(1, 4), (2, 5), (3, ${bad})`);
    const before = db.query("SELECT * FROM t");
    for (
      const change of [
        "UPDATE OR ROLLBACK t SET a = b",
        "INSERT OR ROLLBACK INTO t SELECT b, 1 FROM t",
      ]
    ) {
      throws(
        () => db.exec(change),
        (error: SqliteError) => error.extendedCode === ResultCode.CONSTRAINT_ROLLBACK,
      );
      ok(!db.isAutocommit);
      deepStrictEqual(db.query("SELECT * FROM t"), before);
    }
  });
}
