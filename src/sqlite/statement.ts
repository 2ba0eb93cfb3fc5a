/**
 * A prepared statement: bind, step, read columns, reset. This is the database's hot path.
 *
 * As in SQLite, parameters are numbered from 1 and columns from 0. Values are copied immediately in
 * both directions, so nothing returned points into SQLite's memory. A finalized statement throws on
 * use. connection.ts prepares statements and statement_cache.ts caches them.
 */
import { assert } from "../base/errors/assert.ts";
import { ResultCode, SqliteError } from "./errors.ts";
import { allocate, type Library, readCString, type Symbols, TRANSIENT } from "./library.ts";
import { SCRATCH_TEXT_LENGTH_MAX } from "./limits.ts";
import type { Scratch } from "./scratch.ts";
import { type BindValue, fromInt64, type ReadValue, toInt64, ValueType } from "./values.ts";

const BYTE = allocate(1);
/** Receives the result code of `dust_step`, which must not return one (build/void_calls.c). */
const CODE = allocate(4);
const CODE_VIEW = new Int32Array(CODE.buffer);
const SIZE_BYTES_MAX = 2 ** 31 - 1;
const WHOLE = { from: 0, sizeBytesMax: Infinity } as const;

/** Counters of a statement, for `Statement.status`. */
export const StatementStatus = {
  FULLSCAN_STEP: 1,
  SORT: 2,
  VM_STEP: 4,
  REPREPARE: 5,
  /** Memory used by the statement, in bytes. */
  MEMORY_USED: 99,
} as const;

const KEPT_VALUE_BYTES_MAX = 16 * 1024;

/** Source of a result column. Undefined for expressions, or if the library lacks the metadata. */
export interface ColumnOrigin {
  readonly database: string | undefined;
  readonly table: string | undefined;
  readonly column: string | undefined;
}

/** The part of `Connection` that a statement, and code that runs one, needs. */
export interface StatementOwner {
  readonly changes: number;
  readonly lastInsertRowid: number | bigint;
  lastError(code: number): SqliteError;
  checkCallbacks(): void;
  forget(statement: Statement): void;
}

/** Created by `Connection.prepare` and `Connection.prepareNext`. */
export class Statement implements Disposable {
  readonly connection: StatementOwner;
  /** The largest parameter index; 0 if there are no parameters. */
  readonly parameterCount: number;
  /** Whether it makes no direct change to the database file. Functions and PRAGMAs still can. */
  readonly isReadonly: boolean;
  /** 1 for EXPLAIN, 2 for EXPLAIN QUERY PLAN, otherwise 0. */
  readonly explain: 0 | 1 | 2;
  /** What its user knows about it. A WeakMap would slow the garbage collection of a long script. */
  userData: unknown;
  readonly #symbols: Symbols;
  readonly #scratch: Scratch;
  /** Null once finalized: SQLite's functions then receive null, and stepping or binding asserts. */
  #pointer: Deno.PointerValue;
  #columnNames: readonly string[] | undefined;
  #columnNamesReprepares = 0;
  #hasLargeValue = false;

  constructor(connection: StatementOwner, library: Library, pointer: Deno.PointerValue) {
    assert(pointer !== null, "Statement: null pointer");
    this.connection = connection;
    this.#symbols = library.symbols;
    this.#scratch = library.scratch;
    this.#pointer = pointer;
    this.parameterCount = library.symbols.sqlite3_bind_parameter_count(pointer);
    this.isReadonly = library.symbols.sqlite3_stmt_readonly(pointer) !== 0;
    const explain = library.symbols.sqlite3_stmt_isexplain(pointer);
    this.explain = explain === 1 || explain === 2 ? explain : 0;
  }

  // --- parameters --------------------------------------------------------------------------------

