/**
 * Worker thread that converts untrusted loads (fault S32) to SQL that every replica can run. It
 * handles the two inputs that cannot run as ordinary statements: a database file, and a dump that
 * writes to the schema table, as the SQLite shell's dumps do for virtual tables. Either is put into
 * a scratch file and checked before it is read. The thread handles one request and exits.
 */
import { writeFileSync } from "node:fs";
import { OperatingError } from "../../base/errors.ts";
import { ENTRY_SIZE_BYTES_MAX } from "../../base/limits.ts";
import type { LoadSource } from "../../command/request.ts";
import { parentPath } from "../../os/files/file_system.ts";
import { Action, setAuthorizer } from "../../sqlite/hooks/authorizer.ts";
import { Connection } from "../../sqlite/connection.ts";
import { SqliteError } from "../../sqlite/errors.ts";
import type { Library } from "../../sqlite/library.ts";
import { type LibraryLocation, openLibrary } from "../../sqlite/library_location.ts";
import { setMemoryLimit } from "../../sqlite/memory_limit.ts";
import { setProgressHandler } from "../../sqlite/hooks/progress_handler.ts";
import { setLimits, setSwitches } from "../../sqlite/settings.ts";
import { type FailedReply, failedReply } from "../thread_call.ts";
import { availableBackupBytes } from "./backup_space.ts";
import { checkDatabase } from "../integrity/database_check.ts";
import { LOAD_MEMORY_BYTES, LOAD_MS_MAX, PROGRESS_STEPS } from "../limits.ts";
import {
  ENTRY_STACK_BYTES,
  ENTRY_STACK_FACTOR,
  SQL_LIMITS,
} from "../determinism/replicated_limits.ts";
import { dumpDatabase } from "./sql_dump.ts";

/** The content to convert. `path` is the scratch file, which is alone in its folder. */
export interface LoadJob extends LoadSource {
  readonly library: LibraryLocation;
  readonly path: string;
}

export type LoadReply =
  | { readonly kind: "read"; readonly sql: Uint8Array<ArrayBuffer> }
  | FailedReply;

/** Offsets of the header bytes that mark a file as being in WAL mode. No `-wal` is uploaded. */
const VERSION_BYTES = [18, 19];
const ROLLBACK = 1;

/** Characters that are encoded at a time. */
const PIECE_LENGTH = 1024 * 1024;

/** Page size of the database that a dump builds, and SQLite's maximum page count. */
const PAGE_BYTES = 4096;
const PAGES_MAX = 2 ** 32 - 2;

/** The pragmas that a dump may use. */
const PRAGMAS = new Set(["foreign_keys", "writable_schema", "user_version", "application_id"]);
const REFUSED: ReadonlySet<number> = new Set([Action.ATTACH, Action.DETACH]);

function runJob({ library: location, path, kind, content }: LoadJob): Uint8Array<ArrayBuffer> {
  const library = openLibrary(location);
  setMemoryLimit(library, LOAD_MEMORY_BYTES, {
    stackBytes: ENTRY_STACK_BYTES * ENTRY_STACK_FACTOR,
  });
  if (kind === "dump") runDump(library, path, content);
  else {
    for (const at of VERSION_BYTES) content[at] = ROLLBACK;
    writeFileSync(path, content, { mode: 0o600 });
  }
  checkDatabase(library, { path, origin: "foreign" });
  using connection = Connection.open(library, { path, mode: "readonly" });
  setSwitches(connection, { defensive: true, trustedSchema: false });
  const text = new ScriptText();
  const isReplacing = kind === "file";
  for (const statement of dumpDatabase(connection, { tables: [], isReplacing })) {
    text.add(statement);
  }
  return text.take();
}

/**
 * Runs a dump in a scratch database. It may modify that schema freely but can open nothing else.
 */
function runDump(library: Library, path: string, content: Uint8Array): void {
  using connection = Connection.open(library, { path, mode: "create" });
  connection.exec("PRAGMA journal_mode=OFF; PRAGMA synchronous=OFF; PRAGMA temp_store=MEMORY");
  // Limit the file size: a short dump can generate unlimited rows.
  const pagesMax = Math.min(availableBackupBytes(parentPath(path)) / PAGE_BYTES, PAGES_MAX);
  connection.exec(`PRAGMA page_size=${PAGE_BYTES}; PRAGMA max_page_count=${Math.ceil(pagesMax)}`);
  setLimits(connection, { ...SQL_LIMITS, attachedCount: 0 });
  setSwitches(connection, { loadExtension: false, fts3Tokenizer: false });
  const untilMs = performance.now() + LOAD_MS_MAX;
  setProgressHandler(connection, PROGRESS_STEPS, () => performance.now() < untilMs);
  setAuthorizer(connection, ({ action, first }) => {
    if (action === Action.PRAGMA) {
      return PRAGMAS.has((first ?? "").toLowerCase()) ? "allow" : "deny";
    }
    return REFUSED.has(action) ? "deny" : "allow";
  });
  connection.exec(new TextDecoder("utf-8", { ignoreBOM: true }).decode(content));
}

/** Collects SQL text, up to the maximum size of one log entry. */
class ScriptText {
  readonly #encoder = new TextEncoder();
  readonly #pieces: Uint8Array<ArrayBuffer>[] = [];
  #text: string[] = [];
  #textLength = 0;
  #sizeBytes = 0;

  add(text: string): void {
    this.#text.push(text);
    this.#textLength += text.length;
    if (this.#textLength >= PIECE_LENGTH) this.#encode();
  }

  take(): Uint8Array<ArrayBuffer> {
    this.#encode();
    const bytes = new Uint8Array(this.#sizeBytes);
    let at = 0;
    for (const piece of this.#pieces) {
      bytes.set(piece, at);
      at += piece.length;
    }
    return bytes;
  }

  #encode(): void {
    const piece = this.#encoder.encode(this.#text.join(""));
    this.#text = [];
    this.#textLength = 0;
    this.#pieces.push(piece);
    this.#sizeBytes += piece.length;
    if (this.#sizeBytes <= ENTRY_SIZE_BYTES_MAX) return;
    throw new OperatingError(
      "too_large",
      `Cannot load: the database exceeds ${ENTRY_SIZE_BYTES_MAX} bytes as SQL; load a dump of it in parts`,
    );
  }
}

/** An invalid file is reported to the client and is never fatal to the node. */
function failure(error: unknown): LoadReply {
  const failed = failedReply(error);
  if (!(error instanceof SqliteError) || failed.code === "disk_full") return failed;
  return { kind: "failed", code: "bad_request", message: `Cannot load: ${error.message}` };
}

self.onmessage = (event: MessageEvent<LoadJob>) => {
  let reply: LoadReply;
  try {
    reply = { kind: "read", sql: runJob(event.data) };
  } catch (error) {
    reply = failure(error);
  }
  self.postMessage(reply, reply.kind === "read" ? [reply.sql.buffer] : []);
  self.close();
};
