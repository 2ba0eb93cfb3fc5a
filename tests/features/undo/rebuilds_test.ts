/** A bad rebuild that changes values. An undo gives the values that the table had, or is refused. */
import { deepStrictEqual, throws } from "node:assert/strict";
import { pinnedOnly } from "../../../src/sqlite/testing/fixtures.ts";
import { LocalDatabase } from "./local_undo.ts";

const COLUMNS = "id INTEGER PRIMARY KEY, price REAL, zip TEXT";
const ITEMS =
  `CREATE TABLE item(${COLUMNS}); CREATE TABLE tag(item REFERENCES item ON DELETE CASCADE);
  INSERT INTO item VALUES(1, 12.5, '007'), (2, 3, NULL), (3, 0.25, '10'); INSERT INTO tag VALUES(1);`;
const ROWS = [[1, 12.5, "007"], [2, 3, null], [3, 0.25, "10"]];
const CAST = "id, CAST(price AS INTEGER), zip";
const WHOLE = COLUMNS.replace("REAL", "INTEGER");

function rebuild(items: string, columns = COLUMNS, where = "1"): string {
  return `CREATE TABLE new(${columns}); INSERT INTO new SELECT ${items} FROM item WHERE ${where};
    DROP TABLE item; ALTER TABLE new RENAME TO item`;
}

/** The writes after ITEMS, and the bad ones. */
const UNDONE: Record<string, readonly [readonly string[], readonly number[]]> = {
  "casts": [[rebuild(CAST, WHOLE)], [2]],
  "casts and filters": [[rebuild(CAST, WHOLE, "id > 1")], [2]],
  "casts between two updates": [
    [
      `UPDATE item SET price = 7.5 WHERE id = 1; ${
        rebuild(CAST, WHOLE).replace("DROP", "UPDATE new SET price = price + 1; DROP")
      }`,
    ],
    [2],
  ],
  "cuts and fills texts": [[rebuild("id, price, ifnull(substr(zip, 2), '')")], [2]],
  "casts in four writes": [rebuild(CAST, WHOLE).split(";"), [4]],
  "casts from a temporary copy": [
    [
      `CREATE TEMP TABLE old AS SELECT * FROM item; DROP TABLE item; CREATE TABLE item(${WHOLE});
    INSERT INTO item SELECT ${CAST} FROM old`,
    ],
    [2],
  ],
};

for (const [name, [writes, bad]] of Object.entries(UNDONE)) {
  Deno.test(pinnedOnly(`An undo restores the values after a rebuild that ${name}`), () => {
    using database = new LocalDatabase([ITEMS, ...writes]);
    for (let count = 0; count < 2; count++) {
      const { script, conflicts } = database.plan(bad, { from: 2 });
      deepStrictEqual(conflicts, []);
      database.write(script);
      deepStrictEqual(database.rows("SELECT * FROM item"), ROWS);
    }
  });
}

Deno.test(
  pinnedOnly("A converted value has a conflict after a later write, or in a STRICT table"),
  () => {
    using later = new LocalDatabase([
      ITEMS,
      rebuild(CAST, WHOLE),
      "UPDATE item SET price = 12 WHERE id = 1",
    ]);
    deepStrictEqual(later.plan(2).conflicts, ["item: a later write assigned the same column"]);
    using strict = new LocalDatabase([
      ITEMS,
      rebuild(CAST, WHOLE).replace("TEXT)", "TEXT) STRICT"),
    ]);
    deepStrictEqual(strict.plan(2).conflicts, [
      "item: cannot store REAL value in INTEGER column item.price",
    ]);
  },
);

Deno.test(
  pinnedOnly("A column that a rebuild has made NOT NULL keeps the values that filled it"),
  () => {
    using database = new LocalDatabase([
      ITEMS,
      rebuild("id, price, coalesce(zip, '-')", `${COLUMNS} NOT NULL`),
    ]);
    database.write(database.plan(2).script);
    deepStrictEqual(database.rows("SELECT zip FROM item UNION ALL SELECT * FROM tag"), [
      ["007"],
      ["-"],
      ["10"],
      [1],
    ]);
  },
);

const SWAPPED = "id INTEGER PRIMARY KEY, zip, price";
const NUMERIC = COLUMNS.replace("TEXT", "INTEGER");

/** The bad write, the refusal, and the write that the refusal asks for. */
const REFUSED: Record<string, readonly [string, RegExp, string]> = {
  "a type that drops zeros": [
    rebuild("*", NUMERIC),
    /item.zip has the type INTEGER now/,
    rebuild("*"),
  ],
  "that type and a filter": [
    rebuild("*", NUMERIC, "id > 1"),
    /item.zip has the type INTEGER now/,
    rebuild("*"),
  ],
  "another order of columns": [
    rebuild("*", SWAPPED),
    /filled item.zip from the column price/,
    "ALTER TABLE item RENAME zip TO x; ALTER TABLE item RENAME price TO zip; ALTER TABLE item RENAME x TO price",
  ],
};

for (const [name, [bad, refusal, remedy]] of Object.entries(REFUSED)) {
  Deno.test(pinnedOnly(`An undo of a rebuild with ${name} is refused, with a way out`), () => {
    using database = new LocalDatabase([ITEMS, bad]);
    throws(() => database.plan(2), refusal);
    deepStrictEqual(database.plan(2, { tables: ["tag"] }).leftOut.includes("tag"), false);
    database.write(remedy);
    database.write(database.plan(2).script);
    deepStrictEqual(database.rows("SELECT id, price, zip FROM item"), ROWS);
    deepStrictEqual(database.rows("SELECT * FROM tag"), [[1]]);
  });
}
