/**
 * Records which rows a connection changes (build/change_capture.c) and decodes the record. Only one
 * connection per thread can capture at a time.
 */
import { FatalError } from "../../base/errors/errors.ts";
import type { Connection } from "../connection.ts";
import { allocate, type Symbols } from "../library.ts";
import { ValueType } from "../values.ts";

const LITTLE_ENDIAN = true;
const UTF8 = new TextDecoder("utf-8", { ignoreBOM: true });

/** SQLite's codes, which are the first byte of a change. */
const OPERATIONS: ReadonlyMap<number, RowChange["operation"]> = new Map([
  [9, "DELETE"],
  [18, "INSERT"],
  [23, "UPDATE"],
]);

/** A captured value. Text and blobs are views into the bytes passed to `readChanges`. */
export type ChangedValue =
  | { readonly type: "null" }
  | { readonly type: "integer"; readonly value: bigint }
  | { readonly type: "real"; readonly value: number }
  | { readonly type: "text" | "blob"; readonly bytes: Uint8Array };

/** One row that was inserted, updated or deleted. */
export interface RowChange {
  readonly operation: "INSERT" | "UPDATE" | "DELETE";
  readonly table: string;
  /** Both undefined in a table WITHOUT ROWID; equal unless an UPDATE has changed it. */
  readonly oldRowid: bigint | undefined;
  readonly newRowid: bigint | undefined;
  readonly columns: readonly ChangedColumn[];
}

/** A column of a changed row. Virtual generated columns are omitted. */
export interface ChangedColumn {
  readonly name: string;
  /** Undefined for an INSERT. */
  readonly before: ChangedValue | undefined;
  /** Undefined for a DELETE. */
  readonly after: ChangedValue | undefined;
}

export class ChangeCapture {
  readonly #connection: Connection;
  readonly #sizeBytesMax: number;
  #isOn = false;

  constructor(connection: Connection, options: { readonly sizeBytesMax: number }) {
    this.#connection = connection;
    this.#sizeBytesMax = options.sizeBytesMax;
  }

  get isOn(): boolean {
    return this.#isOn;
  }

  /**
   * Turns capture on or off. Statements prepared earlier must be recompiled, because some delete
   * all rows at once without calling the hook.
   * @throws {FatalError} if the library does not support capture.
   */
  set(options: { readonly isOn: boolean }): void {
    if (options.isOn === this.#isOn) return;
    const capture = this.#symbols.dust_changes_capture;
    if (capture === null) {
      throw new FatalError(1, "Cannot capture changes: this requires Dust's own build of SQLite");
    }
    capture(this.#connection.pointer, options.isOn ? 1 : 0);
    this.#isOn = options.isOn;
  }

  /** Discards the changes recorded so far. */
  begin(): void {
    this.#symbols.dust_changes_begin?.(this.#sizeBytesMax);
  }

  /**
   * The changes since `begin` that were not rolled back, encoded for `readChanges`.
   * Undefined if they exceeded `sizeBytesMax`.
   */
  take(): Uint8Array<ArrayBuffer> | undefined {
    const sizeBytes = this.#symbols.dust_changes_size?.() ?? 0;
    if (sizeBytes < 0) return undefined;
    const bytes = allocate(sizeBytes);
    if (sizeBytes > 0) this.#symbols.dust_changes_read?.(bytes);
    return bytes;
  }

  get #symbols(): Symbols {
    return this.#connection.library.symbols;
  }
}

/** Decodes the changes in `bytes`, in order. */
export function* readChanges(bytes: Uint8Array): Generator<RowChange, void, void> {
  const source = new ChangeBytes(bytes);
  while (!source.isAtEnd) yield source.change();
}

/** A sequential reader for the layout described in build/change_capture.c. */
class ChangeBytes {
  readonly #bytes: Uint8Array;
  readonly #view: DataView;
  #at = 0;

  constructor(bytes: Uint8Array) {
    this.#bytes = bytes;
    this.#view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
  }

  get isAtEnd(): boolean {
    return this.#at >= this.#bytes.length;
  }

  change(): RowChange {
    const operation = OPERATIONS.get(this.#byte());
    if (operation === undefined) throw corruptionError();
    const hasRowid = this.#byte() === 1;
    const table = UTF8.decode(this.#range());
    const [oldRowid, newRowid] = [this.#int64(), this.#int64()];
    const count = this.#uint32();
    const columns: ChangedColumn[] = [];
    while (columns.length < count) {
      columns.push({
        name: UTF8.decode(this.#range()),
        before: operation === "INSERT" ? undefined : this.#value(),
        after: operation === "DELETE" ? undefined : this.#value(),
      });
    }
    return {
      operation,
      table,
      oldRowid: hasRowid ? oldRowid : undefined,
      newRowid: hasRowid ? newRowid : undefined,
      columns,
    };
  }

  #value(): ChangedValue {
    const type = this.#byte();
    switch (type) {
      case ValueType.INTEGER:
        return { type: "integer", value: this.#int64() };
      case ValueType.REAL:
        return { type: "real", value: this.#view.getFloat64(this.#advance(8), LITTLE_ENDIAN) };
      case ValueType.TEXT:
        return { type: "text", bytes: this.#range() };
      case ValueType.BLOB:
        return { type: "blob", bytes: this.#range() };
      case ValueType.NULL:
        return { type: "null" };
      default:
        throw corruptionError();
    }
  }

  #byte(): number {
    return this.#view.getUint8(this.#advance(1));
  }

  #uint32(): number {
    return this.#view.getUint32(this.#advance(4), LITTLE_ENDIAN);
  }

  #int64(): bigint {
    return this.#view.getBigInt64(this.#advance(8), LITTLE_ENDIAN);
  }

  #range(): Uint8Array {
    const sizeBytes = this.#uint32();
    const from = this.#advance(sizeBytes);
    return this.#bytes.subarray(from, from + sizeBytes);
  }

  #advance(sizeBytes: number): number {
    const at = this.#at;
    this.#at += sizeBytes;
    if (this.#at > this.#bytes.length) throw corruptionError();
    return at;
  }
}

function corruptionError(): FatalError {
  return new FatalError(65, "Cannot read the stored change events: they are corrupt");
}
