/**
 * SQLite's result codes and how Dust treats them (error classes, A3). Some are deterministic
 * results of a statement, the same on every replica; others are conditions local to this node.
 * The extended code decides: CORRUPT_VTAB is a misuse of FTS5, whereas CORRUPT is never a result.
 */
import { OperatingError } from "../base/errors/errors.ts";
import { type Library, readCString } from "./library.ts";

/** The result codes that Dust uses by name. sqlite.org/rescode.html lists the rest. */
export const ResultCode = {
  OK: 0,
  ERROR: 1,
  INTERNAL: 2,
  PERM: 3,
  ABORT: 4,
  BUSY: 5,
  LOCKED: 6,
  NOMEM: 7,
  READONLY: 8,
  INTERRUPT: 9,
  IOERR: 10,
  CORRUPT: 11,
  FULL: 13,
  CANTOPEN: 14,
  SCHEMA: 17,
  TOOBIG: 18,
  CONSTRAINT: 19,
  MISMATCH: 20,
  AUTH: 23,
  RANGE: 25,
  NOTADB: 26,
  ROW: 100,
  DONE: 101,
  CORRUPT_VTAB: 267,
  BUSY_SNAPSHOT: 517,
  CONSTRAINT_FOREIGNKEY: 787,
  /** A constraint failed under OR ROLLBACK. Added by build/patches/06-statement-rollback.patch. */
  CONSTRAINT_ROLLBACK: 25619,
  IOERR_SHORT_READ: 522,
  IOERR_WRITE: 778,
  IOERR_SHMSIZE: 4874,
  IOERR_DATA: 8202,
  IOERR_CORRUPTFS: 8458,
} as const;

/** SQLite's own message for both is "disk I/O error". */
const BAD_PAGE_MESSAGES: ReadonlyMap<number, string> = new Map([
  [ResultCode.IOERR_DATA, "a page does not match its checksum"],
  [ResultCode.IOERR_CORRUPTFS, "the disk cannot read a page"],
]);

/**
 * How to handle an error:
 *
 *   result       the statement's outcome, the same on every replica; record and return it
 *   busy         BUSY, LOCKED: another connection holds a lock; retry
 *   full         the disk is full: pause and retry; never a result
 *   interrupted  an interrupt was requested; the meaning depends on what requested it
 *   readonly     a write on a read-only connection: a user error on a reader, fatal on the writer
 *   fatal        IOERR, CORRUPT, NOMEM, ...: never a result, since replicas may differ in it
 */
export type ErrorClass = "result" | "busy" | "full" | "interrupted" | "readonly" | "fatal";

/** Classifies an extended result code. ROW, DONE and OK are not errors and count as fatal here. */
export function classifyError(extendedCode: number): ErrorClass {
  if (extendedCode === ResultCode.CORRUPT_VTAB) return "result";
  // The `-shm` file, which grows with the `-wal` file, could not be extended.
  if (extendedCode === ResultCode.IOERR_SHMSIZE) return "full";
  switch (extendedCode & 0xff) {
    case ResultCode.ERROR:
    case ResultCode.CONSTRAINT:
    case ResultCode.MISMATCH:
    case ResultCode.TOOBIG:
    case ResultCode.RANGE:
    case ResultCode.AUTH:
      return "result";
    case ResultCode.BUSY:
    case ResultCode.LOCKED:
      return "busy";
    case ResultCode.FULL:
      return "full";
    case ResultCode.INTERRUPT:
      return "interrupted";
    case ResultCode.READONLY:
      return "readonly";
    default:
      return "fatal";
  }
}

/** An error reported by SQLite. The message is SQLite's own, which rqlite clients expect. */
export class SqliteError extends OperatingError {
  override readonly name = "SqliteError";
  /** For example 2067, SQLITE_CONSTRAINT_UNIQUE. */
  readonly extendedCode: number;
  /** Byte offset of the offending token in the SQL, or -1 if unknown. */
  readonly offset: number;

  constructor(extendedCode: number, message: string, offset = -1) {
    super("internal", BAD_PAGE_MESSAGES.get(extendedCode) ?? message);
    this.extendedCode = extendedCode;
    this.offset = offset;
  }

  /** For a call that leaves no message on its connection. */
  static ofCode({ symbols }: Library, code: number): SqliteError {
    return new SqliteError(code, readCString(symbols.sqlite3_errstr(code)) ?? "");
  }

  get class(): ErrorClass {
    return classifyError(this.extendedCode);
  }

  /** Whether a page has failed its checksum (S7) or the disk. Unlike CORRUPT, no bug in a statement can cause that. */
  get isBadPage(): boolean {
    return BAD_PAGE_MESSAGES.has(this.extendedCode);
  }

  /** Whether the file is corrupt or not a database. */
  get isCorruption(): boolean {
    if (this.isBadPage) return true;
    const code = this.extendedCode & 0xff;
    return this.class === "fatal" && (code === ResultCode.CORRUPT || code === ResultCode.NOTADB);
  }

  /** Whether a bug in SQLite or an extension can explain it, because it names no lack of the machine. */
  get mayBeBug(): boolean {
    const code = this.extendedCode & 0xff;
    return (this.class === "fatal" || this.class === "readonly") &&
      code !== ResultCode.IOERR && code !== ResultCode.NOMEM && code !== ResultCode.CANTOPEN;
  }

  /** Whether the file cannot be read, because of corruption or an I/O error. */
  get isUnreadable(): boolean {
    const code = this.extendedCode & 0xff;
    return code === ResultCode.CORRUPT || code === ResultCode.NOTADB || code === ResultCode.IOERR;
  }
}

/**
 * One of Dust's SQL functions, authorizers or progress handlers threw (callback errors, Q8).
 * SQLite's result cannot be trusted: roll back and stop. `cause` is the original exception.
 */
export class CallbackError extends Error {
  override readonly name = "CallbackError";
}

/** Thrown by one of Dust's SQL functions to fail the statement with SQLITE_ERROR and a message. */
export class SqlFunctionError extends Error {
  override readonly name = "SqlFunctionError";
}

/** The result of `work`; undefined if its SQL is at fault. A failure of this node is thrown. */
export function unlessSqlFails<Result>(work: () => Result): Result | undefined {
  let result: Result | undefined;
  sqlFailureOf(() => result = work());
  return result;
}

/** The error of the SQL that `work` runs; undefined if it succeeds. A failure of this node is thrown. */
export function sqlFailureOf(work: () => unknown): SqliteError | undefined {
  try {
    work();
    return undefined;
  } catch (error) {
    if (error instanceof SqliteError && error.class === "result") return error;
    throw error;
  }
}
