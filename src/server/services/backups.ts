/**
 * Builds the automatic backup service from the `-auto-backup` file.
 */
import { AutoBackup } from "../../services/backup/auto_backup.ts";
import { assertRecipients } from "../../services/backup/encryption.ts";
import { FolderStorage, type FolderStorageOptions } from "../../services/backup/folder_storage.ts";
import { parseBackupSettings, type StorageSettings } from "../../services/backup/settings.ts";
import type { BackupStorage } from "../../services/backup/storage.ts";
import { runInBackground } from "../../base/async/background.ts";
import { FatalError } from "../../base/errors/errors.ts";
import { schemeOf } from "../../base/formats/url_scheme.ts";
import type { Config } from "../../config/config.ts";
import type { Clock } from "../../base/os/clock.ts";
import { DenoEntropy } from "../../base/os/deno_entropy.ts";
import { isUnwritable } from "../../base/os/files/deno_folder_access.ts";
import { DenoMount } from "../../base/os/files/deno_mount.ts";
import { assertBackupSpace } from "../../state_machine/shared/files/backup_space.ts";
import type { Logger } from "../../base/telemetry/logger.ts";
import { readSettingsSource } from "../../base/os/deno_settings_file.ts";
import { crash } from "../process/crash.ts";

const UNWRITABLE = "Cannot write to a folder, so nothing is stored there while this node leads; " +
  "check its owner, and under systemd add it to ReadWritePaths= with: systemctl edit dust";

/** @throws {FatalError} (1) if the file at `path` is unreadable or invalid. */
export async function openAutoBackup(
  path: string,
  { nodeId, dataDirectory, clock, logger }: Pick<Config, "nodeId" | "dataDirectory"> & {
    readonly clock: Clock;
    readonly logger: Logger;
  },
): Promise<AutoBackup> {
  if (schemeOf(path) !== undefined) {
    throw new FatalError(
      1,
      "Cannot use the URL of -auto-backup: it takes a settings file, with the bucket and an interval",
    );
  }
  const source = await readSettingsSource(path, "-auto-backup", logger);
  const settings = parseBackupSettings(source);
  await checkRecipients(settings.recipients, source.subject);
  checkFolder(settings.storage, logger);
  // The backup directory may be on the disk whose free space the log and the database need.
  const assertFreeSpace = (sizeBytes: number): void => assertBackupSpace(dataDirectory, sizeBytes);
  const storage = await storageFor(settings.storage, {
    nodeId,
    assertFreeSpace,
    fileSystem: new DenoMount(),
    clock,
    logger,
  });
  return new AutoBackup({ clock, logger, settings, storage });
}

/** Logs an error if a folder is not writable. A follower would otherwise find out only when it leads. */
export function checkFolder(storage: StorageSettings, logger: Logger): void {
  if (storage.type !== "file") return;
  const check = async (): Promise<void> => {
    if (await isUnwritable(storage.folder)) logger.error(UNWRITABLE, { folder: storage.folder });
  };
  runInBackground(check(), crash);
}

/** @throws {FatalError} (1) that names the settings file `subject`, and the invalid recipient. */
export async function checkRecipients(
  recipients: readonly string[],
  subject: string,
): Promise<void> {
  try {
    await assertRecipients(recipients);
  } catch (error) {
    if (!(error instanceof Error)) throw error;
    throw new FatalError(1, `Cannot use ${subject}: ${error.message}`, { cause: error });
  }
}

/**
 * Creates the storage client without opening any connection.
 * @throws {FatalError} (1) if the key file for GCS is unreadable or invalid.
 */
export async function storageFor(
  settings: StorageSettings,
  tools: FolderStorageOptions & {
    readonly clock: Clock;
    readonly logger: Logger;
  },
): Promise<BackupStorage> {
  if (settings.type === "file") return new FolderStorage(settings, tools);
  if (settings.type === "gcs") {
    // Imported lazily: only GCS backups need them.
    const { parseServiceAccount } = await import("../../services/backup/gcs_credentials.ts");
    const { GcsStorage } = await import("../../services/backup/gcs_storage.ts");
    const { credentialsPath: path } = settings;
    const variable = "GOOGLE_APPLICATION_CREDENTIALS";
    const owner = path === Deno.env.get(variable) ? variable : "sub.credentials_path";
    const account = path === undefined
      ? undefined
      : parseServiceAccount(await readSettingsSource(path, owner, tools.logger));
    return new GcsStorage(settings, { ...tools, account, entropy: new DenoEntropy() });
  }
  // Imported lazily: only S3 backups need it.
  const { openS3Storage } = await import("./s3_access.ts");
  return await openS3Storage(settings, tools);
}
