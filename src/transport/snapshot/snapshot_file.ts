/**
 * Stores an incoming snapshot as `snapshot-INDEX-TERM-SIZE-CHECKSUM.part`. The name identifies the
 * content, so an interrupted transfer can resume (snapshot transfer, N3). Once the file is complete
 * and verified, it is renamed to drop `.part`.
 *
 * Partial files of other snapshots are deleted. So is a partial file that does not fit on the disk,
 * because it would leave no space for the log.
 *
 * Invariant: a file without `.part` is complete, matches its checksum, and is durable.
 */
import { crc32c } from "../../base/checksums/crc32c.ts";
import { failureOf, OperatingError } from "../../base/errors/errors.ts";
import { type File, type FileSystem, joinPath } from "../../base/os/files/file_system.ts";
import { SNAPSHOT_SYNC_BYTES } from "../limits.ts";
import type { SnapshotOffer, SnapshotSink } from "../peer_services.ts";
import { checksumOf } from "./snapshot_sender.ts";

const PREFIX = "snapshot-";
const PART = ".part";

export interface SnapshotFileOptions {
  readonly fileSystem: FileSystem;
  /** Must exist, contain no unrelated files with such names, and serve one transfer at a time. */
  readonly directory: string;
  readonly offer: SnapshotOffer;
  /** The file begins at the last of the offer's skip points that is not past this index. */
  readonly trustedIndex?: number;
  readonly onProgress?: (receivedBytes: number) => void;
  /** Called by `commit` with the complete file. */
  readonly onComplete: (path: string) => void;
  /**
   * Called by `abort` with the partial file, if it is kept. The caller owns the file until the next
   * transfer.
   */
  readonly onInterrupted?: (path: string) => void;
}

/**
 * Opens the sink for an offer, resuming from a partial file of the same content if there is one.
 * @throws {OperatingError} `disk_full`
 */
export async function openSnapshotFile(options: SnapshotFileOptions): Promise<SnapshotSink> {
  const { fileSystem, directory, offer, trustedIndex = 0 } = options;
  const skipped = offer.skipPoints?.findLast(({ index }) => index <= trustedIndex);
  const startOffset = skipped?.offset ?? 0;
  const name = nameOf(offer, startOffset);
  const names = await fileSystem.listFiles(directory);
  for (const other of names) {
    const isOurs = other.startsWith(PREFIX) && other.endsWith(PART);
    if (isOurs && other !== name + PART) await fileSystem.remove(joinPath(directory, other));
  }
  const path = joinPath(directory, name + PART);
  const isThere = names.includes(name + PART);
  const file = isThere ? fileSystem.openSync(path, "write") : fileSystem.createSync(path);
  try {
    const end = startOffset + file.sizeSync();
    const resumeOffset = end > offer.sizeBytes ? startOffset : end;
    assertFreeSpace(offer.sizeBytes - resumeOffset, await fileSystem.freeBytes(directory));
    const crc = await checksumOf(file, resumeOffset - startOffset, skipped?.checksum);
    return new SnapshotFile({ ...options, file, name, startOffset, resumeOffset, crc });
  } catch (error) {
    file.close();
    if (error instanceof OperatingError) await fileSystem.remove(path);
    throw error;
  }
}

function assertFreeSpace(neededBytes: number, freeBytes: number): void {
  if (freeBytes >= neededBytes) return;
  // Keep the text identical across retries, because repeated log messages are rate-limited.
  throw new OperatingError(
    "disk_full",
    `Not enough disk space for a snapshot: it needs ${neededBytes} bytes`,
  );
}

function nameOf({ message, sizeBytes, checksum }: SnapshotOffer, startOffset: number): string {
  const { index, term } = message.snapshot;
  return `${PREFIX}${index}-${term}-${sizeBytes - startOffset}-${
    checksum.toString(16).padStart(8, "0")
  }`;
}

interface OpenFile extends SnapshotFileOptions {
  readonly file: File;
  readonly name: string;
  /** Where the file begins in the content. */
  readonly startOffset: number;
  readonly resumeOffset: number;
  /** CRC-32C of the content before `resumeOffset`. */
  readonly crc: number;
}

class SnapshotFile implements SnapshotSink {
  readonly resumeOffset: number;
  readonly #open: OpenFile;
  #crc: number;
  #unsynced = 0;
  #hasSpace = true;
  /** The last sync, which runs while the next bytes arrive. */
  #syncing: Promise<PromiseSettledResult<void>[]> = Promise.resolve([]);

  constructor(open: OpenFile) {
    this.#open = open;
    this.resumeOffset = open.resumeOffset;
    this.#crc = open.crc;
  }

  async write(chunk: Uint8Array, position: number): Promise<void> {
    const { file } = this.#open;
    this.#hasSpace = false;
    await file.write(chunk, position - this.#open.startOffset);
    this.#hasSpace = true;
    this.#crc = crc32c(chunk, this.#crc);
    this.#open.onProgress?.(position + chunk.length);
    this.#unsynced += chunk.length;
    if (this.#unsynced < SNAPSHOT_SYNC_BYTES) return;
    this.#unsynced = 0;
    await this.#untilSynced();
    // A handle takes one operation at a time.
    const other = this.#open.fileSystem.openSync(file.path, "write");
    this.#syncing = Promise.allSettled([other.syncData().finally(() => other.close())]);
  }

  async #untilSynced(): Promise<void> {
    const [outcome] = (await this.#syncing).splice(0);
    if (outcome?.status === "rejected") throw outcome.reason;
  }

  async commit(): Promise<void> {
    const { file, fileSystem, directory, offer, name, onComplete } = this.#open;
    const part = joinPath(directory, name + PART);
    const whole = joinPath(directory, name);
    await this.#untilSynced();
    const sizeBytes = offer.sizeBytes - this.#open.startOffset;
    if (file.sizeSync() > sizeBytes) file.truncateSync(sizeBytes);
    await file.sync();
    file.close();
    if (this.#crc !== offer.checksum) {
      // The file was corrupted locally or held different content. The next transfer starts over.
      await fileSystem.remove(part);
      throw new OperatingError("conflict", "Cannot use a snapshot: checksum mismatch");
    }
    await fileSystem.rename(part, whole);
    await fileSystem.syncDirectory(directory);
    onComplete(whole);
  }

  async abort(): Promise<void> {
    const { file, fileSystem, onInterrupted } = this.#open;
    if (await failureOf(this.#untilSynced())) this.#hasSpace = false;
    file.close();
    if (this.#hasSpace) onInterrupted?.(file.path);
    else await fileSystem.remove(file.path);
  }
}
