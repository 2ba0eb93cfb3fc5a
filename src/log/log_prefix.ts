/**
 * What a damaged log holds before the damage, for a node that has nobody to take the rest from. Found by
 * reading the log as a start does, each time with all that follows the damage out of sight, until it is whole: behind
 * a segment that goes, the end of the one before it goes, too. Nothing is changed; the prefix can be copied.
 */
import { FatalError } from "../base/errors.ts";
import { type FileSystem, joinPath } from "../os/files/file_system.ts";
import { UntouchedFileSystem } from "../os/files/overlay_file_system.ts";
import { LogDamageError, type LogPlace } from "./damage.ts";
import { listSegments } from "./crash_recovery.ts";
import { SegmentedLog } from "./segmented_log.ts";

/** A damage, the end of the segment before it, and one more for what nobody thought of. */
const CUTS_MAX = 4;

interface Place {
  readonly fileSystem: FileSystem;
  readonly directory: string;
}

/** What is left of a log. */
export interface LogPrefix {
  /** The first damage; undefined when the log is whole. */
  readonly damage: LogDamageError | undefined;
  /** To be read and closed; undefined when not even the first segment's head is whole. */
  readonly log: SegmentedLog | undefined;
  /** Copies what is left, durably, into a directory that exists and holds no log. @throws {OperatingError} `disk_full`. */
  readonly copyTo: (directory: string) => Promise<void>;
}

/**
 * Reads the log in `directory`.
 * @throws {LogDamageError} when it is another node's, or no prefix of it is whole. @throws {FatalError}
 */
export async function readLogPrefix({ fileSystem, directory }: Place): Promise<LogPrefix> {
  const shown = new UntouchedFileSystem(fileSystem);
  const copyTo = (to: string): Promise<void> =>
    copySegments({ fileSystem: shown, directory }, { fileSystem, directory: to });
  let damage: LogDamageError | undefined;
  for (let cuts = 0;; cuts++) {
    const isThere = await shown.exists(directory) &&
      await SegmentedLog.exists({ fileSystem: shown, directory });
    if (!isThere) {
      // Somebody may have taken it for text that nobody needs.
      const place = { file: directory, offset: 0 };
      damage ??= new LogDamageError("missing", place, "no segment is there");
      return { damage, log: undefined, copyTo };
    }
    try {
      return { damage, log: await SegmentedLog.look({ fileSystem: shown, directory }), copyTo };
    } catch (error) {
      if (!(error instanceof LogDamageError) || error.kind === "foreign") throw error;
      if (cuts === CUTS_MAX) throw error;
      damage ??= error;
      await hideFrom(error.place, { fileSystem: shown, directory });
    }
  }
}

/** Everything from `place` on is as if it had never been written. */
async function hideFrom(
  { file, offset }: LogPlace,
  { fileSystem, directory }: Place,
): Promise<void> {
  const segments = await listSegments(fileSystem, directory);
  const at = segments.findIndex(({ name }) => name === file || joinPath(directory, name) === file);
  if (at < 0) throw new FatalError(65, `Cannot cut log ${directory}: ${file} is none of its files`);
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

async function copySegments(from: Place, to: Place): Promise<void> {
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
