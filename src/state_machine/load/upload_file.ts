/** Writes an upload to disk in constant memory, and leaves space for the log and the database. */
import { OperatingError } from "../../base/errors.ts";
import type { LoadControl } from "../../node/load/load_port.ts";
import { DenoFileSystem } from "../../os/files/deno_file_system.ts";
import { parentPath } from "../../os/files/file_system.ts";
import { availableBackupBytes } from "../backup/backup_space.ts";

/** Chunks are collected up to this size, because each write costs a round trip to another thread. */
const WRITE_BYTES = 1024 * 1024;

/** Syncing in steps keeps the log's own fsyncs from waiting for gigabytes. */
const SYNC_BYTES = 32 * 1024 * 1024;

/** @throws {OperatingError} `disk_full` */
export function assertLoadSpace(folder: string, neededBytes: number): void {
  const availableBytes = Math.max(0, Math.floor(availableBackupBytes(folder)));
  if (neededBytes <= availableBytes) return;
  throw new OperatingError(
    "disk_full",
    `Cannot load: it needs ${neededBytes} more bytes of disk space, and ${availableBytes} are available`,
  );
}

/**
 * `path` must not exist. The caller deletes the file after an error.
 * @returns its size.
 * @throws {OperatingError} `disk_full`, the error of `content`, or the reason of the signal.
 */
export async function writeUpload(
  path: string,
  content: AsyncIterable<Uint8Array>,
  { expectedBytes, signal, onProgress }: LoadControl & { readonly expectedBytes: number },
): Promise<number> {
  const folder = parentPath(path);
  assertLoadSpace(folder, expectedBytes);
  const file = new DenoFileSystem().createSync(path);
  const buffer = new Uint8Array(WRITE_BYTES);
  let filled = 0;
  let sizeBytes = 0;
  const flush = async (): Promise<void> => {
    signal.throwIfAborted();
    assertLoadSpace(folder, filled);
    await file.write(buffer.subarray(0, filled), sizeBytes);
    sizeBytes += filled;
    filled = 0;
    onProgress(sizeBytes);
    if (sizeBytes % SYNC_BYTES === 0) await file.syncData();
  };
  try {
    for await (const chunk of content) {
      for (let at = 0; at < chunk.length;) {
        const part = chunk.subarray(at, at + WRITE_BYTES - filled);
        buffer.set(part, filled);
        filled += part.length;
        at += part.length;
        if (filled === WRITE_BYTES) await flush();
      }
    }
    if (filled > 0) await flush();
    return sizeBytes;
  } finally {
    file.close();
  }
}
