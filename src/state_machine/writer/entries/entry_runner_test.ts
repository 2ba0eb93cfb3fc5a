/**
 * The results and effects of entries, each in its own batch (rqlite's API; batch independence, A1;
 * one commit per entry, A2; transaction rollback, A4c). batch_boundaries_test.ts covers batching.
 */
import { match, strictEqual } from "node:assert/strict";
import { FORMAT } from "../../../command/request.ts";
import { Real } from "../../../command/value.ts";
import { Connection } from "../../../sqlite/connection.ts";
import { TemporaryFolder, testLibrary } from "../../../sqlite/testing/fixtures.ts";
import {
  ERROR_LENGTH_MAX,
  JSON_BYTES_MAX,
  SAVEPOINTS_OPEN_MAX,
} from "../../shared/determinism/replicated_limits.ts";
import {
  entry,
  type EntrySettings,
  type ShortStatement,
  TestWriter,
} from "../../testing/fixtures.ts";

/** Runs entries in order on a new database and checks their results. */
type Step = readonly [string | readonly ShortStatement[], string, EntrySettings?];

function check(
  steps: readonly Step[],
  { applyVersion, ...options }: { readonly foreignKeys?: boolean; applyVersion?: number } = {},
): void {
  using folder = new TemporaryFolder();
  using writer = new TestWriter(folder.file("db.sqlite"), options);
  for (const [statements, expected, settings] of steps) {
    const list = typeof statements === "string" ? [statements] : statements;
    strictEqual(
      writer.run(list, { ...applyVersion && { applyVersion }, ...settings }),
      expected,
      String(statements),
    );
  }
}

/** The last version in which an error leaves a BEGIN block open. tests/features/defaults/ has the current one. */
const RELEASED = { applyVersion: 7 };

const ROWS: EntrySettings = { rows: true };
const NO_WAITER: EntrySettings = { format: undefined };
const TRANSACTION: EntrySettings = { transaction: true };

Deno.test("Up to apply version 8, an execute repeats stale counters", () => {
  check([
    ["CREATE TABLE foo (id integer not null primary key, name text)", "[{}]"],
    ['INSERT INTO foo(name) VALUES("fiona")', '[{"last_insert_id":1,"rows_affected":1}]'],
    ['INSERT INTO bar(name) VALUES("fiona")', '[{"error":"no such table: bar"}]'],
    ["DROP TABLE bar", '[{"error":"no such table: bar"}]'],
    ["SELECT * FROM foo", '[{"last_insert_id":1,"rows_affected":1}]'],
    ["PRAGMA table_info(foo)", '[{"last_insert_id":1,"rows_affected":1}]'],
    ["EXPLAIN INSERT INTO foo(name) VALUES(1)", '[{"last_insert_id":1,"rows_affected":1}]'],
    ["UPDATE foo SET name=1 WHERE id=9", '[{"last_insert_id":1}]'],
    ["DROP TABLE foo", '[{"last_insert_id":1}]'],
  ], { applyVersion: 8 });
});

Deno.test("A result has only the counters of its own string", () => {
  check([
    ["CREATE TABLE t(a); INSERT INTO t VALUES(1), (2)", '[{"last_insert_id":2,"rows_affected":2}]'],
    [["SELECT 1", "EXPLAIN INSERT INTO t VALUES(1)", "UPDATE t SET a=1 WHERE 0"], "[{},{},{}]"],
    ["DELETE FROM t WHERE a=2", '[{"rows_affected":1}]'],
    [
      "INSERT INTO t VALUES(3) RETURNING a; CREATE TABLE u(a)",
      '[{"last_insert_id":2,"rows_affected":1}]',
    ],
  ]);
});

Deno.test("An infinity in a write's rows is a number up to apply version 8, and then a string (F3)", () => {
  const rows = (value: string): string =>
    `[{"columns":["a"],"types":["real"],"values":[[${value}]]}]`;
  check([
    ["SELECT -9e999 a", rows("-9.0e+999"), { ...ROWS, applyVersion: 8 }],
    ["SELECT -9e999 a", rows('"-Infinity"'), ROWS],
  ]);
});

