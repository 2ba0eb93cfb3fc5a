/**
 * Tells by an error of the runtime's that the process, or the machine, has no file descriptors left (EMFILE, ENFILE).
 * Deno has no class for it, and `node:fs` words it in its own way.
 */

const OUT_OF_FILES = /\(os error 2[34]\)|^E[MN]FILE:/;

/** See the file's header. */
export function isOutOfFiles(error: unknown): boolean {
  return error instanceof Error && OUT_OF_FILES.test(error.message);
}
