/**
 * Tests untrusted loads (fault S32) that are not plain SQL: database files, and dumps that write to
 * the schema table. Each yields one SQL entry or an error message, and has no other effect.
 */
import { deepStrictEqual, match, rejects, strictEqual } from "node:assert/strict";
import { readdirSync } from "node:fs";
import { Connection } from "../../sqlite/connection.ts";
import { TemporaryFolder, testLibrary } from "../../sqlite/testing/fixtures.ts";
import type { StateMachine } from "../state_machine.ts";
import { changeBytes, createTestState, entry, openNode } from "../testing/fixtures.ts";

const ENCODER = new TextEncoder();

/** An abridged SQLite shell dump of a full-text index, which writes the shadow tables directly. */
const SHELL_DUMP = `PRAGMA foreign_keys=OFF;
BEGIN TRANSACTION;
CREATE TABLE t(a);
INSERT INTO t VALUES('x');
PRAGMA writable_schema=ON;
INSERT INTO sqlite_schema(type,name,tbl_name,rootpage,sql)VALUES('table','ft','ft',0,'CREATE VIRTUAL TABLE ft USING fts5(a)');
CREATE TABLE IF NOT EXISTS 'ft_data'(id INTEGER PRIMARY KEY, block BLOB);
INSERT INTO ft_data VALUES(1,X'0101');
INSERT INTO ft_data VALUES(10,X'000000000101010001010101');
INSERT INTO ft_data VALUES(137438953473,X'0000000e063068656c6c6f01020204');
CREATE TABLE IF NOT EXISTS 'ft_idx'(segid, term, pgno, PRIMARY KEY(segid, term)) WITHOUT ROWID;
INSERT INTO ft_idx VALUES(1,X'',2);
CREATE TABLE IF NOT EXISTS 'ft_content'(id INTEGER PRIMARY KEY, c0);
INSERT INTO ft_content VALUES(1,'hello');
CREATE TABLE IF NOT EXISTS 'ft_docsize'(id INTEGER PRIMARY KEY, sz BLOB);
INSERT INTO ft_docsize VALUES(1,X'01');
CREATE TABLE IF NOT EXISTS 'ft_config'(k PRIMARY KEY, v) WITHOUT ROWID;
INSERT INTO ft_config VALUES('version',4);
PRAGMA writable_schema=OFF;
COMMIT;
`;

/** Creates a database file as another program would. */
function makeFile(folder: TemporaryFolder, sql: string): string {
  const path = folder.file("foreign.sqlite");
  using connection = Connection.open(testLibrary(), { path, mode: "create" });
  connection.exec(sql);
  return path;
}

async function write(machine: StateMachine, sql: string): Promise<string> {
  const { results } = await machine.apply([entry(machine.applied.index + 1, [sql])]);
  return String(results[0]);
}

async function withMachine(
  work: (machine: StateMachine, folder: TemporaryFolder) => Promise<void>,
): Promise<void> {
  using folder = new TemporaryFolder();
  const machine = await openNode(folder.file("a"), "ram");
  try {
    await work(machine, folder);
    deepStrictEqual(readdirSync(folder.file("a/data/state/outgoing")), []);
  } finally {
    await machine.close();
  }
}

async function load(
  machine: StateMachine,
  kind: "file" | "dump",
  content: Uint8Array<ArrayBuffer>,
): Promise<string> {
  return await write(machine, new TextDecoder().decode(await machine.readLoad({ kind, content })));
}

/** Runs a query on the write path and returns its rows. */
async function rowsOf(machine: StateMachine, sql: string): Promise<string> {
  const asked = entry(machine.applied.index + 1, [sql], { rows: true });
  const { results } = await machine.apply([asked]);
  return /"values":(.*)\}\]$/.exec(String(results[0]))?.[1] ?? String(results[0]);
}

