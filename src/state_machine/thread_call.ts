/**
 * Runs one request on a dedicated thread, which exits after its reply. Used for slow backup work.
 */
import { type ErrorCode, FatalError, messageOf, OperatingError } from "../base/errors.ts";
import { isDiskFull } from "./disk_full.ts";
import { startWorker } from "../os/deno_embedded_files.ts";

/** The reply of a thread whose job failed. */
export interface FailedReply {
  readonly kind: "failed";
  readonly code: ErrorCode;
  readonly message: string;
}

/** Converts an error into a reply. Called in the worker thread. */
export function failedReply(error: unknown): FailedReply {
  const message = messageOf(error);
  if (isDiskFull(error)) return { kind: "failed", code: "disk_full", message };
  const code = error instanceof OperatingError ? error.code : "internal";
  return { kind: "failed", code, message };
}

/**
 * Runs `job` on a new thread.
 * @throws {OperatingError} if the thread reports a failure.
 * @throws {FatalError} if it dies without replying.
 */
export async function callThread<Reply extends { readonly kind: string }>(
  url: URL,
  job: unknown,
  transfer: Transferable[] = [],
): Promise<Exclude<Reply, FailedReply>> {
  const { promise, resolve, reject } = Promise.withResolvers<Reply | FailedReply>();
  const worker = startWorker(url, "dust-backup");
  worker.onmessage = ({ data }: MessageEvent<Reply | FailedReply>) => resolve(data);
  worker.onerror = (event) => {
    event.preventDefault();
    reject(new FatalError(74, `Backup thread crashed: ${event.message}`));
  };
  worker.postMessage(job, transfer);
  const reply = await promise;
  if (isFailed(reply)) throw new OperatingError(reply.code, reply.message);
  return reply as Exclude<Reply, FailedReply>;
}

function isFailed(reply: { readonly kind: string }): reply is FailedReply {
  return reply.kind === "failed";
}
