/**
 * Takes down which rows a connection changes (build/change_source.ts), and reads what was taken down. One connection of a
 * thread at a time.
 */
import { FatalError } from "../../base/errors.ts";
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

/** A value; text and blobs are views of the bytes that were read. */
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

/** A column of it, but for computed ones that are not stored. */
export interface ChangedColumn {
  readonly name: string;
  /** Undefined where there was no row before. */
  readonly before: ChangedValue | undefined;
  /** Undefined where there is none any more. */
  readonly after: ChangedValue | undefined;
}

/** See the file's header. */
export class ChangeCapture {
  readonly #connection: Connection;
  readonly #sizeBytesMax: number;
  #isOn = false;

  constructor(connection: Connection, options: { readonly sizeBytesMax: number }) {
    this.#connection = connection;
    this.#sizeBytesMax = options.sizeBytesMax;
  }

  /** Whether changes are taken down. */
  get isOn(): boolean {
    return this.#isOn;
  }

  /**
   * Begins or ends it. Statements that were compiled before are to be compiled again: some delete all rows at once.
   * @throws {FatalError} where the library cannot do it.
   */
  set(options: { readonly isOn: boolean }): void {
    if (options.isOn === this.#isOn) return;
    const capture = this.#symbols.dust_changes_capture;
    if (capture === null) {
      throw new FatalError(1, "Cannot capture changes: that needs Dust's own build of SQLite");
    }
    capture(this.#connection.pointer, options.isOn ? 1 : 0);
    this.#isOn = options.isOn;
  }

  /** Forgets what was taken down. */
  begin(): void {
    this.#symbols.dust_changes_begin?.(this.#sizeBytesMax);
  }

  /** What was taken down since `begin` and not rolled back, for `readChanges`; undefined when it was too much. */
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

/** The changes in `bytes`, in their order. */
export function* readChanges(bytes: Uint8Array): Generator<RowChange, void, void> {
  const source = new ChangeBytes(bytes);
  while (!source.isAtEnd) yield source.change();
}

/** Reads the layout of build/change_source.ts from left to right. */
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
    if (operation === undefined) throw damaged();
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
        return { type: "real", value: this.#view.getFloat64(this.#pass(8), LITTLE_ENDIAN) };
      case ValueType.TEXT:
        return { type: "text", bytes: this.#range() };
      case ValueType.BLOB:
        return { type: "blob", bytes: this.#range() };
      case ValueType.NULL:
        return { type: "null" };
      default:
        throw damaged();
    }
  }

  #byte(): number {
    return this.#view.getUint8(this.#pass(1));
  }

  #uint32(): number {
    return this.#view.getUint32(this.#pass(4), LITTLE_ENDIAN);
  }

  #int64(): bigint {
    return this.#view.getBigInt64(this.#pass(8), LITTLE_ENDIAN);
  }

  #range(): Uint8Array {
    const sizeBytes = this.#uint32();
    const from = this.#pass(sizeBytes);
    return this.#bytes.subarray(from, from + sizeBytes);
  }

  #pass(sizeBytes: number): number {
    const at = this.#at;
    this.#at += sizeBytes;
    if (this.#at > this.#bytes.length) throw damaged();
    return at;
  }
}

function damaged(): FatalError {
  return new FatalError(65, "Cannot read the changes that were kept: they are damaged");
}
