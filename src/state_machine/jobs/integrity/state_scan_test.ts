/**
 * Tests scans of state files in which the disk has corrupted an index, in both modes.
 */
import { deepStrictEqual, match, ok, strictEqual } from "node:assert/strict";
import { Connection } from "../../../sqlite/connection.ts";
import { TemporaryFolder, testLibrary } from "../../../sqlite/testing/fixtures.ts";
import type { StateMachine } from "../../main/state_machine.ts";
import { changeBytes, entry, openNode } from "../../testing/fixtures.ts";

/** A word that is stored only in the index, together with each row's text. */
const INDEX_WORD = "only-in-the-index";
const ROWS = 2_000;

async function fill(machine: StateMachine): Promise<void> {
  const rows = "WITH RECURSIVE c(i) AS (SELECT 1 UNION ALL SELECT i+1 FROM c LIMIT " + ROWS + ")";
  const entries = [
    "CREATE TABLE t(id INTEGER PRIMARY KEY, v TEXT)",
    `CREATE INDEX by_word ON t('${INDEX_WORD}' || v)`,
    "CREATE VIRTUAL TABLE words USING fts5(v)",
    `${rows} INSERT INTO t SELECT i, 'row ' || i FROM c`,
    "INSERT INTO words SELECT v FROM t",
    // Clients may create this; it is not corruption.
    "CREATE TABLE late(v CHECK(v IS NULL OR random() IS NULL))",
    "INSERT INTO late VALUES(NULL)",
  ];
  for (const sql of entries) await machine.apply([entry(machine.applied.index + 1, [sql])]);
}

function checkpointWal(path: string): void {
  using connection = Connection.open(testLibrary(), { path, mode: "readwrite" });
  connection.query("PRAGMA wal_checkpoint(TRUNCATE)");
}

/** Overwrites one byte of an index entry. */
async function damageIndex(path: string): Promise<void> {
  await changeBytes(path, `${INDEX_WORD}row 1234`, "x");
}

Deno.test("scan() finds a corrupt index in the live file on disk, and nothing in an intact file", async () => {
  using folder = new TemporaryFolder();
  let machine = await openNode(folder.path, "disk");
  await fill(machine);
  const { path } = await machine.stats();
  deepStrictEqual(await machine.scan(), {
    path,
    isCopy: false,
    damage: undefined,
    isComplete: true,
  });
  await machine.close();
  checkpointWal(path);
  await damageIndex(path);
  machine = await openNode(folder.path, "disk");
  const found = await machine.scan();
  match(found?.damage ?? "", /row 1234 missing from index by_word/);
  ok(found !== undefined && !found.isComplete);
  await machine.close();
  strictEqual(await machine.scan(), undefined);
});

Deno.test("scan() checks the durable copy in RAM mode, and a new copy replaces a corrupt one", async () => {
  using folder = new TemporaryFolder();
  const machine = await openNode(folder.path, "ram");
  await fill(machine);
  const { generation } = await machine.snapshot();
  const sound = await machine.scan();
  ok(sound !== undefined && sound.isCopy && sound.isComplete, JSON.stringify(sound));
  ok(sound.path.endsWith(`/state/${generation}/db.sqlite`));
  // SQLite cannot detect this change.
  await changeBytes(sound.path, "row 77", "x");
  match((await machine.scan())?.damage ?? "", /^checksum mismatch: crc32c /);
  await Deno.remove(sound.path.replace("db.sqlite", "checksum"));
  strictEqual((await machine.scan())?.damage, undefined);
  await damageIndex(sound.path);
  match((await machine.scan())?.damage ?? "", /by_word/);
  await machine.apply([entry(machine.applied.index + 1, ["INSERT INTO t VALUES(-1, 'new')"])]);
  const next = await machine.snapshot();
  await machine.releaseGenerations(next.generation);
  const healed = await machine.scan();
  deepStrictEqual([healed?.damage, healed?.isComplete], [undefined, true]);
  await machine.close();
});

Deno.test("scan() stops and returns no result when the state machine is closed", async () => {
  using folder = new TemporaryFolder();
  const machine = await openNode(folder.path, "disk");
  await fill(machine);
  const scan = machine.scan();
  // Let the thread start.
  await new Promise((resolve) => setTimeout(resolve));
  await machine.close();
  const { damage, isComplete } = await scan ?? {};
  deepStrictEqual([damage, isComplete], [undefined, false]);
});
