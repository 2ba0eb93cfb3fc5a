/**
 * Automatic restore (`--auto-restore`): initializes a new cluster from a backup or a history. The
 * data is downloaded and loaded into the initial database before the node opens, so no client can
 * read or write in the meantime. After a crash the restore starts over.
 */
import { resolve } from "node:path";
import { IdentityError, parseIdentities } from "../../services/backup/encryption.ts";
import { UnknownOrderError } from "../../services/backup/newest_backup.ts";
import {
  defaultRestore,
  parseRestoreSettings,
  parseStorageUrl,
  type RestoreSettings,
} from "../../services/backup/settings.ts";
import {
  type BackupStorage,
  NoCredentialsError,
  NotFoundError,
  TransientStorageError,
} from "../../services/backup/storage.ts";
import { AssertionError } from "../../base/errors/assert.ts";
import { formatDuration } from "../../base/formats/duration.ts";
import { FatalError, isCode } from "../../base/errors/errors.ts";
import { databasesText } from "../../base/names/named_database.ts";
import { readingSettings } from "../../base/formats/settings_file.ts";
import type { SnapshotPoint } from "../../node/ports/log.ts";
import type { Clock } from "../../base/os/clock.ts";
import { DenoFileSystem } from "../../base/os/files/deno_file_system.ts";
import {
  type Divergence,
  divergenceText,
} from "../../data_directory/recovery/replayed_databases.ts";
import { type FillOptions, fillState } from "../../state_machine/startup/restore_state.ts";
import { isArchive } from "../../state_machine/jobs/cut/archive.ts";
import { onStartupThread } from "../../state_machine/startup/startup_thread.ts";
import {
  makeIncomingFolder,
  removeTransfers,
  removeUnused,
} from "../../state_machine/shared/files/state_folders.ts";
import type { Logger } from "../../base/telemetry/logger.ts";
import { storageFor } from "./backups.ts";
import { EXPVAR } from "../../base/telemetry/expvar.ts";
import { readSettingsSource } from "../../base/os/deno_settings_file.ts";
import { isDirectory } from "./history_location.ts";
import {
  IncompleteBackupError,
  openRestoreSource,
  type RestoreSource,
  type SourceOptions,
} from "./restore_source.ts";

/** The file name of the downloaded backup until it is fully loaded. */
const FETCHED_NAME = "backup.sqlite";

/** The delay before retrying a failed download. */
const RETRY_MS = 5_000;

/**
 * Attempts before `continue_on_failure` accepts an error that is not known to be transient, such as
 * a 403 or a proxy's 404.
 */
const ATTEMPTS_MAX = 3;

export interface RestoreOptions extends Omit<FillOptions, "from"> {
  readonly nodeId: string;
  readonly extensionPaths: readonly string[];
  readonly clock: Clock;
  readonly logger: Logger;
}

export interface Restored {
  /** The snapshot record that starts the log. */
  readonly snapshotPoint: SnapshotPoint;
  /** The cluster whose history was restored; undefined for a backup. */
  readonly predecessor: string | undefined;
}

/**
 * Fills the initial database of a new cluster.
 * @param path a settings file, a URL, or the directory of a history.
 * @returns undefined if the cluster is to start empty.
 * @throws {FatalError} (1) if the restore fails, unless the settings have `continue_on_failure`.
 */
export async function restoreBackup(
  path: string,
  { nodeId, clock, logger, ...target }: RestoreOptions,
): Promise<Restored | undefined> {
  const settings = await readingSettings(() => readRestoreSettings(path, logger));
  const identities = await readIdentities(settings.identityPath, logger);
  // Nothing else needs the disk yet, so no space is reserved.
  const tools = {
    nodeId,
    clock,
    logger,
    fileSystem: new DenoFileSystem(),
    assertFreeSpace: () => undefined,
  };
  const storage = await storageFor(settings.storage, tools);
  const { place } = storage;
  // A download left by a crash would take up the space that this one needs.
  removeTransfers(target.dataDirectory);
  const folder = makeIncomingFolder(target.dataDirectory);
  logger.warn("Restoring a backup; no requests are served until it is complete", { place });
  let isFound = false;
  const onFound = (): void => void (isFound = true);
  try {
    const here = await storageFor({ type: "file", folder, name: FETCHED_NAME }, tools);
    const source = { ...target, settings, identities, storage, folder, onFound, clock, logger };
    const { name, bytes, clusterId, lost = [], diverged = [], earlier } = await fetchBackup(
      source,
      here,
    );
    const missing = isArchive(here.place)
      ? await onStartupThread("prepareArchive", { path: here.place, earlier })
      : [];
    checkLoss([...new Set([...lost, ...missing])], diverged, source);
    const snapshotPoint = await fillState({ ...target, from: here.place, logger });
    EXPVAR.store.num_auto_restores += 1;
    logger.warn("Cluster initialized from a backup", { place, name, bytes });
    return { snapshotPoint, predecessor: clusterId };
  } catch (error) {
    if (!(error instanceof Error) || error instanceof AssertionError) throw error;
    const needsKey = error instanceof IdentityError;
    const reason = needsKey ? `${error.message}; check identity_file in ${path}` : error.message;
    EXPVAR.store.num_auto_restores_failed += 1;
    // These failures are always fatal: the data exists, and can still be restored.
    if (!settings.continuesOnFailure || needsKey || isFound || isCode(error, "disk_full")) {
      throw new FatalError(1, `Cannot restore ${place}: ${reason}`, { cause: error });
    }
    logger.error("Cannot restore the backup; starting the cluster without data", { place, reason });
    return undefined;
  } finally {
    await removeUnused(folder);
  }
}

