/**
 * Runs integrity scans of state files, one at a time, each on its own thread
 * (state_scan_worker.ts).
 */
import { runOnThread } from "../../../base/os/deno_worker_thread.ts";
import type { DatabaseFile } from "../../shared/files/catalog_paths.ts";
import type { GenerationPlace } from "../../shared/files/state_folders.ts";
import type { scan, ScannedFile, ScanRequest } from "../../jobs/integrity/state_scan_worker.ts";

const STOPPED = 1;

export type StateScansOptions = Omit<ScanRequest, "files" | "copy" | "stop">;

/** One instance per live file, on the main thread. */
export class StateScans {
  readonly #options: StateScansOptions;
  readonly #stop = new Int32Array(new SharedArrayBuffer(8));
  #running: Promise<unknown> = Promise.resolve();
  #isClosed = false;

  constructor(options: StateScansOptions) {
    this.#options = options;
  }

  /**
   * Scans whole files. For a durable copy of the default database, `copy` identifies its generation.
   * @returns a result for each file that it has reached; none after `close`.
   * @throws {FatalError} if the thread fails.
   */
  async scan(
    files: readonly DatabaseFile[],
    copy?: GenerationPlace,
  ): Promise<readonly ScannedFile[]> {
    await this.#running;
    if (this.#isClosed) return [];
    Atomics.store(this.#stop, 0, 0);
    const request = { ...this.#options, files, copy, stop: this.#stop.buffer };
    const source = new URL("../../jobs/integrity/state_scan_worker.ts", import.meta.url);
    const scanned = runOnThread<typeof scan>(source, request);
    this.#running = Promise.allSettled([scanned]);
    return await scanned;
  }

  /** Stops a scan of the default database, which would keep the space of a deleted file in use. */
  cancel(): void {
    for (const cell of this.#isClosed ? [0, 1] : [0]) {
      Atomics.store(this.#stop, cell, STOPPED);
      Atomics.notify(this.#stop, cell);
    }
  }

  /** Also prevents new scans. Idempotent. */
  async close(): Promise<void> {
    this.#isClosed = true;
    this.cancel();
    await this.#running;
  }
}
