/**
 * One connection to one database file, owned by one thread, whose end closes it.
 *
 * Only `address` may be passed to another thread, for `interruptConnection`. An exception in a
 * callback is stored and rethrown by the call during which it happened (callback errors, Q8).
 * Closing finalizes all remaining statements. src/state_machine/ decides which SQL, functions and
 * pragmas are allowed.
 */
import { assert } from "../base/errors/assert.ts";
import { isOutOfSpaceErrno, messageOf } from "../base/errors/errors.ts";
import { NATIVE_RESOURCES } from "../base/os/deno_thread_life.ts";
import { CallbackError, ResultCode, SqliteError } from "./errors.ts";
import { allocate, cString, type Library, readCString, type Symbols } from "./library.ts";
import { SqlText } from "./sql_text.ts";
import { Statement, type StatementOwner } from "./statement.ts";
import { type BindValue, fromInt64, type ReadValue, toInt64 } from "./values.ts";

const OPEN_READONLY = 0x1;
const OPEN_READWRITE = 0x2;
const OPEN_CREATE = 0x4;
const OPEN_NOMUTEX = 0x8000;
const OPEN_EXRESCODE = 0x0200_0000;
const OPEN_NOFOLLOW = 0x0100_0000;
const OPEN_URI = 0x40;

const PREPARE_PERSISTENT = 0x01;

const OUT = allocate(8);
const OUT_VIEW = new DataView(OUT.buffer);
/** Receives the result code of `dust_prepare`, which must not return one (build/void_calls.c). */
const CODE = allocate(4);
const CODE_VIEW = new Int32Array(CODE.buffer);
const TAIL = allocate(8);
const TAIL_VIEW = new DataView(TAIL.buffer);
const LITTLE_ENDIAN = true;

export interface OpenOptions {
  /** Path, or `:memory:`. */
  readonly path: string;
  /**
   * `create` creates the file if it is missing. `immutable` is for a file that cannot change while
   * open: it ignores `-wal` and journal files, takes no lock and creates no file.
   */
  readonly mode: "readonly" | "readwrite" | "create" | "immutable";
  /** Name of a registered VFS, for example a `ClockVfs`. Defaults to SQLite's own. */
  readonly vfs?: string;
  /** Refuses a file that is a symbolic link. The path to its directory may contain links. */
  readonly noFollow?: boolean;
}

/** The result of preparing the first statement in a string. */
export interface Prepared {
  /** Undefined if only whitespace and comments were left. */
  readonly statement: Statement | undefined;
  /** Byte offset just past the statement; equals the size of the SQL after the last one. */
  readonly tail: number;
}

export class Connection implements Disposable, StatementOwner {
  readonly library: Library;
  readonly path: string;
  readonly #symbols: Symbols;
  /** Null once closed. */
  #pointer: Deno.PointerValue;
  readonly #statements = new Set<Statement>();
  /** Run by `close` in reverse order. Each frees a callback that SQLite can no longer call. */
  readonly #closers: (() => void)[] = [];
  /** The first callback exception since the last check. Boxed, since `undefined` can be thrown. */
  #callbackFailure: { readonly cause: unknown } | undefined;

  constructor(library: Library, path: string, pointer: Deno.PointerValue) {
    this.library = library;
    this.path = path;
    this.#symbols = library.symbols;
    this.#pointer = pointer;
    if (pointer !== null) NATIVE_RESOURCES.add(this);
  }

  /** @throws {SqliteError} CANTOPEN, NOTADB and the like. */
  static open(library: Library, options: OpenOptions): Connection {
    const modes = {
      readonly: OPEN_READONLY,
      readwrite: OPEN_READWRITE,
      create: OPEN_READWRITE | OPEN_CREATE,
      immutable: OPEN_READONLY | OPEN_URI,
    };
    const flags = modes[options.mode] | OPEN_NOMUTEX | OPEN_EXRESCODE |
      (options.noFollow === true ? OPEN_NOFOLLOW : 0);
    const vfs = options.vfs === undefined ? null : cString(options.vfs);
    const code = library.symbols.sqlite3_open_v2(cString(pathFor(options)), OUT, flags, vfs);
    const pointer = Deno.UnsafePointer.create(OUT_VIEW.getBigUint64(0, LITTLE_ENDIAN));
    const connection = new Connection(library, options.path, pointer);
    if (code === ResultCode.OK) return connection;
    const error = connection.lastError(code);
    connection.close();
    throw error;
  }

  /**
   * Opens a read-only connection and reads its schema, on another thread. Needs the pinned library.
   * @param options.isCachedOnly it then reads only what the kernel has cached (build/cached_reads.c).
   * @throws {SqliteError}
   */
  static async openInBackground(
    library: Library,
    { path, vfs, isCachedOnly }: {
      readonly path: string;
      readonly vfs: string;
      readonly isCachedOnly: boolean;
    },
  ): Promise<Connection> {
    const open = library.symbols.dust_open_reader;
    assert(
      library.isPinned && open !== null,
      "Connection.openInBackground: not the pinned library",
    );
    // Referenced until the call has ended.
    const buffers = [cString(path), cString(vfs), allocate(8)] as const;
    const code = await open(buffers[0], buffers[1], isCachedOnly ? 1 : 0, buffers[2]);
    const address = new DataView(buffers[2].buffer).getBigUint64(0, LITTLE_ENDIAN);
    const connection = new Connection(library, path, Deno.UnsafePointer.create(address));
    if (code === ResultCode.OK) return connection;
    const error = connection.lastError(code);
    await connection.closeInBackground();
    throw error;
  }

