/**
 * Turns a staged file into a database (loads, S6). It is changed in place, but only by SQLite's
 * transactions, so after a crash each step simply runs again.
 */
import { assert } from "../../../base/errors/assert.ts";
import { OperatingError } from "../../../base/errors/errors.ts";
import { quoteName } from "../../../base/names/quote_name.ts";
import type { EntryResult } from "../../../node/ports/apply.ts";
import { fileBytes } from "../../../base/os/files/deno_disk_space.ts";
import { realPath } from "../../../base/os/files/deno_plain_file.ts";
import { moveDurably } from "../../../base/os/files/deno_published_file.ts";
import { Connection } from "../../../sqlite/connection.ts";
import type { Library } from "../../../sqlite/library.ts";
import { setSwitches } from "../../../sqlite/settings.ts";
import { checkpoint } from "../../../sqlite/wal.ts";
import { removeLeftWal } from "../../catalog/absent_files.ts";
import { BUSY_TIMEOUT_MS } from "../../shared/limits.ts";
import { SYSTEM_TABLE_PREFIX } from "../../sql/sql_authorizer.ts";
import type { ApplyBatch } from "../../shared/apply_batch.ts";
import type { BatchOutcome, SharedState } from "../entries/batch_runner.ts";
import { FileWriter } from "../file_writer.ts";

const SLEEPER = new Int32Array(new SharedArrayBuffer(4));

/**
 * Copies the system tables from `statePath` into the staged file. A prepared file has none, so any
 * that it has come from an earlier attempt, and their rows are replaced.
 */
export function copySystemTables(
  library: Library,
  { path, statePath }: { readonly path: string; readonly statePath: string },
): void {
  using connection = Connection.open(library, { path, mode: "readwrite", noFollow: true });
  connection.setBusyTimeoutMs(BUSY_TIMEOUT_MS);
  setSwitches(connection, { noCheckpointOnClose: true, foreignKeys: false, triggers: false });
  connection.exec("PRAGMA main.journal_mode=DELETE; PRAGMA main.synchronous=FULL");
  // `noFollow` applies to this path too, and the data directory may be a symbolic link.
  connection.query("ATTACH ? AS state", realPath(statePath));
  connection.exec("BEGIN");
  const tables = connection.query(
    `SELECT name, sql, name IN (SELECT name FROM main.sqlite_schema) FROM state.sqlite_schema
      WHERE type='table' AND substr(name, 1, length(?1))=?1 ORDER BY name`,
    SYSTEM_TABLE_PREFIX,
  );
  setSwitches(connection, { writableSchema: true });
  for (const [name, sql, isThere] of tables) {
    const table = quoteName(String(name));
    connection.exec(isThere === 1 ? `DELETE FROM main.${table}` : String(sql));
    connection.exec(`INSERT INTO main.${table} SELECT * FROM state.${table}`);
  }
  connection.exec("COMMIT");
}

/**
 * Applies a load's entry to its staged file. The entry is the first in the batch without a result
 * in `answers`.
 */
export function applyLoadEntry(
  library: Library,
  { path, name }: { readonly path: string; readonly name: string },
  { batch, answers, shared }: Pick<BatchOutcome, "answers"> & {
    readonly batch: ApplyBatch;
    readonly shared?: SharedState;
  },
): EntryResult | undefined {
  using writer = new FileWriter({
    ...{ library, path, synchronous: "full", loadedFile: name },
    // No statement runs, so nothing is timed.
    nowMs: () => 0,
    sleepMs: (durationMs) => void Atomics.wait(SLEEPER, 0, 0, durationMs),
  });
  if (shared !== undefined) writer.follow(shared);
  const outcome = writer.apply(batch, answers, answers.length + 1);
  if (outcome.isDiskFull) throw new OperatingError("disk_full", "Cannot load: the disk is full");
  assert(outcome.answers.length > answers.length, "applyLoadEntry: the entry was not applied");
  return outcome.answers.at(-1);
}

/**
 * Makes the staged file the named database at `path`, where a replay finds it. It gets the system tables
 * of the database at `statePath`, and then `apply` may change it.
 */
export function publishStaged(
  library: Library,
  { staged, statePath, path }: {
    readonly staged: string;
    readonly statePath: string;
    readonly path: string;
  },
  apply: () => void = () => {},
): void {
  copySystemTables(library, { path: staged, statePath });
  apply();
  {
    using connection = Connection.open(library, {
      path: staged,
      mode: "readwrite",
      noFollow: true,
    });
    connection.exec("PRAGMA synchronous=FULL; PRAGMA journal_mode=WAL");
    // Closing would checkpoint too, but report no failure.
    if (fileBytes(`${staged}-wal`) > 0) checkpoint(connection, "truncate");
  }
  removeLeftWal(path);
  // Move the file. With a hard link, the staged file would remain, and would include later writes.
  moveDurably(staged, path);
}
