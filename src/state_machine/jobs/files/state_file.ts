/**
 * Creates and copies state files. All access goes through SQLite (SQLite owns its files, S1), and
 * copies use its backup API (Q15). A finished durable copy is a single, self-contained, synced file
 * in rollback journal mode. It becomes a live file by being copied again.
 *
 * state_folders.ts chooses and syncs the folders.
 */
import { rmSync } from "node:fs";
import { assert } from "../../../base/errors/assert.ts";
import {
  type EntryChain,
  nextEntryChain,
  startEntryChain,
} from "../../../base/checksums/entry_chain.ts";
import { OperatingError } from "../../../base/errors/errors.ts";
import { FEATURE_LEVEL_FIRST } from "../../../command/feature_level.ts";
import { spaceOf } from "../../../base/os/files/deno_disk_space.ts";
import { parentPath } from "../../../base/os/files/file_system.ts";
import { Backup } from "../../../sqlite/backup.ts";
import { Connection } from "../../../sqlite/connection.ts";
import { ResultCode, SqliteError } from "../../../sqlite/errors.ts";
import type { Library } from "../../../sqlite/library.ts";
import { setSwitches } from "../../../sqlite/settings.ts";
import { copyTrees } from "../../../sqlite/tree_copy.ts";
import { DamagedFile, requireDamage } from "../../shared/files/file_damage.ts";
import { BUSY_TIMEOUT_MS } from "../../shared/limits.ts";
import {
  createState,
  firstRecord,
  type InitialIdentity,
  readState,
  type StateIdentity,
  type StateRecord,
} from "../../system_tables/state_record.ts";

/** The index and term of the genesis, which the initial state already contains. */
const GENESIS = 1;

/**
 * Creates the state file of a new cluster.
 * @returns its state record.
 */
export function createStateFile(
  library: Library,
  options: {
    readonly path: string;
    readonly identity: InitialIdentity;
    readonly foreignKeys: boolean;
    /** Defaults to SOFT_LIMIT_STEPS_DEFAULT. */
    readonly softLimitSteps?: number;
    /** Defaults to FEATURE_LEVEL_FIRST. */
    readonly featureLevel?: number | undefined;
  },
): StateRecord {
  const { identity, foreignKeys, softLimitSteps, featureLevel = FEATURE_LEVEL_FIRST } = options;
  using connection = Connection.open(library, { path: options.path, mode: "create" });
  connection.exec("PRAGMA synchronous=FULL");
  const record = firstRecord(
    {
      appliedIndex: GENESIS,
      appliedTerm: GENESIS,
      entryChain: genesisChain(identity),
      lastTimeMs: 0,
      logClockMs: 0,
      featureLevel,
    },
    { clusterId: identity.clusterId, foreignKeys, softLimitSteps },
  );
  createState(connection, { record, identity });
  return record;
}

function genesisChain(identity: InitialIdentity): EntryChain {
  return nextEntryChain(startEntryChain(identity.clusterId), {
    index: GENESIS,
    term: GENESIS,
    payload: identity.configuration,
  });
}

/**
 * Makes a point-in-time copy of a database that may be in use. The target must not exist.
 * @returns the copy's state record and identity.
 * @throws {OperatingError} `disk_full` if there is not enough space; nothing was copied.
 * @throws {SqliteError} FULL if the space was used up during the copy; the target is then invalid.
 * @throws {DamagedFile}
 */
export function copyState(
  library: Library,
  options: CopyOptions & { readonly from: string; readonly onBegun?: () => void },
): { readonly record: StateRecord; readonly identity: StateIdentity } {
  try {
    return copyIntact(library, options);
  } catch (error) {
    throw new DamagedFile(options.from, requireDamage(error));
  }
}

function copyIntact(
  ...[library, options]: Parameters<typeof copyState>
): ReturnType<typeof copyState> {
  using source = Connection.open(library, { path: options.from, mode: "readwrite" });
  setSwitches(source, { noCheckpointOnClose: true });
  source.setBusyTimeoutMs(BUSY_TIMEOUT_MS);
  source.exec("PRAGMA query_only=ON");
  source.exec("BEGIN");
  // This read fixes the point in time.
  const state = readState(source);
  options.onBegun?.();
  const { done } = copyPages(source, options).next();
  assert(done === true, "copyState: the backup did not finish in one step");
  return state;
}

interface CopyOptions {
  readonly to: string;
  /** Whether the copy must survive a power failure. The caller must sync its folder. */
  readonly isDurable: boolean;
  /** Whether it leaves WAL mode, as a durable copy always does. */
  readonly isSelfContained?: boolean;
}

/**
 * The one way to copy a database: for a snapshot, a transfer, healing, a fork, a backup or a base.
 * `source` must have a read transaction open (Q15). Yields after each `stepPages`.
 */
export function* copyPages(
  source: Connection,
  { to, isDurable, isSelfContained = false, stepPages = -1 }: CopyOptions & {
    readonly stepPages?: number;
  },
): Generator<void, void, void> {
  assertCopySpace(source, to);
  try {
    using target = createCopy(source, { to, isDurable });
    using backup = new Backup({ source, target });
    while (backup.step(stepPages) !== "done") yield;
    backup.finish();
    if (!isDurable && !isSelfContained) return;
    const [[mode] = []] = target.query("PRAGMA journal_mode=DELETE");
    assert(mode === "delete", "copyPages: the copy is not in rollback mode");
  } catch (error) {
    if (!(error instanceof SqliteError) || error.extendedCode !== ResultCode.IOERR_DATA) {
      throw error;
    }
    // The damaged page may be a free one. This copy reads only the others, and verifies each (S7).
    rmSync(to);
    using target = createCopy(source, { to, isDurable });
    copyTrees({ source, target }, { hasChecksums: true });
  }
}

function createCopy(source: Connection, { to, isDurable }: CopyOptions): Connection {
  using stack = new DisposableStack();
  const target = stack.use(Connection.open(source.library, { path: to, mode: "create" }));
  target.exec(
    isDurable ? "PRAGMA synchronous=FULL" : "PRAGMA synchronous=OFF; PRAGMA journal_mode=OFF",
  );
  stack.move();
  return target;
}

/** Refuses a copy that cannot fit. It would fill the disk for other writers, such as the log. */
function assertCopySpace(source: Connection, to: string): void {
  const [[pageCount] = []] = source.query("PRAGMA main.page_count");
  const [[pageSize] = []] = source.query("PRAGMA main.page_size");
  const sizeBytes = Number(pageCount) * Number(pageSize);
  const { freeBytes, totalBytes } = spaceOf(parentPath(to));
  // Some file systems do not report their size.
  if (totalBytes === 0 || freeBytes >= sizeBytes) return;
  throw new OperatingError(
    "disk_full",
    `Not enough disk space for ${to}: it needs ${sizeBytes} bytes, and ${freeBytes} are free`,
  );
}