  /**
   * Address of the `sqlite3` handle, which may be posted to another thread for
   * `interruptConnection`. That thread must drop it before `close` (safe interrupts, Q12).
   */
  get address(): bigint {
    return Deno.UnsafePointer.value(this.pointer);
  }

  /** For use within src/sqlite/ only. @throws {AssertionError} once closed. */
  get pointer(): Deno.PointerValue {
    assert(this.#pointer !== null, "Connection: used after close");
    return this.#pointer;
  }

  // --- statements --------------------------------------------------------------------------------

  /**
   * Prepares the only statement of `sql`.
   * @throws {SqliteError} if SQLite rejects it.
   * @throws {AssertionError} unless `sql` has exactly one statement.
   */
  prepare(sql: string): Statement {
    const text = new SqlText(sql);
    const { statement, tail } = this.prepareNext(text, 0);
    assert(statement !== undefined, "Connection.prepare: no statement");
    try {
      const rest = tail < text.sizeBytes ? this.prepareNext(text, tail).statement : undefined;
      assert(rest === undefined, "Connection.prepare: a second statement");
      return statement;
    } catch (error) {
      statement.finalize();
      throw error;
    }
  }

  /**
   * Prepares the statement that begins at byte `from` of `sql`.
   * @param options.persistent Set if the statement will be cached and run many times.
   * @throws {SqliteError} if SQLite rejects it; `offset` counts from the start of `sql`.
   */
  prepareNext(
    sql: SqlText,
    from: number,
    options: { readonly persistent: boolean } = { persistent: false },
  ): Prepared {
    assert(from >= 0 && from <= sql.sizeBytes, "prepareNext: from is outside the text");
    const code = this.#prepare(
      Deno.UnsafePointer.create(sql.address + BigInt(from)),
      sql.sizeBytes - from + 1,
      options.persistent ? PREPARE_PERSISTENT : 0,
    );
    const address = OUT_VIEW.getBigUint64(0, LITTLE_ENDIAN);
    const statement = address === 0n ? undefined : this.#adopt(address);
    if (this.#callbackFailure !== undefined) statement?.finalize();
    this.checkCallbacks();
    if (code !== ResultCode.OK) throw this.#errorAt(code, from);
    // After trailing whitespace, SQLite's tail may point past the terminating NUL.
    const end = Number(TAIL_VIEW.getBigUint64(0, LITTLE_ENDIAN) - sql.address);
    return { statement, tail: Math.min(end, sql.sizeBytes) };
  }

  /** Writes the statement handle to OUT and the tail pointer to TAIL. @returns the result code. */
  #prepare(text: Deno.PointerValue, sizeBytes: number, flags: number): number {
    const { dust_prepare, sqlite3_prepare_v3 } = this.#symbols;
    if (dust_prepare === null) {
      return sqlite3_prepare_v3(this.pointer, text, sizeBytes, flags, OUT, TAIL);
    }
    dust_prepare(this.pointer, text, sizeBytes, flags, OUT, TAIL, CODE);
    return CODE_VIEW[0] ?? 0;
  }

  /** Runs all statements in `sql`, discarding rows. @throws as `prepareNext`, `Statement.step`. */
  exec(sql: string): void {
    const text = new SqlText(sql);
    for (let from = 0; from < text.sizeBytes;) {
      const { statement, tail } = this.prepareNext(text, from);
      from = tail;
      if (statement === undefined) continue;
      using running = statement;
      running.run();
    }
  }

  /** Prepares, runs and finalizes one statement; for small, rare queries. @throws as `exec`. */
  query(sql: string, ...values: readonly BindValue[]): ReadValue[][] {
    using statement = this.prepare(sql);
    return statement.all(...values);
  }

  /** Called by a statement when it is finalized. */
  forget(statement: Statement): void {
    this.#statements.delete(statement);
  }

