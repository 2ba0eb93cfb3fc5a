/**
 * A small file of 64-bit numbers that is overwritten in place and never synced. A write survives a
 * process crash, but not a machine restart. Each thread opens the file separately and writes only
 * its own slots.
 */
import { isOutOfSpace } from "../../errors/errors.ts";
import { removeFile } from "./deno_plain_file.ts";

/** Readers never see stale numbers: if the disk is too full for a write, the file is removed. */
export class NumberFile implements Disposable {
  readonly #path: string;
  #file: Deno.FsFile | undefined;

  /** Without `create`, a missing file stays missing and writes do nothing. */
  constructor(path: string, { create }: { readonly create: boolean }) {
    this.#path = path;
    try {
      this.#file = Deno.openSync(path, { read: true, write: true, create, mode: 0o600 });
    } catch (error) {
      const isMissing = !create && error instanceof Deno.errors.NotFound;
      if (!isMissing && !isOutOfSpace(error)) throw error;
    }
  }

  /** Returns the first `count` numbers, or undefined if the file has fewer. */
  read(count: number): Float64Array | undefined {
    const numbers = new Float64Array(count);
    this.#file?.seekSync(0, Deno.SeekMode.Start);
    const sizeBytes = this.#file?.readSync(new Uint8Array(numbers.buffer));
    return sizeBytes === numbers.byteLength ? numbers : undefined;
  }

  /** Overwrites the numbers from `slot` on, in one system call. */
  write(slot: number, numbers: Float64Array): void {
    if (this.#file === undefined) return;
    const bytes = new Uint8Array(numbers.buffer, numbers.byteOffset, numbers.byteLength);
    try {
      this.#file.seekSync(slot * numbers.BYTES_PER_ELEMENT, Deno.SeekMode.Start);
      if (this.#file.writeSync(bytes) === bytes.length) return;
    } catch (error) {
      if (!isOutOfSpace(error)) throw error;
    }
    this[Symbol.dispose]();
    removeFile(this.#path);
  }

  /** Like `write`, but never blocks this thread. Only for numbers that may stay stale on a full disk. */
  async writeInBackground(slot: number, numbers: Float64Array): Promise<void> {
    try {
      // It needs a position of its own.
      using file = Deno.openSync(this.#path, { write: true });
      file.seekSync(slot * numbers.BYTES_PER_ELEMENT, Deno.SeekMode.Start);
      await file.write(new Uint8Array(numbers.buffer, numbers.byteOffset, numbers.byteLength));
    } catch (error) {
      if (!(error instanceof Deno.errors.NotFound) && !isOutOfSpace(error)) throw error;
    }
  }

  [Symbol.dispose](): void {
    this.#file?.close();
    this.#file = undefined;
  }
}
