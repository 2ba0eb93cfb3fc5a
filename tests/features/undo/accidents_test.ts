/** Accidents with reused ids and names, migrations and traffic. Plain SQLite gives the wanted state. */
import { deepStrictEqual, match, ok, throws } from "node:assert/strict";
import { pinnedOnly } from "../../../src/sqlite/testing/fixtures.ts";
import { contentOf, LocalDatabase, type PlanOptions } from "./local_undo.ts";
import { plainContent } from "./plain_sqlite.ts";

const USER = "(id INTEGER PRIMARY KEY, name TEXT NOT NULL, credit INT, seen INT)";
const TOKEN =
  "CREATE TABLE token(secret TEXT PRIMARY KEY, owner INT REFERENCES user ON DELETE CASCADE);";
const SITE = `CREATE TABLE user${USER}; ${TOKEN}
  INSERT INTO user VALUES(1, 'Ann', 5, 0), (2, 'Bob', 0, 0); INSERT INTO token VALUES('a', 1), ('b', 2);`;
const EVE = "DELETE FROM user WHERE id = 2; INSERT INTO user(name) VALUES('Eve');";
const KEYS_OFF = "PRAGMA foreign_keys=OFF;";
const ADD_ROLE = "ALTER TABLE user ADD role TEXT NOT NULL";

function rebuild(select: string, columns = USER): string {
  return `CREATE TABLE new${columns}; INSERT INTO new SELECT ${select}; DROP TABLE user; ALTER TABLE new RENAME TO user;`;
}

/** Without the schema, and in any order of rows and columns. */
function rowsOf({ sqlite_schema: _, ...tables }: ReturnType<typeof contentOf>): unknown {
  return new Map(Object.entries(tables).map(([name, rows]) => [name, new Set(rows)]));
}

interface Case extends PlanOptions {
  /** After SITE. The first is the bad one, unless `bad` has the indexes. */
  readonly writes: readonly string[];
  readonly bad?: readonly number[];
  /** What gives the wanted rows after SITE. By default, the good writes. */
  readonly wanted?: string;
  readonly conflicts?: readonly string[];
  readonly note?: RegExp;
}

