/**
 * SQL functions written in JavaScript. One call costs about 0.4 microseconds.
 *
 * An exception never propagates through SQLite (callback errors, Q8). An `SqlFunctionError` becomes
 * the statement's error, as if SQLite had raised it. Any other exception is a bug in Dust: the
 * connection stores it, and the call that ran the statement rethrows it.
 * src/state_machine/ decides which functions Dust replaces.
 */
import { assert } from "../../base/errors/assert.ts";
import { messageOf } from "../../base/errors/errors.ts";
import { newCallback } from "../../base/os/deno_workarounds/deno_callbacks.ts";
import type { Connection } from "../connection.ts";
import { SqlFunctionError } from "../errors.ts";
import { allocate, cString, type Library, type Symbols, TRANSIENT } from "../library.ts";
import { type BindValue, fromInt64, toInt64, ValueType } from "../values.ts";
import { SharedCallback } from "./shared_callback.ts";

const UTF8 = 0x1;
const DETERMINISTIC = 0x800;
const INNOCUOUS = 0x0020_0000;

const POINTER_SIZE_BYTES = 8;
/** SQLite's limit on function arguments, raised from 127 in 3.48. */
const ARGUMENT_COUNT_MAX = 1000;
const LITTLE_ENDIAN = true;
const EMPTY = allocate(1);

const SCALAR = { parameters: ["pointer", "i32", "pointer"], result: "void" } as const;

export interface FunctionOptions {
  readonly name: string;
  /** Number of arguments, or -1 for any. Replaces the built-in with the same name and count. */
  readonly argumentCount: number;
  /** Equal arguments give equal results, at least within a statement, so SQLite may reuse one. */
  readonly deterministic?: boolean;
  /** Allowed in DEFAULT, CHECK, triggers and views of an untrusted schema (innocuous flag, Q4). */
  readonly innocuous?: boolean;
}

/**
 * Computes the result. The arguments are valid during the call only.
 * @throws {SqlFunctionError} to fail the statement with that message.
 */
export type ScalarFunction = (args: FunctionArguments) => BindValue;

/** A function's user data has its connection's number, and below that its own place there. */
const FUNCTIONS_MAX = 1024;

/** The handler of a connection is the list of its functions. */
const callbacks = new WeakMap<Library, SharedCallback<ScalarFunction[]>>();
const numbers = new WeakMap<Connection, number>();
const names = new Map<string, Uint8Array<ArrayBuffer>>();

/** The arguments of one call. Each read is a call into SQLite; check the type first. */
export class FunctionArguments {
  readonly #library: Library;
  readonly #symbols: Symbols;
  readonly #addresses = allocate(ARGUMENT_COUNT_MAX * POINTER_SIZE_BYTES);
  readonly #view = new DataView(this.#addresses.buffer);
  /** Number of arguments; 0 outside a call. */
  count = 0;

  constructor(library: Library) {
    this.#library = library;
    this.#symbols = library.symbols;
  }

  /** Called by the function's callback before the implementation runs. */
  begin(count: number, values: Deno.PointerValue): void {
    assert(count <= ARGUMENT_COUNT_MAX, "FunctionArguments: more than SQLite allows");
    if (count > 0) this.#symbols.memcpy_out(this.#addresses, values, count * POINTER_SIZE_BYTES);
    this.count = count;
  }

  /** One of `ValueType`. Call it before reading the argument: a read may convert the value. */
  type(index: number): number {
    return this.#symbols.sqlite3_value_type(this.#pointer(index));
  }

