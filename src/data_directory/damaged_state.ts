/**
 * What a start does about damaged files. With other voters, the node starts in quarantine (V2), or without
 * a named database (V3), and gets a copy. The log's own damage is in src/log.
 */
import { readFileSync } from "node:fs";
import { FatalError, isDiskFailure } from "../base/errors/errors.ts";
import { NEW_DIRECTORY_ADVICE } from "../base/names/named_database.ts";
import { NO_MEMBERS } from "../command/member_table.ts";
import type { SegmentedLog } from "../log/segmented_log.ts";
import type { HealthFile } from "../node/upkeep/integrity/health_file.ts";
import { fileBytes } from "../base/os/files/deno_disk_space.ts";
import { fileExists, namesIn, removeFile } from "../base/os/files/deno_plain_file.ts";
import { type FileSystem, joinPath } from "../base/os/files/file_system.ts";
import { setAside } from "../state_machine/catalog/absent_files.ts";
import { databasesFolder } from "../state_machine/shared/files/catalog_paths.ts";
import { DamagedFile, openChecked } from "../state_machine/shared/files/file_damage.ts";
import { POISON_FILE_NAME } from "../state_machine/main/writes/poison_file.ts";
import { hasLostFrames, LOST_FRAMES } from "../state_machine/jobs/copy/lost_frames.ts";
import { MAIN_THREAD_BYTES_MAX, type OpenOptions } from "../state_machine/startup/open_state.ts";
import { onStartupThread } from "../state_machine/startup/startup_thread.ts";
import { generationPath } from "../state_machine/shared/files/state_folders.ts";
import { FileWriter } from "../state_machine/writer/file_writer.ts";
import type { Logger } from "../base/telemetry/logger.ts";
import { membersByLog } from "./members_in_log.ts";
import { rewriteWal } from "./wal_rewrite.ts";

/** A start without these is as safe as one after a reboot, or of a cluster without a past. */
const DISPENSABLE_FILES = ["state/progress", "state/age", "ANCESTRY"];

const REMOVING = "Removing a file that the disk cannot read";

interface Start {
  readonly path: string;
  readonly fileSystem: FileSystem;
  readonly logger: Logger;
  readonly log: SegmentedLog;
  readonly health: HealthFile;
  /** False for a quorum recovery, which must find the node's own data. */
  readonly mayUsePlaceholder: boolean;
}

/** Durably sets quarantine (V2): the node serves no reads until it is re-seeded. */
export async function quarantine(health: HealthFile): Promise<void> {
  await health.save({ ...health.record, quarantine: { index: 0, verdictIndex: 0 } });
}

/** Needs no database. */
export async function hasOtherVoters(log: SegmentedLog): Promise<boolean> {
  const { identity: { nodeId }, snapshotPoint: { configuration, index: appliedIndex } } = log;
  const identity = { configuration, members: NO_MEMBERS };
  const { voters } = await membersByLog(log, { identity, appliedIndex });
  return voters.flat().some((id) => id !== nodeId);
}

export function removeUnreadableFiles({ path, logger }: Pick<Start, "path" | "logger">): void {
  for (const file of DISPENSABLE_FILES.map((name) => joinPath(path, name)).filter(isUnreadable)) {
    logger.warn(REMOVING, { path: file });
    removeFile(file);
  }
}

function isUnreadable(path: string): boolean {
  try {
    if (fileExists(path)) readFileSync(path);
    return false;
  } catch (error) {
    if (!isDiskFailure(error)) throw error;
    return true;
  }
}

/** The node has promised not to run the entries in that file (A4b), so it must not trust its own results. */
async function checkPoisonFile({ path, log, health, logger }: Start): Promise<void> {
  const file = joinPath(path, `state/${POISON_FILE_NAME}`);
  if (!isUnreadable(file)) return;
  if (await hasOtherVoters(log)) await quarantine(health);
  logger.warn(REMOVING, { path: file });
  removeFile(file);
}

export function damageHandlers(
  start: Start,
): Pick<OpenOptions, "prepareFiles" | "checkState" | "onDamaged"> {
  const { log, health, logger, mayUsePlaceholder } = start;
  return {
    prepareFiles: () => checkPoisonFile(start).then(() => checkWals(start)),
    checkState: ({ library, path, index }) => {
      if (index < log.firstIndex - 1) {
        throw new DamagedFile(
          path,
          `the database at entry ${index} does not match this log, which begins at ${log.firstIndex}`,
        );
      }
      if (health.record.quarantine?.index !== 0) return;
      // The damage that has ended the last process may be in what every writer reads first.
      const idle = { nowMs: (): number => 0, sleepMs: (): void => {} };
      openChecked(path, () => {
        using writer = new FileWriter({ library, path, synchronous: "normal", ...idle });
        writer.sync();
      });
    },
    onDamaged: async (error) => {
      if (!(await hasOtherVoters(log))) {
        throw new FatalError(65, `${error.message}. ${NEW_DIRECTORY_ADVICE}`, {
          cause: error.cause,
        });
      }
      if (!mayUsePlaceholder) throw error;
      logger.error("Cannot open the database; it will be copied from another member", { error });
      await quarantine(health);
      return log.snapshotPoint;
    },
  };
}

async function checkWals({ path: dataDirectory, fileSystem, log, logger }: Start): Promise<void> {
  const folder = databasesFolder(dataDirectory);
  for (const name of fileExists(folder) ? namesIn(folder) : []) {
    const path = joinPath(folder, name.replace(/-wal$/, ""));
    if (!name.endsWith(".sqlite-wal") || !fileExists(path) || !(await isWalCut(path))) continue;
    logger.error("Setting a damaged database aside", { path, damage: LOST_FRAMES });
    setAside(path);
  }
  const path = generationPath({ dataDirectory, generation: log.snapshotPoint.generation });
  if (await isWalCut(path)) throw new DamagedFile(path, LOST_FRAMES);
  await rewriteWal(fileSystem, path).catch((error) => {
    const isBadRead = isDiskFailure(error) && error.message.startsWith("Cannot read");
    throw isBadRead ? new DamagedFile(path, error.message) : error;
  });
}

function isWalCut(path: string): Promise<boolean> | boolean {
  return fileBytes(`${path}-wal`) > MAIN_THREAD_BYTES_MAX
    ? onStartupThread("hasLostFrames", path)
    : hasLostFrames(path);
}
