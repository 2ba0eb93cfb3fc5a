import { deepStrictEqual, match, ok, rejects, strictEqual } from "node:assert/strict";
import { logIndex, term } from "../../base/ids.ts";
import { ENTRY_SIZE_BYTES_MAX } from "../../base/limits.ts";
import { NO_MEMBERS } from "../../command/member_table.ts";
import { Connection } from "../../sqlite/connection.ts";
import { TemporaryFolder, testLibrary } from "../../sqlite/testing/fixtures.ts";
import { findCopyDamage } from "../storage/copy_checksum.ts";
import { fillState } from "./restore_state.ts";
import { createInitialState } from "../storage/initial_state.ts";
import { dumpDatabase } from "./sql_dump.ts";
import { generationPath } from "../storage/state_folders.ts";
import { CLUSTER_ID, CONFIGURATION } from "../testing/fixtures.ts";

const GENESIS = {
  configuration: CONFIGURATION,
  members: NO_MEMBERS,
  foreignKeys: true,
  softLimitSteps: 1_000,
};

async function filled(folder: TemporaryFolder, from: string): ReturnType<typeof fillState> {
  const place = { dataDirectory: folder.file("data"), sqliteLibrary: undefined };
  const snapshotPoint = await createInitialState({
    ...place,
    identity: { clusterId: CLUSTER_ID },
    index: logIndex(1),
    term: term(1),
    genesis: GENESIS,
  });
  return await fillState({ ...place, snapshotPoint, from, extensions: "" });
}

Deno.test("fillState() applies a whole database after the genesis, in as many parts as needed", async () => {
  using folder = new TemporaryFolder();
  const from = folder.file("backup");
  {
    using made = Connection.open(testLibrary(), { path: from, mode: "create" });
    // WAL mode, as in rqlite's backups, and enough rows for several parts.
    made.exec(`PRAGMA journal_mode=WAL; PRAGMA user_version=7;
      CREATE TABLE parent(id INTEGER PRIMARY KEY AUTOINCREMENT, t);
      CREATE TABLE child(p REFERENCES parent(id), b);
      CREATE VIRTUAL TABLE words USING fts5(t);
      INSERT INTO words VALUES('one two');
      WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i+1 FROM n WHERE i<40)
        INSERT INTO child SELECT 100+i, zeroblob(500000) FROM n;
      CREATE TRIGGER tr AFTER INSERT ON parent BEGIN DELETE FROM child; END;
      CREATE VIEW v AS SELECT sin(p) FROM child`);
  }
  const snapshotPoint = await filled(folder, from);
  ok(snapshotPoint.index > 2);
  const place = { dataDirectory: folder.file("data"), generation: 1 };
  strictEqual(findCopyDamage(place), undefined);
  const all = { tables: [], isReplacing: true };
  using made = Connection.open(testLibrary(), { path: from, mode: "immutable" });
  using state = Connection.open(testLibrary(), { path: generationPath(place), mode: "immutable" });
  deepStrictEqual([...dumpDatabase(state, all)], [...dumpDatabase(made, all)]);
  const facts = "SELECT applied_index, last_write_index, foreign_keys FROM sqlite_dust_state";
  deepStrictEqual(state.query(facts), [[snapshotPoint.index, snapshotPoint.index, 1]]);
  match(String(state.query("PRAGMA journal_mode")), /delete/);
});

Deno.test("fillState() accepts a blob whose SQL literal exceeds the entry size limit", async () => {
  using folder = new TemporaryFolder();
  const from = folder.file("backup");
  {
    using made = Connection.open(testLibrary(), { path: from, mode: "create" });
    made.exec(`CREATE TABLE "X'42'"(a, b, "X'43'")`);
    const large = new Uint8Array(ENTRY_SIZE_BYTES_MAX / 2).fill(0xab);
    const sql = `INSERT INTO "X'42'" VALUES(?, ?, ?)`;
    made.query(sql, `"X'41' ?`, large, Uint8Array.of(7));
  }
  await filled(folder, from);
  const place = { dataDirectory: folder.file("data"), generation: 1 };
  using state = Connection.open(testLibrary(), { path: generationPath(place), mode: "immutable" });
  const sql = `SELECT a, length(b), hex(substr(b, -1)), typeof(b), hex("X'43'") FROM "X'42'"`;
  deepStrictEqual(state.query(sql), [[`"X'41' ?`, ENTRY_SIZE_BYTES_MAX / 2, "AB", "blob", "07"]]);
});

Deno.test("fillState() reports why it rejects a database", async () => {
  using folder = new TemporaryFolder();
  const from = folder.file("backup");
  {
    using made = Connection.open(testLibrary(), { path: from, mode: "create" });
    made.exec("CREATE TABLE t(a); CREATE VIRTUAL TABLE f USING fts5(a, content='')");
  }
  await rejects(filled(folder, from), /Cannot write table f as SQL/);
  const whole = await Deno.readFile(from);
  await Deno.writeFile(from, whole.subarray(0, whole.length - 4096));
  await rejects(
    filled(folder, from),
    /it is corrupt or not a database: database disk image is malf/,
  );
});
