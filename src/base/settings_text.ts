/**
 * Parses JSON settings in rqlite's format. `$NAME` and `${NAME}` in a string expand to environment
 * variables, so that the file does not have to contain secrets.
 */
import { FatalError } from "./errors.ts";

/** A JSON object whose fields have not been validated. */
export type JsonFields = { readonly [name: string]: unknown };

/** Thrown for invalid settings; the message gives the reason. */
export class InvalidSettingsError extends Error {}

const VARIABLE = /\$(?:\{(\w+)\}|(\w+))/g;

/**
 * @returns undefined for invalid JSON. The parser's error is withheld because it may quote a
 * secret.
 */
export function parseSettingsText(
  text: string,
  environment: Readonly<Record<string, string>>,
): unknown {
  const inString = (value: string): string => JSON.stringify(value).slice(1, -1);
  try {
    return JSON.parse(
      text.replaceAll(VARIABLE, (_, braced, plain) => inString(environment[braced ?? plain] ?? "")),
    );
  } catch (error) {
    if (!(error instanceof SyntaxError)) throw error;
    return undefined;
  }
}

/**
 * Returns the result of `parse`.
 * @throws {FatalError} (exit status 1) naming `subject` and the invalid field.
 */
export function parseSettingsOrFail<Settings>(subject: string, parse: () => Settings): Settings {
  try {
    return parse();
  } catch (error) {
    if (!(error instanceof InvalidSettingsError)) throw error;
    throw new FatalError(1, `Cannot use ${subject}: ${error.message}`);
  }
}

/** @throws {InvalidSettingsError} if the value has the wrong type, as do the functions below. */
export function asJsonFields(value: unknown, name: string): JsonFields {
  if (typeof value === "object" && value !== null && !Array.isArray(value)) return { ...value };
  throw new InvalidSettingsError(`${name} must be a JSON object`);
}

/** Reads a string field; "" if it is missing. */
export function stringField(fields: JsonFields, name: string): string {
  const value = fields[name] ?? "";
  if (typeof value !== "string") throw new InvalidSettingsError(`${name} must be a string`);
  return value;
}

/** Reads a boolean field; false if it is missing. */
export function booleanField(fields: JsonFields, name: string): boolean {
  const value = fields[name] ?? false;
  if (typeof value !== "boolean") throw new InvalidSettingsError(`${name} must be true or false`);
  return value;
}
