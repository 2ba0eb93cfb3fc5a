/** The plan of an undo, case by case. Each case is a schema with rows, the bad write, and later writes. */
import { deepStrictEqual, match, ok, throws } from "node:assert/strict";
import { setProgressHandler } from "../../../src/sqlite/hooks/progress_handler.ts";
import { pinnedOnly } from "../../../src/sqlite/testing/fixtures.ts";
import { contentOf, LocalDatabase } from "./local_undo.ts";
import { plainContent } from "./plain_sqlite.ts";

const SHOP =
  `CREATE TABLE orders(id INTEGER PRIMARY KEY, code UNIQUE ON CONFLICT REPLACE, paid, note);
  CREATE TABLE item(id INTEGER PRIMARY KEY, "order" INTEGER REFERENCES orders ON DELETE CASCADE ON UPDATE CASCADE);
  CREATE INDEX item_order ON item("order");
  INSERT INTO orders VALUES(1, 'a', 0, NULL), (2, 'b', 0, NULL), (3, 'c', 1, NULL);
  INSERT INTO item VALUES(10, 1), (20, 2);`;
const OUTBOX = `${SHOP} CREATE TABLE outbox(what);
  CREATE TRIGGER z AFTER INSERT ON orders BEGIN INSERT INTO outbox VALUES('new ' || new.id); END;
  CREATE TRIGGER a AFTER INSERT ON Orders BEGIN INSERT INTO outbox SELECT count(*) FROM outbox; END;
  CREATE TRIGGER gone AFTER DELETE ON orders BEGIN INSERT INTO outbox VALUES('gone ' || old.id); END;`;
const LOG =
  "CREATE TABLE log(a, b); INSERT INTO log VALUES(0, 0), (1, 1), (1, 1), (2, 2); DELETE FROM log WHERE a = 0;";
const DOCS =
  "CREATE TABLE doc(id INTEGER PRIMARY KEY, body, title); INSERT INTO doc VALUES(1, 'red fox', 'x'), (2, 'blue jay', 'y');";
const TRIGGERS =
  `CREATE TRIGGER di AFTER INSERT ON doc BEGIN INSERT INTO f(rowid, body, title) VALUES(new.id, new.body, new.title); END;
  CREATE TRIGGER dd BEFORE DELETE ON doc BEGIN DELETE FROM f WHERE rowid = old.id; END;
  CREATE TRIGGER du BEFORE UPDATE ON doc BEGIN DELETE FROM f WHERE rowid = old.id; END;
  CREATE TRIGGER dv AFTER UPDATE ON doc BEGIN INSERT INTO f(rowid, body, title) VALUES(new.id, new.body, new.title); END;`;
const EDIT_DOCS =
  "DELETE FROM doc WHERE id = 1; UPDATE doc SET body = 'oops'; INSERT INTO doc VALUES(3, 'spam', 'z')";
const LATER_DOCS =
  "INSERT INTO doc VALUES(4, 'green owl', 'w'); UPDATE doc SET title = 'new' WHERE id = 2; INSERT INTO f(f) VALUES('optimize')";
const INDEXES = [
  "fts5(body, title)",
  "fts4(body, title)",
  "fts3(body, title)",
  "fts5(body, title, content=doc, content_rowid=id)",
  "fts4(body, title, content=doc)",
  "fts5(body, title, content=shown, content_rowid=id)",
];

function indexed(module: string): string {
  return `${DOCS} CREATE VIEW shown AS SELECT * FROM doc; CREATE VIRTUAL TABLE f USING ${module};
    INSERT INTO f(rowid, body, title) SELECT * FROM doc; ${TRIGGERS}`;
}

