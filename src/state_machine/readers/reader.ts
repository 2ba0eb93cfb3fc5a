/**
 * Opens and configures a read-only connection. It has the same functions, limits and allow-list as
 * the writer's, but uses the current time and may read node-local information.
 */
import { DEFAULT_DATABASE } from "../../command/database_id.ts";
import { NO_EXTENSIONS } from "../../command/extension_list.ts";
import { memoryBytesMax } from "../../base/os/deno_memory.ts";
import { NATIVE_RESOURCES } from "../../base/os/deno_thread_life.ts";
import { Connection } from "../../sqlite/connection.ts";
import { type ProgressHandler, setProgressHandler } from "../../sqlite/hooks/progress_handler.ts";
import { SharedClock } from "../../sqlite/hooks/shared_clock.ts";
import type { Library } from "../../sqlite/library.ts";
import { shareMemoryBudget } from "../../sqlite/memory_limit.ts";
import { readCounter, setLimits, setSwitches } from "../../sqlite/settings.ts";
import { connectionBytes } from "../shared/connections/connection_cache.ts";
import { installDeterministicMath } from "../shared/determinism/deterministic_functions.ts";
import { SQL_LIMITS } from "../shared/determinism/replicated_limits.ts";
import {
  BUSY_TIMEOUT_MS,
  NAMED_READER_CACHE_KIB,
  QUERY_MEMORY_BYTES_MIN,
  QUERY_MEMORY_SHARE,
  READER_CACHE_KIB,
  SHORT_READ_STEPS,
} from "../shared/limits.ts";
import { SqlSession } from "../sql/sql_session.ts";
import type { ReadGate } from "../shared/connections/read_gate.ts";

type TimeSource = Pick<ReadGate, "timeMs">;

const OWN_TIME: TimeSource = { timeMs: undefined };
const clocks = new WeakMap<TimeSource, SharedClock>();

interface ReaderFile {
  readonly path: string;
  readonly gate?: TimeSource;
}

interface ReaderSettings {
  /**
   * The database's id. A thread may have many connections to named databases, so those get a
   * smaller cache.
   */
  readonly database?: number;
  /** For short reads: a progress handler that is polled constantly, even while the schema loads. */
  readonly shouldContinue?: ProgressHandler;
}

/**
 * Opens a session for reads. The caller must close its connection.
 * @throws {SqliteError}
 */
export function openReader(library: Library, options: ReaderFile & ReaderSettings): SqlSession {
  const connection = connectReader(library, options);
  try {
    return setUpReader(connection, options);
  } catch (error) {
    connection.close();
    throw error;
  }
}

/** The connection still needs `setUpReader`. @throws {SqliteError} */
export function connectReader(library: Library, options: ReaderFile): Connection {
  const clock = clockOf(options);
  using held = clock.hold(library);
  const { path } = options;
  return clock.keepFor(
    Connection.open(library, { path, mode: "readonly", noFollow: true, vfs: held.vfs.name }),
  );
}

/** The connection still needs `setUpReader`. @see Connection.openInBackground */
export async function connectInBackground(
  library: Library,
  options: ReaderFile & { readonly isCachedOnly: boolean },
): Promise<Connection> {
  const clock = clockOf(options);
  using held = clock.hold(library);
  return clock.keepFor(
    await Connection.openInBackground(library, { ...options, vfs: held.vfs.name }),
  );
}

function clockOf({ gate = OWN_TIME }: ReaderFile): SharedClock {
  return clocks.getOrInsertComputed(gate, () => new SharedClock(() => gate.timeMs ?? Date.now()));
}

export function readerBytes(connection: Connection): number {
  return connectionBytes(connection) + readCounter(connection, "cacheUsedSize");
}

/** SQLite's memory limit for one request. */
export function queryBytesMax(): number {
  return Math.max(memoryBytesMax() * QUERY_MEMORY_SHARE, QUERY_MEMORY_BYTES_MIN);
}

/** Counts this thread's queries against the memory budget that all threads share, until the thread ends. */
export function limitQueryMemory(library: Library, grant: (bytes: number) => boolean): void {
  NATIVE_RESOURCES.add(shareMemoryBudget(library, memoryBytesMax(), grant));
}

/** @throws {SqliteError} */
export function setUpReader(connection: Connection, options: ReaderSettings): SqlSession {
  const { shouldContinue, database = DEFAULT_DATABASE } = options;
  const cacheKib = database !== DEFAULT_DATABASE ? NAMED_READER_CACHE_KIB : READER_CACHE_KIB;
  if (shouldContinue !== undefined) {
    setProgressHandler(connection, SHORT_READ_STEPS, shouldContinue);
  }
  connection.setBusyTimeoutMs(shouldContinue === undefined ? BUSY_TIMEOUT_MS : 0);
  connection.exec(`PRAGMA cache_size=-${cacheKib}; PRAGMA temp_store=MEMORY`);
  connection.exec("PRAGMA query_only=ON");
  setLimits(connection, { ...SQL_LIMITS, attachedCount: 0 });
  const [[extensions] = []] = connection.query("SELECT extensions FROM sqlite_dust_state");
  setSwitches(connection, {
    defensive: true,
    // The same setting as on the writer's connection.
    trustedSchema: extensions !== NO_EXTENSIONS,
    noCheckpointOnClose: true,
    doubleQuotedStringsInDml: true,
    doubleQuotedStringsInDdl: true,
    loadExtension: false,
    fts3Tokenizer: false,
  });
  installDeterministicMath(connection);
  return new SqlSession(connection, { isWriter: false, database });
}
