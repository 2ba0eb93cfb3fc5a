/**
 * Copies or verifies a state file on a dedicated thread (copy_worker.ts).
 */
import { FatalError, OperatingError } from "../../base/errors.ts";
import type { CopiedState } from "./copied_state.ts";
import type { CopyReply, CopyRequest } from "./copy_worker.ts";
import { startWorker } from "../../os/deno_embedded_files.ts";

/**
 * @throws {OperatingError} `disk_full`; nothing has changed.
 * @throws {FatalError}
 */
export async function copyOnThread(request: CopyRequest): Promise<CopiedState> {
  const { promise, resolve, reject } = Promise.withResolvers<CopyReply>();
  const worker = startWorker(new URL("./copy_worker.ts", import.meta.url), "dust-copy");
  worker.onmessage = ({ data }: MessageEvent<CopyReply>) => resolve(data);
  worker.onerror = (event) => {
    event.preventDefault();
    reject(new FatalError(74, `The copy thread failed: ${event.message}`));
  };
  worker.postMessage(request);
  const reply = await promise;
  switch (reply.kind) {
    case "copied":
      return reply;
    case "disk_full":
      throw new OperatingError("disk_full", `Cannot copy the state: ${reply.message}`);
    case "failed": {
      const { message, isStateDamaged } = reply;
      throw new FatalError(74, `Cannot copy the state: ${message}`, { isStateDamaged });
    }
  }
}
