/**
 * Runs integrity scans of state files, one at a time, each on its own thread
 * (state_scan_worker.ts).
 */
import { runOnThread } from "../../os/deno_worker_thread.ts";
import type { LibraryLocation } from "../../sqlite/library_location.ts";
import type { GenerationPlace } from "../storage/state_folders.ts";
import type { scan, ScannedFile } from "./state_scan_worker.ts";

const STOPPED = 1;

/** One instance per live file, on the main thread. */
export class StateScans {
  readonly #options: {
    readonly location: LibraryLocation;
    readonly gate: SharedArrayBuffer;
    readonly extensions: string;
  };
  readonly #stop = new Int32Array(new SharedArrayBuffer(4));
  #running: Promise<unknown> = Promise.resolve();

  constructor(
    options: {
      readonly location: LibraryLocation;
      /** Shared memory of the read gate (reader/read_gate.ts). */
      readonly gate: SharedArrayBuffer;
      /** The loaded SQLite extensions (command/extension_list.ts). */
      readonly extensions: string;
    },
  ) {
    this.#options = options;
  }

  /**
   * Scans a whole file. If it is a durable copy, `copy` identifies its generation.
   * @returns undefined after `close`.
   * @throws {FatalError} if the thread fails.
   */
  async scan(path: string, copy: GenerationPlace | undefined): Promise<ScannedFile | undefined> {
    await this.#running;
    if (Atomics.load(this.#stop, 0) === STOPPED) return undefined;
    const { location: library, gate, extensions } = this.#options;
    const request = { library, path, copy, gate, stop: this.#stop.buffer, extensions };
    const source = new URL("./state_scan_worker.ts", import.meta.url);
    const scanned = runOnThread<typeof scan>(source, request);
    this.#running = Promise.allSettled([scanned]);
    return await scanned;
  }

  /** Stops the running scan and prevents new ones. Idempotent. */
  async close(): Promise<void> {
    Atomics.store(this.#stop, 0, STOPPED);
    Atomics.notify(this.#stop, 0);
    await this.#running;
  }
}