const CASES: Record<string, Case> = {
  "a token whose owner's id was reused": {
    writes: ["DELETE FROM token", EVE],
    conflicts: ["token: its parent in user is another row now"],
  },
  "a conversion between two deletions": {
    writes: [
      "UPDATE user SET credit = id; DELETE FROM token",
      "DELETE FROM user WHERE id = 2",
      "UPDATE user SET credit = 100 * credit, seen = 0",
      "DELETE FROM user",
    ],
    bad: [3, 5],
    set: ["user.credit=100 * credit"],
  },
  "ordinary updates of other rows": {
    writes: ["DELETE FROM user WHERE id = 2", "UPDATE user SET credit = credit + 1 WHERE id = 1"],
  },
  "a reference that only its name shows": {
    writes: [
      "CREATE TABLE note(userId); INSERT INTO note VALUES(1), (2), (9)",
      "DELETE FROM note",
      EVE,
    ],
    bad: [3],
    wanted: `CREATE TABLE note(userId); INSERT INTO note VALUES(1), (9); ${EVE}`,
    conflicts: ["note: its parent in user is another row now"],
  },
  "an owner that a REPLACE has exchanged": {
    writes: ["DELETE FROM token", "REPLACE INTO user(id, name) VALUES(2, 'Eve')"],
    conflicts: ["token: its parent in user is another row now"],
  },
  "a later token of the row that took an id": {
    writes: [EVE, "INSERT INTO token VALUES('e', 2)"],
    wanted: `${EVE} INSERT INTO token VALUES('e', 2)`,
    conflicts: [
      "user: a row of token means a later row with its key",
      "user: a row of token refers to it",
      "token: its parent has a conflict",
    ],
  },
  "a parent table that another has replaced": {
    writes: [
      `CREATE TABLE other${USER}; INSERT INTO other VALUES(1, 'Eve', 0, 0)`,
      "DELETE FROM token",
      "DROP TABLE user; ALTER TABLE other RENAME TO user",
    ],
    bad: [3],
    conflicts: ["token: its parent in user is another row now"],
  },
  "a value that has come back": {
    writes: [
      "UPDATE user SET credit = credit - 10",
      "UPDATE user SET credit = credit + 10 WHERE id = 1",
    ],
    wanted: "",
    conflicts: ["user: a later write assigned the same column"],
  },
  "a value that was corrected, and then really set": {
    writes: [
      "UPDATE user SET seen = 1",
      "UPDATE user SET seen = 0 WHERE id = 1",
      "UPDATE user SET seen = 1 WHERE id = 1",
    ],
    conflicts: ["user: a later write assigned the same column"],
  },
  "a later timestamp": {
    writes: [
      "UPDATE user SET credit = 9, seen = 1",
      "UPDATE user SET name = 'Rob', seen = 2 WHERE id = 2",
    ],
    keepsLater: true,
  },
  "a reused column name": {
    writes: [
      "DELETE FROM user",
      "ALTER TABLE user RENAME credit TO euros; ALTER TABLE user ADD credit; ALTER TABLE user RENAME TO person",
    ],
    note: /older than the column person.credit, .* --set '?person.credit=EXPR/,
  },
  "a backfill": {
    writes: [
      "DELETE FROM user",
      `${ADD_ROLE} DEFAULT 'public'; UPDATE user SET role = lower(name)`,
    ],
    set: ["user.role=lower(user.name)"],
  },
  "a column that has replaced another": {
    writes: [
      "DELETE FROM user",
      "ALTER TABLE user ADD cents; UPDATE user SET cents = 100 * credit; ALTER TABLE user DROP credit",
    ],
    set: ["user.cents=100 * credit"],
    note: /user.credit was dropped later/,
  },
  "a rebuild that converts values": {
    writes: [
      "DELETE FROM user WHERE id = 1",
      KEYS_OFF + rebuild("id, name, 100 * credit, seen FROM user"),
    ],
    set: ["user.credit=100 * credit"],
  },
  "a wrong value that a conversion has left the same": {
    writes: [
      "UPDATE user SET credit = 0",
      KEYS_OFF + rebuild("id, name, 100 * credit, seen FROM user"),
    ],
    wanted: "UPDATE user SET credit = 0",
    conflicts: ["user: a later write assigned the same column"],
  },
  "a rebuild with other types": {
    writes: [
      "UPDATE user SET credit = 7; DELETE FROM user WHERE id = 2",
      KEYS_OFF + rebuild("* FROM user", "(id TEXT PRIMARY KEY, name, credit REAL, seen TEXT)"),
    ],
  },
  "a rebuild that cascades and filters": {
    writes: [rebuild("* FROM user WHERE credit > 0"), "UPDATE user SET seen = 3 WHERE id = 1"],
  },
  "only the DROP of a rebuild in four writes": {
    writes: rebuild("* FROM user").split(";"),
    bad: [4],
    from: 2,
    wanted: "",
  },
  "a table that was emptied to add a column": {
    writes: [`DELETE FROM user; ${ADD_ROLE}`, "INSERT INTO user VALUES(3, 'Cy', 0, 0, 'new')"],
    set: ["user.role='old'"],
    wanted: `${ADD_ROLE} DEFAULT 'old'; INSERT INTO user VALUES(3, 'Cy', 0, 0, 'new')`,
  },
  "a reset with seeds and without a column": {
    writes: [
      `DROP TABLE user; DROP TABLE token; CREATE TABLE user(name, id INTEGER PRIMARY KEY, seen); ${TOKEN} INSERT INTO user(name) VALUES('seed')`,
    ],
  },
  "a dropped column": {
    writes: [
      "ALTER TABLE user DROP credit",
      "DELETE FROM user WHERE id = 2; UPDATE user SET seen = 1",
      EVE,
    ],
  },
  "a dropped column that was added again": {
    writes: ["ALTER TABLE user DROP credit", "ALTER TABLE user ADD credit INT DEFAULT 7"],
    wanted: "",
  },
  "a required column that a rebuild has dropped": {
    writes: [
      rebuild("id, credit, seen FROM user", USER.replace("name TEXT NOT NULL,", "")),
      "INSERT INTO user VALUES(3, 0, 0)",
    ],
    set: ["user.name='user ' || id"],
    wanted: "INSERT INTO user VALUES(3, 'user 3', 0, 0)",
    note: /user.name returns without .*NOT NULL/,
  },
  "a migration that also fills a table and a column": {
    writes: [
      "CREATE TABLE kept AS SELECT * FROM token; DELETE FROM token; ALTER TABLE user ADD x; UPDATE user SET x = id; PRAGMA user_version=2",
    ],
    wanted:
      "CREATE TABLE kept AS SELECT * FROM token; ALTER TABLE user ADD x; UPDATE user SET x = id",
  },
  "writes that were rolled back": {
    writes: [
      "UPDATE user SET credit = 1",
      `BEGIN IMMEDIATE; SAVEPOINT s; DROP TABLE user; ROLLBACK TO s; ${EVE} ROLLBACK TO s; COMMIT`,
    ],
  },
  ...Object.fromEntries(
    [
      ["_dust_migrations", /does not run the file again/] as const,
      ["d1_migrations", /Warning: .*another migration tool/] as const,
    ].map(([table, note]) => [
      `a record in ${table}`,
      {
        writes: [
          `CREATE TABLE ${table}(name TEXT PRIMARY KEY)`,
          `INSERT INTO ${table} VALUES('2.sql'); DELETE FROM user`,
        ],
        bad: [3],
        wanted: `CREATE TABLE ${table} AS SELECT '2.sql' AS name`,
        note,
      },
    ]),
  ),
};

