import { deepStrictEqual, rejects, strictEqual } from "node:assert/strict";
import { TemporaryFolder } from "../../sqlite/testing/fixtures.ts";
import { findCopyDamage } from "../jobs/files/copy_checksum.ts";
import { restore, rowsOf } from "../testing/loads.ts";

function makeBackup(folder: TemporaryFolder): string {
  const path = folder.file("backup");
  Deno.writeFileSync(path, new Uint8Array(0));
  // WAL mode, as in rqlite's backups.
  for (const sql of ["PRAGMA journal_mode=WAL", "CREATE TABLE t AS SELECT 7"]) rowsOf(path, sql);
  return path;
}

Deno.test("fillState() installs a database at an entry after the genesis", async () => {
  using folder = new TemporaryFolder();
  const path = await restore(folder, makeBackup(folder));
  strictEqual(findCopyDamage({ dataDirectory: folder.file("data"), generation: 1 }), undefined);
  const columns = "applied_index, last_write_index, foreign_keys, t.*";
  deepStrictEqual(rowsOf(path, `SELECT ${columns} FROM sqlite_dust_state, t`), [[2, 2, 3, 7]]);
  deepStrictEqual(rowsOf(path, "PRAGMA journal_mode"), [["delete"]]);
});

Deno.test("fillState() reports why it rejects a database", async () => {
  using folder = new TemporaryFolder();
  const from = makeBackup(folder);
  Deno.truncateSync(from, 4096);
  await rejects(restore(folder, from), /it is truncated: it has 4096 of 8192 bytes/);
});
