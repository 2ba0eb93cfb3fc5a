/**
 * Parses statements in libSQL's Hrana protocol (/v2/pipeline): an array of objects with SQL and
 * typed values. The client's types are final: text that looks like a number or a blob stays text.
 */
import { OperatingError } from "../../base/errors/errors.ts";
import type { Statement } from "../command.ts";
import { BLOB_PARAMETERS, PARAMETERS_MAX, STATEMENTS_MAX } from "../limits.ts";
import { type NamedValue, Real, type Value } from "../value.ts";

const SAFE_INTEGER = /^-?\d{1,15}$/;
const INTEGER = /^-?\d{1,19}$/;

/** The floats that Protobuf can carry and JSON.stringify cannot. */
const FLOATS_AS_TEXT: readonly unknown[] = ["Infinity", "-Infinity", "-0"];

/** The optional prefix of a parameter name. */
const PREFIX = /^[:@$]/;

/** A JSON object or array whose members have not been validated. */
type Unchecked = { readonly [name: string]: unknown };

/** Validates `[{sql, args, named_args}]`. @throws {OperatingError} `bad_request` or `too_large`. */
export function readStatements(statements: readonly unknown[]): Statement[] {
  return statements.map(statementReader(statements.length));
}

/** `readStatements` for one statement at a time. @throws as that does, and so does the function. */
export function statementReader(statementCount: number): (statement: unknown) => Statement {
  if (statementCount > STATEMENTS_MAX) throw tooMany(`${STATEMENTS_MAX} statements`);
  let count = 0;
  return (each) => {
    const { sql, args, named_args: namedArgs }: Unchecked = Object(each);
    const positional = listOf(args ?? [], "args");
    const named = listOf(namedArgs ?? [], "named_args").map((one): Unchecked => Object(one));
    // Check the limit before decoding the values, which allocates memory.
    for (const value of positional) count += weightOf(value);
    for (const { value } of named) count += weightOf(value);
    if (count > PARAMETERS_MAX) {
      throw tooMany(`${PARAMETERS_MAX} parameters (a blob counts as ${BLOB_PARAMETERS})`);
    }
    return readStatement({ sql, positional, named });
  };
}

function weightOf(value: unknown): number {
  const { type }: Unchecked = Object(value);
  return type === "blob" ? BLOB_PARAMETERS : 1;
}

function readStatement({ sql, positional, named }: {
  readonly sql: unknown;
  readonly positional: readonly unknown[];
  readonly named: readonly Unchecked[];
}): Statement {
  if (typeof sql !== "string") throw badRequest("a statement needs sql");
  if (sql.includes("\0")) throw badRequest("SQL must not contain a NUL character");
  return {
    sql: sql.toWellFormed(),
    positional: positional.map(readValue),
    named: named.map(readNamed),
  };
}

function readNamed({ name, value }: Unchecked): NamedValue {
  if (typeof name !== "string") throw badRequest("a named value needs a name");
  return { name: name.replace(PREFIX, ""), value: readValue(value) };
}

function readValue(each: unknown): Value {
  const { type, value, base64 }: Unchecked = Object(each);
  switch (type) {
    case "null":
      return null;
    case "integer":
      return readInteger(value);
    case "float":
      if (typeof value === "number" && Number.isFinite(value)) return new Real(value);
      if (FLOATS_AS_TEXT.includes(value)) return new Real(Number(value));
      throw badRequest("a float needs a number");
    case "text":
      if (typeof value === "string") return value.toWellFormed();
      throw badRequest("a text value needs a string");
    case "blob":
      return readBlob(base64);
    default:
      throw badRequest("the type of a value must be null, integer, float, text or blob");
  }
}

/** Integers are sent as strings, because JSON numbers are often parsed as doubles. */
function readInteger(value: unknown): Value {
  if (typeof value === "string" && SAFE_INTEGER.test(value)) return Number(value) || 0;
  const exact = typeof value === "string" && INTEGER.test(value) ? BigInt(value) : undefined;
  if (exact === undefined || BigInt.asIntN(64, exact) !== exact) {
    throw badRequest("an integer needs a string of digits that fits in 64 bits");
  }
  const double = Number(exact);
  return Number.isSafeInteger(double) ? double : exact;
}

/** Padding is optional. */
function readBlob(base64: unknown): Uint8Array {
  try {
    if (typeof base64 === "string") return Uint8Array.fromBase64(base64);
  } catch (error) {
    if (!(error instanceof SyntaxError)) throw error;
  }
  throw badRequest("a blob needs base64");
}

function listOf(value: unknown, what: string): readonly unknown[] {
  if (Array.isArray(value)) return value;
  throw badRequest(`${what} must be an array`);
}

function badRequest(reason: string): OperatingError {
  return new OperatingError("bad_request", `Invalid request: ${reason}`);
}

function tooMany(what: string): OperatingError {
  return new OperatingError("too_large", `Request too large: over ${what}`);
}
