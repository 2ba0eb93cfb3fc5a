/**
 * Runs integrity scans of state files, one at a time, each on its own thread
 * (state_scan_worker.ts).
 */
import { FatalError } from "../../base/errors.ts";
import type { LibraryLocation } from "../../sqlite/library_location.ts";
import { errorOfReply } from "../fatal_reply.ts";
import type { GenerationPlace } from "../storage/state_folders.ts";
import type { ScanReply, ScanRequest } from "./state_scan_worker.ts";
import { startWorker } from "../../os/deno_embedded_files.ts";

/** The result of a scan. */
export type ScannedFile = Omit<Extract<ScanReply, { readonly kind: "scanned" }>, "kind">;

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
  #worker: Worker | undefined;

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
    const reply = this.#onThread(path, copy);
    this.#running = reply.catch(() => {});
    const result = await reply;
    if (result.kind === "fatal") throw errorOfReply(result);
    const { damage, isComplete } = result;
    return { damage, isComplete };
  }

  /** Stops the running scan and prevents new ones. Idempotent. */
  async close(): Promise<void> {
    Atomics.store(this.#stop, 0, STOPPED);
    Atomics.notify(this.#stop, 0);
    await this.#running;
  }

  /** Terminates the thread without cleanup. Only for a process that is about to exit. */
  abandon(): void {
    Atomics.store(this.#stop, 0, STOPPED);
    this.#worker?.terminate();
  }

  #onThread(path: string, copy: GenerationPlace | undefined): Promise<ScanReply> {
    const { promise, resolve, reject } = Promise.withResolvers<ScanReply>();
    const worker = startWorker(new URL("./state_scan_worker.ts", import.meta.url), "dust-scan");
    this.#worker = worker;
    worker.onmessage = ({ data }: MessageEvent<ScanReply>) => resolve(data);
    worker.onerror = (event) => {
      event.preventDefault();
      reject(new FatalError(74, `The integrity scan thread failed: ${event.message}`));
    };
    const { location: library, gate, extensions } = this.#options;
    const stop = this.#stop.buffer;
    const request: ScanRequest = { library, path, copy, gate, stop, extensions };
    worker.postMessage(request);
    return promise;
  }
}
