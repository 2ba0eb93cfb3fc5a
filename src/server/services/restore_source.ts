/** Opens what `--auto-restore` locates: a backup, or else a history. */
import { decrypt } from "../../services/backup/encryption.ts";
import { openBackup, UnknownOrderError } from "../../services/backup/newest_backup.ts";
import { backupName, type RestoreSettings } from "../../services/backup/settings.ts";
import {
  AccessDeniedError,
  type BackupStorage,
  NotFoundError,
} from "../../services/backup/storage.ts";
import { timeOfName } from "../../services/backup/timestamped_name.ts";
import { extractDatabase } from "../../services/backup/unpacking.ts";
import { momentText } from "../../services/history/moment.ts";
import { planRestore } from "../../services/history/restore_plan.ts";
import { incompleteReason } from "../../base/os/files/deno_journals.ts";
import { joinPath } from "../../base/os/files/file_system.ts";
import { EXPVAR } from "../../base/telemetry/expvar.ts";
import {
  type HistoryReplayOptions,
  replayHistory,
  replayTrusted,
} from "../../data_directory/recovery/history_replay.ts";
import type { Divergence } from "../../data_directory/recovery/replayed_databases.ts";
import type { EarlierFile } from "../../state_machine/jobs/copy/restored_archive.ts";
import { isDirectory, type ListedHistory, listHistory } from "./history_location.ts";

/** The backup has a journal beside it. No retry can help. */
export class IncompleteBackupError extends Error {}

export interface SourceOptions
  extends Pick<HistoryReplayOptions, "sqliteLibrary" | "extensionPaths" | "clock" | "logger"> {
  readonly settings: RestoreSettings;
  readonly storage: BackupStorage;
  readonly identities: readonly string[];
  /** A directory for a replay, which the caller deletes. */
  readonly folder: string;
  readonly signal: AbortSignal;
  /** Called once data is known to exist, so that a failure must not start an empty cluster. */
  readonly onFound: () => void;
}

export interface RestoreSource {
  /** For the log. */
  readonly name: string;
  readonly database: ReadableStream<Uint8Array>;
  /** The cluster whose history it is; undefined for a backup. */
  readonly clusterId: string | undefined;
  /** @see RestoredState.lost */
  readonly lost?: readonly string[];
  readonly diverged?: readonly Divergence[];
  /** With `accept_loss`, the files that replace those of the diverged databases. */
  readonly earlier?: readonly EarlierFile[];
}

/** @throws {Error} as `BackupStorage.read` and `replayHistory` do. */
export async function openRestoreSource(options: SourceOptions): Promise<RestoreSource> {
  const { settings, storage } = options;
  const isFolder = backupName(settings.storage) === "" ||
    (settings.storage.type === "file" && await isDirectory(storage.place));
  if (isFolder && !settings.timestamp) {
    return await replayLatest(await listHistory(settings.storage, options), options);
  }
  try {
    return await readBackup(options);
  } catch (missing) {
    if (missing instanceof UnknownOrderError) options.onFound();
    if (!(missing instanceof NotFoundError)) throw missing;
    const history = await listHistory(settings.storage, options).catch((error) => {
      // Keys that are meant for a backup need not be allowed to list.
      throw error instanceof NotFoundError || error instanceof AccessDeniedError ? missing : error;
    });
    return await replayLatest(history, options);
  }
}

async function readBackup(options: SourceOptions): Promise<RestoreSource> {
  const { settings, storage, identities, signal, clock, logger } = options;
  const { name, content } = await openBackup(storage, settings, { signal, nowMs: clock.wallMs() });
  const reason = settings.storage.type === "file" &&
    incompleteReason(joinPath(settings.storage.folder, name));
  if (reason) {
    options.onFound();
    await content.cancel();
    throw new IncompleteBackupError(reason);
  }
  // Logged before the download, so that the log of a failed restore also names the backup.
  if (name !== backupName(settings.storage)) {
    logger.warn("Restoring the newest timestamped backup", { name });
  } else if (settings.timestamp && timeOfName(name, name.replace(/^\d+_/, "")) === undefined) {
    logger.warn("Restoring the backup without a timestamp; timestamped ones may be newer", {
      name,
    });
  }
  const counted = content.pipeThrough(
    new TransformStream<Uint8Array, Uint8Array>({
      transform: (chunk, controller) => {
        EXPVAR.downloader.download_bytes += chunk.length;
        controller.enqueue(chunk);
      },
    }),
  );
  return {
    name,
    database: extractDatabase(await decrypt(counted, identities)),
    clusterId: undefined,
  };
}

async function replayLatest(
  { store, histories }: ListedHistory,
  options: SourceOptions,
): Promise<RestoreSource> {
  const { settings: { cluster }, sqliteLibrary, extensionPaths, folder, clock, logger } = options;
  options.onFound();
  const plan = planRestore(histories, { target: { kind: "latest" }, cluster });
  const { clusterId, name } = plan.base;
  logger.warn("Replaying a history", { base: name, segments: plan.segments.length });
  const replay = { store, plan, sqliteLibrary, extensionPaths, folder, clock, logger };
  const { content, index, timeMs, isChecked, lost, diverged } = await replayHistory(replay);
  logger.warn("Replayed the history", { index, time: momentText(timeMs), checked: isChecked });
  const earlier: EarlierFile[] = [];
  if (options.settings.acceptsLoss) {
    for (const each of diverged) earlier.push(await replayTrusted(replay, each));
  }
  return { name, database: content, clusterId, lost, diverged, earlier };
}
