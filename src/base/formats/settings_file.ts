/**
 * The reader of all JSON settings files: users, backup, restore, CDC, discovery and peers.json.
 *
 * Like rqlite, it matches keys without regard to case, and expands `$NAME` and `${NAME}` to
 * environment variables, so that a file does not have to contain secrets. An unset variable gives a
 * warning. An unknown key is an error, because it may be a protection that the operator relies on.
 *
 * Invariant: the reader's messages quote no value from the file, which may be a secret.
 */
import { parseDuration } from "./duration.ts";
import { FatalError } from "../errors/errors.ts";
import { describeJsonError, placeOf } from "./json_syntax.ts";
import { closestWord } from "../messages/spelling.ts";
import { decodeText } from "./file_text.ts";

/** A JSON object whose fields have not been validated. */
export type JsonFields = { readonly [name: string]: unknown };

/** Thrown for invalid settings; the message gives the reason. */
export class InvalidSettingsError extends Error {}

export interface SettingsSource {
  /** Names the file in messages, for example `backup.json of -auto-backup`. */
  readonly subject: string;
  readonly content: Uint8Array | string;
  /** Without it, `$` has no special meaning. */
  readonly environment?: Readonly<Record<string, string>>;
  /** Receives each warning as a sentence that names the file. */
  readonly warn: (message: string) => void;
}

/** A parsed file, before validation. */
export interface SettingsFile {
  readonly json: unknown;
  /**
   * Returns an object of the file with its keys spelled as in `known`.
   * @throws {InvalidSettingsError} that names `name` if `value` is not an object, or has another key.
   */
  fields(value: unknown, name: string, known: readonly string[]): JsonFields;
  warn(reason: string): void;
}

const VARIABLE = /\$(?:\{(\w+)\}|(\w+))/g;

/**
 * Decodes and parses the file, and returns what `read` makes of it.
 * @throws {FatalError} naming the file, for invalid JSON or an `InvalidSettingsError` of `read`.
 */
export function parseSettings<Settings>(
  { subject, content, environment, warn: report }: SettingsSource,
  read: (file: SettingsFile) => Settings,
): Settings {
  const warn = (reason: string): void => report(`Check ${subject}: ${reason}`);
  try {
    const { text, fault } = typeof content === "string" ? { text: content } : decodeText(content);
    if (fault !== undefined) warn(`it ${fault}`);
    const json = parseJson(environment === undefined ? text : expand(text, environment, warn));
    return read({ json, fields: knownFields, warn });
  } catch (error) {
    if (!(error instanceof InvalidSettingsError)) throw error;
    throw new FatalError(1, `Cannot use ${subject}: ${error.message}`);
  }
}

function knownFields(value: unknown, name: string, known: readonly string[]): JsonFields {
  const found = withKnownKeys(asJsonFields(value, name), known);
  const key = Object.keys(found).find((each) => !known.includes(each));
  if (key === undefined) return found;
  const meant = closestWord(key.toLowerCase(), known);
  const hint = meant === undefined
    ? `the keys are ${known.join(", ")}`
    : `did you mean "${meant}"?`;
  throw new InvalidSettingsError(`unknown key ${JSON.stringify(key)} in ${name}; ${hint}`);
}

/** Respells the keys that differ from one of `known` only in case. An exact match wins. */
export function withKnownKeys(fields: JsonFields, known: readonly string[]): JsonFields {
  return Object.fromEntries(
    Object.entries(fields).map(([key, value]) => {
      const spelled = known.find((each) => each.toLowerCase() === key.toLowerCase());
      return [spelled === undefined || Object.hasOwn(fields, spelled) ? key : spelled, value];
    }),
  );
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

/**
 * Reads a duration such as `"5m"`, or a number of nanoseconds, as Go writes it.
 * @returns milliseconds; undefined if it is missing, "" or the number 0; NaN if it is invalid.
 */
export function durationField(fields: JsonFields, name: string): number | undefined {
  const value = fields[name] ?? "";
  if (value === "" || value === 0) return undefined;
  if (typeof value === "number") return value / 1e6;
  return typeof value === "string" ? parseDuration(value) ?? NaN : NaN;
}

function expand(
  text: string,
  environment: Readonly<Record<string, string>>,
  warn: (reason: string) => void,
): string {
  return text.replaceAll(VARIABLE, (_, braced?: string, plain?: string, at = 0) => {
    const name = braced ?? plain ?? "";
    if (Object.hasOwn(environment, name)) return JSON.stringify(environment[name]).slice(1, -1);
    // What does not look like a variable may be the rest of a password that contains a `$`.
    const shown = braced !== undefined || /^[A-Z_][A-Z\d_]*$/.test(name) ? ` $${name}` : "";
    warn(`the variable${shown} at ${placeOf(text, at)} is not set, and expands to nothing`);
    return "";
  });
}

function parseJson(text: string): unknown {
  if (text.trim() === "") throw new InvalidSettingsError("it is empty");
  try {
    return JSON.parse(text);
  } catch (error) {
    if (!(error instanceof SyntaxError)) throw error;
    throw new InvalidSettingsError(`invalid JSON at ${describeJsonError(text)}`);
  }
}

/**
 * Runs a step that reads a node's settings. Its failure gets exit status 2, after which the systemd
 * unit does not restart the node. The readers themselves use 1, because other commands share them.
 */
export async function readingSettings<Result>(
  step: () => Result | Promise<Result>,
): Promise<Result> {
  try {
    return await step();
  } catch (error) {
    if (!(error instanceof FatalError) || error.exitStatus !== 1) throw error;
    throw new FatalError(2, error.message, { cause: error.cause });
  }
}
