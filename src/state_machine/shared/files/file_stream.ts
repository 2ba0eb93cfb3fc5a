/**
 * Streams a file in constant memory: the next chunk is read only after the previous one has been
 * consumed. However the stream ends, the file is closed first and then `onEnd` is called, which may
 * delete it.
 */
import { isDiskFailure, OperatingError } from "../../../base/errors/errors.ts";
import { countGarbage } from "../../../base/os/deno_workarounds/deno_buffer_garbage.ts";
import type { File } from "../../../base/os/files/file_system.ts";
import { DenoFileSystem } from "../../../base/os/files/deno_file_system.ts";
import { BACKUP_CHUNK_BYTES } from "../limits.ts";

/** Sees each piece before it is sent, and an empty one at the end. What it throws errors the stream. */
export type PieceCheck = (piece: Uint8Array) => void;

/**
 * @throws {FatalError} if the file cannot be opened. A disk failure during a read errors the stream
 * with an OperatingError: the file is only a copy, and the node can go on.
 */
export function fileStream(
  path: string,
  onEnd: () => Promise<void>,
  check?: PieceCheck,
): ReadableStream<Uint8Array<ArrayBuffer>> {
  const file = new DenoFileSystem().openSync(path, "read");
  return new ReadableStream(new FileSource(file, onEnd, check), { highWaterMark: 0 });
}

class FileSource {
  readonly #file: File;
  readonly #onEnd: () => Promise<void>;
  readonly #check: PieceCheck | undefined;
  #at = 0;
  /** The read in flight. The file must not be closed until it settles. */
  #reading: Promise<number> | undefined;
  #isEnded = false;

  constructor(file: File, onEnd: () => Promise<void>, check: PieceCheck | undefined) {
    this.#check = check;
    this.#file = file;
    this.#onEnd = onEnd;
  }

  async pull(controller: ReadableStreamDefaultController<Uint8Array<ArrayBuffer>>): Promise<void> {
    countGarbage(BACKUP_CHUNK_BYTES);
    const piece = new Uint8Array(BACKUP_CHUNK_BYTES);
    try {
      this.#reading = this.#file.read(piece, this.#at);
      const sizeBytes = await this.#reading;
      if (this.#isEnded) return;
      this.#check?.(piece.subarray(0, sizeBytes));
      this.#at += sizeBytes;
      if (sizeBytes > 0) return controller.enqueue(piece.subarray(0, sizeBytes));
    } catch (error) {
      await this.#end();
      throw isDiskFailure(error) ? new OperatingError("internal", error.message) : error;
    }
    await this.#end();
    controller.close();
  }

  async cancel(): Promise<void> {
    await this.#end();
  }

  async #end(): Promise<void> {
    if (this.#isEnded) return;
    this.#isEnded = true;
    await Promise.allSettled([this.#reading]);
    this.#file.close();
    await this.#onEnd();
  }
}