Deno.test("Stale counters survive a restart, like everything else in results", () => {
  using folder = new TemporaryFolder();
  const path = folder.file("db.sqlite");
  {
    using writer = new TestWriter(path);
    writer.run(["CREATE TABLE t(a)", "INSERT INTO t VALUES(1), (2)"]);
  }
  using writer = TestWriter.reopen(path);
  strictEqual(
    writer.run(["CREATE TABLE u(a)"], { applyVersion: 8 }),
    '[{"last_insert_id":2,"rows_affected":2}]',
  );
});

Deno.test("Empty statements return what rqlite's API specifies", () => {
  check([
    [["", "CREATE TABLE t(a)", ""], "[{}]"],
    [[";", " ", "-----", "/* c */"], "[{},{},{},{}]"],
    [[";", "-- c"], '[{"rows":[]},{"rows":[]}]', { rows: true, format: FORMAT.associative }],
    [["/* c */ INSERT INTO t VALUES(1)"], '[{"last_insert_id":1,"rows_affected":1}]'],
    [["-----", "SELECT * FROM qux"], '[{},{"error":"no such table: qux"}]', ROWS],
    [[], "[]"],
  ]);
});

Deno.test("A multi-statement string runs all statements and returns the last result", () => {
  check([
    [["CREATE TABLE foo(name)", "CREATE TABLE bar(name)"], "[{},{}]"],
    [
      'INSERT INTO foo(name) VALUES("alice");DROP TABLE foo;INSERT INTO bar(name) VALUES("bob")',
      '[{"last_insert_id":1,"rows_affected":1}]',
    ],
    [
      "CREATE TABLE late(a); INSERT INTO late VALUES(1); SELECT * FROM late;;-- end",
      '[{"columns":["a"],"types":["integer"],"values":[[1]]}]',
      ROWS,
    ],
    [
      "INSERT INTO late VALUES(2); INSERT INTO nowhere VALUES(1); INSERT INTO late VALUES(3)",
      '[{"error":"no such table: nowhere"}]',
    ],
    [
      "SELECT count(*) FROM late",
      '[{"columns":["count(*)"],"types":["integer"],"values":[[2]]}]',
      ROWS,
    ],
    [
      [["INSERT INTO late VALUES(?); INSERT INTO late VALUES(? + ?)", 10, 20, 30, 99]],
      '[{"last_insert_id":4,"rows_affected":1}]',
    ],
    [
      "SELECT a FROM late WHERE a=50",
      '[{"columns":["a"],"types":["integer"],"values":[[50]]}]',
      ROWS,
    ],
    // Longer in bytes than in characters, so the next statement must be located by byte offset.
    [
      "INSERT INTO late VALUES('--'); INSERT INTO late VALUES('éééééééé')",
      '[{"last_insert_id":6,"rows_affected":1}]',
    ],
  ]);
});

Deno.test("RETURNING gives rows in any spelling, on execute too", () => {
  const row = '[{"columns":["id","name"],"types":["integer","text"],"values":[[2,"declan"]]}]';
  check([
    ["CREATE TABLE foo(id INTEGER PRIMARY KEY, name TEXT)", "[{}]"],
    ['INSERT INTO foo(id, name) VALUES(2, "declan") RETURNING *', row],
    ["INSERT INTO foo(name) VALUES('returning ')", '[{"last_insert_id":3,"rows_affected":1}]'],
    [
      "DELETE FROM foo WHERE id=3 returning\n id",
      '[{"columns":["id"],"types":["integer"],"values":[[3]]}]',
    ],
    [
      "UPDATE foo SET name='x' WHERE name='no one' RETURNING name",
      '[{"types":{"name":"text"},"rows":[]}]',
      { format: FORMAT.associative },
    ],
    [
      "WITH w(x) AS (SELECT 7) INSERT INTO foo(id) SELECT x FROM w RETURNING id",
      '[{"columns":["id"],"types":["integer"],"values":[[7]]}]',
    ],
  ]);
});

