/**
 * Worker thread for integrity scans, each of which reads all tables and indexes of some state
 * files. A scan is throttled and uses one read transaction per table. If the writer is waiting
 * for readers because of the WAL size limit (D3), the scan abandons the current table and retries
 * it later. For a durable copy, the file checksum is verified first.
 */
import { DEFAULT_DATABASE } from "../../../command/database_id.ts";
import { serveJob } from "../../../base/os/deno_worker_thread.ts";
import { fileBytes } from "../../../base/os/files/deno_disk_space.ts";
import { Connection } from "../../../sqlite/connection.ts";
import { SqliteError } from "../../../sqlite/errors.ts";
import type { Library } from "../../../sqlite/library.ts";
import { type LibraryLocation, openLibrary } from "../../../sqlite/library_location.ts";
import { setProgressHandler } from "../../../sqlite/hooks/progress_handler.ts";
import type { DatabaseFile } from "../../shared/files/catalog_paths.ts";
import {
  DamagedFile,
  damageIn,
  type FileDamage,
  MISSING_FILE,
} from "../../shared/files/file_damage.ts";
import { visitFiles } from "../cut/file_visits.ts";
import { asFatal } from "../../shared/files/thread_errors.ts";
import {
  configureForChecks,
  scanTable,
  setCheckCache,
  tablesToScan,
} from "../files/database_check.ts";
import {
  BUSY_TIMEOUT_MS,
  READ_GATE_MS_MAX,
  SCAN_ATTEMPTS_MAX,
  SCAN_LARGE_BYTES,
  SCAN_LARGE_PAUSE_FACTOR,
  SCAN_PAUSE_FACTOR,
  SCAN_STEPS,
} from "../../shared/limits.ts";
import { ReadGate } from "../../shared/connections/read_gate.ts";
import { ScanThrottle } from "./scan_throttle.ts";
import type { GenerationPlace } from "../../shared/files/state_folders.ts";

export interface ScanRequest {
  readonly library: LibraryLocation;
  /** By id, so the default database is first. */
  readonly files: readonly DatabaseFile[];
  /** The generation, if the default database's file is its durable copy; undefined for a live file. */
  readonly copy: GenerationPlace | undefined;
  /** Shared memory of the read gate (shared/connections/read_gate.ts). */
  readonly gate: SharedArrayBuffer;
  /** Two cells: 1 stops the scan while it reads the default database, or a named one. */
  readonly stop: SharedArrayBuffer;
  /** The loaded SQLite extensions. A copy made with other extensions cannot be verified. */
  readonly extensions: string;
  /** `--cache-size`; 0 for the default. */
  readonly cacheBytes: number;
}

export interface ScannedFile {
  /** Description of the first corruption found. */
  readonly damage: string | undefined;
  /** Whether the whole file was read. */
  readonly isComplete: boolean;
  /** @see StateScan.owedMs */
  readonly owedMs?: number;
}

/** Returns the mismatch, if any. */
type ChecksumCheck = (throttle: ScanThrottle) => string | undefined;

const RUNNING = 0;
const INCOMPLETE: ScannedFile = { damage: undefined, isComplete: false };

/** @returns a result for each file that the scan has reached, in their order. */
export async function scan(request: ScanRequest): Promise<readonly ScannedFile[]> {
  const library = openLibrary(request.library);
  const { files, copy } = request;
  const scanned: ScannedFile[] = [];
  const onDamage = ({ cause }: Pick<FileDamage, "cause">): void => {
    scanned.push({ damage: cause, isComplete: false });
  };
  const verifyCopy = copy && await checksumCheck(copy);
  let isStopped = false;
  try {
    visitFiles(files, onDamage, (file) => {
      if (isStopped) return;
      const isDefault = file.id === DEFAULT_DATABASE;
      const stop = new Int32Array(request.stop).subarray(isDefault ? 0 : 1);
      scanned.push(
        scanFile(
          library,
          { ...request, ...file },
          { stop, verifyCopy: isDefault ? verifyCopy : undefined },
        ),
      );
      isStopped = Atomics.load(stop, 0) !== RUNNING;
    });
  } catch (error) {
    if (!(error instanceof DamagedFile)) throw error;
    onDamage({ cause: error.finding });
  }
  return scanned;
}

