/**
 * SQLite's default VFS with a replaced clock (replicated clock, Q9). On a connection opened with
 * it, every request for the time returns the time that was set: `'now'` in any spelling and
 * CURRENT_TIMESTAMP, including in defaults, triggers, views and checks.
 *
 * The VFS struct is allocated by SQLite, which keeps pointers to it. The two callbacks belong to
 * the thread that created the VFS, so only that thread's connections may use it.
 */
import { assert } from "../../base/errors/assert.ts";
import { type Callback, newCallback } from "../../base/os/deno_workarounds/deno_callbacks.ts";
import type { Connection } from "../connection.ts";
import { ResultCode } from "../errors.ts";
import { allocate, cString, type Library } from "../library.ts";

// struct sqlite3_vfs, version 3, on a 64-bit machine.
const VFS_SIZE_BYTES = 168;
const AT_VERSION = 0;
const AT_NEXT = 16;
const AT_NAME = 24;
const AT_CURRENT_TIME = 120;
const AT_CURRENT_TIME_INT64 = 136;

/** Enough for a name with the 20 digits of an address. */
const OWN_NAME_BYTES = 32;

const LITTLE_ENDIAN = true;
const TIME_SIZE_BYTES = 8;
const DAY_MS = 86_400_000;
/** 1970-01-01 as a Julian day number in milliseconds, SQLite's unit. */
const UNIX_EPOCH_JULIAN_MS = 210_866_760_000_000;
/** 9999-12-31 23:59:59.999, the end of SQLite's calendar. */
const UNIX_MS_MAX = 253_402_300_799_999;

const CURRENT_TIME = { parameters: ["pointer", "pointer"], result: "i32" } as const;

export class ClockVfs implements Disposable {
  /** For `OpenOptions.vfs`. */
  readonly name: string;
  readonly #library: Library;
  /** Null once unregistered. */
  #pointer: Deno.PointerValue;
  readonly #callbacks: readonly Callback[];
  /** The time in both of SQLite's forms: Julian milliseconds as int64, Julian days as double. */
  readonly #int64 = allocate(TIME_SIZE_BYTES);
  readonly #double = allocate(TIME_SIZE_BYTES);
  readonly #int64View = new DataView(this.#int64.buffer);
  readonly #doubleView = new DataView(this.#double.buffer);
  readonly #nowMs: (() => number) | undefined;
  #unixMs: number | undefined;
  #usedMs: number | undefined;
  #connection: Connection | undefined;

  /**
   * Registers the VFS under `name`, which must be unique within the process, or else under its address.
   * @throws {AssertionError} if the name is taken or the default VFS has an unknown layout.
   */
  constructor(library: Library, name: string | undefined, { nowMs }: {
    /** Is asked for the time whenever SQLite needs it, instead of `setTimeMs`. */
    readonly nowMs?: (() => number) | undefined;
  } = {}) {
    this.#nowMs = nowMs;
    this.#library = library;
    const { symbols } = library;
    assert(
      name === undefined || symbols.sqlite3_vfs_find(Deno.UnsafePointer.of(cString(name))) === null,
      "ClockVfs: name taken",
    );
    const nameSizeBytes = name === undefined ? OWN_NAME_BYTES : cString(name).length;
    this.#pointer = symbols.sqlite3_malloc64(BigInt(VFS_SIZE_BYTES + nameSizeBytes));
    assert(this.#pointer !== null, "ClockVfs: no memory");
    this.name = name ?? `dust-${Deno.UnsafePointer.value(this.#pointer)}`;
    const nameBytes = cString(this.name);
    const integer = newCallback(
      CURRENT_TIME,
      (_vfs, out) => this.#write(out, this.#int64),
    );
    const double = newCallback(
      CURRENT_TIME,
      (_vfs, out) => this.#write(out, this.#double),
    );
    this.#callbacks = [integer, double];
    const bytes = allocate(VFS_SIZE_BYTES + nameBytes.length);
    symbols.memcpy_out(bytes, symbols.sqlite3_vfs_find(null), VFS_SIZE_BYTES);
    bytes.set(nameBytes, VFS_SIZE_BYTES);
    const view = new DataView(bytes.buffer);
    assert(
      view.getInt32(AT_VERSION, LITTLE_ENDIAN) === 3,
      "ClockVfs: unknown layout of the default VFS",
    );
    const setPointer = (at: number, address: bigint): void =>
      view.setBigUint64(at, address, LITTLE_ENDIAN);
    setPointer(AT_NEXT, 0n);
    setPointer(AT_NAME, Deno.UnsafePointer.value(this.#pointer) + BigInt(VFS_SIZE_BYTES));
    setPointer(AT_CURRENT_TIME, Deno.UnsafePointer.value(double.pointer));
    setPointer(AT_CURRENT_TIME_INT64, Deno.UnsafePointer.value(integer.pointer));
    symbols.memcpy_in(this.#pointer, bytes, bytes.length);
    const code = symbols.sqlite3_vfs_register(this.#pointer, 0);
    assert(code === ResultCode.OK, "ClockVfs: cannot register");
  }

  /**
   * Sets the time that statements see from their next run on.
   * @param unixMs Whole milliseconds since 1970, from 0 to the end of the year 9999.
   * @throws {RangeError} for any other value, which SQLite would turn into NULL.
   */
  setTimeMs(unixMs: number): void {
    if (!Number.isInteger(unixMs) || unixMs < 0 || unixMs > UNIX_MS_MAX) {
      throw new RangeError(`Cannot set the clock to ${unixMs} ms`);
    }
    if (unixMs === this.#unixMs) return;
    const julianMs = unixMs + UNIX_EPOCH_JULIAN_MS;
    this.#int64View.setBigInt64(0, BigInt(julianMs), LITTLE_ENDIAN);
    this.#doubleView.setFloat64(0, julianMs / DAY_MS, LITTLE_ENDIAN);
    this.#unixMs = unixMs;
  }

  /** The time that SQLite has got since the last call; undefined if it has not asked. */
  takeUsedMs(): number | undefined {
    const usedMs = this.#usedMs;
    this.#usedMs = undefined;
    return usedMs;
  }

  /** Makes `connection` rethrow exceptions from the clock's callbacks (callback errors, Q8). */
  reportTo(connection: Connection): void {
    this.#connection = connection;
  }

  /** Call it after all connections that use the VFS are closed. Idempotent. */
  unregister(): void {
    if (this.#pointer === null) return;
    const { symbols } = this.#library;
    symbols.sqlite3_vfs_unregister(this.#pointer);
    symbols.sqlite3_free(this.#pointer);
    this.#pointer = null;
    for (const callback of this.#callbacks) callback.close();
  }

  [Symbol.dispose](): void {
    this.unregister();
  }

  #write(target: Deno.PointerValue, time: Uint8Array<ArrayBuffer>): number {
    try {
      if (this.#nowMs !== undefined) this.setTimeMs(this.#nowMs());
      this.#usedMs = this.#unixMs;
      assert(this.#usedMs !== undefined, "ClockVfs: the time was asked for before it was set");
      this.#library.symbols.memcpy_in(target, time, TIME_SIZE_BYTES);
      return ResultCode.OK;
    } catch (error) {
      this.#connection?.reportCallbackFailure(error);
      return ResultCode.ERROR;
    }
  }
}
