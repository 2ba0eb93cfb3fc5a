/**
 * Repairs a torn tail, the only repair made to the log. The remains of the last, unsynced frames
 * are saved in `NAME.broken` and then zeroed, so that they cannot be mistaken for part of later
 * frames. Only crash_recovery.ts calls this, after it has classified the tail as torn. This module
 * also makes the intact part of the tail durable.
 * Idempotent: a crash during the repair leaves a tail that is classified and repaired the same way.
 */
import { FatalError, OperatingError } from "../base/errors/errors.ts";
import { type File, type FileSystem, joinPath } from "../base/os/files/file_system.ts";
import { ByteView } from "./format/byte_view.ts";
import { TEMPORARY_SUFFIX } from "./segment_preparer.ts";

/** Appended to a segment's name for the copy made before a repair. */
export const BROKEN_SUFFIX = ".broken";

/** The byte range to clear, and its file. */
export interface TornTail {
  readonly fileSystem: FileSystem;
  readonly directory: string;
  /** The segment's name. */
  readonly name: string;
  /** The end of the last valid frame. */
  readonly from: number;
  /** End of the last byte that is not zero. */
  readonly to: number;
}

/**
 * Which steps had enough disk space. The repair goes ahead without a copy. On a copy-on-write file
 * system, clearing the tail needs space too.
 */
export interface TailRepair {
  readonly hasCopy: boolean;
  readonly isCleared: boolean;
}

/**
 * Copies the file's content up to `to`, then clears `[from, to)` and syncs.
 * @throws {FatalError} on an I/O error, or if the zeros cannot be read back.
 */
export async function repairTornTail(tail: TornTail): Promise<TailRepair> {
  const hasCopy = await maybeCopy(tail);
  const file = tail.fileSystem.openSync(joinPath(tail.directory, tail.name), "write");
  try {
    await file.write(new Uint8Array(tail.to - tail.from), tail.from);
    await file.syncData();
    const check = new ByteView(new Uint8Array(tail.to - tail.from));
    const count = await file.read(check.bytes, tail.from);
    if (count !== check.bytes.length || !check.isZero(0, count)) {
      throw new FatalError(
        74,
        `Cannot repair ${file.path}: the zeros written at offset ${tail.from} did not read back`,
      );
    }
  } catch (error) {
    if (!(error instanceof OperatingError)) throw error;
    return { hasCopy, isCleared: false };
  } finally {
    file.close();
  }
  return { hasCopy, isCleared: true };
}

/**
 * Makes `[from, to)` durable, which a crashed process wrote but may not have synced. The bytes are
 * rewritten first: after a failed fsync the page cache still has them but marks them clean, so a
 * sync alone would write nothing. If a full copy-on-write file system has no space for the rewrite,
 * the sync alone must do; usually no fsync has failed. @throws {FatalError}
 */
export async function makeTailDurable(
  file: File,
  range: { readonly from: number; readonly to: number },
): Promise<void> {
  const bytes = new Uint8Array(range.to - range.from);
  const count = await file.read(bytes, range.from);
  try {
    if (count > 0) await file.write(bytes.subarray(0, count), range.from);
  } catch (error) {
    if (!(error instanceof OperatingError)) throw error;
  }
  await file.syncData();
}

async function maybeCopy(tail: TornTail): Promise<boolean> {
  const { fileSystem, directory } = tail;
  const copyPath = joinPath(directory, tail.name + BROKEN_SUFFIX);
  const temporaryPath = copyPath + TEMPORARY_SUFFIX;
  const source = fileSystem.openSync(joinPath(directory, tail.name), "read");
  try {
    const bytes = new Uint8Array(tail.to);
    await source.read(bytes, 0);
    const copy = fileSystem.createSync(temporaryPath);
    try {
      await copy.write(bytes, 0);
      await copy.sync();
    } finally {
      copy.close();
    }
    await fileSystem.rename(temporaryPath, copyPath);
    await fileSystem.syncDirectory(directory);
    return true;
  } catch (error) {
    if (!(error instanceof OperatingError)) throw error;
    if (await fileSystem.exists(temporaryPath)) await fileSystem.remove(temporaryPath);
    return false;
  } finally {
    source.close();
  }
}
