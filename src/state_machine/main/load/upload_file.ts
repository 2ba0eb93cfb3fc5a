/** Writes an upload to disk in constant memory, and leaves space for the log and the database. */
import { isCode, OperatingError } from "../../../base/errors/errors.ts";
import type { LoadControl } from "../../../node/ports/load_port.ts";
import { countGarbage } from "../../../base/os/deno_workarounds/deno_buffer_garbage.ts";
import { DenoFileSystem } from "../../../base/os/files/deno_file_system.ts";
import { parentPath } from "../../../base/os/files/file_system.ts";
import { availableBackupBytes } from "../../shared/files/backup_space.ts";

/** How often the free space is checked. */
const CHECK_BYTES = 1024 * 1024;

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
  const files = new DenoFileSystem();
  const file = files.createSync(path);
  // A sync overlaps the next writes, because Deno buffers a chunked body while nothing reads it.
  const synced = files.openSync(path, "write");
  let syncing: Promise<PromiseSettledResult<void>[]> = Promise.resolve([]);
  let [sizeBytes, checkedBytes, syncedBytes] = [0, 0, 0];
  const untilSynced = async (): Promise<void> => {
    const [result] = await syncing;
    if (result?.status === "rejected") throw result.reason;
  };
  try {
    for await (const chunk of content) {
      if (sizeBytes + chunk.length > checkedBytes) {
        signal.throwIfAborted();
        assertLoadSpace(folder, chunk.length);
        checkedBytes = sizeBytes + CHECK_BYTES;
      }
      await file.write(chunk, sizeBytes);
      sizeBytes += chunk.length;
      onProgress(sizeBytes);
      countGarbage(chunk.length);
      if (sizeBytes - syncedBytes < SYNC_BYTES) continue;
      await untilSynced();
      syncing = Promise.allSettled([synced.syncData()]);
      syncedBytes = sizeBytes;
    }
    await untilSynced();
    return sizeBytes;
  } catch (error) {
    // Something else may have filled the disk since the last check.
    if (isCode(error, "disk_full")) assertLoadSpace(folder, CHECK_BYTES);
    throw error;
  } finally {
    await syncing;
    synced.close();
    file.close();
  }
}
