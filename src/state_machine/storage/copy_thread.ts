/** Copies or verifies a state file on a dedicated thread (copy_worker.ts). */
import { runOnThread } from "../../os/deno_worker_thread.ts";
import type { CopiedState } from "./copied_state.ts";
import type { copy, CopyRequest } from "./copy_worker.ts";

export const COPY_WORKER: URL = new URL("./copy_worker.ts", import.meta.url);

/**
 * @throws {OperatingError} `disk_full`; nothing has changed.
 * @throws {FatalError}
 */
export function copyOnThread(request: CopyRequest): Promise<CopiedState> {
  return runOnThread<typeof copy>(COPY_WORKER, request);
}
