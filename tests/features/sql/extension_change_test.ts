/**
 * Changing SQLite extensions in one state machine while other operations are in progress. Tests
 * with node processes are in extensions_test.ts.
 */
import { deepStrictEqual, match, rejects, strictEqual } from "node:assert/strict";
import { encodeCommand } from "../../../src/command/command_encoder.ts";
import type { ApplyEntry } from "../../../src/node/ports/apply.ts";
import { Connection } from "../../../src/sqlite/connection.ts";
import { TemporaryFolder, testLibrary } from "../../../src/sqlite/testing/fixtures.ts";
import { entryNames, loadExtensions } from "../../../src/state_machine/main/writes/extensions.ts";
import { inspectState } from "../../../src/state_machine/startup/state_inspection.ts";
import type { StateMachine } from "../../../src/state_machine/main/state_machine.ts";
import { entry, openNode } from "../../../src/state_machine/testing/fixtures.ts";
import {
  compileExtension,
  extensionsEntry as use,
  installExtension as install,
} from "../../support/test_extension.ts";

function compare(index: number): ApplyEntry {
  return { ...entry(index, []), payload: encodeCommand({ kind: "compare" }) };
}

async function answerOf(machine: StateMachine, sql: string): Promise<string | undefined> {
  const { results } = await machine.apply([
    entry(machine.applied.index + 1, [sql], { rows: true }),
  ]);
  return results.map(String)[0];
}

Deno.test("entryNames() returns the entry points that SQLite looks for", () => {
  const names = ["sqlite3_extension_init", "sqlite3_h_init", "sqlite3_h3_init"];
  deepStrictEqual(entryNames("/a/libH-3.5.so"), names);
});

Deno.test("loadExtensions() accepts a permanently loaded extension and those listed after it", () => {
  using folder = new TemporaryFolder();
  const paths = [".", "!"].map((mark) => {
    const place = folder.file(mark === "." ? "one" : "two");
    Deno.mkdirSync(place);
    return compileExtension(place, mark);
  });
  loadExtensions(testLibrary(), paths);
  {
    using connection = Connection.open(testLibrary(), { path: ":memory:", mode: "readwrite" });
    deepStrictEqual(connection.query("SELECT shout('a')"), [["A!"]]);
  }
  loadExtensions(testLibrary(), []);
});

Deno.test("an extension change is applied after batches that wait for a consistency check", async () => {
  using folder = new TemporaryFolder();
  const machine = await openNode(folder.path, "disk");
  const list = install(folder.path, "!");
  await machine.apply([entry(2, ["CREATE TABLE t(a)"])]);
  const before = machine.apply([compare(3), entry(4, ["INSERT INTO t VALUES(1)"])]);
  const change = machine.apply([entry(5, ["INSERT INTO t VALUES(2)"]), use(6, list)]);
  deepStrictEqual([(await before).appliedIndex, (await change).appliedIndex], [4, 6]);
  strictEqual(
    await answerOf(machine, "SELECT shout(count(*)) AS x FROM t"),
    '[{"columns":["x"],"types":["text"],"values":[["2!"]]}]',
  );
  await machine.close();
});

Deno.test("snapshot() in disk mode completes even if extensions change meanwhile", async () => {
  using folder = new TemporaryFolder();
  const machine = await openNode(folder.path, "disk");
  let isChanged = false;
  const change = machine.apply([use(2, install(folder.path, "!"))]).then(() => {
    isChanged = true;
  });
  const snapshots: Promise<unknown>[] = [];
  while (!isChanged) {
    snapshots.push(machine.snapshot());
    await new Promise((resolve) => setTimeout(resolve, 1));
  }
  await Promise.all([change, ...snapshots]);
  strictEqual((await machine.snapshot()).index, 2);
  await machine.close();
});

/**
 * A schema that depends on the extension's function and collation. In the `?` variant of the
 * extension, they compute and compare differently.
 */
const SCHEMA = [
  "CREATE TABLE t(a, b AS (shout(a)))",
  "CREATE INDEX i ON t(lower(a))",
  // This table shadows the table-valued pragma function that lists indexes.
  "CREATE TABLE pragma_index_list(a)",
  "CREATE INDEX marked ON t(a COLLATE marked)",
  "CREATE INDEX computed ON t(b)",
  "CREATE INDEX some ON t(a) WHERE lower(a)='X?'",
  "CREATE TABLE k(a PRIMARY KEY COLLATE marked, b UNIQUE) WITHOUT ROWID",
  "INSERT INTO t VALUES('x'), ('y')",
  "INSERT INTO k SELECT a, 1 FROM t WHERE a='x' UNION ALL SELECT 'y', 2",
];

