/**
 * Opens and configures a read-only connection. It has the same functions, limits and allow-list as
 * the writer's, but uses the current time and may read node-local information.
 */
import { NO_EXTENSIONS } from "../../command/extension_list.ts";
import { DenoEntropy } from "../../os/deno_entropy.ts";
import { memoryBytesMax } from "../../os/deno_memory.ts";
import { Connection } from "../../sqlite/connection.ts";
import { ClockVfs } from "../../sqlite/hooks/clock_vfs.ts";
import type { Library } from "../../sqlite/library.ts";
import { type ProgressHandler, setProgressHandler } from "../../sqlite/hooks/progress_handler.ts";
import { shareMemoryBudget } from "../../sqlite/memory_limit.ts";
import { setLimits, setSwitches } from "../../sqlite/settings.ts";
import { installDeterministicMath } from "../determinism/deterministic_functions.ts";
import {
  BUSY_TIMEOUT_MS,
  QUERIES_MEMORY_SHARE,
  QUERY_MEMORY_BYTES_MIN,
  QUERY_MEMORY_SHARE,
  READER_CACHE_KIB,
  SHORT_READ_STEPS,
} from "../limits.ts";
import { SQL_LIMITS } from "../determinism/replicated_limits.ts";
import { SqlSession } from "../sql/sql_session.ts";
import type { ReadGate } from "./read_gate.ts";

const ENTROPY = new DenoEntropy();

interface ReaderOptions {
  readonly path: string;
  readonly cacheKib?: number | undefined;
  readonly gate?: Pick<ReadGate, "timeMs">;
  /** Reads only what the kernel has cached (sqlite/build/cached_vfs.c). */
  readonly isCachedOnly?: boolean | undefined;
  /** For short reads: a progress handler that is polled constantly, even while the schema loads. */
  readonly shouldContinue?: ProgressHandler;
}

/**
 * Opens a session for reads. The caller must close its connection.
 * @throws {SqliteError}
 */
export function openReader(library: Library, options: ReaderOptions): SqlSession {
  const { path, gate } = options;
  const clock = new ClockVfs(library, `dust-reader-${ENTROPY.bytes(8).toHex()}`, {
    nowMs: () => gate?.timeMs ?? Date.now(),
    base: options.isCachedOnly === true ? library.symbols.dust_cached_vfs?.() : undefined,
  });
  using opening = new DisposableStack();
  opening.use(clock);
  const connection = Connection.open(library, {
    path,
    mode: "readonly",
    noFollow: true,
    vfs: clock.name,
  });
  opening.move();
  connection.onClose(() => clock.unregister());
  clock.reportTo(connection);
  try {
    return setUp(connection, options);
  } catch (error) {
    connection.close();
    throw error;
  }
}

/** Counts this thread's queries against the budget of all. @returns the limit for one request. */
export function limitQueryMemory(library: Library): number {
  const allBytes = memoryBytesMax();
  shareMemoryBudget(library, allBytes * QUERIES_MEMORY_SHARE);
  return Math.max(allBytes * QUERY_MEMORY_SHARE, QUERY_MEMORY_BYTES_MIN);
}

function setUp(connection: Connection, options: ReaderOptions): SqlSession {
  const { shouldContinue, cacheKib = READER_CACHE_KIB } = options;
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
  return new SqlSession(connection, { isWriter: false });
}
