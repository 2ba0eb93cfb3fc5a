/**
 * Reserves file descriptors for the Raft log, which occasionally opens a new file and stops the
 * node if it cannot. A descriptor that the log closes is reserved again synchronously, before a
 * connection can take it. deno_file_reserve.ts does the same for threads.
 *
 * Limitation (Deno 2.9.6): Deno's servers accept connections until the process is out of file
 * descriptors. Remove this file when accepted connections can be capped below that limit.
 */
import { isOutOfFiles } from "./deno_out_of_files.ts";

/** More descriptors than a new segment needs before the previous one is closed. */
const FILES = 8;
const PATH = "/dev/null";

/** The spare descriptors. None are held until `fill` is called. */
export class SpareFiles {
  readonly #files: Deno.FsFile[] = [];
  #isKept = false;

  /** Starts holding spare descriptors, as many of them as are available. */
  fill(): void {
    this.#isKept = true;
    this.refill();
  }

  /** Replenishes the spares. Call after closing a file. */
  refill(): void {
    try {
      while (this.#isKept && this.#files.length < FILES) this.#files.push(Deno.openSync(PATH));
    } catch (error) {
      if (!isOutOfFiles(error)) throw error;
    }
  }

  /** Opens a file, giving up a spare if no descriptor is free. @throws {Error} from the OS. */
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

  /** Closes all spares and stops replenishing them. */
  release(): void {
    this.#isKept = false;
    for (const file of this.#files.splice(0)) file.close();
  }
}
