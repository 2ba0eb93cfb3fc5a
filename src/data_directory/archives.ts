/**
 * Bounds the `removed-TIME/` archives of a node that is removed and rejoins again and again. An archive is
 * deleted only if the running node has all its committed data: it is of the same cluster, and the
 * node has applied its commit index. The archive with the newest log always stays: the
 * time in a name may come from a wrong clock.
 */
import { FatalError } from "../base/errors/errors.ts";
import { isSameIdentity } from "../command/member_table.ts";
import { SegmentedLog } from "../log/segmented_log.ts";
import { type FileSystem, joinPath } from "../base/os/files/file_system.ts";
import { OverlayFileSystem } from "../base/os/files/overlay_file_system.ts";
import type { Logger } from "../base/telemetry/logger.ts";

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
  const archives = names.filter((each) => ARCHIVE.test(each)).sort();
  const own: { readonly archive: string; readonly commit: number }[] = [];
  for (const name of archives.length > 1 ? archives : []) {
    const archive = joinPath(path, name);
    const commit = await commitIndexOf(archive, options);
    if (commit !== undefined) own.push({ archive, commit });
  }
  for (const { archive, commit } of own.sort((a, b) => a.commit - b.commit).slice(0, -1)) {
    if (commit > options.appliedIndex) continue;
    await fileSystem.rename(archive, deleting);
    await fileSystem.syncDirectory(path);
    await Deno.remove(deleting, { recursive: true });
    logger.info("Deleted archived data that the cluster also has", { archive });
  }
}

/** @returns undefined unless the archive has a readable log of this cluster. */
async function commitIndexOf(archive: string, options: PruneOptions): Promise<number | undefined> {
  const fileSystem = new OverlayFileSystem(options.fileSystem);
  const directory = joinPath(archive, "log");
  if (!(await fileSystem.exists(directory))) return undefined;
  try {
    const log = await SegmentedLog.openReadOnly({ fileSystem, directory });
    const isOwn = isSameIdentity(log.identity.clusterId, options.clusterId);
    const { commit } = log.hardState;
    await log.close();
    return isOwn ? commit : undefined;
  } catch (error) {
    if (!(error instanceof FatalError)) throw error;
    options.logger.warn("Keeping archived data whose log cannot be read", { archive, error });
    return undefined;
  }
}