/** @throws {Error} unless the settings accept a cluster without these databases, or with older data in them. */
function checkLoss(
  names: readonly string[],
  diverged: readonly Divergence[],
  { settings, onFound, logger }: Pick<SourceOptions, "settings" | "onFound" | "logger">,
): void {
  const reasons = diverged.map(divergenceText);
  if (names.length > 0) reasons.push(`it has no usable copy of ${databasesText(names)}`);
  if (reasons.length === 0) return;
  onFound();
  if (!settings.acceptsLoss) {
    const advice =
      'to restore the others, give -auto-restore a settings file with "accept_loss": true';
    throw new Error([...reasons, advice].join("; "));
  }
  for (const { name: database, trustedIndex: index } of diverged) {
    logger.error(
      "The replay of a database gives other results than the cluster had; its writes after this index are left out",
      { database, index },
    );
  }
  for (const database of names) {
    logger.error(
      "A database has no usable copy; it is left out, or restored as it was before its last load",
      { database },
    );
  }
}

async function readRestoreSettings(path: string, logger: Logger): Promise<RestoreSettings> {
  const flag = "-auto-restore";
  const bucket = parseStorageUrl(path, { flag, environment: Deno.env.toObject() });
  if (bucket !== undefined) return defaultRestore(bucket);
  if (await isDirectory(path)) {
    return defaultRestore({ type: "file", folder: resolve(path), name: "" });
  }
  return parseRestoreSettings(await readSettingsSource(path, flag, logger));
}

/** @throws {FatalError} (1) if the key file is unreadable or invalid. */
async function readIdentities(
  path: string | undefined,
  logger: Logger,
): Promise<readonly string[]> {
  if (path === undefined) return [];
  const { subject, content } = await readSettingsSource(path, "identity_file", logger);
  try {
    return parseIdentities(content);
  } catch (error) {
    if (!(error instanceof IdentityError)) throw error;
    throw new FatalError(1, `Cannot use ${subject}: ${error.message}`, { cause: error });
  }
}

/**
 * Downloads the backup into `here`. An unreachable storage is retried until the timeout: a node may
 * start before its network, which must not result in an empty cluster.
 * @returns also the size of the database file.
 */
async function fetchBackup(
  options: Omit<SourceOptions, "signal">,
  here: BackupStorage,
): Promise<Omit<RestoreSource, "database"> & { readonly bytes: number }> {
  const { settings, storage, clock, logger } = options;
  const signal = AbortSignal.timeout(settings.timeoutMs);
  let attemptsLeft = settings.continuesOnFailure ? ATTEMPTS_MAX : 1;
  for (let reason = "";;) {
    try {
      if (reason !== "") await clock.sleep(RETRY_MS, signal);
      const { database, ...source } = await openRestoreSource({ ...options, signal });
      const bytes = await here.save(database, { name: FETCHED_NAME, signal });
      EXPVAR.downloader.num_downloads_ok += 1;
      return { ...source, bytes };
    } catch (error) {
      EXPVAR.downloader.num_downloads_fail += 1;
      if (signal.aborted) throw timeoutError(settings, reason);
      if (!(error instanceof Error) || error instanceof AssertionError) throw error;
      if (error instanceof NotFoundError || isCode(error, "disk_full")) throw error;
      if (error instanceof IdentityError || error instanceof IncompleteBackupError) throw error;
      if (error instanceof UnknownOrderError) throw error;
      // A source of credentials that starts after the node must not result in an empty cluster.
      const isTransient = error instanceof TransientStorageError ||
        (error instanceof NoCredentialsError && settings.continuesOnFailure);
      if (!isTransient) attemptsLeft -= 1;
      if (attemptsLeft === 0) throw error;
      reason = error.message;
      logger.warn("Cannot download the backup; retrying", { place: storage.place, reason });
    }
  }
}

function timeoutError({ timeoutMs }: RestoreSettings, reason: string): Error {
  const text = `the download did not finish within ${
    formatDuration(timeoutMs)
  }, the timeout in the -auto-restore file`;
  return new Error(reason === "" ? text : `${text}: ${reason}`);
}
