/**
 * A file as a stream: a piece is read when the one before has been taken, so memory stays flat. However the stream
 * ends, the file is closed, and then `onEnd` called, which may remove it.
 */
import type { File } from "../../os/files/file_system.ts";
import { DenoFileSystem } from "../../os/files/deno_file_system.ts";
import { BACKUP_PIECE_BYTES } from "../limits.ts";

/** Opens it. @throws {FatalError} when that fails; the stream breaks off with one where the disk does. */
export function fileStream(
  path: string,
  onEnd: () => Promise<void>,
): ReadableStream<Uint8Array<ArrayBuffer>> {
  return new ReadableStream(new FileSource(new DenoFileSystem().openSync(path, "read"), onEnd), {
    highWaterMark: 0,
  });
}

class FileSource {
  readonly #file: File;
  readonly #onEnd: () => Promise<void>;
  #at = 0;
  /** Until it has settled the file cannot be closed. */
  #reading: Promise<number> | undefined;
  #isEnded = false;

  constructor(file: File, onEnd: () => Promise<void>) {
    this.#file = file;
    this.#onEnd = onEnd;
  }

  async pull(controller: ReadableStreamDefaultController<Uint8Array<ArrayBuffer>>): Promise<void> {
    const piece = new Uint8Array(BACKUP_PIECE_BYTES);
    try {
      this.#reading = this.#file.read(piece, this.#at);
      const sizeBytes = await this.#reading;
      if (this.#isEnded) return;
      this.#at += sizeBytes;
      if (sizeBytes > 0) return controller.enqueue(piece.subarray(0, sizeBytes));
    } catch (error) {
      await this.#end();
      throw error;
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