  /** Name of a parameter with its prefix (`:a`, `@a`, `$a`, `?7`), or undefined for a plain `?`. */
  parameterName(index: number): string | undefined {
    return readCString(this.#symbols.sqlite3_bind_parameter_name(this.#pointer, index));
  }

  /** @throws {SqliteError} RANGE if there is no such parameter, as do all bind methods. */
  bindNull(index: number): void {
    this.#check(this.#symbols.sqlite3_bind_null(this.#pointer, index));
  }

  /** @throws {RangeError} for a number that is not a safe integer, or a bigint over 64 bits. */
  bindInteger(index: number, value: number | bigint): void {
    const code = typeof value === "number" && (value | 0) === value
      ? this.#symbols.sqlite3_bind_int(this.#pointer, index, value)
      : this.#symbols.sqlite3_bind_int64(this.#pointer, index, toInt64(value));
    this.#check(code);
  }

  /** SQLite stores NaN as NULL. */
  bindReal(index: number, value: number): void {
    this.#check(this.#symbols.sqlite3_bind_double(this.#pointer, index, value));
  }

  /** `text` may contain NUL. A lone surrogate becomes U+FFFD, so callers reject those first. */
  bindText(index: number, text: string): void {
    if (text.length > SCRATCH_TEXT_LENGTH_MAX) {
      return this.bindTextBytes(index, new TextEncoder().encode(text));
    }
    const sizeBytes = this.#scratch.encode(text);
    const bytes = this.#scratch.bytes;
    this.#check(
      this.#symbols.sqlite3_bind_text(this.#pointer, index, bytes, sizeBytes, TRANSIENT),
    );
  }

