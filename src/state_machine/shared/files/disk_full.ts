/**
 * Classification of out-of-space errors.
 */
import { isOutOfSpace, OperatingError } from "../../../base/errors/errors.ts";
import { SqliteError } from "../../../sqlite/errors.ts";

/** Recognizes disk-full errors from SQLite, from the operating system and from Dust itself. */
export function isDiskFull(error: unknown): boolean {
  if (error instanceof SqliteError) return error.class === "full";
  if (error instanceof OperatingError) return error.code === "disk_full";
  return isOutOfSpace(error);
}
