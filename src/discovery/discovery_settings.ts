/**
 * Reads -disco-config: inline JSON or the path of a JSON file. Environment variables are expanded.
 */
import { FatalError } from "../base/errors.ts";
import { parseSettingsText } from "../base/settings_text.ts";
import { readSettings } from "../os/deno_settings_file.ts";

/** The parsed JSON object, not yet validated. */
export type DiscoverySettings = { readonly [name: string]: unknown };

/** @throws {FatalError} (status 1) if the file cannot be read or the JSON is invalid. */
export async function readDiscoverySettings(text: string): Promise<DiscoverySettings> {
  if (text === "") return {};
  const json = text.trim().startsWith("{") ? text : await readSettings(text, "-disco-config");
  const settings = parseSettingsText(json, Deno.env.toObject());
  if (settings === undefined) throw invalidSettings("it is not valid JSON");
  return Object(settings);
}

/** Creates the error for an invalid -disco-config. */
export function invalidSettings(reason: string): FatalError {
  return new FatalError(1, `Cannot use -disco-config: ${reason}`);
}