const INDEPENDENT: Record<string, readonly string[]> = {
  "cascades and triggers": [
    OUTBOX,
    "DELETE FROM orders WHERE id < 3",
    "UPDATE orders SET note = 1 WHERE id = 3",
  ],
  "another column": [
    SHOP,
    "UPDATE orders SET paid = 1",
    "UPDATE orders SET note = 'x'; UPDATE orders SET paid = 7 WHERE id = 3",
  ],
  "a changed key": [SHOP, "UPDATE orders SET id = id + 100"],
  "swapped unique values": [
    SHOP,
    "UPDATE orders SET code = id; UPDATE orders SET code = char(100 - id)",
    "UPDATE orders SET note = id",
  ],
  "a replaced row": [SHOP, "INSERT INTO orders VALUES(9, 'a', 0, 0)"],
  "a dropped table": [OUTBOX, "DROP TABLE orders", "INSERT INTO outbox VALUES('later')"],
  "a table that was created again": [
    LOG,
    "DROP TABLE log",
    "CREATE TABLE IF NOT EXISTS log(a, b); INSERT INTO log VALUES(5, 5)",
  ],
  "exact values": [
    `CREATE TABLE "a ""b"("x;y" COLLATE NOCASE, id INTEGER PRIMARY KEY); INSERT INTO "a ""b"("x;y") VALUES
      (1), (1.0), ('1'), (x'31'), ('A'), (x''), (''), (NULL), (0.1 + 0.2), (9e999), (5e-324), (-9223372036854775808),
      (9007199254740993), ('a' || char(0) || 'b'), (CAST(x'ff' AS TEXT)), ('it''s' || char(13, 10)), (char(65279) || 'a')`,
    `UPDATE "a ""b" SET "x;y" = iif(id = 5, 'a', 1)`,
  ],
  "no key, and reused rowids": [
    LOG,
    "DELETE FROM log",
    "INSERT INTO log VALUES(7, 7), (1, 1), (8, 8)",
  ],
  "no key, and another column": [LOG, "UPDATE log SET a = 9", "UPDATE log SET b = b + 1"],
  "no key, and a VACUUM": [
    LOG,
    "UPDATE log SET a = 9 WHERE rowid = 3; INSERT INTO log VALUES(2, 2)",
    "VACUUM",
  ],
  "NULL in a key": [
    "CREATE TABLE t(k TEXT PRIMARY KEY, v); INSERT INTO t VALUES(NULL, 1), (NULL, 2), ('a', 3)",
    "UPDATE t SET v = 0",
  ],
  "WITHOUT ROWID and generated columns": [
    "CREATE TABLE t(a, v, twice AS (v * 2) STORED, b TEXT, next AS (v + 1), PRIMARY KEY(b COLLATE NOCASE DESC, a)) WITHOUT ROWID; INSERT INTO t VALUES(1, 1, 'x'), (2, 2, 'x')",
    "DELETE FROM t WHERE a = 1; UPDATE t SET b = 'X', v = 9; INSERT INTO t VALUES(3, 3, 'y')",
  ],
  "added columns": [
    SHOP,
    "DELETE FROM orders WHERE id = 1; INSERT INTO orders(id) VALUES(4); UPDATE orders SET paid = 5",
    `ALTER TABLE orders ADD a TEXT NOT NULL DEFAULT 5; ALTER TABLE orders ADD b REAL DEFAULT -1; ALTER TABLE orders ADD c DEFAULT "new";
      ALTER TABLE orders ADD d; UPDATE orders SET d = 1 WHERE id = 2`,
  ],
  "rows that had no parent": [
    `${SHOP} PRAGMA foreign_keys=OFF; INSERT INTO item VALUES(30, 8), (40, 9)`,
    "DELETE FROM item WHERE id < 40; INSERT INTO orders(id) VALUES(9)",
  ],
  "an R-tree": [
    "CREATE VIRTUAL TABLE r USING rtree(id, x0, x1, +name); INSERT INTO r VALUES(1, 0.1, 0.3, 'a'), (2, 1.1, 2.2, 'b')",
    "DELETE FROM r WHERE id = 1; UPDATE r SET x1 = 9; INSERT INTO r VALUES(3, 0, 0, 'c')",
    "INSERT INTO r VALUES(4, 5, 6, 'd')",
  ],
  ...Object.fromEntries(INDEXES.flatMap((module) => [
    [module, [indexed(module), EDIT_DOCS, LATER_DOCS]],
    [`a dropped ${module}`, [indexed(module), "DROP TABLE f"]],
  ])),
  "the dropped content of an index": [indexed(`${INDEXES[3]}`), "DROP TABLE doc"],
};

for (const [name, writes] of Object.entries(INDEPENDENT)) {
  Deno.test(
    pinnedOnly(`An undo gives what plain SQLite has without the write, once: ${name}`),
    () => {
      using database = new LocalDatabase(writes);
      const { script, conflicts } = database.plan(2);
      deepStrictEqual(conflicts, []);
      const index = database.write(script);
      const expected = plainContent(writes.toSpliced(1, 1));
      deepStrictEqual(contentOf(database.rows), expected);
      database.assertIntact();
      throws(() => database.write(script), /constraint failed/);
      database.write(database.plan(2).script);
      deepStrictEqual(contentOf(database.rows), expected);
      database.write(database.plan(index).script);
      // An index cannot be read without its content.
      if (!name.includes("dropped content")) {
        deepStrictEqual(contentOf(database.rows), plainContent(writes));
      }
    },
  );
}