  /** An INTEGER, exact; other types as SQLite converts them. */
  integer(index: number): number | bigint {
    return fromInt64(this.#symbols.sqlite3_value_int64(this.#pointer(index)));
  }

  /** A REAL or INTEGER as double; other types as SQLite converts them. */
  real(index: number): number {
    return this.#symbols.sqlite3_value_double(this.#pointer(index));
  }

  /** A TEXT; other types as SQLite converts them. Invalid UTF-8 becomes U+FFFD. */
  text(index: number): string {
    const pointer = this.#pointer(index);
    const source = this.#symbols.sqlite3_value_text(pointer);
    const sizeBytes = this.#symbols.sqlite3_value_bytes(pointer);
    if (source === null || sizeBytes === 0) return "";
    const scratch = this.#library.scratch;
    this.#symbols.memcpy_out(scratch.reserve(sizeBytes), source, sizeBytes);
    return scratch.decode(sizeBytes);
  }

  /** A copy of the bytes of a TEXT or BLOB. */
  bytes(index: number): Uint8Array<ArrayBuffer> {
    const pointer = this.#pointer(index);
    const source = this.type(index) === ValueType.TEXT
      ? this.#symbols.sqlite3_value_text(pointer)
      : this.#symbols.sqlite3_value_blob(pointer);
    const bytes = allocate(this.#symbols.sqlite3_value_bytes(pointer));
    if (bytes.length > 0) this.#symbols.memcpy_out(bytes, source, bytes.length);
    return bytes;
  }

  /** Size in bytes of a TEXT or BLOB; other types as the text they convert to. */
  size(index: number): number {
    return this.#symbols.sqlite3_value_bytes(this.#pointer(index));
  }

  #pointer(index: number): Deno.PointerValue {
    assert(index >= 0 && index < this.count, "FunctionArguments: no such argument");
    const address = this.#view.getBigUint64(index * POINTER_SIZE_BYTES, LITTLE_ENDIAN);
    return Deno.UnsafePointer.create(address);
  }
}

/**
 * Registers or replaces a function until the connection closes. A function is identified by name
 * and argument count, so built-ins with another count remain (fault S4).
 * @throws {SqliteError} BUSY while a statement runs.
 */
export function createFunction(
  connection: Connection,
  options: FunctionOptions,
  implementation: ScalarFunction,
): void {
  const { library } = connection;
  const shared = callbacks.getOrInsertComputed(library, newSharedCallback);
  const number = numbers.getOrInsertComputed(connection, () => shared.add(connection, []));
  const place = shared.at(number).handler.push(implementation) - 1;
  assert(place < FUNCTIONS_MAX, "createFunction: too many functions");
  connection.check(library.symbols.sqlite3_create_function_v2(
    connection.pointer,
    names.getOrInsertComputed(options.name, cString),
    options.argumentCount,
    flagsOf(options),
    number * FUNCTIONS_MAX + place,
    shared.pointer,
    null,
    null,
    null,
  ));
}

function newSharedCallback(library: Library): SharedCallback<ScalarFunction[]> {
  // A function may run SQL that calls another.
  const unused: FunctionArguments[] = [];
  const shared: SharedCallback<ScalarFunction[]> = new SharedCallback(() =>
    newCallback(SCALAR, (context, count, values) => {
      const data = library.symbols.sqlite3_user_data(context);
      const { connection, handler } = shared.at(Math.floor(data / FUNCTIONS_MAX));
      const args = unused.pop() ?? new FunctionArguments(library);
      try {
        args.begin(count, values);
        setResult(library, context, (handler[data % FUNCTIONS_MAX] as ScalarFunction)(args));
      } catch (error) {
        if (!(error instanceof SqlFunctionError)) connection.reportCallbackFailure(error);
        setError(library, context, error);
      } finally {
        args.count = 0;
        unused.push(args);
      }
    })
  );
  return shared;
}

function flagsOf(options: FunctionOptions): number {
  return UTF8 | (options.deterministic === true ? DETERMINISTIC : 0) |
    (options.innocuous === true ? INNOCUOUS : 0);
}

function setResult(
  library: Library,
  context: Deno.PointerValue,
  value: BindValue,
): void {
  const s = library.symbols;
  if (value === null) return s.sqlite3_result_null(context);
  if (typeof value === "bigint") return s.sqlite3_result_int64(context, toInt64(value));
  if (typeof value === "number") {
    if ((value | 0) === value) return s.sqlite3_result_int(context, value);
    return s.sqlite3_result_int64(context, toInt64(value));
  }
  if (typeof value === "string") {
    const sizeBytes = library.scratch.encode(value);
    return s.sqlite3_result_text(context, library.scratch.bytes, sizeBytes, TRANSIENT);
  }
  if (value instanceof Uint8Array) {
    const source = value.length === 0 ? EMPTY : value as Uint8Array<ArrayBuffer>;
    return s.sqlite3_result_blob(context, source, value.length, TRANSIENT);
  }
  s.sqlite3_result_double(context, value.value);
}

function setError(library: Library, context: Deno.PointerValue, error: unknown): void {
  const message = messageOf(error);
  const sizeBytes = library.scratch.encode(message);
  library.symbols.sqlite3_result_error(context, library.scratch.bytes, sizeBytes);
}
