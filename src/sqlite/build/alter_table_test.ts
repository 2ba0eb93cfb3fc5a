/**
 * ALTER TABLE must keep every index consistent with its table, because a node stops when it finds
 * one that is not. These tests are ignored on the system's library, which is used when there is no
 * C compiler.
 */
import { deepStrictEqual, throws } from "node:assert/strict";
import type { SqliteError } from "../errors.ts";
import { openMemory, pinnedOnly } from "../testing/fixtures.ts";

/** An index that depends on what a name resolves to, and an ALTER TABLE that would change that. */
const CHANGES: readonly (readonly [table: string, index: string, change: string])[] = [
  ["t(a)", `("x")`, "ADD x DEFAULT 7"],
  ["t(a)", `(a) WHERE a <> "x"`, "ADD X DEFAULT 1"],
  [`t(a, g AS ("x"))`, "(g)", "ADD x DEFAULT 7"],
  ["t(a)", "(a) WHERE a IS TRUE", `ADD "true" DEFAULT 2`],
  ["t(a)", "(a) WHERE rowid > 5", "ADD rowid DEFAULT 9"],
  ["t(a)", "(a) WHERE t.rowid > 5", "ADD oid DEFAULT 9"],
  ["t(a, b DEFAULT 9)", "(a) WHERE rowid > 5", "RENAME b TO rowid"],
  ["t(a, rowid DEFAULT 9)", "(a) WHERE rowid < 5", "DROP rowid"],
];

for (const [table, index, change] of CHANGES) {
  Deno.test({
    ...pinnedOnly(`ALTER TABLE ${table} ${change} is refused with an index on ${index}`),
    fn: () => {
      using db = openMemory();
      db.exec(
        `CREATE TABLE ${table}; INSERT INTO t(a) VALUES (1), (2); CREATE INDEX i ON t${index}`,
      );
      throws(() => db.exec(`ALTER TABLE t ${change}`), (error: SqliteError) => {
        return error.class === "result" && /^".*" means something else in /.test(error.message);
      });
      deepStrictEqual(db.query("PRAGMA integrity_check"), [["ok"]]);
    },
  });
}

Deno.test({
  ...pinnedOnly(
    "ALTER TABLE accepts unrelated names, and double-quoted strings that it can requote",
  ),
  fn: () => {
    using db = openMemory();
    db.exec(`CREATE TABLE t(id INTEGER PRIMARY KEY, a, b); INSERT INTO t(a) VALUES (1), ('x');
      CREATE INDEX i ON t(a, a + 1) WHERE a = "x" AND id > 0; ALTER TABLE t ADD c;
      ALTER TABLE t ADD rowid; ALTER TABLE t RENAME b TO x; ALTER TABLE t DROP x; ALTER TABLE t DROP rowid`);
    deepStrictEqual(db.query("PRAGMA integrity_check"), [["ok"]]);
    deepStrictEqual(db.query("SELECT id FROM t INDEXED BY i WHERE a = 'x' AND id > 0"), [[2]]);
  },
});

Deno.test({
  ...pinnedOnly("ALTER TABLE rejects a column computed from itself, which would break VACUUM"),
  fn: () => {
    using db = openMemory();
    db.exec("CREATE TABLE t(a)");
    for (const sql of ["x", "a || X", `abs("x")`, "iif(a, 1, [x])"]) {
      throws(
        () => db.exec(`ALTER TABLE t ADD x AS (${sql})`),
        /^SqliteError: generated column loop on "x"$/,
      );
    }
    db.exec("ALTER TABLE t ADD x AS (a || 'x'); ALTER TABLE t ADD y AS (x); VACUUM");
  },
});

Deno.test({
  ...pinnedOnly("A default of 17 digits is the same number in row and index"),
  fn: () => {
    using db = openMemory();
    db.exec(`CREATE TABLE t(a); INSERT INTO t VALUES (1);
      ALTER TABLE t ADD b REAL DEFAULT 9007199254740993; CREATE INDEX i ON t(b); UPDATE t SET a = 2`);
    deepStrictEqual(db.query("PRAGMA integrity_check"), [["ok"]]);
    deepStrictEqual(db.query("SELECT b FROM t"), [[9007199254740992]]);
  },
});
