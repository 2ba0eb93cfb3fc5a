/** What apply version 7 adds, and that entries of earlier versions keep their results (F3). */
import { deepStrictEqual } from "node:assert/strict";
import { LATER_FUNCTIONS } from "../../testing/added_sql.ts";
import { TestDatabase } from "../../testing/test_database.ts";

Deno.test("An entry of an earlier apply version does not find the functions of version 7 (F3)", () => {
  using database = new TestDatabase();
  database.write(["CREATE VIEW v AS SELECT reverse('ab')", "CREATE TABLE t(a, b AS (reverse(a)))"]);
  const calls = LATER_FUNCTIONS.map((name) => `SELECT ${name}(1)`);
  const uses = ["SELECT * FROM v", "INSERT INTO t VALUES('ab') RETURNING b"];
  for (const applyVersion of [2, 3, 6]) {
    deepStrictEqual(database.write(uses), [[["ba"]], [["ba"]]]);
    deepStrictEqual(database.write([...calls, ...uses], { applyVersion }), [
      ...LATER_FUNCTIONS.map((name) => `no such function: ${name}`),
      "no such function: reverse",
      "unknown function: reverse()",
    ]);
  }
});