  /** Binds text that is already UTF-8. SQLite stores the bytes unchanged, valid or not. */
  bindTextBytes(index: number, bytes: Uint8Array): void {
    const source = toSource(bytes);
    this.#hasLargeValue ||= bytes.length > KEPT_VALUE_BYTES_MAX;
    this.#check(
      this.#symbols.sqlite3_bind_text(this.#pointer, index, source, bytes.length, TRANSIENT),
    );
  }

  /** An empty array becomes an empty blob, not NULL. */
  bindBlob(index: number, bytes: Uint8Array): void {
    const source = toSource(bytes);
    this.#hasLargeValue ||= bytes.length > KEPT_VALUE_BYTES_MAX;
    this.#check(
      this.#symbols.sqlite3_bind_blob(this.#pointer, index, source, bytes.length, TRANSIENT),
    );
  }

  /** A number is an INTEGER; see values.ts. @throws {RangeError} as `bindInteger`. */
  bindValue(index: number, value: BindValue): void {
    if (typeof value === "number" || typeof value === "bigint") this.bindInteger(index, value);
    else if (typeof value === "string") this.bindText(index, value);
    else if (value === null) this.bindNull(index);
    else if (value instanceof Uint8Array) this.bindBlob(index, value);
    else this.bindReal(index, value.value);
  }

  /** Binds parameters 1 and up in order. */
  bindAll(values: readonly BindValue[]): void {
    for (let index = 0; index < values.length; index++) {
      this.bindValue(index + 1, values[index] as BindValue);
    }
  }

  /** Sets all parameters to NULL. */
  clearBindings(): void {
    this.#symbols.sqlite3_clear_bindings(this.#pointer);
    this.#hasLargeValue = false;
  }

  /** Call before a cached statement rests: SQLite keeps its own copy of each bound value. */
  dropLargeValues(): void {
    if (this.#hasLargeValue) this.clearBindings();
  }

  // --- running -----------------------------------------------------------------------------------

  /**
   * Advances to the next row. After an error or the last row, call `reset` before running again.
   * @returns true if a row is available, false at the end.
   * @throws {SqliteError} for any error that SQLite reports.
   * @throws {CallbackError} if one of Dust's callbacks threw (callback errors, Q8).
   */
  step(): boolean {
    const code = this.stepCode();
    if (code === ResultCode.ROW) return true;
    if (code === ResultCode.DONE) return false;
    throw this.connection.lastError(code);
  }

  /**
   * Like `step`, but returns SQLite's errors: an exception costs microseconds in a hot loop.
   * @returns ROW (100), DONE (101), or an extended result code for `Connection.lastError`.
   * @throws {CallbackError} if one of Dust's callbacks threw (callback errors, Q8).
   */
  stepCode(): number {
    assert(this.#pointer !== null, "Statement: used after finalize");
    const { dust_step, sqlite3_step } = this.#symbols;
    const code = dust_step === null
      ? sqlite3_step(this.#pointer)
      : (dust_step(this.#pointer, CODE), CODE_VIEW[0] ?? 0);
    this.connection.checkCallbacks();
    return code;
  }

  /**
   * For `RowDigest`: steps through rows and hashes them into `state`, up to about `sizeBytes`.
   * @returns whether there may be more rows. @throws as `step`.
   */
  digestRows(state: Uint8Array<ArrayBuffer>, sizeBytes: number): boolean {
    assert(this.#pointer !== null, "Statement: used after finalize");
    const digest = this.#symbols.dust_digest_rows;
    assert(digest !== null, "Statement.digestRows: not in this library");
    digest(this.#pointer, state, sizeBytes, CODE);
    const code = CODE_VIEW[0] ?? 0;
    this.connection.checkCallbacks();
    if (code === ResultCode.ROW) return true;
    if (code === ResultCode.DONE) return false;
    throw this.connection.lastError(code);
  }

  /** Rewinds to before the first row and keeps the bindings. Does not repeat the last error. */
  reset(): void {
    this.#symbols.sqlite3_reset(this.#pointer);
  }

  /** Runs to the end, discarding rows, and resets even after an error. @throws as `step`. */
  run(): void {
    try {
      while (this.step());
    } finally {
      this.reset();
    }
  }

  /** Whether it has been stepped but not finished or reset, and so holds a transaction open. */
  get isBusy(): boolean {
    return this.#symbols.sqlite3_stmt_busy(this.#pointer) !== 0;
  }

  /** The value of a `StatementStatus` counter since that counter was last reset. */
  status(counter: number, options: { readonly reset: boolean } = { reset: false }): number {
    return this.#symbols.sqlite3_stmt_status(this.#pointer, counter, options.reset ? 1 : 0) >>> 0;
  }

  /** The SQL it was prepared from. */
  get sql(): string {
    return readCString(this.#symbols.sqlite3_sql(this.#pointer)) ?? "";
  }

  // --- columns -----------------------------------------------------------------------------------

  /** Number of result columns, 0 if it returns no rows. Can change with the schema. */
  get columnCount(): number {
    return this.#symbols.sqlite3_column_count(this.#pointer);
  }

  /** Names of the result columns. Read them after the first step, which may recompile. */
  columnNames(): readonly string[] {
    const reprepares = this.status(StatementStatus.REPREPARE);
    if (this.#columnNames === undefined || reprepares !== this.#columnNamesReprepares) {
      const count = this.columnCount;
      this.#columnNames = Array.from({ length: count }, (_, column) => this.columnName(column));
      this.#columnNamesReprepares = reprepares;
    }
    return this.#columnNames;
  }

  columnName(column: number): string {
    return readCString(this.#symbols.sqlite3_column_name(this.#pointer, column)) ?? "";
  }

  /** The type declared in the schema, or undefined for an expression. */
  columnDeclaredType(column: number): string | undefined {
    return readCString(this.#symbols.sqlite3_column_decltype(this.#pointer, column));
  }

  columnOrigin(column: number): ColumnOrigin {
    const s = this.#symbols;
    const pointer = this.#pointer;
    return {
      database: readCString(s.sqlite3_column_database_name?.(pointer, column) ?? null),
      table: readCString(s.sqlite3_column_table_name?.(pointer, column) ?? null),
      column: readCString(s.sqlite3_column_origin_name?.(pointer, column) ?? null),
    };
  }

  /** One of `ValueType`. Call it before reading the column: a read may convert the value. */
  columnType(column: number): number {
    return this.#symbols.sqlite3_column_type(this.#pointer, column);
  }

  /** The exact value of an INTEGER column: a number if it is a safe integer, else a bigint. */
  columnInteger(column: number): number | bigint {
    // A safe integer is exact as a double and no other integer rounds to it. Reading a bigint
    // costs twice as much.
    const real = this.#symbols.sqlite3_column_double(this.#pointer, column);
    if (Number.isSafeInteger(real)) return real;
    return fromInt64(this.#symbols.sqlite3_column_int64(this.#pointer, column));
  }

  /** A REAL, bit for bit. */
  columnReal(column: number): number {
    return this.#symbols.sqlite3_column_double(this.#pointer, column);
  }

  /** A TEXT, including NULs. Invalid UTF-8 becomes U+FFFD; `columnBytes` returns it unchanged. */
  columnText(column: number): string {
    const sizeBytes = this.columnSize(column);
    if (sizeBytes === 0) return "";
    const bytes = this.#scratch.reserve(sizeBytes);
    this.copyColumn(column, bytes, 0, sizeBytes);
    return this.#scratch.decode(sizeBytes);
  }

  /** A copy of all or part of the bytes of a TEXT (UTF-8, unchanged) or BLOB. */
  columnBytes(
    column: number,
    { from, sizeBytesMax }: { readonly from: number; readonly sizeBytesMax: number } = WHOLE,
  ): Uint8Array<ArrayBuffer> {
    const bytes = allocate(Math.min(this.columnSize(column) - from, sizeBytesMax));
    this.copyColumn(column, bytes, from, bytes.length);
    return bytes;
  }

  /** Size in bytes of a TEXT or BLOB. */
  columnSize(column: number): number {
    return this.#symbols.sqlite3_column_bytes(this.#pointer, column);
  }

  /** Copies a range of a TEXT or BLOB to the start of `target`. The range must end within `columnSize`. */
  copyColumn(column: number, target: Uint8Array, from: number, sizeBytes: number): void {
    assert(target.length >= sizeBytes, "copyColumn: target is too small");
    if (sizeBytes === 0) return;
    const source = this.columnType(column) === ValueType.BLOB
      ? this.#symbols.sqlite3_column_blob(this.#pointer, column)
      : this.#symbols.sqlite3_column_text(this.#pointer, column);
    // A null pointer for a non-empty value means that SQLite ran out of memory.
    if (source === null) throw this.connection.lastError(ResultCode.NOMEM);
    const start = from === 0 ? source : Deno.UnsafePointer.offset(source, from);
    this.#symbols.memcpy_out(asBuffer(target), start, sizeBytes);
  }

  columnValue(column: number): ReadValue {
    switch (this.columnType(column)) {
      case ValueType.INTEGER:
        return this.columnInteger(column);
      case ValueType.REAL:
        return this.columnReal(column);
      case ValueType.TEXT:
        return this.columnText(column);
      case ValueType.BLOB:
        return this.columnBytes(column);
      default:
        return null;
    }
  }

  /** The current row. */
  row(): ReadValue[] {
    return Array.from({ length: this.columnCount }, (_, column) => this.columnValue(column));
  }

  /** Binds, reads all rows and resets. For small results. @throws as `step`. */
  all(...values: readonly BindValue[]): ReadValue[][] {
    this.bindAll(values);
    const rows: ReadValue[][] = [];
    try {
      while (this.step()) rows.push(this.row());
    } finally {
      this.reset();
    }
    return rows;
  }

  /** Frees the statement. Idempotent. */
  finalize(): void {
    if (this.#pointer === null) return;
    this.#symbols.sqlite3_finalize(this.#pointer);
    this.#pointer = null;
    this.connection.forget(this);
  }

  [Symbol.dispose](): void {
    this.finalize();
  }

  #check(code: number): void {
    if (code === ResultCode.OK) return;
    assert(this.#pointer !== null, "Statement: used after finalize");
    throw this.connection.lastError(code);
  }
}

/** Prepares bytes for binding. @throws {SqliteError} TOOBIG if the size exceeds a 32-bit int. */
function toSource(bytes: Uint8Array): Uint8Array<ArrayBuffer> {
  if (bytes.length > SIZE_BYTES_MAX) {
    throw new SqliteError(ResultCode.TOOBIG, "string or blob too big");
  }
  // An empty array has a null address, which would bind NULL (value binding, Q13).
  return bytes.length === 0 ? BYTE : asBuffer(bytes);
}

/** The FFI's buffer type excludes shared memory, which no caller passes here. */
function asBuffer(bytes: Uint8Array): Uint8Array<ArrayBuffer> {
  return bytes as Uint8Array<ArrayBuffer>;
}
