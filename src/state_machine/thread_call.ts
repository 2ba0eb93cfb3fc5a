/**
 * One request to a thread of its own, and its one reply, behind which the thread has ended: for work on backups that
 * takes long.
 */
import { type ErrorCode, FatalError, messageOf, OperatingError } from "../base/errors.ts";
import { isDiskFull } from "./disk_full.ts";

/** What a thread answers that could not do it. */
export interface FailedReply {
  readonly kind: "failed";
  readonly code: ErrorCode;
  readonly message: string;
}

/** In the thread: what to say of an error. */
export function failedReply(error: unknown): FailedReply {
  const message = messageOf(error);
  if (isDiskFull(error)) return { kind: "failed", code: "disk_full", message };
  const code = error instanceof OperatingError ? error.code : "internal";
  return { kind: "failed", code, message };
}

/** @throws {OperatingError} with what the thread says. @throws {FatalError} when it ends without a word. */
export async function askThread<Reply extends { readonly kind: string }>(
  url: URL,
  job: unknown,
  transfer: Transferable[] = [],
): Promise<Exclude<Reply, FailedReply>> {
  const { promise, resolve, reject } = Promise.withResolvers<Reply | FailedReply>();
  const worker = new Worker(url, { type: "module", name: "dust-backup" });
  worker.onmessage = ({ data }: MessageEvent<Reply | FailedReply>) => resolve(data);
  worker.onerror = (event) => {
    event.preventDefault();
    reject(new FatalError(74, `The thread of a backup has ended: ${event.message}`));
  };
  worker.postMessage(job, transfer);
  const reply = await promise;
  if (isFailed(reply)) throw new OperatingError(reply.code, reply.message);
  return reply as Exclude<Reply, FailedReply>;
}

function isFailed(reply: { readonly kind: string }): reply is FailedReply {
  return reply.kind === "failed";
}
