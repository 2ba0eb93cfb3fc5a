/**
 * Tests the inspection of a stopped node's state (`dust check`).
 */
import { deepStrictEqual, match, ok, strictEqual } from "node:assert/strict";
import { join } from "node:path";
import { Connection } from "../../sqlite/connection.ts";
import { setSwitches } from "../../sqlite/settings.ts";
import { TemporaryFolder, testLibrary } from "../../sqlite/testing/fixtures.ts";
import { checkpoint } from "../../sqlite/wal.ts";
import { inspectState } from "./state_inspection.ts";
import { entry, openNode } from "../testing/fixtures.ts";

const ROWS = "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT 5000)";

Deno.test("inspectState() reports progress during SQLite's check and during the checksum", async () => {
  using folder = new TemporaryFolder();
  const machine = await openNode(folder.path, "ram");
  await machine.apply([entry(2, ["CREATE TABLE t(a)", `${ROWS} INSERT INTO t SELECT i FROM n`])]);
  const { generation } = await machine.snapshot();
  await machine.close();
  const reports: string[] = [];
  const { damages } = inspectState(testLibrary(), {
    dataDirectory: join(folder.path, "data"),
    generation,
    onLongStep: (text) => reports.push(text),
    onProgress: (text) => reports.push(text),
  });
  deepStrictEqual(damages, []);
  // The checksum reads such a small copy in one chunk, which gives one report.
  ok(reports.length > 1 && reports.every((text) => text === "state: still checking"));
});

Deno.test("inspectState() accepts WAL frames torn by a power failure, unless a checkpoint had made them durable", async () => {
  for (const isCheckpointed of [false, true]) {
    using folder = new TemporaryFolder();
    const machine = await openNode(folder.path, "disk");
    for (let index = 2; index < 12; index++) {
      await machine.apply([
        entry(index, ["CREATE TABLE IF NOT EXISTS t(a)", "INSERT INTO t VALUES(1)"]),
      ]);
    }
    await machine.close();
    const dataDirectory = join(folder.path, "data");
    const path = join(dataDirectory, "state/1/db.sqlite");
    if (isCheckpointed) {
      using connection = Connection.open(testLibrary(), { path, mode: "readwrite" });
      setSwitches(connection, { noCheckpointOnClose: true });
      // SQLite does not open the file until the first read.
      connection.query("SELECT 1 FROM t");
      ok(checkpoint(connection, "passive").logFrameCount > 0);
    }
    // Simulate that later frames reached the disk but this one did not.
    using wal = Deno.openSync(`${path}-wal`, { write: true });
    wal.seekSync(Math.floor(wal.statSync().size / 2), Deno.SeekMode.Start);
    wal.writeSync(new Uint8Array(4096));
    const nothing = (): void => undefined;
    const options = { dataDirectory, generation: 1, onLongStep: nothing, onProgress: nothing };
    const { damages, notes, state } = inspectState(testLibrary(), options);
    ok((state?.record.appliedIndex ?? 0) < 11);
    strictEqual(damages.length, isCheckpointed ? 1 : 0, JSON.stringify(damages));
    const text = isCheckpointed ? damages[0]?.reason : notes[0];
    match(
      text ?? "",
      isCheckpointed ? /later frames were already checkpointed/ : /normal after a power failure/,
    );
  }
});