for (
  const [name, { writes, bad = [2], wanted, conflicts = [], note = /^$/, ...options }] of Object
    .entries(CASES)
) {
  Deno.test(pinnedOnly(`An undo, and a second one, after ${name}`), () => {
    using database = new LocalDatabase([SITE, ...writes]);
    const plan = database.plan(bad, options);
    deepStrictEqual(plan.conflicts, conflicts);
    match(plan.notes.join("\n"), note);
    const good = wanted === undefined ? writes.filter((_, at) => !bad.includes(at + 2)) : [wanted];
    const assertWanted = (): void =>
      deepStrictEqual(rowsOf(contentOf(database.rows)), rowsOf(plainContent([SITE, ...good])));
    database.write(plan.script);
    assertWanted();
    database.write(database.plan(bad, options).script);
    assertWanted();
  });
}

Deno.test(pinnedOnly("An undo is refused where values or rows would have to be guessed"), () => {
  const emptied = `DELETE FROM user; ${ADD_ROLE}`;
  const cases: [RegExp, string[], ...string[]][] = [
    [/required column user.role; .*--set/, [emptied]],
    [/no such column: "nmae"/, [emptied], 'user.role="nmae"'],
    [/misuse of aggregate/, [emptied], "user.role=max(name)"],
    [/user.rol, which is no column/, [emptied], "user.rol=1"],
    [
      /name its DROP TABLE too, which is write 3/,
      rebuild("* FROM user WHERE id = 1").split(/(?=DROP)/),
    ],
    [/part of the key/, ["DELETE FROM user"], "user.id=id + 9"],
    [/later rows have no value/, ["ALTER TABLE user DROP name", "INSERT INTO user(id) VALUES(3)"]],
    [/has converted user.credit/, [
      "DELETE FROM user",
      rebuild("id, name, 100 * credit, seen FROM user"),
    ]],
    ...[
      "UPDATE user SET seen = 1, credit = round(credit * 100)",
      "UPDATE main.user AS u SET credit = u.credit * 100 WHERE credit IS NOT NULL",
      `UPDATE user SET credit = 500 WHERE id = 1; ${
        rebuild("* FROM user", USER.replace("credit INT", "credit REAL"))
      }`,
    ].map((migration): [RegExp, string[]] => [
      /has converted user.credit .*--set/,
      ["DELETE FROM user WHERE id = 2", migration],
    ]),
    [/gave its rows other keys/, [
      "UPDATE user SET seen = 1",
      rebuild("id + 1, name, credit, seen FROM user"),
    ]],
    [/name of column user.credit is in use/, [
      "ALTER TABLE user DROP credit",
      "ALTER TABLE user RENAME seen TO credit",
    ]],
    [/table token was dropped later/, ["DELETE FROM token", `DROP TABLE token; ${TOKEN}`]],
    [/may belong in either/, [
      "DELETE FROM token",
      `ALTER TABLE token RENAME TO old; ${TOKEN} INSERT INTO token SELECT * FROM old`,
    ]],
  ];
  for (const [reason, writes, ...set] of cases) {
    using database = new LocalDatabase([SITE, ...writes]);
    throws(() => database.plan(2, { set }), reason);
  }
});

