/** The file with the rows that an undo has skipped. Plain SQLite gives the wanted state. */
import { deepStrictEqual } from "node:assert/strict";
import { pinnedOnly } from "../../../src/sqlite/testing/fixtures.ts";
import { contentOf, LocalDatabase } from "./local_undo.ts";
import { plainContent } from "./plain_sqlite.ts";

const IMPORT = "INSERT INTO t VALUES('tea', 1), ('jam', NULL), ('jam', NULL), ('oil', 3);";
const TABLE = `CREATE TABLE t(name TEXT COLLATE NOCASE, n); ${IMPORT}`;

/** The bad write, a later one, and what gives the rows that the undo and its file leave. */
const WITHOUT_KEY: Record<string, readonly [string, string, string?]> = {
  "both copies are updated": [IMPORT, "UPDATE t SET n = 9 WHERE name = 'tea'"],
  "four equal rows are updated": [IMPORT, "UPDATE t SET n = 9 WHERE name = 'jam'"],
  "all rows are updated": [IMPORT + IMPORT, "UPDATE t SET n = 9"],
  "a value has come back": [IMPORT, "UPDATE t SET n = -n; UPDATE t SET n = 0"],
  "the copy differs only in case or type": [
    IMPORT,
    "UPDATE t SET name = 'TEA', n = 1.0 WHERE rowid = 5",
    "",
  ],
  "an update of one of two equal rows": [
    "UPDATE t SET n = 5 WHERE rowid = 2",
    "UPDATE t SET n = 6 WHERE name = 'jam'",
    "UPDATE t SET n = 6 WHERE rowid = 3",
  ],
  "an updated row is gone, and another equals it": [
    "UPDATE t SET n = 5 WHERE rowid = 2",
    "INSERT INTO t VALUES('jam', 5); DELETE FROM t WHERE rowid = 2",
  ],
  "a row that the undo restores equals it": [
    "DELETE FROM t WHERE rowid = 1; INSERT INTO t VALUES('tea', 7)",
    "UPDATE t SET n = 1 WHERE n = 7",
  ],
};

for (const [name, [bad, later, wanted = later]] of Object.entries(WITHOUT_KEY)) {
  Deno.test(
    pinnedOnly(`The saved file changes one row for each skipped one, once: ${name}`),
    () => {
      for (const between of ["", "VACUUM"]) {
        using database = new LocalDatabase([TABLE, bad, later]);
        const { script, skipped } = database.plan(2);
        database.write(script);
        database.write(between);
        for (let count = 1; count <= 2; count++) {
          database.write(skipped);
          deepStrictEqual(contentOf(database.rows), plainContent([TABLE, wanted]));
        }
      }
    },
  );
}

Deno.test(pinnedOnly("The preview of a table without a key shows a change of one row"), () => {
  using database = new LocalDatabase([
    "CREATE TABLE t(a); INSERT INTO t VALUES(1)",
    "INSERT INTO t VALUES(1)",
  ]);
  deepStrictEqual(
    database.plan(2).tables.flatMap(({ rows }) => rows.map(({ sql }) => sql)),
    ['DELETE FROM "t" WHERE "a" IS 1 LIMIT 1;'],
  );
});

Deno.test(pinnedOnly("The saved file shows the old, wrong and current values of each row"), () => {
  using database = new LocalDatabase([
    `CREATE TABLE t(id INTEGER PRIMARY KEY, a, b UNIQUE); CREATE TABLE log(a);
    INSERT INTO t VALUES(1, 'old', 1), (2, 'old', 2), (3, 'old', 3), (4, 'old', 4), (5, 'old', 5)`,
    `UPDATE t SET a = 'wrong' WHERE id < 4; DELETE FROM t WHERE id = 4; UPDATE t SET b = 50 WHERE id = 5;
    INSERT INTO t VALUES(6, 'wrong', 6); INSERT INTO log VALUES('wrong')`,
    `UPDATE t SET a = 'between'; UPDATE t SET a = 'old' WHERE id = 2; UPDATE log SET a = 'between'`,
    `UPDATE t SET a = 'a' || char(10) || 'DROP TABLE t;' WHERE id = 1; DELETE FROM t WHERE id = 3;
    INSERT INTO t VALUES(4, 'other', 5); UPDATE log SET a = NULL`,
  ]);
  const changed = "-- a later write assigned the same column.";
  deepStrictEqual(
    new Set(database.plan(2).skipped.match(/^--.*/gm)),
    new Set([
      `${changed} Old: a = 'old'. Wrong: a = 'wrong'. Current: a = 'a\\nDROP TABLE t;'.`,
      `${changed} Old: a = 'old'. Wrong: a = 'wrong'. Current: a = 'old'.`,
      "-- the row was deleted later. Old: a = 'old'. Wrong: a = 'wrong'. Current: no row.",
      "-- its key is in use again. Old: id = 4, a = 'old', b = 4. Wrong: no row. Current: id = 4, a = 'other', b = 5.",
      "-- UNIQUE constraint failed: t.b. Old: b = 5. Wrong: b = 50. Current: b = 50.",
      `${changed} Old: no row. Wrong: id = 6, a = 'wrong', b = 6. Current: id = 6, a = 'between', b = 6.`,
      `${changed} Old: no row. Wrong: a = 'wrong'. Current: a = NULL.`,
    ]),
  );
});

Deno.test(
  pinnedOnly("The saved file does not update the row that has taken a deleted row's key"),
  () => {
    const writes = [
      "CREATE TABLE t(id INTEGER PRIMARY KEY, a); INSERT INTO t VALUES(1, 'old')",
      "UPDATE t SET a = 'wrong'",
      "DELETE FROM t; INSERT INTO t(a) VALUES('other')",
    ];
    using database = new LocalDatabase(writes);
    database.write(database.plan(2).skipped);
    deepStrictEqual(contentOf(database.rows), plainContent(writes));
  },
);
