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

/** Reads a string field; "" if it is missing. */
export function textOf(settings: DiscoverySettings, name: string): string {
  const value = settings[name] ?? "";
  if (typeof value !== "string") throw invalidSettings(`${name} must be a string`);
  return value;
}

/** Reads an object field, without its empty members. */
export function membersOf(settings: DiscoverySettings, name: string): DiscoverySettings {
  const value = settings[name] ?? {};
  if (typeof value !== "object" || Array.isArray(value)) {
    throw invalidSettings(`${name} must be an object`);
  }
  return withoutEmpty({ ...value });
}

export function withoutEmpty<Value>(
  members: Readonly<Record<string, Value>>,
): Record<string, Value> {
  return Object.fromEntries(Object.entries(members).filter(([, value]) => value));
}