/** The writes, the conflicts, and what is left of the bad write if they are skipped. */
const CONFLICTS: readonly (readonly [string[], string[], string])[] = [
  [
    [SHOP, "UPDATE orders SET paid = 5", "UPDATE orders SET paid = 5.0 WHERE id = 1"],
    ["orders: a later write assigned the same column"],
    "",
  ],
  [
    [SHOP, "UPDATE orders SET paid = 5", "DELETE FROM orders WHERE id = 1"],
    ["orders: the row was deleted later"],
    "",
  ],
  [
    [SHOP, "DELETE FROM orders", "INSERT INTO orders VALUES(1, 'new', 0, 0)"],
    ["orders: its key is in use again", "item: its parent has a conflict"],
    "DELETE FROM orders WHERE id = 1",
  ],
  [
    [SHOP, "DELETE FROM orders", "INSERT INTO orders VALUES(7, 'c', 0, 0)"],
    ["orders: UNIQUE constraint failed: orders.code"],
    "",
  ],
  [
    [SHOP, "UPDATE orders SET code = id", "INSERT INTO orders VALUES(7, 'c', 0, 0)"],
    ["orders: UNIQUE constraint failed: orders.code"],
    "UPDATE orders SET code = id WHERE id = 3",
  ],
  [
    [SHOP, "INSERT INTO orders(id) VALUES(4), (5)", "INSERT INTO item VALUES(40, 4)"],
    ["orders: a row of item refers to it"],
    "INSERT INTO orders(id) VALUES(4)",
  ],
  [
    [SHOP, "DELETE FROM item", "DELETE FROM orders WHERE id = 1"],
    ["item: its parent in orders is gone"],
    "",
  ],
  [
    [
      SHOP,
      "INSERT INTO orders(id) VALUES(4), (5)",
      "ALTER TABLE orders ADD x; UPDATE orders SET x = 1 WHERE id = 4",
    ],
    ["orders: a later write assigned the same column"],
    "INSERT INTO orders(id) VALUES(4)",
  ],
  [
    [
      "CREATE TABLE t(id INTEGER PRIMARY KEY, a, b, CHECK(a < b)); INSERT INTO t VALUES(1, 5, 9), (2, 1, 9)",
      "UPDATE t SET a = 0",
      "UPDATE t SET b = 3",
    ],
    ["t: CHECK constraint failed: a < b"],
    "UPDATE t SET a = 0 WHERE id = 1",
  ],
  [
    [
      LOG,
      "UPDATE log SET a = 9",
      "DELETE FROM log WHERE b = 2; INSERT INTO log VALUES(9, 'other')",
    ],
    ["log: the row was deleted later"],
    "",
  ],
  [
    [
      "CREATE TABLE p(k TEXT PRIMARY KEY COLLATE NOCASE); CREATE TABLE c(k REFERENCES p)",
      "INSERT INTO p VALUES('a'), ('b')",
      "INSERT INTO c VALUES('A')",
    ],
    ["p: a row of c refers to it"],
    "INSERT INTO p VALUES('a')",
  ],
];

for (const [writes, expected, rest] of CONFLICTS) {
  Deno.test(
    pinnedOnly(
      `A conflict is skipped, and fails an earlier script: ${writes.slice(1).join(", then ")}`,
    ),
    () => {
      using database = new LocalDatabase(writes.slice(0, 2));
      const early = database.plan(2);
      database.write(`${writes[2]}`);
      throws(() => database.write(early.script), /constraint failed/);
      deepStrictEqual(contentOf(database.rows), plainContent(writes));
      const { script, conflicts, skipped } = database.plan(2);
      deepStrictEqual(conflicts, expected);
      match(skipped, new RegExp(`^(-- .*\\n[A-Z].*;\\n){${expected.length}}$`));
      database.write(script);
      deepStrictEqual(contentOf(database.rows), plainContent(writes.with(1, rest)));
    },
  );
}

