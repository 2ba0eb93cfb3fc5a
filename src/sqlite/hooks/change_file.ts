/** Writes the rows that a connection changes to a file (build/change_file.c). A thread can have one open. */
import { FatalError, isOutOfSpaceErrno } from "../../base/errors/errors.ts";
import type { Connection } from "../connection.ts";
import { allocate, cString, type Symbols } from "../library.ts";

/** The first three are SQLite's codes. */
export const RECORD_KIND = {
  delete: 9,
  insert: 18,
  update: 23,
  /** A row just before its table is dropped, before it loses a column, and before VACUUM renumbers it. */
  drop: 1,
  dropColumn: 2,
  renumber: 3,
  /** These are notes, which have a text and no row. */
  start: 4,
  write: 5,
  statement: 6,
  schema: 7,
  /** Follows `statement`, with the JSON of the columns that the statement assigns. */
  assigned: 8,
} as const;

export interface ChangeFileOptions {
  /** Records are appended to it. */
  readonly path: string;
  /** If false, rows can only be counted. */
  readonly hasValues: boolean;
}

const CODE = allocate(4);
const CODE_VIEW = new Int32Array(CODE.buffer);

export class ChangeFile {
  readonly #connection: Connection;
  readonly #path: string;

  /** The file is closed with the connection. @throws {FatalError} */
  constructor(connection: Connection, { path, hasValues }: ChangeFileOptions) {
    this.#connection = connection;
    this.#path = path;
    const [open, { pointer }] = [this.#symbols.dust_change_file_open, connection];
    if (open === null) {
      throw new FatalError(1, "Cannot record changes: this requires Dust's own build of SQLite");
    }
    this.#check(open(pointer, cString(path), hasValues ? 1 : 0));
    connection.onClose(() => this.#symbols.dust_change_file_close?.(pointer));
  }

  /** @returns the size of the file before the note. */
  note(kind: number, text: string): number {
    return this.#symbols.dust_change_file_note?.(kind, cString(text)) ?? 0;
  }

  /** Adds a record for each row of `select`. @throws {SqliteError} */
  scan(kind: number, table: string, select: string): void {
    this.#symbols.dust_change_file_scan?.(kind, cString(table), cString(select), CODE);
    this.#connection.check(CODE_VIEW[0] ?? 0);
  }

  /** Discards the uncommitted records after `sizeBytes`. The rollback of a savepoint does this itself. */
  truncate(sizeBytes: number): void {
    this.#symbols.dust_change_file_truncate?.(this.#connection.pointer, sizeBytes);
  }

  /** Makes all records readable. @throws {FatalError} */
  commit(): void {
    this.#check(this.#symbols.dust_change_file_commit?.(this.#connection.pointer) ?? 0);
  }

  #check(errno: number): void {
    if (errno === 0) return;
    const cause = isOutOfSpaceErrno(errno) ? "the disk is full" : `OS error ${errno}`;
    throw new FatalError(74, `Cannot write ${this.#path}: ${cause}`);
  }

  get #symbols(): Symbols {
    return this.#connection.library.symbols;
  }
}
