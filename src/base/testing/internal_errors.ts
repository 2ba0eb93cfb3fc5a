/** Lets a test plant a bug without failing on it. */
import { handleInternalErrors } from "../errors/internal_errors.ts";

/** Collects the internal errors of this thread until it is disposed. */
export function expectInternalErrors(): Disposable & { readonly errors: readonly unknown[] } {
  const errors: unknown[] = [];
  const collect = (error: unknown): void => void errors.push(error);
  return { ...handleInternalErrors({ onInternalError: collect, onFatal: collect }), errors };
}