Deno.test("Values bind according to their types and rqlite's API", () => {
  check([
    ["CREATE TABLE t(a, b)", "[{}]"],
    [
      [["INSERT INTO t VALUES(?, ?)", 1]],
      '[{"error":"not enough args to execute query: want 2 got 1"}]',
    ],
    [[["INSERT INTO t VALUES(?, ?)", 1, 2, 3]], '[{"last_insert_id":1,"rows_affected":1}]'],
    [
      [{
        sql: "INSERT INTO t VALUES(:x, @x)",
        named: [{ name: "x", value: 5 }, { name: "y", value: 6 }],
      }],
      '[{"last_insert_id":2,"rows_affected":1}]',
    ],
    [
      [{ sql: "INSERT INTO t VALUES($x, 1)", named: [{ name: ":x", value: 5 }] }],
      '[{"error":"name \\":x\\" does not begin with a letter"}]',
    ],
    [
      [["INSERT INTO t VALUES(?, ?)", new Real(1), 9223372036854775807n]],
      '[{"last_insert_id":3,"rows_affected":1}]',
    ],
    [
      [["INSERT INTO t VALUES(?2, ?1)", "a\0b", Uint8Array.of()]],
      '[{"last_insert_id":4,"rows_affected":1}]',
    ],
    [
      "SELECT typeof(a), typeof(b), length(CAST(b AS BLOB)) AS n FROM t WHERE rowid > 2",
      '[{"columns":["typeof(a)","typeof(b)","n"],"types":["text","text","integer"],' +
      '"values":[["real","integer",19],["blob","text",3]]}]',
      ROWS,
    ],
    [
      "SELECT * FROM t WHERE rowid=2",
      '[{"columns":["a","b"],"types":["integer","integer"],"values":[[5,5]]}]',
      ROWS,
    ],
  ]);
});

Deno.test("An error in a transaction rolls back and stops; earlier results are still returned", () => {
  const inserts = [1, 2, 1, 4].map((id): ShortStatement => ["INSERT INTO foo(id) VALUES(?)", id]);
  const done = (id: number): string => `{"last_insert_id":${id},"rows_affected":1}`;
  const failed = '{"error":"UNIQUE constraint failed: foo.id"}';
  check([
    ["CREATE TABLE foo(id INTEGER PRIMARY KEY)", "[{}]"],
    [inserts, `[${done(1)},${done(2)},${failed}]`, TRANSACTION],
    ["SELECT * FROM foo", '[{"columns":["id"],"types":["integer"]}]', ROWS],
    [inserts, `[${done(1)},${done(2)},${failed},${done(4)}]`],
    [
      "SELECT count(*) AS n FROM foo",
      '[{"columns":["n"],"types":["integer"],"values":[[3]]}]',
      ROWS,
    ],
  ]);
});

Deno.test("A client's transaction is a transaction within its entry, with SQLite's errors (A2)", () => {
  const count = (n: number): Step => [
    "SELECT count(*) AS n FROM t",
    `[{"columns":["n"],"types":["integer"],"values":[[${n}]]}]`,
    ROWS,
  ];
  const error = (text: string): string => `{"error":"${text}"}`;
  check([
    ["CREATE TABLE t(a)", "[{}]"],
    [
      ["BEGIN", "INSERT INTO t VALUES(1)", "ROLLBACK"],
      '[{},{"last_insert_id":1,"rows_affected":1},{"last_insert_id":1,"rows_affected":1}]',
    ],
    count(0),
    [
      ["BEGIN"],
      `[${error("transaction was rolled back: it was still open at the end of the request")}]`,
    ],
    [
      ["BEGIN; INSERT INTO t VALUES(1); INSERT INTO t VALUES(1, 2); COMMIT"],
      `[${
        error(
          "table t has 1 columns but 2 values were supplied; transaction was rolled back: " +
            "it was still open at the end of the request",
        )
      }]`,
    ],
    count(0),
    [["COMMIT"], `[${error("cannot commit - no transaction is active")}]`],
    [["ROLLBACK"], `[${error("cannot rollback - no transaction is active")}]`],
    [["RELEASE x"], `[${error("no such savepoint: x")}]`],
    [
      ["BEGIN", "BEGIN", "COMMIT"],
      `[{},${error("cannot start a transaction within a transaction")},{}]`,
      ROWS,
    ],
    [["BEGIN"], `[${error("cannot start a transaction within a transaction")}]`, TRANSACTION],
    [
      "BEGIN IMMEDIATE; INSERT INTO t VALUES(1); INSERT INTO t VALUES(2); END TRANSACTION;",
      '[{"last_insert_id":2,"rows_affected":1}]',
    ],
    count(2),
    [
      [
        "SAVEPOINT 'a b'",
        "INSERT INTO t VALUES(3)",
        "SAVEPOINT y",
        "INSERT INTO t VALUES(4)",
        'ROLLBACK TO "Y"',
        'RELEASE "A B"',
      ],
      "",
      NO_WAITER,
    ],
    count(3),
    [["INSERT INTO t VALUES(5)", "BEGIN", "INSERT INTO t VALUES(6)"], "", NO_WAITER],
    count(4),
    [["SAVEPOINT s", "INSERT INTO t VALUES(7)", "COMMIT"], "", NO_WAITER],
    count(5),
  ], RELEASED);
});

