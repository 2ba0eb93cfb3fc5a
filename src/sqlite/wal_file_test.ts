/**
 * Parses a `-wal` file written by SQLite, both intact and corrupted.
 */
import { deepStrictEqual, ok, strictEqual } from "node:assert/strict";
import { setSwitches } from "./settings.ts";
import { Connection } from "./connection.ts";
import { findLibrary } from "./loader.ts";
import { type ReadAt, readWalFile } from "./wal_file.ts";

const FRAME_BYTES = 24 + 4096;

function reader(bytes: Uint8Array): ReadAt {
  return (into, position) => {
    const piece = bytes.subarray(position, position + into.length);
    into.set(piece);
    return piece.length;
  };
}

function makeWal(): Uint8Array {
  const { library } = findLibrary();
  const folder = Deno.makeTempDirSync();
  try {
    const path = `${folder}/a ?#%.sqlite`;
    using connection = Connection.open(library, { path, mode: "create" });
    setSwitches(connection, { noCheckpointOnClose: true });
    connection.exec("PRAGMA journal_mode=WAL; CREATE TABLE t(a)");
    for (let at = 0; at < 20; at++) connection.exec("INSERT INTO t VALUES(zeroblob(3000))");
    const bytes = Deno.readFileSync(`${path}-wal`);
    // Immutable mode reads only the database file: it ignores the -wal and creates no file.
    const names = [...Deno.readDirSync(folder)].length;
    using alone = Connection.open(library, { path, mode: "immutable" });
    deepStrictEqual(alone.query("SELECT count(*) FROM sqlite_schema"), [[0]]);
    strictEqual([...Deno.readDirSync(folder)].length, names);
    return bytes;
  } finally {
    Deno.removeSync(folder, { recursive: true });
  }
}

Deno.test("readWalFile() counts the valid frames, and those after an invalid one", () => {
  const bytes = makeWal();
  const count = (bytes.length - 32) / FRAME_BYTES;
  ok(Number.isInteger(count) && count > 20);
  const whole = { validFrames: count, endOffset: bytes.length, framesAfterGap: 0 };
  deepStrictEqual(readWalFile(reader(bytes)), whole);
  const changed = bytes.slice();
  const at = 32 + 3 * FRAME_BYTES;
  changed[at + 1000] = (changed[at + 1000] ?? 0) ^ 1;
  deepStrictEqual(readWalFile(reader(changed)), {
    validFrames: 3,
    endOffset: at,
    framesAfterGap: count - 3,
  });
  const cut = readWalFile(reader(bytes.subarray(0, at + 100)));
  deepStrictEqual([cut.validFrames, cut.framesAfterGap], [3, 0]);
  const headless = bytes.slice();
  headless[20] = (headless[20] ?? 0) ^ 1;
  strictEqual(readWalFile(reader(headless)).endOffset, 0);
});
