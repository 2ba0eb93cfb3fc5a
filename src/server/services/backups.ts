/**
 * Automatic backups of this process: from the flag's file to what makes them.
 */
import { AutoBackup } from "../../backup/auto_backup.ts";
import { FolderStorage, type FolderTools } from "../../backup/folder_storage.ts";
import { parseBackupSettings, type StorageSettings } from "../../backup/settings.ts";
import type { BackupStorage } from "../../backup/storage.ts";
import type { Config } from "../../config/config.ts";
import type { Clock } from "../../os/clock.ts";
import { DenoFileSystem } from "../../os/files/deno_file_system.ts";
import { assertBackupRoom } from "../../state_machine/backup/backup_space.ts";
import type { Logger } from "../../telemetry/logger.ts";
import { readSettings } from "../../os/deno_settings_file.ts";

/** As the file at `path` says. @throws {FatalError} (1) when it cannot be used. */
export async function openAutoBackup(
  path: string,
  { nodeId, dataDirectory, ...tools }: Pick<Config, "nodeId" | "dataDirectory"> & {
    readonly clock: Clock;
    readonly logger: Logger;
  },
): Promise<AutoBackup> {
  const text = await readSettings(path, "-auto-backup");
  const settings = parseBackupSettings(text, Deno.env.toObject());
  // The folder may be on the disk that log and database need to go on.
  const assertRoom = (sizeBytes: number): void => assertBackupRoom(dataDirectory, sizeBytes);
  const storage = await storageFor(settings.storage, { nodeId, assertRoom, clock: tools.clock });
  return new AutoBackup({ ...tools, settings, storage });
}

/** Opens nothing yet. */
export async function storageFor(
  settings: StorageSettings,
  tools: Pick<FolderTools, "nodeId" | "assertRoom"> & { readonly clock: Clock },
): Promise<BackupStorage> {
  if (settings.type === "file") {
    return new FolderStorage(settings, { ...tools, fileSystem: new DenoFileSystem() });
  }
  // Loaded only where backups go to S3.
  const { S3Storage } = await import("../../backup/s3_storage.ts");
  return new S3Storage(settings, tools.clock);
}