Deno.test("A statement that rolls back ends the client's transaction, as in SQLite (A4c)", () => {
  check([
    ["CREATE TABLE t(a UNIQUE)", "[{}]"],
    [
      [
        "INSERT INTO t VALUES(1)",
        "INSERT OR ROLLBACK INTO t VALUES(2), (1)",
        "INSERT INTO t VALUES(3)",
      ],
      '[{"last_insert_id":1,"rows_affected":1},{"error":"UNIQUE constraint failed: t.a"},{"last_insert_id":2,"rows_affected":1}]',
    ],
    [
      [
        "INSERT INTO t VALUES(4)",
        "BEGIN",
        "INSERT INTO t VALUES(5)",
        "INSERT OR ROLLBACK INTO t VALUES(1)",
        "INSERT INTO t VALUES(6)",
        "COMMIT",
      ],
      '[{"last_insert_id":3,"rows_affected":1},{"last_insert_id":3,"rows_affected":1},{"last_insert_id":4,"rows_affected":1},' +
      '{"error":"UNIQUE constraint failed: t.a"},{"last_insert_id":4,"rows_affected":1},' +
      '{"error":"cannot commit - no transaction is active"}]',
    ],
    [
      ["INSERT INTO t VALUES(7)", "INSERT OR ROLLBACK INTO t VALUES(1)", "INSERT INTO t VALUES(8)"],
      '[{"last_insert_id":5,"rows_affected":1},{"error":"UNIQUE constraint failed: t.a"}]',
      TRANSACTION,
    ],
    [
      "SELECT group_concat(a) AS g FROM t",
      '[{"columns":["g"],"types":["text"],"values":[["1,3,4,6"]]}]',
      ROWS,
    ],
  ], RELEASED);
});

Deno.test("Deferred foreign keys are checked where SQLite would commit (A1)", () => {
  const failed = '{"error":"FOREIGN KEY constraint failed"}';
  const done = (id: number): string => `{"last_insert_id":${id},"rows_affected":1}`;
  check([
    [[
      "CREATE TABLE p(id INTEGER PRIMARY KEY)",
      "CREATE TABLE c(p REFERENCES p DEFERRABLE INITIALLY DEFERRED)",
    ], "[{},{}]"],
    ["INSERT INTO c VALUES(1)", `[${failed}]`],
    [["INSERT INTO c VALUES(2)", "INSERT INTO p VALUES(9)"], `[${failed},${done(9)}]`],
    [
      ["INSERT INTO c VALUES(3)", "INSERT INTO p VALUES(3)"],
      `[${done(1)},${done(3)}]`,
      TRANSACTION,
    ],
    [["INSERT INTO c VALUES(4)"], "!FOREIGN KEY constraint failed", TRANSACTION],
    [
      ["BEGIN", "INSERT INTO c VALUES(5)", "COMMIT", "INSERT INTO p VALUES(5)", "COMMIT"],
      `[${done(2)},${done(2)},${failed},${done(5)},${done(5)}]`,
    ],
    ["INSERT INTO c VALUES(6) RETURNING p", `[${failed}]`],
    [
      "SELECT group_concat(p) AS g FROM c",
      '[{"columns":["g"],"types":["text"],"values":[["3,5"]]}]',
      ROWS,
    ],
  ], { foreignKeys: true, ...RELEASED });
});

Deno.test("PRAGMA defer_foreign_keys ends with the client's transaction, not only with the entry", () => {
  const refused = '{"error":"FOREIGN KEY constraint failed"}';
  for (const end of ["COMMIT", "ROLLBACK"]) {
    check([
      [["CREATE TABLE p(a PRIMARY KEY)", "CREATE TABLE c(a REFERENCES p)"], "[{},{}]"],
      ["INSERT INTO p VALUES(1)", '[{"last_insert_id":1,"rows_affected":1}]'],
      ["INSERT INTO c VALUES(1)", '[{"last_insert_id":1,"rows_affected":1}]'],
      [
        ["BEGIN", "PRAGMA defer_foreign_keys=ON", end, "BEGIN", "DELETE FROM p", "COMMIT"],
        `[{},{},{},{},${refused},{}]`,
        ROWS,
      ],
    ], { foreignKeys: true, ...RELEASED });
  }
});

