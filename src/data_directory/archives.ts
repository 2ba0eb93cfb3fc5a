/**
 * Bounds the `removed-TIME/` archives of a node that is removed and rejoins again and again. An archive is
 * deleted only if the running node has all its committed data: it is of the same cluster, and the
 * node has applied its commit index. The newest archive always stays.
 */
import { FatalError } from "../base/errors.ts";
import { isSameIdentity } from "../command/member_table.ts";
import { SegmentedLog } from "../log/segmented_log.ts";
import { type FileSystem, joinPath } from "../os/files/file_system.ts";
import { OverlayFileSystem } from "../os/files/overlay_file_system.ts";
import type { Logger } from "../telemetry/logger.ts";

const ARCHIVE = /^removed-\d+$/;

/** An archive gets this name first, so that a crash never leaves half of one under its own name. */
const DELETING = "removed-deleting";

export interface PruneOptions {
  readonly fileSystem: FileSystem;
  /** The data directory. The caller holds its lock. */
  readonly path: string;
  readonly logger: Logger;
  readonly clusterId: Uint8Array;
  readonly appliedIndex: number;
}

/** Deletes the older archives whose data the running node has. */
export async function pruneArchives(options: PruneOptions): Promise<void> {
  const { fileSystem, path, logger } = options;
  const deleting = joinPath(path, DELETING);
  if (await fileSystem.exists(deleting)) await Deno.remove(deleting, { recursive: true });
  const names = (await Array.fromAsync(Deno.readDir(path))).map(({ name }) => name);
  for (const name of names.filter((each) => ARCHIVE.test(each)).sort().slice(0, -1)) {
    const archive = joinPath(path, name);
    if (!(await isSuperseded(archive, options))) continue;
    await fileSystem.rename(archive, deleting);
    await fileSystem.syncDirectory(path);
    await Deno.remove(deleting, { recursive: true });
    logger.info("Deleted archived data that the cluster also has", { archive });
  }
}

async function isSuperseded(archive: string, options: PruneOptions): Promise<boolean> {
  const fileSystem = new OverlayFileSystem(options.fileSystem);
  const directory = joinPath(archive, "log");
  if (!(await fileSystem.exists(directory))) return false;
  try {
    const log = await SegmentedLog.openReadOnly({ fileSystem, directory });
    const isCovered = isSameIdentity(log.identity.clusterId, options.clusterId) &&
      log.hardState.commit <= options.appliedIndex;
    await log.close();
    return isCovered;
  } catch (error) {
    if (!(error instanceof FatalError)) throw error;
    options.logger.warn("Keeping archived data whose log cannot be read", { archive, error });
    return false;
  }
}
