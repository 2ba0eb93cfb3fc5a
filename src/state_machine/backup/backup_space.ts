/**
 * Whether a disk has room for a backup besides what log and database need to go on: a backup that fills it would
 * have writes refused.
 */
import { OperatingError } from "../../base/errors.ts";
import { spaceOf } from "../../os/files/deno_disk_space.ts";
import { BACKUP_LEAVES_BYTES, BACKUP_LEAVES_SHARE } from "../limits.ts";

/** @throws {OperatingError} `disk_full` */
export function assertBackupRoom(folder: string, neededBytes: number): void {
  if (neededBytes <= backupRoomBytes(folder)) return;
  const { freeBytes } = spaceOf(folder);
  throw new OperatingError(
    "disk_full",
    `Cannot make backup: it takes ${neededBytes} bytes for a while, and ${freeBytes} are free in ${folder}`,
  );
}

/** What it may take now; below 0 where there is less than must be left. */
export function backupRoomBytes(folder: string): number {
  const { freeBytes, totalBytes } = spaceOf(folder);
  // Some file systems do not say how large they are.
  if (totalBytes === 0) return Infinity;
  return freeBytes - Math.min(BACKUP_LEAVES_BYTES, totalBytes * BACKUP_LEAVES_SHARE);
}