Deno.test("apply() of a change to missing extensions returns the failure to its caller", async () => {
  using folder = new TemporaryFolder();
  const machine = await openNode(folder.path, "disk");
  const change = machine.apply([use(2, `gone.so ${"0".repeat(64)}\n`)]);
  await rejects(change, { exitStatus: 1, message: /uses the SQLite extension gone\.so/ });
  await machine.abandon();
});

Deno.test("an extension function cannot end the transaction", async () => {
  using folder = new TemporaryFolder();
  const machine = await openNode(folder.path, "disk");
  await machine.apply([use(2, install(folder.path, "!"))]);
  const ends = ["COMMIT", "ROLLBACK TO dust_statement"].map((each) => `SELECT eval('${each}')`);
  const sql = ["CREATE TABLE t(a)", ...ends];
  const { results } = await machine.apply([entry(3, sql, { rows: true })]);
  match(String(results), /^\[\{\},\{"error":"not authorized"\},\{"error":"not authorized"\}\]$/);
  const nested =
    "SELECT eval('SAVEPOINT s; INSERT INTO t VALUES(1); RELEASE s') IS NULL, count(*) FROM t";
  match(await answerOf(machine, nested) ?? "", /\[\[1,/);
  await machine.close();
});

Deno.test("a read that is running while extensions change completes", async () => {
  using folder = new TemporaryFolder();
  const machine = await openNode(folder.path, "disk");
  const extensions = install(folder.path, "!");
  const count =
    "WITH RECURSIVE c(i) AS (SELECT 1 UNION ALL SELECT i+1 FROM c LIMIT 999999) SELECT max(i) AS i FROM c";
  const read = machine.readers.query(
    {
      id: 1,
      body: { kind: "json", text: JSON.stringify([count]) },
      transaction: false,
      format: 0,
      timeoutMs: 0,
      level: "none",
      freshnessMs: 0,
      freshnessStrict: false,
      linearizableTimeoutMs: 0,
    },
    { unified: false },
  );
  const [outcome] = await Promise.all([read, machine.apply([use(2, extensions)])]);
  match(JSON.stringify(outcome), /999999/);
  await machine.close();
});

Deno.test("a transaction that read before an extension change is refused after it", async () => {
  using folder = new TemporaryFolder();
  const machine = await openNode(folder.path, "disk");
  await machine.apply([entry(2, ["CREATE TABLE t(a)"])]);
  await machine.apply([use(3, install(folder.path, "!"))]);
  const late = entry(4, ["INSERT INTO t VALUES(lower('A'))"], { lastWriteIndexMax: 2 });
  match(JSON.stringify((await machine.apply([late])).results), /the database has changed since/);
  await machine.close();
});

Deno.test("inspectState() verifies indexes using the extensions they were built with", async () => {
  using folder = new TemporaryFolder();
  const machine = await openNode(folder.path, "disk");
  await machine.apply([use(2, install(folder.path, "!"))]);
  const sql = ["CREATE TABLE t(a)", "CREATE INDEX i ON t(lower(a))", "INSERT INTO t VALUES('x')"];
  await machine.apply([entry(3, sql)]);
  await machine.close();
  // Simulate a newly started process.
  loadExtensions(testLibrary(), []);
  const dataDirectory = folder.file("data");
  const hear = (): void => undefined;
  const place = { dataDirectory, generation: 1, onLongStep: hear, onProgress: hear };
  deepStrictEqual(inspectState(testLibrary(), place).damages, []);
});

Deno.test("a node that was down while extensions changed installs a snapshot taken after the change", async () => {
  using folder = new TemporaryFolder();
  using other = new TemporaryFolder();
  const snapshot = other.file("snapshot");
  {
    const machine = await openNode(folder.path, "ram");
    await machine.apply([use(2, install(folder.path, "!"))]);
    await machine.apply([entry(3, SCHEMA)]);
    await machine.snapshot();
    await machine.apply([use(4, install(folder.path, "?"))]);
    // The scan covers the copy that was made earlier.
    strictEqual((await machine.scan())?.damage, undefined);
    await Deno.rename((await machine.exportState()).path, snapshot);
    await machine.close();
  }
  const behind = await openNode(other.path, "disk");
  install(other.path, "?");
  await behind.apply([use(2, install(other.path, "!"))]);
  await behind.activateGeneration((await behind.stageFile(snapshot)).generation);
  match(await answerOf(behind, "SELECT a FROM t WHERE lower(a)='X?'") ?? "", /\[\["x"\]\]/);
  strictEqual((await behind.scan())?.damage, undefined);
  match(await answerOf(behind, "SELECT a FROM k") ?? "", /\[\["y"\],\["x"\]\]/);
  await behind.close();
});
