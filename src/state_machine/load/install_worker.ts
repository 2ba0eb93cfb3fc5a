/**
 * Worker thread that turns a staged file into a generation (loads, S6): it gives the file this
 * replica's system tables, and applies the load's entry to it. The thread handles one job and exits.
 *
 * The staged file is changed in place, but only by SQLite's transactions, and keeps its name until
 * the log refers to the generation. After a crash the job therefore simply runs again.
 */
import { copyFileSync, linkSync, realpathSync } from "node:fs";
import { assert } from "../../base/assert.ts";
import { OperatingError } from "../../base/errors.ts";
import { quoteName } from "../../base/quote_name.ts";
import type { ApplyEntry, EntryResult } from "../../node/ports.ts";
import { serveJob } from "../../os/deno_worker_thread.ts";
import { Connection } from "../../sqlite/connection.ts";
import type { Library } from "../../sqlite/library.ts";
import { type LibraryLocation, openLibrary } from "../../sqlite/library_location.ts";
import { setSwitches } from "../../sqlite/settings.ts";
import { BUSY_TIMEOUT_MS } from "../limits.ts";
import { SYSTEM_TABLE_PREFIX } from "../sql/sql_authorizer.ts";
import { type CopiedState, copiedState } from "../storage/copied_state.ts";
import { writeCopyChecksum } from "../storage/copy_checksum.ts";
import {
  type GenerationPlace,
  prepareGeneration,
  removeGeneration,
  syncFolder,
  syncGeneration,
} from "../storage/state_folders.ts";
import { readState } from "../system_tables/state_record.ts";
import { asRefusal } from "../thread_errors.ts";
import { ApplyBatch, packBatch } from "../writer/apply_batch.ts";
import { Writer } from "../writer/writer.ts";

export interface InstallJob extends GenerationPlace {
  readonly library: LibraryLocation;
  /** The staged file, and its name in the entry. */
  readonly path: string;
  readonly name: string;
  /** The database as of the entry before `entry`. Nothing may change it meanwhile. */
  readonly statePath: string;
  readonly entry: ApplyEntry;
  /** True if the generation will be the durable copy in RAM mode, false if the live file. */
  readonly isCopy: boolean;
}

export interface InstallReply {
  readonly state: CopiedState;
  readonly result: EntryResult | undefined;
}

const SLEEPER = new Int32Array(new SharedArrayBuffer(4));

export function install(job: InstallJob): InstallReply {
  try {
    return makeGeneration(job);
  } catch (error) {
    removeGeneration(job);
    throw asRefusal(error);
  }
}

function makeGeneration(job: InstallJob): InstallReply {
  const library = openLibrary(job.library);
  copySystemTables(library, job);
  const result = applyEntry(library, job);
  const state = leaveWalMode(library, job.path);
  const target = prepareGeneration(job);
  try {
    linkSync(job.path, target);
  } catch {
    // Some file systems have no hard links. Any other cause fails the copy too.
    copyFileSync(job.path, target);
    syncFolder(target);
  }
  if (job.isCopy) writeCopyChecksum(job);
  syncGeneration(job);
  return { state, result };
}

/** A prepared file has no system tables, so any that are here come from an earlier attempt. */
function copySystemTables(library: Library, { path, statePath }: InstallJob): void {
  using connection = Connection.open(library, { path, mode: "readwrite", noFollow: true });
  connection.setBusyTimeoutMs(BUSY_TIMEOUT_MS);
  setSwitches(connection, { noCheckpointOnClose: true, foreignKeys: false, triggers: false });
  connection.exec("PRAGMA main.journal_mode=DELETE; PRAGMA main.synchronous=FULL");
  // `noFollow` applies to this path too, and the data directory may be a symbolic link.
  connection.query("ATTACH ? AS state", realpathSync(statePath));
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

function applyEntry(library: Library, { path, name, entry }: InstallJob): EntryResult | undefined {
  using writer = new Writer({
    ...{ library, path, synchronous: "full", loadedFile: name },
    nowMs: () => performance.now(),
    sleepMs: (durationMs) => void Atomics.wait(SLEEPER, 0, 0, durationMs),
  });
  const { answers, isDiskFull } = writer.apply(new ApplyBatch(packBatch([entry])));
  if (isDiskFull) throw new OperatingError("disk_full", "Cannot load: the disk is full");
  assert(answers.length === 1, "install_worker: the entry was not applied");
  return answers[0];
}

/** Makes the file self-contained. @returns its position in the log. */
function leaveWalMode(library: Library, path: string): CopiedState {
  using connection = Connection.open(library, { path, mode: "readwrite", noFollow: true });
  connection.exec("PRAGMA synchronous=FULL");
  const [[mode] = []] = connection.query("PRAGMA journal_mode=DELETE");
  assert(mode === "delete", "install_worker: the file is not in rollback mode");
  return copiedState(readState(connection));
}

serveJob(install);
