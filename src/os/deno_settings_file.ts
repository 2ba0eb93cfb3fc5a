/**
 * Reads a text file that is named by a command-line flag.
 */
import { FatalError } from "../base/errors.ts";
import type { SettingsSource } from "../base/settings_file.ts";

/** @throws {FatalError} (1) if the file cannot be read. */
export async function readSettings(path: string, flag: string): Promise<string> {
  try {
    return await Deno.readTextFile(path);
  } catch (cause) {
    if (!(cause instanceof Error)) throw cause;
    throw new FatalError(1, `Cannot read ${path} of ${flag}: ${cause.message}`, { cause });
  }
}

/**
 * Reads the file for `parseSettings`, with the process's environment.
 * @throws {FatalError} if the file cannot be read.
 */
export async function readSettingsSource(
  path: string,
  flag: string,
  logger: { warn(message: string): void },
): Promise<SettingsSource> {
  const subject = `${path} of ${flag}`;
  try {
    const content = await Deno.readFile(path);
    return {
      subject,
      content,
      environment: Deno.env.toObject(),
      warn: (text) => logger.warn(text),
    };
  } catch (cause) {
    if (!(cause instanceof Error)) throw cause;
    throw new FatalError(1, `Cannot read ${subject}: ${cause.message}`, { cause });
  }
}