/** @throws {DamagedFile} */
function scanFile(
  library: Library,
  request: ScanRequest & DatabaseFile,
  { stop, verifyCopy }: {
    readonly stop: Int32Array<SharedArrayBuffer>;
    readonly verifyCopy: ChecksumCheck | undefined;
  },
): ScannedFile {
  const gate = verifyCopy === undefined ? new ReadGate(request.gate, request.id) : undefined;
  const isLarge = request.id !== DEFAULT_DATABASE || fileBytes(request.path) > SCAN_LARGE_BYTES;
  const throttle = new ScanThrottle({
    gate,
    pauseFactor: isLarge ? SCAN_LARGE_PAUSE_FACTOR : SCAN_PAUSE_FACTOR,
    isStopped: () => Atomics.load(stop, 0) !== RUNNING,
    nowMs: () => performance.now(),
    waitMs: (durationMs) => void Atomics.wait(stop, 0, RUNNING, durationMs),
  });
  const changed = verifyCopy?.(throttle);
  if (changed !== undefined) throw new DamagedFile(request.path, changed);
  try {
    using connection = Connection.open(library, {
      path: request.path,
      mode: "readonly",
      noFollow: true,
    });
    connection.setBusyTimeoutMs(BUSY_TIMEOUT_MS);
    setCheckCache(connection, request);
    configureForChecks(connection);
    const [[extensions] = []] = connection.query("SELECT extensions FROM sqlite_dust_state");
    if (extensions !== request.extensions) return INCOMPLETE;
    setProgressHandler(connection, SCAN_STEPS, () => throttle.shouldContinue());
    let isComplete = true;
    for (const table of tablesToScan(connection)) {
      const scanned = scanWithRetries(connection, { table, throttle, gate });
      if (scanned?.damage !== undefined) throw new DamagedFile(request.path, scanned.damage);
      if (throttle.isStopped) return INCOMPLETE;
      if (scanned === undefined) isComplete = false;
    }
    return { damage: undefined, isComplete, ...throttle.owedMs > 0 && { owedMs: throttle.owedMs } };
  } catch (error) {
    if (!(error instanceof SqliteError)) throw error;
    const isMissing = request.id !== DEFAULT_DATABASE && fileBytes(request.path) === 0;
    const damage = isMissing
      ? MISSING_FILE
      : damageIn(error) ?? (error.isUnreadable ? error.message : undefined);
    if (damage === undefined) return INCOMPLETE;
    throw new DamagedFile(request.path, damage);
  }
}

/**
 * Returns the check of a durable copy. A missing copy is no longer in use and passes. The check must
 * run before SQLite opens the file (SQLite owns its files, S1).
 */
async function checksumCheck(copy: GenerationPlace): Promise<ChecksumCheck> {
  // Imported lazily: with its Node.js dependencies, the module costs the thread 2 MB.
  const { findCopyDamage } = await import("../files/copy_checksum.ts");
  return (throttle) => {
    try {
      return findCopyDamage(copy, () => throttle.pauseIfDue());
    } catch (error) {
      // SQLite will hit any other system error too, when it opens the file.
      if (error instanceof Error && "code" in error) return undefined;
      throw error;
    }
  };
}

/**
 * Scans one table, retrying when it has to yield to the writer.
 * @returns the corruption, if any; undefined if every attempt was interrupted.
 */
function scanWithRetries(
  connection: Connection,
  { table, throttle, gate }: {
    readonly table: string;
    readonly throttle: ScanThrottle;
    readonly gate: ReadGate | undefined;
  },
): { readonly damage: string | undefined } | undefined {
  for (let attempt = 1; attempt <= SCAN_ATTEMPTS_MAX && !throttle.isStopped; attempt++) {
    throttle.pause();
    gate?.pass(READ_GATE_MS_MAX);
    using _scan = gate?.beginScan();
    try {
      return { damage: scanTable(connection, table) };
    } catch (error) {
      if (!(error instanceof SqliteError) || error.class !== "interrupted") throw error;
    }
  }
  return undefined;
}

serveJob(scan, asFatal);