Deno.test(pinnedOnly("An undo is refused where the schema or a virtual table prevents it"), () => {
  const cases: [RegExp, ...string[]][] = [
    [/changed the schema \(table orders\)/, SHOP, "ALTER TABLE orders RENAME note TO n"],
    [/changed the schema \(table t\)/, SHOP, "CREATE TABLE t(a)"],
    [/changed the schema \(index item_order\)/, SHOP, "DROP INDEX item_order"],
    [/user_version/, SHOP, "PRAGMA user_version=2"],
    [/name of table item is in use again/, SHOP, "DROP TABLE item", "CREATE TABLE item(a)"],
    [/table item was dropped later/, SHOP, "DELETE FROM item", "DROP TABLE item"],
    [
      /virtual table f/,
      indexed("fts5(body, title, content='', contentless_delete=1)"),
      "DELETE FROM doc",
    ],
    [/virtual table f/, indexed("fts5(body, title, content='')"), "DROP TABLE f"],
  ];
  for (const [reason, ...writes] of cases) {
    using database = new LocalDatabase(writes);
    throws(() => database.plan(2), reason);
  }
});

Deno.test(
  pinnedOnly("An undo keeps the order of triggers, AUTOINCREMENT's counter and free rowids"),
  () => {
    const schema =
      `${OUTBOX} CREATE TABLE a(id INTEGER PRIMARY KEY AUTOINCREMENT); INSERT INTO a VALUES(1), (8); DELETE FROM a WHERE id = 8;
    CREATE TABLE k(name TEXT PRIMARY KEY); INSERT INTO k VALUES('z'), ('y'), ('x')`;
    const next =
      "INSERT INTO orders(id) VALUES(9); INSERT INTO a VALUES(NULL); INSERT INTO outbox SELECT rowid || name FROM k";
    using database = new LocalDatabase([
      schema,
      "DELETE FROM orders; DROP TABLE a; REPLACE INTO k VALUES('z'); DELETE FROM k WHERE name = 'y'",
    ]);
    database.write(database.plan(2).script);
    database.write(next);
    deepStrictEqual(contentOf(database.rows), plainContent([schema, next]));
  },
);

Deno.test(
  pinnedOnly("An undo of some tables keeps the others, and their full-text indexes right"),
  () => {
    using database = new LocalDatabase([
      OUTBOX + indexed(`${INDEXES[3]}`),
      "DELETE FROM orders; DELETE FROM doc",
    ]);
    const { script, leftOut } = database.plan(2, { tables: ["ORDERS", "item", "doc"] });
    database.write(script);
    deepStrictEqual(leftOut, ["outbox"]);
    deepStrictEqual(database.rows("SELECT (SELECT count(*) FROM outbox), rowid FROM f('fox')"), [[
      3,
      1,
    ]]);
    throws(() => database.plan(2, { tables: ["order"] }), /--table names order,/);
  },
);

Deno.test(pinnedOnly("An undo's script takes the same steps, however large its tables are"), () => {
  const stepsWith = (rowCount: number): number => {
    const numbers = `FROM generate_series(100, ${rowCount})`;
    using database = new LocalDatabase([
      `${SHOP} ${LOG} ${
        indexed(`${INDEXES[0]}`)
      } CREATE TABLE w(a TEXT, b INT, v, PRIMARY KEY(a, b)) WITHOUT ROWID;
      INSERT INTO orders(id) SELECT value ${numbers}; INSERT INTO item SELECT value, value ${numbers};
      INSERT INTO doc(id) SELECT value ${numbers}; INSERT INTO log SELECT value, 0 ${numbers};
      INSERT INTO w SELECT 'a', value, 0 ${numbers}; ANALYZE`,
      `UPDATE orders SET id = 7 WHERE id = 1; UPDATE orders SET paid = 9 WHERE id = 2; UPDATE log SET b = 5 WHERE a = 1;
      DELETE FROM log WHERE a = 2; UPDATE w SET v = 1 WHERE b = 100; UPDATE w SET b = 1 WHERE b = 101;
      UPDATE doc SET body = '' WHERE id = 1; UPDATE doc SET id = 7 WHERE id = 2`,
    ]);
    const { script } = database.plan(2);
    let steps = 0;
    setProgressHandler(database.connection, 10, () => (steps += 10) > 0);
    database.write(script);
    return steps;
  };
  const [small, large] = [stepsWith(200), stepsWith(20_000)];
  ok(small > 0 && large < small * 1.2, `${small} and ${large} steps`);
});
