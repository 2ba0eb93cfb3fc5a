/**
 * Runs integrity scans of state files, one at a time, each on its own thread
 * (state_scan_worker.ts).
 */
import { runOnThread } from "../../os/deno_worker_thread.ts";
import type { GenerationPlace } from "../storage/state_folders.ts";
import type { scan, ScannedFile, ScanRequest } from "./state_scan_worker.ts";

const STOPPED = 1;

export type StateScansOptions = Omit<ScanRequest, "path" | "copy" | "stop">;

/** One instance per live file, on the main thread. */
export class StateScans {
  readonly #options: StateScansOptions;
  readonly #stop = new Int32Array(new SharedArrayBuffer(4));
  #running: Promise<unknown> = Promise.resolve();
  #isClosed = false;

  constructor(options: StateScansOptions) {
    this.#options = options;
  }

  /**
   * Scans a whole file. If it is a durable copy, `copy` identifies its generation.
   * @returns undefined after `close`.
   * @throws {FatalError} if the thread fails.
   */
  async scan(path: string, copy: GenerationPlace | undefined): Promise<ScannedFile | undefined> {
    await this.#running;
    if (this.#isClosed) return undefined;
    Atomics.store(this.#stop, 0, 0);
    const request = { ...this.#options, path, copy, stop: this.#stop.buffer };
    const source = new URL("./state_scan_worker.ts", import.meta.url);
    const scanned = runOnThread<typeof scan>(source, request);
    this.#running = Promise.allSettled([scanned]);
    return await scanned;
  }

  /** Stops the running scan, which would keep the space of a deleted file in use. */
  cancel(): void {
    Atomics.store(this.#stop, 0, STOPPED);
    Atomics.notify(this.#stop, 0);
  }

  /** Also prevents new scans. Idempotent. */
  async close(): Promise<void> {
    this.#isClosed = true;
    this.cancel();
    await this.#running;
  }
}
