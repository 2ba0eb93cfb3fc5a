/**
 * Tests backups through a state machine: their content, and that they leave no files behind.
 */
import { deepStrictEqual, match, ok, rejects, strictEqual } from "node:assert/strict";
import { existsSync, readdirSync } from "node:fs";
import type { BackupRequest } from "../../command/request.ts";
import { DenoClock } from "../../base/os/deno_clock.ts";
import { Connection } from "../../sqlite/connection.ts";
import { TemporaryFolder, testLibrary } from "../../sqlite/testing/fixtures.ts";
import { BACKUP_IDLE_EVICTION_MS, BACKUPS_AT_ONCE_MAX } from "../shared/limits.ts";
import type { StateMachine } from "./state_machine.ts";
import { generationPath } from "../shared/files/state_folders.ts";
import { entry, openNode } from "../testing/fixtures.ts";

const PLAIN: BackupRequest = { format: "binary", vacuum: false, compress: false, tables: [] };

/** The value of header bytes 18 and 19, which give a file's journal mode. */
const ROLLBACK = 1;

async function write(machine: StateMachine, sql: string): Promise<void> {
  await machine.apply([entry(machine.applied.index + 1, [sql])]);
}

async function bytesOf(
  machine: StateMachine,
  request: Partial<BackupRequest>,
): Promise<Uint8Array> {
  const { content, sizeBytes } = await machine.backup({ ...PLAIN, ...request });
  const bytes = await new Response(content as ReadableStream<Uint8Array<ArrayBuffer>>).bytes();
  strictEqual(bytes.length, sizeBytes);
  return bytes;
}

/** The backup's content as another program sees it. */
function readBackupContent(folder: TemporaryFolder, bytes: Uint8Array): unknown {
  const path = folder.file("backup.sqlite");
  Deno.writeFileSync(path, bytes);
  using connection = Connection.open(testLibrary(), { path, mode: "readwrite" });
  deepStrictEqual(connection.query("PRAGMA integrity_check"), [["ok"]]);
  deepStrictEqual(connection.query("SELECT name FROM sqlite_schema"), [["t"]]);
  return connection.query("SELECT rowid, a FROM t");
}

function leftOvers(folder: TemporaryFolder): readonly string[] {
  const outgoing = folder.file("a/data/state/outgoing");
  return existsSync(outgoing) ? readdirSync(outgoing) : [];
}

for (const mode of ["ram", "disk"] as const) {
  Deno.test(`A backup contains only the user data, in every format, mode ${mode}`, async () => {
    using folder = new TemporaryFolder();
    const machine = await openNode(folder.file("a"), mode);
    await write(machine, "CREATE TABLE t(a)");
    await write(machine, "INSERT INTO t(rowid, a) VALUES(5, 'x'), (7, 'y')");
    const rows = [[5, "x"], [7, "y"]];
    const formats = [
      [{}, ROLLBACK],
      [{ format: "delete" }, ROLLBACK],
      [{ vacuum: true }, ROLLBACK],
    ] as const;
    for (const [request, version] of formats) {
      const bytes = await bytesOf(machine, request);
      deepStrictEqual([...bytes.subarray(18, 20)], [version, version]);
      deepStrictEqual(readBackupContent(folder, bytes), rows);
    }
    const text = new TextDecoder().decode(await bytesOf(machine, { format: "sql" }));
    match(text, /^PRAGMA .*INSERT INTO "t"\(rowid,"a"\) VALUES\(5,'x'\);.*COMMIT;\n$/s);
    const compressed = await bytesOf(machine, { format: "sql", compress: true });
    const unpacked = new Blob([compressed as Uint8Array<ArrayBuffer>]).stream()
      .pipeThrough(new DecompressionStream("gzip"));
    strictEqual(await new Response(unpacked).text(), text);
    deepStrictEqual(leftOvers(folder), []);
    await machine.close();
  });
}

