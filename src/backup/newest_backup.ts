/** Chooses the backup that `--auto-restore` reads. */
import { backupName, type RestoreSettings } from "./settings.ts";
import {
  AccessDeniedError,
  type BackupStorage,
  NotFoundError,
  TransientStorageError,
} from "./storage.ts";
import { timeOfName } from "./timestamped_name.ts";

export interface OpenedBackup {
  readonly name: string;
  readonly content: ReadableStream<Uint8Array>;
}

/**
 * Opens the backup with the configured name. If there is none and the settings have `timestamp`,
 * opens the newest one with a timestamp before that name.
 * @throws {Error} as `BackupStorage.read` does.
 */
export async function openBackup(
  storage: Pick<BackupStorage, "read" | "list">,
  settings: Pick<RestoreSettings, "storage" | "timestamp">,
  signal: AbortSignal,
): Promise<OpenedBackup> {
  const name = backupName(settings.storage);
  if (name === "" && !settings.timestamp) throw new NotFoundError("the settings name no backup");
  try {
    if (name !== "") return { name, content: await storage.read({ name, signal }) };
  } catch (error) {
    if (!settings.timestamp) throw error;
    if (error instanceof AccessDeniedError) {
      const hint = "finding the newest backup needs permission to read and to list";
      throw new AccessDeniedError(`${error.message} (${hint})`, { cause: error });
    }
    if (!(error instanceof NotFoundError)) throw error;
  }
  // Timestamps have a fixed width, so the names sort by time.
  const newest = (await storage.list({ signal }))
    .filter((each) => timeOfName(each, name) !== undefined).sort().at(-1);
  if (newest === undefined) throw new NotFoundError("no such backup, with or without a timestamp");
  try {
    return { name: newest, content: await storage.read({ name: newest, signal }) };
  } catch (error) {
    if (!(error instanceof NotFoundError)) throw error;
    // Older backups may remain, so this must not count as "there is no backup".
    throw new TransientStorageError(`${newest} is listed, but does not exist`, { cause: error });
  }
}
