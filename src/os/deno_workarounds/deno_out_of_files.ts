/**
 * Recognizes the errors for running out of file descriptors (EMFILE, ENFILE) by their message.
 *
 * Defect (Deno 2.9.6): there is no error class for them, and `node:fs` words them differently from
 * Deno's own APIs. Remove this file when Deno gives them a class or a uniform code.
 */

const OUT_OF_FILES = /\(os error 2[34]\)|^E[MN]FILE:/;

/** Returns whether `error` means that the process or the machine is out of file descriptors. */
export function isOutOfFiles(error: unknown): boolean {
  return error instanceof Error && OUT_OF_FILES.test(error.message);
}