Deno.test(pinnedOnly("Rows that a trigger has replaced twice do not return silently"), () => {
  const withCopy = (table: string): LocalDatabase =>
    new LocalDatabase([
      `${SITE} CREATE ${table}; INSERT INTO copy SELECT id, name, seen FROM user;
      CREATE TRIGGER sync AFTER UPDATE ON user BEGIN
        DELETE FROM copy WHERE id = old.id; INSERT INTO copy VALUES(new.id, new.name, new.seen); END`,
      "UPDATE user SET name = 'oops'",
      "UPDATE user SET seen = 1 WHERE id = 1",
    ]);
  using indexed = withCopy("VIRTUAL TABLE copy USING fts5(id UNINDEXED, name, seen)");
  throws(() => indexed.plan(2), /virtual table copy, and later writes have replaced some again/);
  indexed.write(indexed.plan(2, { tables: ["user"] }).script);
  deepStrictEqual(indexed.rows("SELECT name, seen FROM user"), [["Ann", 1], ["Bob", 0]]);
  using plain = withCopy("TABLE copy(id, name, seen)");
  match(plain.plan(2).notes.join(), /replaced rows of copy.*duplicates/);
});

Deno.test(pinnedOnly("Writes can be undone one by one, the last first"), () => {
  using database = new LocalDatabase([
    SITE,
    "UPDATE user SET credit = 1",
    "UPDATE user SET credit = 2",
    "DELETE FROM token",
    EVE,
  ]);
  for (const index of [5, 4, 3, 2]) {
    const { script, conflicts } = database.plan(index);
    deepStrictEqual(conflicts, []);
    database.write(script);
  }
  deepStrictEqual(contentOf(database.rows), plainContent([SITE]));
});

Deno.test(pinnedOnly("A plan counts conflicts by column"), () => {
  using database = new LocalDatabase([
    SITE,
    "UPDATE user SET credit = 1, seen = 1",
    "UPDATE user SET credit = 1, seen = id",
  ]);
  const { contested, mergeableCount } = database.plan(2).tables[0] ?? {};
  deepStrictEqual([contested, mergeableCount], [new Map([["credit", 2], ["seen", 2]]), 2]);
});

Deno.test(
  pinnedOnly("A saved script fails once a parent's id is reused, and not for other writes"),
  () => {
    for (
      const later of [EVE, "UPDATE user SET seen = 2; UPDATE user SET name = 'An' WHERE id = 1"]
    ) {
      using database = new LocalDatabase([SITE, "DELETE FROM token", "UPDATE user SET seen = 1"]);
      const { script } = database.plan(2);
      database.write(later);
      if (later === EVE) throws(() => database.write(script), /has changed since/);
      else ok(database.write(script));
    }
  },
);

