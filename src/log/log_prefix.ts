/**
 * Finds the valid prefix of a damaged log, for a node that has no peer to restore it from. Recovery
 * runs repeatedly on an overlay that hides everything from the damage on, until it succeeds. Hiding
 * a segment also requires hiding the seal at the end of the previous one. The files on disk are not
 * changed; the prefix can be copied to another directory.
 */
import { FatalError } from "../base/errors/errors.ts";
import { type FileSystem, joinPath } from "../base/os/files/file_system.ts";
import { OverlayFileSystem } from "../base/os/files/overlay_file_system.ts";
import { LogDamageError, type LogPosition } from "./damage.ts";
import { listSegments } from "./crash_recovery.ts";
import { SegmentedLog } from "./segmented_log.ts";

/** Enough cuts for the damage and the end of the previous segment, with a margin. */
const CUTS_MAX = 4;

interface LogDirectory {
  readonly fileSystem: FileSystem;
  readonly directory: string;
}

/** The valid prefix of a log. */
export interface LogPrefix {
  /** The first damage found; undefined if the log is intact. */
  readonly damage: LogDamageError | undefined;
  /** Read-only; the caller closes it. Undefined if even the first segment's head is invalid. */
  readonly log: SegmentedLog | undefined;
  /**
   * Durably copies the prefix into an existing directory that holds no log.
   * @throws {OperatingError} `disk_full`.
   */
  readonly copyTo: (directory: string) => Promise<void>;
}

/**
 * Reads the log in `directory`.
 * @throws {LogDamageError} if the log is another node's or has no valid prefix.
 * @throws {FatalError}
 */
export async function readLogPrefix({ fileSystem, directory }: LogDirectory): Promise<LogPrefix> {
  const overlay = new OverlayFileSystem(fileSystem);
  const copyTo = (to: string): Promise<void> =>
    copySegments({ fileSystem: overlay, directory }, { fileSystem, directory: to });
  let damage: LogDamageError | undefined;
  for (let cuts = 0;; cuts++) {
    const hasSegments = await overlay.exists(directory) &&
      await SegmentedLog.exists({ fileSystem: overlay, directory });
    if (!hasSegments) {
      // An operator may have deleted `log/`, mistaking it for disposable text logs.
      const place = { file: directory, offset: 0 };
      damage ??= new LogDamageError("missing", place, "no segment files found");
      return { damage, log: undefined, copyTo };
    }
    try {
      return {
        damage,
        log: await SegmentedLog.openReadOnly({ fileSystem: overlay, directory }),
        copyTo,
      };
    } catch (error) {
      if (!(error instanceof LogDamageError) || error.kind === "foreign") throw error;
      if (cuts === CUTS_MAX) throw error;
      damage ??= error;
      await hideFrom(error.place, { fileSystem: overlay, directory });
    }
  }
}

/** Erases everything from the given position on, as if it had never been written. */
async function hideFrom(
  { file, offset }: LogPosition,
  { fileSystem, directory }: LogDirectory,
): Promise<void> {
  const segments = await listSegments(fileSystem, directory);
  const at = segments.findIndex(({ name }) => name === file || joinPath(directory, name) === file);
  if (at < 0) throw new FatalError(65, `Cannot truncate log ${directory}: no segment ${file}`);
  for (const { name } of segments.slice(offset === 0 ? at : at + 1)) {
    await fileSystem.remove(joinPath(directory, name));
  }
  if (offset === 0) return;
  const opened = fileSystem.openSync(joinPath(directory, segments[at]?.name ?? ""), "write");
  try {
    await opened.write(new Uint8Array(Math.max(0, opened.sizeSync() - offset)), offset);
  } finally {
    opened.close();
  }
}

async function copySegments(from: LogDirectory, to: LogDirectory): Promise<void> {
  for (const { name } of await listSegments(from.fileSystem, from.directory)) {
    const source = from.fileSystem.openSync(joinPath(from.directory, name), "read");
    const target = to.fileSystem.createSync(joinPath(to.directory, name));
    try {
      const bytes = new Uint8Array(source.sizeSync());
      await source.read(bytes, 0);
      await target.write(bytes, 0);
      await target.sync();
    } finally {
      source.close();
      target.close();
    }
  }
  await to.fileSystem.syncDirectory(to.directory);
}
