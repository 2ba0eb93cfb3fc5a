/** Copies or verifies a state file on a dedicated thread (copy_worker.ts). */
import type { Clock } from "../../../base/os/clock.ts";
import { SharedThread } from "../../../base/os/deno_shared_thread.ts";
import { runOnThread } from "../../../base/os/deno_worker_thread.ts";
import type { CopiedState } from "../../jobs/copy/copied_state.ts";
import type { copy, CopyRequest } from "../../jobs/copy/copy_worker.ts";
import { liveFileBytes } from "../../shared/files/state_folders.ts";

export const COPY_WORKER: URL = new URL("../../jobs/copy/copy_worker.ts", import.meta.url);

/** Copying and checking this much takes about as long as the start of a thread. */
export const SHARED_BYTES_MAX = 4 * 1024 * 1024;

/**
 * @throws {OperatingError} `disk_full`; nothing has changed.
 * @throws {FatalError}
 */
export function copyOnThread(request: CopyRequest): Promise<CopiedState> {
  return runOnThread<typeof copy>(COPY_WORKER, request);
}

/** Healing (V3) and the history may copy thousands of small databases, so those take turns on one thread. */
export class CopyThreads {
  readonly #shared: SharedThread<typeof copy>;

  constructor(clock: Clock) {
    this.#shared = new SharedThread(COPY_WORKER, clock);
  }

  /** @see copyOnThread */
  run(request: CopyRequest): Promise<CopiedState> {
    const isBackup = request.to === "file" && request.begun !== undefined;
    const mayShare = isBackup || request.to === "member" || request.to === "check";
    const takesTurns = mayShare && liveFileBytes(request.from) <= SHARED_BYTES_MAX;
    return takesTurns ? this.#shared.run(request) : this.#shared.runAlone(request);
  }

  endAll(): void {
    this.#shared.endAll();
  }
}
