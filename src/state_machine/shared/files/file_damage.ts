/** Tells the damage of one database's file (healing, V3) from the failures of a statement or a node. */
import { FatalError, messageOf } from "../../../base/errors/errors.ts";
import { fileExists } from "../../../base/os/files/deno_plain_file.ts";
import { ResultCode, SqliteError } from "../../../sqlite/errors.ts";
import type { DatabaseFile } from "./catalog_paths.ts";

/** A finding about a database, as plain data. */
export interface FileDamage extends DatabaseFile {
  readonly cause: string;
  /** Whether a client's request has met it, and not a check. */
  readonly hasFailedRequest?: boolean;
}

export const MISSING_FILE = "the file is missing";
export const TRUNCATED_FILE = "the file or its WAL was truncated, replaced or deleted while in use";

/** A file is corrupt or missing, or does not belong to the log (D9). It is fatal unless it is caught. */
export class DamagedFile extends FatalError {
  readonly path: string;
  readonly finding: string;

  constructor(path: string, finding: string) {
    super(65, `Cannot use ${path}: ${finding}`, { isStateDamaged: true });
    this.path = path;
    this.finding = finding;
  }
}

/** Returns what is wrong with the file, or undefined if the error has another cause. */
export function damageIn(error: unknown): string | undefined {
  if (error instanceof DamagedFile) return error.finding;
  if (error instanceof FatalError) {
    return damageIn(error.cause) ?? (error.isStateDamaged ? error.message : undefined);
  }
  if (!(error instanceof SqliteError)) return undefined;
  if (error.extendedCode === ResultCode.IOERR_SHORT_READ) return TRUNCATED_FILE;
  return error.isCorruption ? error.message : undefined;
}

/** Like `damageIn`, but only for a page that has failed its checksum (S7) or the disk. */
export function badPageIn(error: unknown): string | undefined {
  if (error instanceof FatalError) return badPageIn(error.cause);
  return error instanceof SqliteError && error.isBadPage ? error.message : undefined;
}

/** Like `damageIn`. @throws the error if it has another cause. */
export function requireDamage(error: unknown): string {
  const cause = damageIn(error);
  if (cause === undefined) throw error;
  return cause;
}

/** `open` may read only the system tables, so an error in its SQL is damage too. @throws {DamagedFile} */
export function openChecked<Opened>(path: string, open: () => Opened): Opened {
  try {
    return open();
  } catch (error) {
    if (!fileExists(path)) throw new DamagedFile(path, MISSING_FILE);
    const isDamage = error instanceof SqliteError
      ? damageIn(error) !== undefined || error.class === "result"
      : error instanceof FatalError && error.exitStatus === 65;
    throw isDamage ? new DamagedFile(path, damageIn(error) ?? messageOf(error)) : error;
  }
}

export function staleFileText(index: number, lastIndex: number): string {
  return `its last entry is ${index}, and should be ${lastIndex}`;
}
