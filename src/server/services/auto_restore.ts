/**
 * Automatic restore (`--auto-restore`): a new cluster begins with the data of a backup. That is fetched and put into the
 * first state before the node is open: until then nobody reads or writes here, and after a crash it begins anew.
 */
import { backupName, parseRestoreSettings, type RestoreSettings } from "../../backup/settings.ts";
import { type BackupStorage, NotFoundError, UnansweredError } from "../../backup/storage.ts";
import { databaseIn } from "../../backup/unpacking.ts";
import { AssertionError } from "../../base/assert.ts";
import { formatDuration } from "../../base/duration.ts";
import { FatalError, isCode } from "../../base/errors.ts";
import type { LogMarker } from "../../node/ports.ts";
import type { Clock } from "../../os/clock.ts";
import { type FillOptions, fillState } from "../../state_machine/backup/restore_state.ts";
import {
  makeIncoming,
  removeTransfers,
  removeUnused,
} from "../../state_machine/storage/state_folders.ts";
import type { Logger } from "../../telemetry/logger.ts";
import { storageFor } from "./backups.ts";
import { readSettings } from "../../os/deno_settings_file.ts";

/** What the backup is called until the state has all of it. */
const FETCHED_NAME = "backup.sqlite";

/** Pause until a storage is asked again that did not answer. */
const RETRY_MS = 5_000;

/** Attempts before `continue_on_failure` accepts an error that is not known to be transient, such as 403 or a proxy's 404. */
const ATTEMPTS_MAX = 3;

/** What a restore needs. */
export interface RestoreOptions extends Omit<FillOptions, "from"> {
  readonly nodeId: string;
  readonly clock: Clock;
  readonly logger: Logger;
}

/**
 * Fills the first state of a new cluster, as the flag's file at `path` says.
 * @returns the marker to begin the log with; undefined when the cluster is to begin without data.
 * @throws {FatalError} (1) with what is wrong, unless the file says that it may begin so.
 */
export async function restoreBackup(
  path: string,
  { nodeId, clock, logger, ...target }: RestoreOptions,
): Promise<LogMarker | undefined> {
  const text = await readSettings(path, "-auto-restore");
  const settings = parseRestoreSettings(text, Deno.env.toObject());
  // Nothing else here needs the disk yet.
  const tools = { nodeId, clock, assertRoom: () => undefined };
  const storage = await storageFor(settings.storage, tools);
  const { place } = storage;
  // A backup that was whole when a crash came would take the room of this one.
  removeTransfers(target.dataDirectory);
  const folder = makeIncoming(target.dataDirectory);
  logger.warn("Restores a backup, and serves nobody until it has all of it", { place });
  try {
    const here = await storageFor({ type: "file", folder, name: FETCHED_NAME }, tools);
    const bytes = await fetchBackup({ settings, storage, here }, { clock, logger });
    const marker = await fillState({ ...target, from: here.place });
    logger.warn("The cluster begins with the data of a backup", { place, bytes });
    return marker;
  } catch (error) {
    if (!(error instanceof Error) || error instanceof AssertionError) throw error;
    const reason = error.message;
    // With a larger disk all of it could be had.
    if (!settings.continuesOnFailure || isCode(error, "disk_full")) {
      throw new FatalError(1, `Cannot restore ${place}: ${reason}`, { cause: error });
    }
    logger.error("Cannot restore a backup: the cluster begins without data", { place, reason });
    return undefined;
  } finally {
    await removeUnused(folder);
  }
}

/**
 * Asks until the timeout where the storage does not answer: a node may start before its network does, and a cluster would
 * begin without data for that. @returns the size of the database file, which is `here` then.
 */
async function fetchBackup({ settings, storage, here }: {
  readonly settings: RestoreSettings;
  readonly storage: BackupStorage;
  readonly here: BackupStorage;
}, { clock, logger }: Pick<RestoreOptions, "clock" | "logger">): Promise<number> {
  const signal = AbortSignal.timeout(settings.timeoutMs);
  let attemptsLeft = settings.continuesOnFailure ? ATTEMPTS_MAX : 1;
  for (let reason = "";;) {
    try {
      if (reason !== "") await clock.sleep(RETRY_MS, signal);
      const content = await storage.read({ name: backupName(settings.storage), signal });
      return await here.save(databaseIn(content), { name: FETCHED_NAME, signal });
    } catch (error) {
      if (signal.aborted) throw lateError(settings, reason);
      if (!(error instanceof Error) || error instanceof AssertionError) throw error;
      if (error instanceof NotFoundError || isCode(error, "disk_full")) throw error;
      if (!(error instanceof UnansweredError)) attemptsLeft -= 1;
      if (attemptsLeft === 0) throw error;
      reason = error.message;
      logger.warn("Cannot fetch the backup, and tries again", { place: storage.place, reason });
    }
  }
}

function lateError({ timeoutMs }: RestoreSettings, reason: string): Error {
  const text = `it has not come within ${
    formatDuration(timeoutMs)
  }, the timeout of -auto-restore's file`;
  return new Error(reason === "" ? text : `${text}: ${reason}`);
}