Deno.test("A schema that SQLite could not read back is rejected without crashing the node", () => {
  const creates = [
    ["VIEW IF NOT EXISTS IF AS SELECT 1", "AS"],
    ["TABLE IF NOT EXISTS IF(a)", "("],
    ["INDEX IF NOT EXISTS IF ON t(a)", "ON"],
    ["TRIGGER IF NOT EXISTS IF AFTER INSERT ON t BEGIN SELECT 1; END", "AFTER"],
    ["VIRTUAL TABLE IF NOT EXISTS IF USING fts5(a)", "USING"],
  ] as const;
  for (const [create, token] of creates) {
    const reason = `malformed database schema (IF) - near \\"${token}\\": syntax error`;
    check([
      [
        ["CREATE TABLE t(a)", `CREATE ${create}`, "CREATE TABLE u(a)"],
        `[{},{"error":"${reason}"},{}]`,
      ],
      [["CREATE TABLE v(a)", `CREATE ${create}`], `[{},{"error":"${reason}"}]`, TRANSACTION],
      [
        "SELECT group_concat(name) AS g FROM sqlite_schema",
        '[{"columns":["g"],"types":["text"],"values":[["t,u"]]}]',
        ROWS,
      ],
    ]);
  }
});

Deno.test("Existing orphan rows cannot fail a later commit (A1)", () => {
  const message = "FOREIGN KEY constraint failed";
  const open = "transaction was rolled back: it was still open at the end of the request";
  const refused = `[{"error":"${open}"},{"last_insert_id":2,"rows_affected":1},` +
    `{"last_insert_id":10,"rows_affected":1},{"error":"${message}"}]`;
  const both = ["INSERT INTO c VALUES(10)", "INSERT INTO p VALUES(10)"];
  check([
    [
      [
        "CREATE TABLE p(id INTEGER PRIMARY KEY)",
        "CREATE TABLE c(p REFERENCES p DEFERRABLE " +
        "INITIALLY DEFERRED)",
      ],
      "[{},{}]",
    ],
    ["INSERT INTO c VALUES(10)", '[{"last_insert_id":1,"rows_affected":1}]'],
    ["PRAGMA foreign_keys=ON", '[{"last_insert_id":1,"rows_affected":1}]'],
    [both, `!${message}`, TRANSACTION],
    [["BEGIN", ...both, "COMMIT"], refused],
    ["INSERT INTO p VALUES(10)", '[{"last_insert_id":10,"rows_affected":1}]'],
  ], RELEASED);
});

Deno.test("PRAGMA foreign_keys is a replicated setting, and has no effect in a transaction", () => {
  const on = '[{"columns":["foreign_keys"],"types":["integer"],"values":[[1]]}]';
  const off = on.replace("[[1]]", "[[0]]");
  check([
    ["PRAGMA foreign_keys", off, ROWS],
    [["PRAGMA foreign_keys=ON"], "[{}]", { transaction: true }],
    ["PRAGMA foreign_keys", off, ROWS],
    ["PRAGMA foreign_keys=ON", "[{}]"],
    ["PRAGMA foreign_keys", on, ROWS],
    ["PRAGMA foreign_keys(0)", "[{}]", ROWS],
    ["PRAGMA foreign_keys", off, ROWS],
  ], RELEASED);
  using folder = new TemporaryFolder();
  const path = folder.file("db.sqlite");
  {
    using writer = new TestWriter(path);
    writer.run(["PRAGMA default_foreign_keys=yes"]);
  }
  using writer = TestWriter.reopen(path);
  strictEqual(writer.run(["PRAGMA foreign_keys"], ROWS), on);
});