  #adopt(address: bigint): Statement {
    const pointer = Deno.UnsafePointer.create(address);
    const statement = new Statement(this, this.library, pointer);
    this.#statements.add(statement);
    return statement;
  }

  // --- errors ------------------------------------------------------------------------------------

  /** The error of the preceding SQLite call, which returned `code`. */
  lastError(code: number): SqliteError {
    return this.#errorAt(code, 0);
  }

  #errorAt(code: number, from: number): SqliteError {
    const message = readCString(this.#symbols.sqlite3_errmsg(this.#pointer)) ?? "";
    const offset = this.#symbols.sqlite3_error_offset?.(this.#pointer) ?? -1;
    const effectiveCode = this.#isOverQuota(code) ? ResultCode.FULL : code;
    return new SqliteError(effectiveCode, message, offset < 0 ? -1 : from + offset);
  }

  /** SQLite reports only ENOSPC as a full disk; an exceeded quota appears as an I/O error. */
  #isOverQuota(code: number): boolean {
    return code === ResultCode.IOERR_WRITE &&
      isOutOfSpaceErrno(this.#symbols.sqlite3_system_errno(this.#pointer));
  }

  /** @throws {SqliteError} unless `code` is OK. @throws {CallbackError} as `checkCallbacks`. */
  check(code: number): void {
    this.checkCallbacks();
    if (code !== ResultCode.OK) throw this.lastError(code);
  }

  /** Stores an exception from a callback, which must never throw through SQLite. */
  reportCallbackFailure(cause: unknown): void {
    this.#callbackFailure ??= { cause };
  }

  /** @throws {CallbackError} once, if a callback has thrown since the last check (Q8). */
  checkCallbacks(): void {
    const failure = this.#callbackFailure;
    if (failure === undefined) return;
    this.#callbackFailure = undefined;
    const { cause } = failure;
    const reason = messageOf(cause);
    throw new CallbackError(`Cannot trust the last call of SQLite: a callback threw: ${reason}`, {
      cause,
    });
  }

  // --- status ------------------------------------------------------------------------------------

  /** Rows changed by the last completed INSERT, UPDATE or DELETE. */
  get changes(): number {
    return Number(this.#symbols.sqlite3_changes64(this.pointer));
  }

  /** Rows changed since the connection was opened. */
  get totalChanges(): number {
    return Number(this.#symbols.sqlite3_total_changes64(this.pointer));
  }

  /** Rowid of the last INSERT, or the value given to `setLastInsertRowid`. */
  get lastInsertRowid(): number | bigint {
    return fromInt64(this.#symbols.sqlite3_last_insert_rowid(this.pointer));
  }

  /**
   * Keeps one entry's rowid from leaking into the next (entry isolation, Q6).
   * @throws {RangeError} if `rowid` is not a 64-bit integer.
   */
  setLastInsertRowid(rowid: number | bigint): void {
    this.#symbols.sqlite3_set_last_insert_rowid(this.pointer, toInt64(rowid));
  }

  /** False inside a transaction, including one started by a savepoint. */
  get isAutocommit(): boolean {
    return this.#symbols.sqlite3_get_autocommit(this.pointer) !== 0;
  }

  /** Sets how long a call waits for a lock before it fails with BUSY. */
  setBusyTimeoutMs(timeoutMs: number): void {
    this.check(this.#symbols.sqlite3_busy_timeout(this.pointer, timeoutMs));
  }

  // --- closing -----------------------------------------------------------------------------------

  /** Registers `closer` to run after the connection closes, when no callback can fire any more. */
  onClose(closer: () => void): void {
    this.#closers.push(closer);
  }

  /** Finalizes all statements and closes the connection. Idempotent. */
  close(): void {
    if (this.#pointer === null) return;
    for (const statement of this.#statements) statement.finalize();
    this.#onClosed(this.#symbols.sqlite3_close(this.#pointer));
  }

  /** Like `close`, but another thread closes the files. It must have no open transaction. */
  async closeInBackground(): Promise<void> {
    const pointer = this.#pointer;
    for (const statement of this.#statements) statement.finalize();
    this.#pointer = null;
    this.#onClosed(await this.#symbols.sqlite3_close_in_background(pointer));
  }

  #onClosed(code: number): void {
    assert(code === ResultCode.OK, "Connection.close: a backup or blob is still open");
    NATIVE_RESOURCES.delete(this);
    this.#pointer = null;
    while (this.#closers.length > 0) this.#closers.pop()?.();
  }

  [Symbol.dispose](): void {
    this.close();
  }
}

/**
 * Interrupts whatever the connection at `address` is running or preparing, which then fails with
 * INTERRUPT. Callable from any thread. On an idle connection it does not affect the next statement,
 * but may abort the next checkpoint. The connection must stay open during the call (safe
 * interrupts, Q12).
 */
export function interruptConnection(library: Library, address: bigint): void {
  library.symbols.sqlite3_interrupt(Deno.UnsafePointer.create(address));
}

function pathFor({ path, mode, noFollow }: OpenOptions): string {
  if (mode === "immutable") return immutableUri(path);
  return noFollow === true ? inRealFolder(path) : path;
}

/** NOFOLLOW rejects a link anywhere in the path, but an operator may link the data directory. */
function inRealFolder(path: string): string {
  const nameAt = path.lastIndexOf("/") + 1;
  try {
    return `${Deno.realPathSync(path.slice(0, nameAt) || ".")}/${path.slice(nameAt)}`;
  } catch {
    // SQLite will hit the same problem and report that the file cannot be opened.
    return path;
  }
}

/** See sqlite.org/uri.html. A path that starts with two slashes would be read as a host name. */
function immutableUri(path: string): string {
  return `file:${encodeURI(path).replaceAll("?", "%3F").replaceAll("#", "%23")}?immutable=1`;
}