Deno.test("A loaded database file replaces the current database and keeps its rowids", async () => {
  await withMachine(async (machine, folder) => {
    for (
      const sql of [
        "CREATE TABLE old(a)",
        "CREATE VIRTUAL TABLE oldtext USING fts5(a)",
        "CREATE VIEW oldview AS SELECT * FROM old",
        "CREATE TRIGGER oldtrigger AFTER INSERT ON old BEGIN INSERT INTO oldtext VALUES(1); END",
        "INSERT INTO old VALUES(1)",
        "ANALYZE",
        "PRAGMA user_version=9",
      ]
    ) {
      await write(machine, sql);
    }
    const path = makeFile(
      folder,
      `PRAGMA journal_mode=WAL;
      CREATE TABLE t(a UNIQUE); INSERT INTO t(rowid, a) VALUES(5, 'x'), (3, 'y');
      CREATE TABLE odd(rowid, a); INSERT INTO odd(_rowid_, rowid, a) VALUES(7, 1, 2);
      CREATE VIRTUAL TABLE ft USING fts5(a); INSERT INTO ft(rowid, a) VALUES(4, 'hello')`,
    );
    match(await load(machine, "file", await Deno.readFile(path)), /"rows_affected"/);
    const names = await rowsOf(
      machine,
      "SELECT name FROM sqlite_schema WHERE name NOT LIKE 'ft_%' AND name NOT LIKE 'sqlite_%'",
    );
    strictEqual(names, '[["ft"],["odd"],["t"]]');
    strictEqual(await rowsOf(machine, "SELECT rowid, a FROM t ORDER BY 1"), '[[3,"y"],[5,"x"]]');
    strictEqual(await rowsOf(machine, "SELECT _rowid_, rowid FROM odd"), "[[7,1]]");
    strictEqual(await rowsOf(machine, "SELECT rowid FROM ft WHERE ft MATCH 'hello'"), "[[4]]");
    strictEqual(await rowsOf(machine, "PRAGMA user_version"), "[[0]]");
  });
});

/** Unusual objects that a client can create and may then have in its only backup. */
const ODDITIES =
  `CREATE TABLE p(id INTEGER PRIMARY KEY); CREATE TABLE c(p REFERENCES p); INSERT INTO c VALUES(7);
  CREATE VIEW v AS SELECT sqlite_version() -- which one`;

Deno.test("A backup of anything that clients may create can be loaded, in any encoding", async () => {
  await withMachine(async (machine, folder) => {
    for (const encoding of ["UTF-8", "UTF-16le", "UTF-16be"]) {
      const path = makeFile(
        folder,
        `PRAGMA encoding='${encoding}'; ${ODDITIES}
        ; CREATE TABLE t(a); INSERT INTO t VALUES('\u{1f600} it''s'), ('a' || char(0) || 'b')`,
      );
      match(await load(machine, "file", await Deno.readFile(path)), /"rows_affected"/);
      await Deno.remove(path);
      strictEqual(await rowsOf(machine, "SELECT p FROM c"), "[[7]]");
      const texts = '[["F09F98802069742773"],["610062"]]';
      strictEqual(await rowsOf(machine, "SELECT hex(a) FROM t"), texts);
    }
  });
});

Deno.test("A loaded database file replaces a database with a full-text index on a view", async () => {
  await withMachine(async (machine, folder) => {
    await write(machine, "CREATE VIEW v AS SELECT 1 AS a");
    await write(machine, 'CREATE VIRTUAL TABLE f USING fts4(content="v")');
    const path = makeFile(folder, "CREATE TABLE t(a)");
    await load(machine, "file", Deno.readFileSync(path));
    strictEqual(await rowsOf(machine, "SELECT name FROM sqlite_schema"), '[["t"]]');
  });
});

Deno.test("A loaded database file replaces a full-text index whose content table is gone", async () => {
  await withMachine(async (machine, folder) => {
    await write(machine, "CREATE TABLE x(a)");
    await write(machine, 'CREATE VIRTUAL TABLE f USING fts4(content="x")');
    await write(machine, "DROP TABLE x");
    match(await write(machine, "DROP TABLE f"), /no such table: main.x/);
    const path = makeFile(folder, "CREATE TABLE f_segdir(a)");
    strictEqual(await load(machine, "file", Deno.readFileSync(path)), "[{}]");
    strictEqual(
      await rowsOf(machine, "SELECT name, sql FROM sqlite_schema"),
      '[["f_segdir","CREATE TABLE f_segdir(a)"]]',
    );
  });
});

