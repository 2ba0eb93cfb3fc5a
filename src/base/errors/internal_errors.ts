/**
 * The two failure domains. Code that has touched Raft, the log or the applied state stops the node on
 * any surprise, because that state may now be inconsistent. Code that serves one request has changed
 * nothing that others rely on, so a bug in it fails only that request. The outermost handlers of
 * such code call `requestFailure`.
 */
import { asError, FatalError, OperatingError } from "./errors.ts";

export interface InternalErrorHandler {
  /** Logs the error with its stack, and counts it. */
  onInternalError(error: Error): void;
  /** Exits the process. */
  onFatal(error: unknown): void;
}

/** Outside a node, as in a unit test, no bug may pass as a mere failed request. */
let handler: InternalErrorHandler = { onInternalError: throwUncaught, onFatal: throwUncaught };

/** Sets this thread's handler. @returns a disposable that restores the previous one. */
export function handleInternalErrors(next: InternalErrorHandler): Disposable {
  const previous = handler;
  handler = next;
  return { [Symbol.dispose]: () => void (handler = previous) };
}

/** The error for the client of a request that has thrown. Reports anything unexpected. */
export function requestFailure(thrown: unknown): OperatingError {
  if (thrown instanceof OperatingError) return thrown;
  if (thrown instanceof FatalError) handler.onFatal(thrown);
  else handler.onInternalError(asError(thrown));
  const message =
    "Internal error: the request failed unexpectedly, and the node's log has the cause";
  return new OperatingError("server_error", message, { cause: thrown });
}

function throwUncaught(error: unknown): void {
  queueMicrotask(() => {
    throw error;
  });
}
