/**
 * Syncs a file while a thread still writes it. The disk then works beside the processor, and no
 * sync of gigabytes holds up the log's own.
 */
import { asRefusal } from "../../shared/files/thread_errors.ts";
import { syncPathAsync } from "../../shared/files/state_folders.ts";

export class EarlySync {
  readonly #path: string;
  /** Stays set after a failure. */
  #syncing: Promise<PromiseSettledResult<void>[]> | undefined;

  /** The file may not exist yet, or no more. */
  constructor(path: string) {
    this.#path = path;
  }

  /** Begins a sync, unless one is in flight. */
  poll(): void {
    this.#syncing ??= Promise.allSettled([this.#sync()]);
  }

  /** A later sync might not report the failure again. @throws {OperatingError} */
  async end(): Promise<void> {
    const [result] = await this.#syncing ?? [];
    if (result?.status === "rejected") throw asRefusal(result.reason);
  }

  async #sync(): Promise<void> {
    try {
      await syncPathAsync(this.#path);
    } catch (error) {
      if (Object(error).code !== "ENOENT") throw error;
    }
    this.#syncing = undefined;
  }
}
