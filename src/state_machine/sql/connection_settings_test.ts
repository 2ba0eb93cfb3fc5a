/** The pragmas and counters of a connection (F4), on the writer and on a reader. */
import { deepStrictEqual, match, ok, strictEqual } from "node:assert/strict";
import { packError } from "../../base/errors/packed_error.ts";
import { NEW_CONNECTION } from "../../command/connection_state.ts";
import { Connection } from "../../sqlite/connection.ts";
import { ResultCode, SqliteError } from "../../sqlite/errors.ts";
import { testLibrary } from "../../sqlite/testing/fixtures.ts";
import {
  checkDatabase,
  checkStateFile,
  configureForChecks,
  scanTable,
} from "../jobs/files/database_check.ts";
import { writerFailure } from "../writer/writer_failure.ts";
import { type Outcome, TestDatabase } from "../testing/test_database.ts";
import { sqliteFailed } from "../shared/files/thread_errors.ts";

const SCHEMA = [
  "CREATE TABLE p(a INTEGER PRIMARY KEY)",
  "CREATE TABLE c(a REFERENCES p ON DELETE CASCADE)",
  "CREATE TABLE checked(a CHECK(a > 0))",
  "CREATE TABLE n(a)",
  "CREATE TRIGGER more AFTER INSERT ON n WHEN new.a < 5 BEGIN INSERT INTO n VALUES(new.a + 1); END",
  "CREATE VIEW v AS SELECT a FROM checked",
];
const ORPHAN = "INSERT INTO c VALUES(99)";
const VIOLATED = "FOREIGN KEY constraint failed";
const FLAGS = ["recursive_triggers", "legacy_alter_table", "ignore_check_constraints"];

function open({ hasConnection }: { readonly hasConnection: boolean }): TestDatabase {
  const database = new TestDatabase();
  database.write(SCHEMA);
  if (hasConnection) database.connection = NEW_CONNECTION;
  return database;
}

function outcomeOn(connection: Connection, sql: string): Outcome {
  try {
    return connection.query(sql);
  } catch (error) {
    if (!(error instanceof SqliteError)) throw error;
    return error.message;
  }
}

Deno.test("A connection behaves as SQLite's does, with other clients' requests in between (F4)", () => {
  using database = open({ hasConnection: true });
  using plain = Connection.open(testLibrary(), { path: ":memory:", mode: "create" });
  plain.exec(`PRAGMA foreign_keys=ON; ${SCHEMA.join(";")}`);
  const counters = "SELECT last_insert_rowid(), changes(), total_changes()";
  const effects = [
    ORPHAN,
    "INSERT INTO checked VALUES(-1)",
    "INSERT INTO n VALUES(1)",
    "SELECT count(*) FROM n",
    counters,
  ];
  const statements = [
    "INSERT INTO p VALUES(40), (41)",
    counters,
    "INSERT INTO c VALUES(last_insert_rowid() + changes() - 2) RETURNING a",
    "DELETE FROM p WHERE a = 41",
    "SELECT count(*) FROM c",
    ...effects,
    ...["foreign_keys=OFF", ...FLAGS.map((name) => `${name}=ON`)].flatMap((setting) => [
      `PRAGMA ${setting}`,
      `PRAGMA ${setting.split("=")[0]}`,
      ...effects,
    ]),
    "ALTER TABLE checked RENAME TO moved",
    "SELECT sql FROM sqlite_schema WHERE name = 'v'",
    "PRAGMA query_only=ON",
    "PRAGMA query_only",
    "DROP TABLE n",
    "PRAGMA query_only=OFF",
    "DROP TABLE n",
  ];
  database.writer.run(["CREATE TABLE other(a)"]);
  for (const sql of statements) {
    const [outcome] = database.isRead([sql]) ? database.read([sql]) : database.write([sql]);
    deepStrictEqual(outcome, outcomeOn(plain, sql), sql);
    database.writer.run(["INSERT INTO other VALUES(1), (2), (3)"]);
  }
});

Deno.test("A connection's settings reach neither other connections nor requests without one (F4, Q6)", () => {
  using database = open({ hasConnection: true });
  const settings = ["foreign_keys=OFF", "analysis_limit=7", ...FLAGS.map((name) => `${name}=ON`)];
  const get = settings.map((setting) => `PRAGMA ${setting.split("=")[0]}`);
  for (const setter of ["read", "write"] as const) {
    database.connection = NEW_CONNECTION;
    database[setter](settings.map((setting) => `PRAGMA ${setting}`));
    const clients = [
      [database.connection, [0, 7, 1, 1, 1]],
      [NEW_CONNECTION, [1, 0, 0, 0, 0]],
      [undefined, [0, 0, 0, 0, 0]],
    ] as const;
    for (const [connection, expected] of clients) {
      database.connection = connection;
      deepStrictEqual(
        [database.read(get).flat(2), database.write(get).flat(2)],
        [expected, expected],
      );
    }
  }
});