Deno.test("User tables named like full-text shadow tables are backed up and can be replaced", async () => {
  await withMachine(async (machine, folder) => {
    const path = makeFile(
      folder,
      `CREATE TABLE d_content(a); INSERT INTO d_content VALUES('x');
        CREATE VIRTUAL TABLE d USING/**/fts5(a, content='d_content'); INSERT INTO d(d) VALUES('rebuild')`,
    );
    for (let times = 0; times < 2; times++) {
      await load(machine, "file", Deno.readFileSync(path));
      strictEqual(await rowsOf(machine, "SELECT * FROM d WHERE d MATCH 'x'"), '[["x"]]');
    }
  });
});

Deno.test("A file that cannot be loaded changes nothing, and the error gives the reason", async () => {
  await withMachine(async (machine, folder) => {
    await write(machine, "CREATE TABLE old(a)");
    const refused = async (path: string, message: RegExp): Promise<void> => {
      const content = await Deno.readFile(path);
      await Deno.remove(path);
      await rejects(machine.readLoad({ kind: "file", content }), { code: "bad_request", message });
    };
    const damaged = makeFile(
      folder,
      "CREATE TABLE t(a); INSERT INTO t VALUES('here'); CREATE INDEX i ON t(a)",
    );
    await changeBytes(damaged, "here", "else");
    await refused(damaged, /^Cannot use database: it is corrupt/);
    await refused(makeFile(folder, "CREATE VIEW v AS SELECT * FROM sqlite_dust_state"), /reserved/);
    const state = folder.file("state.sqlite");
    createTestState(state);
    await refused(state, /has a reserved name/);
    await Deno.writeFile(state, ENCODER.encode("SQLite format 3\0 and no more"));
    await refused(state, /corrupt|not a database/);
    strictEqual(await rowsOf(machine, "SELECT name FROM sqlite_schema"), '[["old"]]');
  });
});

Deno.test("A dump that writes shadow tables directly is converted to permitted SQL", async () => {
  await withMachine(async (machine) => {
    await write(machine, "CREATE TABLE old(a)");
    match(await load(machine, "dump", ENCODER.encode(SHELL_DUMP)), /"rows_affected"/);
    strictEqual(await rowsOf(machine, "SELECT rowid FROM ft WHERE ft MATCH 'hello'"), "[[1]]");
    strictEqual(await rowsOf(machine, "SELECT count(*) FROM old"), "[[0]]");
  });
});

Deno.test("A dump can access only its scratch database while it is converted", async () => {
  await withMachine(async (machine, folder) => {
    const victim = folder.file("victim.sqlite");
    for (
      const sql of [
        `ATTACH '${victim}' AS x; CREATE TABLE x.t(a)`,
        `VACUUM INTO '${victim}'`,
        "PRAGMA journal_mode=WAL",
        "SELECT load_extension('x')",
        "SELECT * FROM nowhere",
      ]
    ) {
      const content = ENCODER.encode(sql);
      await rejects(machine.readLoad({ kind: "dump", content }), { code: "bad_request" }, sql);
    }
    await rejects(Deno.stat(victim), Deno.errors.NotFound);
  });
});

Deno.test("A dump that sorts unlimited rows stays within the memory limit of a write", async () => {
  await withMachine(async (machine) => {
    const content = ENCODER.encode(`CREATE TABLE t(a); INSERT INTO t SELECT x FROM (
      WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i+1 FROM n LIMIT 2000) SELECT zeroblob(500000) || i AS x FROM n) ORDER BY x`);
    const message = /out of memory/;
    await rejects(machine.readLoad({ kind: "dump", content }), { code: "bad_request", message });
  });
});
