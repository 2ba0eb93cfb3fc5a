/** Runs integrity scans of state files, one at a time, on a thread of their own (state_scan_worker.ts). */
import type { Clock } from "../../../base/os/clock.ts";
import { SharedThread } from "../../../base/os/deno_shared_thread.ts";
import type { DatabaseFile } from "../../shared/files/catalog_paths.ts";
import type { GenerationPlace } from "../../shared/files/state_folders.ts";
import type { scan, ScannedFile, ScanRequest } from "../../jobs/integrity/state_scan_worker.ts";

const SCAN_WORKER = new URL("../../jobs/integrity/state_scan_worker.ts", import.meta.url);

const STOPPED = 1;

export type StateScansOptions = Omit<ScanRequest, "files" | "copy" | "stop">;

/** One instance per live file, on the main thread. */
export class StateScans {
  readonly #options: StateScansOptions;
  readonly #thread: SharedThread<typeof scan>;
  readonly #stop = new Int32Array(new SharedArrayBuffer(8));
  #running: Promise<unknown> = Promise.resolve();
  #isClosed = false;

  constructor(options: StateScansOptions, clock: Clock) {
    this.#options = options;
    this.#thread = new SharedThread(SCAN_WORKER, clock);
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
    const scanned = this.#thread.runAlone(request);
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
    this.#thread.endAll();
    await this.#running;
  }
}
