/**
 * A function name resolves to the same function wherever a client can write it. These tests are
 * ignored on the system's library, which is used when there is no C compiler.
 */
import { deepStrictEqual, throws } from "node:assert/strict";
import type { SqliteError } from "../errors.ts";
import { createFunction } from "../hooks/functions.ts";
import { openMemory, pinnedOnly } from "../testing/fixtures.ts";

Deno.test({
  ...pinnedOnly(
    "ALTER TABLE ADD CHECK calls the replacement of a built-in function, as an INSERT does",
  ),
  fn: () => {
    using db = openMemory();
    const random = { name: "random", argumentCount: 0, deterministic: false, innocuous: true };
    createFunction(db, random, () => ({ value: 5 }));
    db.exec("CREATE TABLE t(a); INSERT INTO t VALUES (1)");
    throws(() => db.exec("ALTER TABLE t ADD CHECK(random() <> 5)"), /constraint failed/);
    db.exec("ALTER TABLE t ADD CHECK(random() = 5); INSERT INTO t VALUES (2)");
    deepStrictEqual(db.query("SELECT count(*) FROM t"), [[2]]);
  },
});

Deno.test({
  ...pinnedOnly(
    "A column definition cannot call SQLite's internal functions, such as sqlite_fail()",
  ),
  fn: () => {
    using db = openMemory();
    db.exec("CREATE TABLE t(a)");
    for (
      const sql of [
        "CREATE TABLE u(a DEFAULT (sqlite_fail('x', 11)))",
        "ALTER TABLE t ADD b DEFAULT (sqlite_fail('x', 11))",
        "ALTER TABLE t ADD b AS (sqlite_fail('x', 11))",
        `ALTER TABLE t ADD b AS (a + "SQLite_fail"('x', 11))`,
        "ALTER TABLE t ADD b CHECK(sqlite_fail('x', 11))",
        "ALTER TABLE t ADD b AS (sqlite_drop_column(999999, 'CREATE TABLE t(a)', 0))",
      ]
    ) {
      throws(() => db.exec(sql), (error: SqliteError) => {
        return error.class === "result" && /^no such function: sqlite_/i.test(error.message);
      }, sql);
    }
    db.exec("ALTER TABLE t ADD b; ALTER TABLE t RENAME b TO c; ALTER TABLE t DROP c");
  },
});
