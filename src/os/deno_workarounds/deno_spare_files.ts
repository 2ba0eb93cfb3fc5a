/**
 * Files that are kept open for the log, which needs another one now and then: connections may have taken all that the
 * process can have, and without it the node would end. What the log closes is taken back at once, before a connection
 * has its turn. For threads there is deno_file_reserve.ts.
 */
import { isOutOfFiles } from "./deno_out_of_files.ts";

/** More than a new segment needs before the one before it is closed. */
const FILES = 8;
const PATH = "/dev/null";

/** See the file's header. None are kept before `fill`. */
export class SpareFiles {
  readonly #files: Deno.FsFile[] = [];
  #isKept = false;

  /** Keeps as many as there are, from now on. */
  fill(): void {
    this.#isKept = true;
    this.refill();
  }

  /** After a file was closed. */
  refill(): void {
    try {
      while (this.#isKept && this.#files.length < FILES) this.#files.push(Deno.openSync(PATH));
    } catch (error) {
      if (!isOutOfFiles(error)) throw error;
    }
  }

  /** Opens a file, in place of a spare one where there is no other way. @throws {Error} of the system. */
  open(path: string, options: Deno.OpenOptions): Deno.FsFile {
    for (;;) {
      try {
        return Deno.openSync(path, options);
      } catch (error) {
        const spare = isOutOfFiles(error) ? this.#files.pop() : undefined;
        if (spare === undefined) throw error;
        spare.close();
      }
    }
  }

  /** Keeps none any more. */
  release(): void {
    this.#isKept = false;
    for (const file of this.#files.splice(0)) file.close();
  }
}
