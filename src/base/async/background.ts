/**
 * The only allowed way to run a promise without awaiting it, so that every rejection has a handler.
 * The tidy test forbids floating promises.
 */

/** Runs `task` in the background. A rejection is passed to `onError`, which must not throw. */
export function runInBackground(
  task: Promise<unknown>,
  onError: (error: unknown) => void,
): void {
  task.then(undefined, onError);
}
