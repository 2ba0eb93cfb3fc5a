/**
 * Synchronous reading and removal of single files. Like deno_disk_space.ts, it has minimal imports
 * to keep worker threads small.
 */

/** Returns an empty string if the file does not exist or this user may not read it. */
export function readText(path: string): string {
  try {
    return Deno.readTextFileSync(path);
  } catch (error) {
    if (error instanceof Deno.errors.NotFound || error instanceof Deno.errors.PermissionDenied) {
      return "";
    }
    throw error;
  }
}

/** Removes a file. A missing file is not an error. */
export function removeFile(path: string): void {
  try {
    Deno.removeSync(path);
  } catch (error) {
    if (!(error instanceof Deno.errors.NotFound)) throw error;
  }
}

/** Resolves symbolic links. */
export function realPath(path: string): string {
  return Deno.realPathSync(path);
}