Deno.test("A backup is a point-in-time copy and does not block writes", async () => {
  using folder = new TemporaryFolder();
  const machine = await openNode(folder.file("a"), "ram");
  await write(machine, "CREATE TABLE t(a)");
  await write(machine, "INSERT INTO t VALUES(0)");
  const making = machine.backup(PLAIN);
  for (let number = 1; number <= 200; number++) {
    await write(machine, `INSERT INTO t VALUES(${number})`);
  }
  const { content, stateIndex } = await making;
  const response = new Response(content as ReadableStream<Uint8Array<ArrayBuffer>>);
  const rows = readBackupContent(folder, new Uint8Array(await response.arrayBuffer()));
  // Each entry from the third on inserted one row.
  deepStrictEqual(
    rows,
    Array.from({ length: stateIndex - 2 }, (_, number) => [number + 1, number]),
  );
  await machine.close();
});

Deno.test("A checked backup fails if a page of the database is corrupt", async () => {
  using folder = new TemporaryFolder();
  let machine = await openNode(folder.file("a"), "disk");
  await write(machine, "CREATE TABLE t(a)");
  await write(
    machine,
    "INSERT INTO t SELECT hex(zeroblob(1000)) FROM json_each('[1,2,3,4,5,6,7,8]')",
  );
  await machine.close();
  const path = generationPath({ dataDirectory: folder.file("a/data"), generation: 1 });
  {
    using connection = Connection.open(testLibrary(), { path, mode: "readwrite" });
    connection.query("PRAGMA wal_checkpoint(TRUNCATE)");
    const [[page] = []] = connection.query("SELECT max(pageno) FROM dbstat WHERE name='t'");
    connection.close();
    using file = Deno.openSync(path, { write: true });
    file.seekSync((Number(page) - 1) * 4096, Deno.SeekMode.Start);
    file.writeSync(new Uint8Array(4096).fill(7));
  }
  machine = await openNode(folder.file("a"), "disk");
  ok((await bytesOf(machine, {})).length > 0);
  await rejects(machine.backup({ ...PLAIN, isChecked: true }), /it is corrupt/);
  deepStrictEqual(leftOvers(folder), []);
  await machine.close();
});

Deno.test("Canceled backups leave no files behind, and too many concurrent backups are refused", async () => {
  using folder = new TemporaryFolder();
  const machine = await openNode(folder.file("a"), "ram");
  await write(machine, "CREATE TABLE t(a)");
  const backups = await Promise.all(
    Array.from({ length: BACKUPS_AT_ONCE_MAX }, () => machine.backup(PLAIN)),
  );
  await rejects(machine.backup(PLAIN), { code: "overloaded" });
  const [first, ...others] = backups.map(({ content }) => content.getReader());
  ok((await first?.read())?.value !== undefined);
  for (const reader of [first, ...others]) await reader?.cancel();
  deepStrictEqual(leftOvers(folder), []);
  const unknown = machine.backup({ ...PLAIN, format: "sql", tables: ["nope"] });
  await rejects(unknown, { code: "bad_request", message: /no such table: nope/ });
  deepStrictEqual(leftOvers(folder), []);
  await machine.close();
});

Deno.test("The longest-stalled backup is canceled for a new one and does not look complete", async () => {
  using folder = new TemporaryFolder();
  const clock = new DenoClock();
  const machine = await openNode(folder.file("a"), "ram", 1, clock);
  await write(machine, "CREATE TABLE t(a)");
  const readers: ReadableStreamDefaultReader<Uint8Array>[] = [];
  while (readers.length < BACKUPS_AT_ONCE_MAX) {
    readers.push((await machine.backup(PLAIN)).content.getReader());
  }
  const [reading, stalled, ...others] = readers;
  ok(reading !== undefined && stalled !== undefined);
  clock.monotonicMs = () => performance.now() + BACKUP_IDLE_EVICTION_MS;
  await reading.read();
  deepStrictEqual(readBackupContent(folder, await bytesOf(machine, {})), []);
  await rejects(stalled.read(), { code: "overloaded" });
  for (const reader of [reading, ...others]) while (!(await reader.read()).done);
  deepStrictEqual(leftOvers(folder), []);
  await machine.close();
});
