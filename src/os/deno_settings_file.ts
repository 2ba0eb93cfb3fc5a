/**
 * Reads a text file that is named by a command-line flag.
 */
import { FatalError } from "../base/errors.ts";

/** @throws {FatalError} (1) if the file cannot be read. */
export async function readSettings(path: string, flag: string): Promise<string> {
  try {
    return await Deno.readTextFile(path);
  } catch (cause) {
    if (!(cause instanceof Error)) throw cause;
    throw new FatalError(1, `Cannot read ${path} of ${flag}: ${cause.message}`, { cause });
  }
}
