import { deepStrictEqual, ok, strictEqual, throws } from "node:assert/strict";
import { Connection } from "./connection.ts";
import { SqliteError } from "./errors.ts";
import {
  counterIncrease,
  hasDeferredForeignKeys,
  readCounter,
  setLimits,
  setSwitches,
} from "./settings.ts";
import { openMemory, TemporaryFolder, testLibrary } from "./testing/fixtures.ts";

Deno.test("setLimits() bounds values, SQL, columns, parameters, depth and attached databases", () => {
  using db = openMemory();
  setLimits(db, {
    length: 1000,
    sqlLength: 200,
    columnCount: 5,
    expressionDepth: 5,
    parameterCount: 4,
    attachedCount: 0,
  });
  const refused: [string, RegExp][] = [
    ["SELECT zeroblob(1001)", /string or blob too big/],
    [`SELECT '${"x".repeat(200)}'`, /too big|too long/],
    ["SELECT 1, 2, 3, 4, 5, 6", /too many columns/],
    ["SELECT 1+1+1+1+1+1", /Expression tree is too large/],
    ["SELECT ?5", /variable number must be between \?1 and \?4/],
    ["ATTACH ':memory:' AS x", /too many attached databases/],
  ];
  for (const [sql, message] of refused) throws(() => db.exec(sql), message);
  using statement = db.prepare("SELECT ?");
  throws(
    () => statement.bindBlob(1, new Uint8Array(1001)),
    (error: SqliteError) => error.extendedCode === 18 && error.class === "result",
  );
  statement.bindBlob(1, new Uint8Array(1000));
});

Deno.test("setSwitches() turns foreign keys, double-quoted strings and the defensive mode on and off", () => {
  using db = openMemory();
  db.exec("CREATE TABLE p(a PRIMARY KEY); CREATE TABLE c(a REFERENCES p)");
  deepStrictEqual(db.query('SELECT "fiona"'), [["fiona"]]);
  db.exec("INSERT INTO c VALUES (1); DELETE FROM c");
  setSwitches(db, { foreignKeys: true, defensive: true, doubleQuotedStringsInDml: false });
  throws(() => db.exec("INSERT INTO c VALUES (1)"), /FOREIGN KEY constraint failed/);
  throws(() => db.exec('SELECT "fiona"'), /no such column/);
  db.exec("PRAGMA writable_schema = ON");
  throws(() => db.exec("UPDATE sqlite_schema SET sql = ''"), /may not be modified/);
});

Deno.test("hasDeferredForeignKeys() detects violations that would fail COMMIT (A1)", () => {
  using db = openMemory();
  setSwitches(db, { foreignKeys: true });
  db.exec(`CREATE TABLE p(a PRIMARY KEY);
    CREATE TABLE c(a REFERENCES p DEFERRABLE INITIALLY DEFERRED);
    BEGIN; SAVEPOINT s`);
  ok(!hasDeferredForeignKeys(db));
  db.exec("INSERT INTO c VALUES (1)");
  ok(hasDeferredForeignKeys(db));
  db.exec("ROLLBACK TO s");
  ok(!hasDeferredForeignKeys(db));
  db.exec("INSERT INTO c VALUES (1); INSERT INTO p VALUES (1)");
  ok(!hasDeferredForeignKeys(db));
  db.exec("COMMIT");
});

Deno.test("readCounter() reports the sizes of cache, schema and statements", () => {
  using db = openMemory();
  db.exec("CREATE TABLE t(a); INSERT INTO t VALUES (1)");
  using statement = db.prepare("SELECT a FROM t");
  ok(readCounter(db, "cacheUsedSize") > 0);
  ok(readCounter(db, "schemaUsedSize") > 0);
  ok(readCounter(db, "statementUsedSize") > 0);
  ok(!statement.isBusy);
});

Deno.test("counterIncrease() handles a counter that wraps around", () => {
  strictEqual(counterIncrease({ before: 5, now: 12 }), 7);
  strictEqual(counterIncrease({ before: 5, now: 5 }), 0);
  strictEqual(counterIncrease({ before: 2 ** 31 - 3, now: 4 }), 7);
});

Deno.test("noCheckpointOnClose keeps the -wal when the last connection closes", () => {
  using folder = new TemporaryFolder();
  const exists = (name: string): boolean =>
    [...Deno.readDirSync(folder.path)].some((entry) => entry.name === name);
  for (const keep of ["no checkpoint", "nothing"]) {
    const db = Connection.open(testLibrary(), { path: folder.file(keep), mode: "create" });
    db.exec("PRAGMA journal_mode = WAL; CREATE TABLE t(a)");
    if (keep === "no checkpoint") setSwitches(db, { noCheckpointOnClose: true });
    db.close();
    strictEqual(exists(`${keep}-wal`), keep !== "nothing", keep);
  }
});

Deno.test("load_extension() stays off in SQL", () => {
  using db = openMemory();
  throws(() => db.exec("SELECT load_extension('x')"), /not authorized/);
});