Deno.test("VACUUM runs only when it is alone in its entry (A2)", () => {
  const crowded = "cannot VACUUM beside other statements: it must be alone in its request";
  check([
    [["CREATE TABLE t(a)", "INSERT INTO t VALUES(1)", "DELETE FROM t"], "", NO_WAITER],
    ["VACUUM", "[{}]"],
    [["VACUUM"], '[{"error":"cannot VACUUM from within a transaction"}]', TRANSACTION],
    [
      ["VACUUM", "SELECT 1"],
      `[{"error":"${crowded}"},{}]`,
    ],
    ...[
      "VACUUM INTO '/tmp/dust-must-not-exist'",
      "VACUUM INTO''||(SELECT 'x')",
      `VACUUM"main"INTO"x"`,
      "VACUUM/**/main -- all\n INTO ''",
      "vacuum [main]into(WITH RECURSIVE n(x) AS (SELECT 1 UNION ALL SELECT x+1 FROM n) SELECT max(x) FROM n)",
    ].map((sql) => [sql, '[{"error":"cannot VACUUM INTO a file"}]'] as const),
    ["VACUUM -- into\n main; -- INTO", "[{}]"],
    [" ; /* all */ VACUUM ;", "[{}]"],
    ["VACUUM; -- each night", "[{}]"],
    ["DELETE FROM sqlite_dust_state; VACUUM", '[{"error":"not authorized"}]'],
    [
      "INSERT INTO t VALUES(2); VACUUM",
      `[{"error":"${crowded}"}]`,
    ],
    [
      "PRAGMA writable_schema=1; VACUUM INTO '/tmp/dust-must-not-exist'",
      '[{"error":"not authorized: Dust does not support this use of PRAGMA writable_schema"}]',
    ],
    ["SELECT 1; VACUUM", `[{"error":"${crowded}"}]`],
    ["VACUUM; VACUUM", `[{"error":"${crowded}"}]`],
  ]);
});

Deno.test("A precondition on the last write is checked when the entry is applied (F2)", () => {
  using folder = new TemporaryFolder();
  using writer = new TestWriter(folder.file("db.sqlite"));
  writer.run(["CREATE TABLE t(a)"]);
  const written = writer.nextIndex - 1;
  writer.run(["SELECT 1"], ROWS);
  strictEqual(
    writer.run(["INSERT INTO t VALUES(1)"], { lastWriteIndexMax: written }),
    '[{"last_insert_id":1,"rows_affected":1}]',
  );
  strictEqual(
    writer.run(["INSERT INTO t VALUES(2)"], { lastWriteIndexMax: written }),
    "!precondition failed: the database has changed since",
  );
});

Deno.test("A result that cannot be encoded fails the response, but the write takes effect", () => {
  using folder = new TemporaryFolder();
  using writer = new TestWriter(folder.file("db.sqlite"));
  writer.run(["CREATE TABLE t(d DATETIME)"]);
  strictEqual(
    writer.run(["INSERT INTO t VALUES(9e11), (1) RETURNING d", "INSERT INTO t VALUES(2)"], {
      transaction: true,
      ...RELEASED,
    }),
    '[{"error":"Time.MarshalText: year outside of range [0,9999]"},{"last_insert_id":3,"rows_affected":1}]',
  );
  strictEqual(writer.rows("SELECT count(*) AS n FROM t"), "[[3]]");
});

Deno.test("Timings are added on request", () => {
  using folder = new TemporaryFolder();
  using writer = new TestWriter(folder.file("db.sqlite"));
  const text = writer.run(["CREATE TABLE t(a)", "INSERT INTO t VALUES(1) RETURNING a"], {
    format: FORMAT.timings,
  });
  strictEqual(
    text.replace(/"time":[\d.e-]+/g, '"time":T'),
    '[{"time":T},{"columns":["a"],"types":["integer"],"values":[[1]],"time":T}]'.replace(
      '""',
      '"integer"',
    ),
  );
});

Deno.test("An entry from a newer build stops the node instead of producing a result", () => {
  using folder = new TemporaryFolder();
  using writer = new TestWriter(folder.file("db.sqlite"));
  const foreign = entry(writer.nextIndex, ["SELECT 1"]);
  const payload = foreign.payload.slice();
  payload[1] = 99;
  let message = "";
  try {
    writer.apply([{ ...foreign, payload }]);
  } catch (error) {
    message = error instanceof Error ? `${error.name}: ${error.message}` : "";
  }
  match(message, /^FatalError: Cannot apply entry 2: Cannot decode command/);
});

