/**
 * Free-space checks for backups. A backup must leave enough space for the log and the database: if
 * it filled the disk, writes would be refused.
 */
import { OperatingError } from "../../../base/errors/errors.ts";
import { spaceOf } from "../../../base/os/files/deno_disk_space.ts";
import { BACKUP_RESERVE_BYTES, BACKUP_RESERVE_SHARE } from "../limits.ts";

/** @throws {OperatingError} `disk_full` */
export function assertBackupSpace(folder: string, neededBytes: number): void {
  if (neededBytes <= availableBackupBytes(folder)) return;
  const { freeBytes, totalBytes } = spaceOf(folder);
  throw new OperatingError(
    "disk_full",
    `Cannot make backup: it needs ${neededBytes} bytes of temporary space and must leave ` +
      `${
        reserveBytes(totalBytes)
      } bytes for writes, but only ${freeBytes} bytes are free in ${folder}`,
  );
}

/** Bytes that a backup may use now; negative if free space is already below the reserve. */
export function availableBackupBytes(folder: string): number {
  const { freeBytes, totalBytes } = spaceOf(folder);
  // Some file systems do not report their size.
  if (totalBytes === 0) return Infinity;
  return freeBytes - reserveBytes(totalBytes);
}

function reserveBytes(totalBytes: number): number {
  return Math.min(BACKUP_RESERVE_BYTES, Math.ceil(totalBytes * BACKUP_RESERVE_SHARE));
}
