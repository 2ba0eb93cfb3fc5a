/**
 * The database file of a load while it is prepared. It is discarded after a failure or a crash, so
 * nothing is synced. Work on it ends when the job is stopped, and leaves disk space for the log.
 */
import { OperatingError } from "../../../base/errors/errors.ts";
import { parentPath } from "../../../base/os/files/file_system.ts";
import { Connection } from "../../../sqlite/connection.ts";
import { SqliteError } from "../../../sqlite/errors.ts";
import { setProgressHandler } from "../../../sqlite/hooks/progress_handler.ts";
import type { Library } from "../../../sqlite/library.ts";
import { setMemoryLimit } from "../../../sqlite/memory_limit.ts";
import { setLimits, setSwitches } from "../../../sqlite/settings.ts";
import { availableBackupBytes } from "../../shared/files/backup_space.ts";
import {
  ENTRY_STACK_BYTES,
  ENTRY_STACK_FACTOR,
  SQL_LIMITS,
} from "../../shared/determinism/replicated_limits.ts";
import { PROGRESS_STEPS } from "../../shared/limits.ts";
import { functionRule } from "../../shared/determinism/sql_policy.ts";
import type { JobControl } from "../../channels/prepare_messages.ts";

/** The page cache, which also bounds how much is sorted in memory at a time. */
const CACHE_KIB = 8 * 1024;

const SPACE_CHECK_MS = 50;

/** One per job. */
export class WorkFile {
  readonly library: Library;
  readonly path: string;
  readonly control: JobControl;
  readonly nowMs: () => number;
  #spaceCheckedMs = -Infinity;
  #isDiskFull = false;

  constructor({ library, path, control, nowMs }: {
    readonly library: Library;
    readonly path: string;
    readonly control: JobControl;
    /** A monotonic clock in milliseconds. */
    readonly nowMs: () => number;
  }) {
    this.nowMs = nowMs;
    this.library = library;
    this.path = path;
    this.control = control;
    this.limitMemory(Infinity);
  }

  /** Opens the file, or another one beside it. It reads the schema as strictly as the writer will. */
  open(path = this.path): Connection {
    const connection = Connection.open(this.library, { path, mode: "create", noFollow: true });
    try {
      setLimits(connection, SQL_LIMITS);
      setSwitches(connection, { loadExtension: false, fts3Tokenizer: false });
      setSwitches(connection, { trustedSchema: hasExtensionFunctions(this.library) });
      setProgressHandler(connection, PROGRESS_STEPS, () => this.#mayContinue());
      connection.exec(
        `PRAGMA synchronous=OFF; PRAGMA cache_size=-${CACHE_KIB}; PRAGMA temp_store=FILE`,
      );
      return connection;
    } catch (error) {
      connection.close();
      throw error;
    }
  }

  /** Limits SQLite's heap on this thread. Its stack is always limited: an overflow ends the process. */
  limitMemory(sizeBytes: number): void {
    setMemoryLimit(this.library, sizeBytes, { stackBytes: ENTRY_STACK_BYTES * ENTRY_STACK_FACTOR });
  }

  /** Bytes by which the file may grow. */
  get availableBytes(): number {
    return availableBackupBytes(parentPath(this.path));
  }

  /** Call between short statements, which never reach the progress handler. @throws {OperatingError} */
  poll(): void {
    if (!this.#mayContinue()) throw this.#stopReason();
  }

  /** Runs `work`, and replaces an interrupt with its cause. */
  run<Result>(work: () => Result): Result {
    try {
      return work();
    } catch (error) {
      if (!(error instanceof SqliteError)) throw error;
      this.#isDiskFull ||= error.class === "full";
      throw error.class === "interrupted" || this.#isDiskFull ? this.#stopReason() : error;
    }
  }

  #mayContinue(): boolean {
    const nowMs = this.nowMs();
    if (nowMs - this.#spaceCheckedMs >= SPACE_CHECK_MS) {
      this.#spaceCheckedMs = nowMs;
      this.#isDiskFull = this.availableBytes < 0;
    }
    return !this.#isDiskFull && !this.control.isStopped;
  }

  #stopReason(): OperatingError {
    return this.#isDiskFull
      ? new OperatingError("disk_full", "Cannot load: there is not enough disk space")
      : new OperatingError("canceled", "The load was canceled");
  }
}

/** The writer trusts the schema if extensions are loaded, as they are on every connection. */
function hasExtensionFunctions(library: Library): boolean {
  using plain = Connection.open(library, { path: ":memory:", mode: "create" });
  return plain.query("PRAGMA function_list").some(([name, isBuiltIn]) =>
    isBuiltIn === 0 && functionRule(String(name)) === undefined
  );
}
