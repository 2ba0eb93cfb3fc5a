/** What apply version 8 adds, and that entries of earlier versions keep their results (F3). */
import { deepStrictEqual } from "node:assert/strict";
import { TestDatabase } from "../../testing/test_database.ts";

Deno.test("An entry of apply version 7 keeps its limit on parameters, and its errors for pragmas (F3)", () => {
  using database = new TestDatabase();
  const sql = [
    "SELECT ?250001",
    "PRAGMA case_sensitive_like=ON",
    "SELECT 'a' LIKE 'A'",
    "PRAGMA trusted_schema=ON",
  ];
  for (let round = 0; round < 2; round++) {
    deepStrictEqual(database.write(sql), [
      "variable number must be between ?1 and ?250000",
      [],
      [[0]],
      "not authorized: Dust does not support this use of PRAGMA trusted_schema",
    ]);
    deepStrictEqual(database.write(sql, { applyVersion: 7 }), [
      "variable number must be between ?1 and ?32766",
      "not authorized",
      [[1]],
      "not authorized",
    ]);
  }
});

Deno.test("case_sensitive_like reaches neither the next request nor a constraint (Q6)", () => {
  using database = new TestDatabase();
  database.write([
    "CREATE TABLE t(a CHECK(a LIKE 'a'))",
    "CREATE VIEW v(rowid, a) AS SELECT rowid, a LIKE 'a' FROM t",
    "CREATE VIRTUAL TABLE words USING fts5(a, content=v)",
  ]);
  const [on, query] = ["PRAGMA case_sensitive_like=ON", "SELECT a FROM words"];
  database.write([on, "INSERT INTO t VALUES('A')"]);
  for (const side of ["read", "write"] as const) {
    deepStrictEqual(database[side]([query]), [[[1]]]);
    deepStrictEqual(database[side]([on, query]), [[], [[0]]]);
    deepStrictEqual(database[side]([query]), [[[1]]]);
  }
});
