/**
 * Assertions, enabled in production. They report bugs in Dust, never bad input from users, peers or
 * disks. A failed assertion terminates the process (exit status 70), or fails one request if only
 * that request's code has run (internal_errors.ts).
 */

/** A violated invariant. Only the outermost handlers catch it. */
export class AssertionError extends Error {
  override readonly name = "AssertionError";
}

/**
 * Checks an invariant. On hot paths pass a constant message: a template string is built even when
 * the condition holds.
 * @throws {AssertionError} when the condition is false.
 */
export function assert(condition: boolean, message: string): asserts condition {
  if (!condition) throw new AssertionError(message);
}

/**
 * Returns a value that earlier checks have shown to exist.
 * @throws {AssertionError} when it is null or undefined.
 */
export function assertDefined<T>(value: T | undefined | null, message: string): T {
  if (value === undefined || value === null) throw new AssertionError(message);
  return value;
}

/** Exhaustiveness check for a `switch` over a union: a missing case does not compile. */
export function unreachable(value: never): never {
  throw new AssertionError(`Unreachable case: ${JSON.stringify(value)}`);
}