Deno.test("On a connection, foreign_keys is ignored in a transaction, and defer_foreign_keys lasts for one (F4)", () => {
  using database = open({ hasConnection: true });
  const inside = database.write(["BEGIN", "PRAGMA foreign_keys=OFF", ORPHAN, "COMMIT"]);
  deepStrictEqual(inside, [[], [], VIOLATED, []]);
  const late = [ORPHAN, "INSERT INTO p VALUES(99)", "DELETE FROM p"];
  database.read(["PRAGMA defer_foreign_keys=ON"]);
  deepStrictEqual(database.write(late, { transaction: true }), [[], [], []]);
  deepStrictEqual(database.write(late, { transaction: true }), [VIOLATED]);
});

Deno.test("Without a connection, a switch lasts for its request, and cannot be its last statement (Q6)", () => {
  using database = open({ hasConnection: false });
  const insert = "INSERT INTO checked VALUES(-1)";
  deepStrictEqual(database.write(["PRAGMA ignore_check_constraints=ON", insert]), [[], []]);
  deepStrictEqual(database.write([insert]), ["CHECK constraint failed: a > 0"]);
  for (const name of [...FLAGS, "query_only"]) {
    match(String(database.write([`PRAGMA ${name}=ON`])), /lasts only for its request/);
    deepStrictEqual(database.write([`PRAGMA ${name}=OFF`]), [[]]);
  }
  ok(!database.isRead(["PRAGMA foreign_keys=ON"]));
  deepStrictEqual(database.write(["PRAGMA foreign_keys=ON", ORPHAN]), [[], VIOLATED]);
  deepStrictEqual(database.write([ORPHAN]), [[]]);
});

Deno.test("A pragma may ask for the state that holds anyway, but not for another that would change results", () => {
  const accepted = `encoding='UTF-8' auto_vacuum=NONE synchronous=NORMAL wal_autocheckpoint=100
    wal_checkpoint(TRUNCATE) case_sensitive_like=OFF trusted_schema=OFF writable_schema=0
    short_column_names=ON reverse_unordered_selects=false`.split(/\s+/);
  const denied = `encoding='UTF-16' auto_vacuum=FULL trusted_schema=ON
    writable_schema=1 short_column_names=OFF reverse_unordered_selects=1`.split(/\s+/);
  for (const hasConnection of [false, true]) {
    using database = open({ hasConnection });
    for (const side of ["read", "write"] as const) {
      const run = (pragma: string): Outcome[] => database[side]([`PRAGMA ${pragma}`]);
      for (const pragma of accepted) deepStrictEqual(run(pragma), [[]], pragma);
      for (const pragma of denied) {
        match(
          String(run(pragma)),
          new RegExp(`^not authorized: .* PRAGMA ${pragma.split("=")[0]}$`),
        );
      }
      for (const mode of ["WAL", "DELETE"]) {
        deepStrictEqual(run(`journal_mode=${mode}`), [[["wal"]]]);
      }
    }
  }
  using database = open({ hasConnection: false });
  for (const pragma of [...accepted, ...denied, "journal_mode=WAL"]) {
    deepStrictEqual(database.write([`PRAGMA ${pragma}`], { applyVersion: 1 }), ["not authorized"]);
  }
});

Deno.test("Rows stored with CHECK constraints or foreign keys off are not reported as corruption", () => {
  using database = open({ hasConnection: false });
  database.write(["PRAGMA ignore_check_constraints=ON", "INSERT INTO checked VALUES(-1)", ORPHAN]);
  deepStrictEqual(database.write(["PRAGMA integrity_check"]), [[[
    "CHECK constraint failed in checked",
  ]]]);
  const { path } = database;
  checkDatabase(testLibrary(), { path });
  using scanned = Connection.open(testLibrary(), { path, mode: "readonly" });
  configureForChecks(scanned);
  strictEqual(scanTable(scanned, "checked"), undefined);
  using inspected = Connection.open(testLibrary(), { path, mode: "readonly" });
  deepStrictEqual(checkStateFile(inspected), {
    damage: undefined,
    notes: ["1 rows violate a foreign key constraint"],
  });
  const corrupt = sqliteFailed("apply", new SqliteError(ResultCode.CORRUPT, "malformed"));
  const failed = { writer: database.writer.writer, nowMs: () => 0 };
  const damaged = packError(corrupt);
  deepStrictEqual(writerFailure(corrupt, undefined).error, { ...damaged, isStateDamaged: true });
  deepStrictEqual(writerFailure(corrupt, failed).error, { ...damaged, isStateDamaged: false });
});

Deno.test("DROP TABLE cascades only on a connection that has turned foreign keys on itself", () => {
  for (const [pragmas, left] of [[[], 1], [["PRAGMA foreign_keys=ON"], 0]] as const) {
    using database = open({ hasConnection: false });
    database.write([
      "PRAGMA foreign_keys=ON",
      "INSERT INTO p VALUES(1)",
      "INSERT INTO c VALUES(1)",
    ]);
    database.connection = NEW_CONNECTION;
    const again = "CREATE TABLE p(a INTEGER PRIMARY KEY)";
    const outcomes = database.write([
      ...pragmas,
      "DROP TABLE p",
      again,
      ORPHAN,
      "SELECT count(*) FROM c",
    ]);
    deepStrictEqual(outcomes.slice(-2), [VIOLATED, [[left]]]);
  }
});
