/**
 * The progress handler, which SQLite calls every N steps of its virtual machine. It can abort the
 * statement, which then fails with INTERRUPT. The number of calls for a statement differs between
 * replicas (long writes, A4), so its decision alone is never a replicated result.
 */
import type { Connection } from "../connection.ts";

/** @returns whether the statement may continue. */
export type ProgressHandler = () => boolean;

const CALLBACK = { parameters: ["pointer"], result: "i32" } as const;
const CONTINUE = 0;
const STOP = 1;

/** Calls `handler` about every `stepCount` steps (at least 1), replacing any earlier handler. */
export function setProgressHandler(
  connection: Connection,
  stepCount: number,
  handler: ProgressHandler,
): void {
  const callback = new Deno.UnsafeCallback(CALLBACK, () => {
    try {
      return handler() ? CONTINUE : STOP;
    } catch (error) {
      connection.reportCallbackFailure(error);
      return STOP;
    }
  });
  connection.onClose(() => callback.close());
  const { symbols } = connection.library;
  symbols.sqlite3_progress_handler(connection.pointer, stepCount, callback.pointer, null);
}
