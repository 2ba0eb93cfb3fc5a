/**
 * Making and copying state files, through SQLite only (rules S1, Q15). A finished copy is one file in
 * rollback mode, complete in itself, synced; it becomes a live file by being copied again.
 * Not here: which folder (state_folders.ts), the directory's sync.
 */
import { assert } from "../../base/assert.ts";
import { type EntryChain, nextEntryChain, startEntryChain } from "../../base/entry_chain.ts";
import { OperatingError } from "../../base/errors.ts";
import { NO_EXTENSIONS } from "../../command/extension_list.ts";
import { FEATURE_LEVEL_FIRST } from "../../command/feature_level.ts";
import { spaceOf } from "../../os/files/deno_disk_space.ts";
import { parentPath } from "../../os/files/file_system.ts";
import { Backup } from "../../sqlite/backup.ts";
import { Connection } from "../../sqlite/connection.ts";
import type { Library } from "../../sqlite/library.ts";
import { BUSY_TIMEOUT_MS } from "../limits.ts";
import { SOFT_LIMIT_STEPS_DEFAULT } from "../determinism/replicated_limits.ts";
import {
  createState,
  type FirstIdentity,
  readState,
  type StateIdentity,
  type StateRecord,
} from "../system_tables/state_record.ts";

/** The index and term of the genesis, which the first state already contains. */
const GENESIS = 1;

/** Makes the state of a fresh cluster. @returns what it says. */
export function createStateFile(
  library: Library,
  options: {
    readonly path: string;
    readonly identity: FirstIdentity;
    readonly foreignKeys: boolean;
    /** SOFT_LIMIT_STEPS_DEFAULT unless the cluster began with another. */
    readonly softLimitSteps?: number;
  },
): StateRecord {
  const { identity } = options;
  using connection = Connection.open(library, { path: options.path, mode: "create" });
  connection.exec("PRAGMA synchronous=FULL");
  const record: StateRecord = {
    appliedIndex: GENESIS,
    appliedTerm: GENESIS,
    entryChain: genesisChain(identity),
    resultChain: startEntryChain(identity.clusterId),
    lastTimeMs: 0,
    lastInsertId: 0,
    rowsAffected: 0,
    lastWriteIndex: 0,
    foreignKeys: options.foreignKeys,
    softLimitSteps: options.softLimitSteps ?? SOFT_LIMIT_STEPS_DEFAULT,
    logClockMs: 0,
    featureLevel: FEATURE_LEVEL_FIRST,
    changesUntilMs: 0,
    extensions: NO_EXTENSIONS,
    nextExtensions: null,
    extensionsReplacedAt: 0,
  };
  createState(connection, { record, identity });
  return record;
}

function genesisChain(identity: FirstIdentity): EntryChain {
  return nextEntryChain(startEntryChain(identity.clusterId), {
    index: GENESIS,
    term: GENESIS,
    payload: identity.configuration,
  });
}

/**
 * Copies one point in time of a database that may be in use. The target must not exist.
 * @returns what the copy's state says.
 * @throws {OperatingError} `disk_full` when there is no room for it: nothing was copied.
 * @throws {SqliteError} FULL when others have taken it meanwhile; the target is then worth nothing.
 */
export function copyState(
  library: Library,
  options: {
    readonly from: string;
    readonly to: string;
    /** Whether the copy must survive a power cut; its folder is the caller's to sync. */
    readonly isDurable: boolean;
  },
): { readonly record: StateRecord; readonly identity: StateIdentity } {
  using source = Connection.open(library, { path: options.from, mode: "readwrite" });
  source.setBusyTimeoutMs(BUSY_TIMEOUT_MS);
  source.exec("PRAGMA query_only=ON");
  assertRoom(source, options.to);
  using target = Connection.open(library, { path: options.to, mode: "create" });
  target.exec(`PRAGMA synchronous=${options.isDurable ? "FULL" : "OFF"}`);
  source.exec("BEGIN");
  // The read that fixes the point in time.
  const state = readState(source);
  using backup = new Backup({ source, target });
  const step = backup.step(-1);
  assert(step === "done", "copyState: the copy was held up");
  backup.finish();
  source.exec("COMMIT");
  if (options.isDurable) {
    const [[mode] = []] = target.query("PRAGMA journal_mode=DELETE");
    assert(mode === "delete", "copyState: the copy is not in rollback mode");
  }
  return state;
}

/** Others on the disk, the log among them, would meet a full one while a copy grows that cannot be finished. */
function assertRoom(source: Connection, to: string): void {
  const [[pageCount] = []] = source.query("PRAGMA main.page_count");
  const [[pageSize] = []] = source.query("PRAGMA main.page_size");
  const sizeBytes = Number(pageCount) * Number(pageSize);
  const { freeBytes, totalBytes } = spaceOf(parentPath(to));
  // Some file systems do not say how large they are.
  if (totalBytes === 0 || freeBytes >= sizeBytes) return;
  throw new OperatingError(
    "disk_full",
    `No room for ${to}: it needs ${sizeBytes} bytes, and ${freeBytes} are free`,
  );
}
