/**
 * The settings of -disco-config: JSON, or a file with it, which may name variables of the environment.
 */
import { FatalError } from "../base/errors.ts";
import { parseSettingsText } from "../base/settings_text.ts";
import { readSettings } from "../os/deno_settings_file.ts";

/** Its members, of any type. */
export type DiscoverySettings = { readonly [name: string]: unknown };

/** From -disco-config itself, or from the file that it names. @throws {FatalError} (1) when that cannot be read. */
export async function readDiscoverySettings(text: string): Promise<DiscoverySettings> {
  if (text === "") return {};
  const json = text.trim().startsWith("{") ? text : await readSettings(text, "-disco-config");
  const settings = parseSettingsText(json, Deno.env.toObject());
  if (settings === undefined) throw unusable("it is no JSON");
  return Object(settings);
}

/** For settings that cannot be used. */
export function unusable(reason: string): FatalError {
  return new FatalError(1, `Cannot use -disco-config: ${reason}`);
}