Deno.test(
  pinnedOnly("The review names a value that changed and came back before the script ran"),
  () => {
    using database = new LocalDatabase([SITE, "UPDATE user SET seen = 1"]);
    const { stages } = database.plan(2);
    database.write("UPDATE user SET seen = 0 WHERE id = 2; UPDATE user SET seen = 1 WHERE id = 2");
    deepStrictEqual(database.plan(2, { applied: stages }).overwritten.map(({ sql }) => sql), [
      'UPDATE "user" SET "seen" = 0 WHERE "id" = 2;',
    ]);
  },
);

Deno.test(pinnedOnly("An index without drafts is as it was, or the undo is refused"), () => {
  const remove =
    "INSERT INTO f(f, rowid, body) SELECT 'delete', old.id, old.body WHERE NOT old.draft;";
  const add = "INSERT INTO f(rowid, body) SELECT new.id, new.body WHERE NOT new.draft;";
  const tables = `CREATE TABLE doc(id INTEGER PRIMARY KEY, body, draft);
    CREATE VIRTUAL TABLE f USING fts5(body, content=doc, content_rowid=id);`;
  const rows = "INSERT INTO doc VALUES(1, 'fox', 0), (2, 'fox', 1);";
  const schema = `${tables} CREATE TRIGGER i AFTER INSERT ON doc BEGIN ${add} END;
    CREATE TRIGGER d AFTER DELETE ON doc BEGIN ${remove} END; CREATE TRIGGER u AFTER UPDATE ON doc BEGIN ${remove} ${add} END; ${rows}`;
  for (const bad of ["DELETE FROM doc", "DELETE FROM doc WHERE draft", "DROP TABLE doc"]) {
    using database = new LocalDatabase([schema, bad]);
    database.write(database.plan(2).script);
    deepStrictEqual(contentOf(database.rows), plainContent([schema]));
    deepStrictEqual(database.rows("SELECT rowid FROM f('fox') ORDER BY rank"), [[1]]);
  }
  const refused = [
    [schema, "UPDATE doc SET draft = 0"],
    [schema, "DROP TABLE f"],
    [
      `${tables} ${rows} INSERT INTO f(rowid, body) VALUES(1, 'fox')`,
      "INSERT INTO f(f) VALUES('delete-all'); DELETE FROM doc",
    ],
  ];
  for (const writes of refused) {
    using database = new LocalDatabase(writes);
    throws(() => database.plan(2), /virtual table f/);
  }
});

Deno.test(
  pinnedOnly("The review names a new row that the script took for the wrongly inserted one"),
  () => {
    const insert = "INSERT INTO user(name) VALUES('guest')";
    using database = new LocalDatabase([SITE, insert]);
    const { stages } = database.plan(2);
    database.write("DELETE FROM user WHERE id = 3");
    database.write(insert);
    deepStrictEqual(database.plan(2, { applied: stages }).overwritten.map(({ sql }) => sql), [
      'DELETE FROM "user" WHERE "id" = 3;',
    ]);
  },
);

Deno.test(
  pinnedOnly("A child that is skipped during the undo does not get another parent"),
  () => {
    using database = new LocalDatabase([
      SITE.replace("ON DELETE CASCADE", "ON DELETE CASCADE ON UPDATE CASCADE"),
      "DELETE FROM user WHERE id = 2; UPDATE user SET id = 2",
    ]);
    const { script } = database.plan(2, { skipsLate: true });
    database.write("UPDATE token SET secret = 'c'");
    throws(() => database.write(script), /constraint failed/);
    database.write(database.plan(2, { skipsLate: true }).script);
    deepStrictEqual(
      database.rows("SELECT secret, name FROM token JOIN user ON id = owner ORDER BY 1"),
      [["b", "Bob"], ["c", "Ann"]],
    );
  },
);