Deno.test("FTS3's optimize(), which depends on the connection's history, is denied (Q6)", () => {
  const refused = '[{"error":"not authorized to use function: optimize"}]';
  check([
    [["CREATE VIRTUAL TABLE f USING fts4(a)", "CREATE TABLE log(a)"], "[{},{}]"],
    ["INSERT INTO f VALUES('word')", '[{"last_insert_id":1,"rows_affected":1}]'],
    ["INSERT INTO log SELECT optimize(f) FROM f", refused],
    ["SELECT optimize(f) FROM f", refused],
    ["INSERT INTO f(f) VALUES('optimize')", '[{"rows_affected":1}]'],
  ]);
});

Deno.test("A long error message from RAISE is truncated instead of crashing the node", () => {
  const long = "printf('%.10000000c', char(1))";
  const shown = "\\u0001".repeat(ERROR_LENGTH_MAX);
  check([
    ["CREATE TABLE t(a)", "[{}]"],
    [`CREATE TRIGGER r BEFORE INSERT ON t BEGIN SELECT RAISE(ABORT, ${long}); END`, "[{}]"],
    ["INSERT INTO t VALUES(1)", `[{"error":"${shown}"}]`],
  ]);
});

Deno.test("Results too long in total for one string are not returned, but the writes take effect", () => {
  using folder = new TemporaryFolder();
  using writer = new TestWriter(folder.file("db.sqlite"));
  const rows = "SELECT value FROM json_each(?)";
  const hundred = JSON.stringify(Array.from({ length: 100 }, () => 1));
  writer.run(["CREATE TABLE t(a)", [`INSERT INTO t ${rows}`, hundred]]);
  // The name is repeated in each row.
  const sql = `UPDATE t SET a=a+1 RETURNING a AS ${"n".repeat(JSON_BYTES_MAX / 250)}`;
  const [statements, format] = [[sql, "SELECT 1", sql, sql], FORMAT.associative];
  match(writer.run(statements, { format }), /^!The request has run, but its results were dropped/);
  const text = writer.run(statements, { format, applyVersion: 7 });
  match(text.slice(-200), /\{"rows":\[\],"error":"result is too large: a write may have \d+ bytes/);
  strictEqual(writer.rows("SELECT sum(a) FROM t"), "[[700]]");
});

Deno.test("A full-text index that cannot flush its rows fails the entry, not the node (A3)", () => {
  using folder = new TemporaryFolder();
  const path = folder.file("db.sqlite");
  {
    using writer = new TestWriter(path);
    writer.run(["CREATE TABLE t(a)", "CREATE VIRTUAL TABLE f USING fts4(a)"]);
  }
  {
    using connection = Connection.open(testLibrary(), { path, mode: "readwrite" });
    connection.exec("ALTER TABLE f_segdir RENAME idx TO other");
  }
  using writer = TestWriter.reopen(path);
  const both = ["INSERT INTO t VALUES(1)", "INSERT INTO f VALUES('x')"];
  const error = '[{"error":"SQL logic error"}]';
  strictEqual(writer.run(both), error);
  match(writer.run(both, TRANSACTION), /\{"error":"SQL logic error"\}\]$/);
  strictEqual(writer.run(both, NO_WAITER), "");
  strictEqual(writer.rows("SELECT count(*) FROM t"), "[[0]]");
});

for (const kind of ["row", "col", "instance"]) {
  Deno.test(`A statement that writes to the index whose ${kind} vocabulary it reads fails without stopping the node (A3)`, () => {
    check([
      ["CREATE VIRTUAL TABLE f USING fts5(a)", "[{}]"],
      [`CREATE VIRTUAL TABLE words USING fts5vocab(f, ${kind})`, "[{}]"],
      ["INSERT INTO f VALUES('a b c')", '[{"last_insert_id":1,"rows_affected":1}]'],
      [
        "INSERT INTO f(rowid, a) SELECT -unicode(term), 'x' FROM words",
        '[{"error":"query aborted"}]',
      ],
      [
        "SELECT count(*) AS n FROM f",
        '[{"columns":["n"],"types":["integer"],"values":[[1]]}]',
        ROWS,
      ],
    ]);
  });
}

Deno.test("Savepoint nesting is bounded, since each written row costs time for every level (A4)", () => {
  using folder = new TemporaryFolder();
  using writer = new TestWriter(folder.file("db.sqlite"));
  const opened = writer.run(Array(SAVEPOINTS_OPEN_MAX + 1).fill("SAVEPOINT s"));
  match(opened, /rolled back"\},\{"error":"too many savepoints"\}\]$/);
});
