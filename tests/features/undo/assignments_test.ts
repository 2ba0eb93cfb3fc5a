/** A later write stores a wrong value again. Plain SQLite without the bad write gives the wanted rows. */
import { deepStrictEqual } from "node:assert/strict";
import { pinnedOnly } from "../../../src/sqlite/testing/fixtures.ts";
import { contentOf, LocalDatabase } from "./local_undo.ts";
import { plainContent } from "./plain_sqlite.ts";

const SHOP =
  `CREATE TABLE orders(id INTEGER PRIMARY KEY, "Paid", note); CREATE TABLE payments(number);
  CREATE TRIGGER pay AFTER INSERT ON payments BEGIN UPDATE orders SET paid = 1 WHERE id = new.number; END;
  INSERT INTO orders VALUES(1, 0, ''), (2, 0, '');`;
const SEARCH =
  `CREATE VIRTUAL TABLE orders USING fts5(paid, note); INSERT INTO orders VALUES(0, ''), (0, '');`;
const INDEXED = `${SHOP} CREATE VIRTUAL TABLE f USING fts5(paid, note);
  INSERT INTO f SELECT paid, note FROM orders;
  CREATE TRIGGER sync AFTER UPDATE ON orders BEGIN
    REPLACE INTO f(rowid, paid, note) VALUES(new.id, new.paid, new.note); END;`;
const ALL_PAID = "UPDATE orders SET paid = 1";
const UPSERT = "INSERT INTO orders VALUES(2, 1, 'x') ON CONFLICT DO UPDATE SET";
const CONFLICT = ["orders: a later write assigned the same column"];

/** The schema, the bad write, the later one, and whether they conflict. */
const CASES: Record<string, readonly [string, string, string, boolean]> = {
  "an UPDATE": [SHOP, ALL_PAID, `${ALL_PAID} WHERE id = 2`, true],
  "an UPDATE of two columns": [
    SHOP,
    ALL_PAID,
    "UPDATE ORDERS SET (note, PAID) = ('x', 1) WHERE id = 2",
    true,
  ],
  "an upsert": [SHOP, ALL_PAID, `${UPSERT} paid = excluded.paid`, true],
  "a REPLACE": [SHOP, ALL_PAID, "REPLACE INTO orders VALUES(2, 1, '')", true],
  "a delete and an insert": [
    SHOP,
    ALL_PAID,
    "DELETE FROM orders WHERE id = 2; INSERT INTO orders VALUES(2, 1, '')",
    true,
  ],
  "a trigger": [SHOP, ALL_PAID, "INSERT INTO payments VALUES(2)", true],
  "an UPDATE of a full-text table": [SEARCH, ALL_PAID, `${ALL_PAID} WHERE rowid = 2`, true],
  "a REPLACE of a wrongly inserted row": [
    SHOP,
    "INSERT INTO orders VALUES(3, 1, ''), (4, 1, '')",
    "REPLACE INTO orders VALUES(3, 1, '')",
    true,
  ],
  "an UPDATE of another column": [SHOP, ALL_PAID, "UPDATE orders SET note = note", false],
  "an upsert of another column": [SHOP, ALL_PAID, `${UPSERT} note = 'x'`, false],
  "an UPDATE of no row": [
    SHOP,
    ALL_PAID,
    `${ALL_PAID} WHERE id = 9; UPDATE orders SET note = 'x'`,
    false,
  ],
  "another column of a full-text table": [SEARCH, ALL_PAID, "UPDATE orders SET note = 'x'", false],
  "a trigger that rewrites a full-text row": [
    INDEXED,
    ALL_PAID,
    "UPDATE orders SET note = 'x'",
    false,
  ],
};

for (const [name, [schema, bad, later, isConflict]] of Object.entries(CASES)) {
  Deno.test(pinnedOnly(`An undo has ${isConflict ? "a" : "no"} conflict after ${name}`), () => {
    using database = new LocalDatabase([schema, bad, later]);
    const { script, conflicts } = database.plan(2);
    deepStrictEqual(conflicts, isConflict ? CONFLICT : []);
    database.write(script);
    deepStrictEqual(contentOf(database.rows), plainContent([schema, later]));
    deepStrictEqual(database.plan(2).conflicts, conflicts);
  });
}

Deno.test(
  pinnedOnly("An assignment that was undone is no conflict, until its undo is undone"),
  () => {
    using database = new LocalDatabase([SHOP, ALL_PAID, "UPDATE orders SET paid = 1, note = 'x'"]);
    const undo = database.write(database.plan(3).script);
    deepStrictEqual(database.plan(2).conflicts, []);
    database.write(database.plan(undo).script);
    deepStrictEqual(database.plan(2).conflicts, CONFLICT);
  },
);
