/**
 * Reads a text file that is named by a command-line flag.
 */
import { FatalError } from "../errors/errors.ts";
import type { SettingsSource } from "../formats/settings_file.ts";

/** @throws {FatalError} (1) if the file cannot be read. */
export async function readSettings(path: string, flag: string): Promise<string> {
  return new TextDecoder().decode(await readBytes(path, flag));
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
  return {
    subject: `${path} of ${flag}`,
    content: await readBytes(path, flag),
    environment: Deno.env.toObject(),
    warn: (text) => logger.warn(text),
  };
}

async function readBytes(path: string, flag: string): Promise<Uint8Array> {
  try {
    return await Deno.readFile(path);
  } catch (cause) {
    if (!(cause instanceof Error)) throw cause;
    throw new FatalError(1, `Cannot read ${path} of ${flag}: ${cause.message}`, { cause });
  }
}
