/**
 * Parses a request body into statements. The body is an array of SQL strings and of
 * [SQL, parameters...] arrays. The lower-case error texts are rqlite's, word for word.
 *
 * This uses a custom scanner rather than JSON.parse, because a number's type depends on how it is
 * written (`1` is an INTEGER, `1.0` a REAL, and 2^53+1 must stay exact). JSON.parse loses that
 * unless it is given a reviver, which makes it seven times slower. The scanner does not recurse,
 * since a valid body nests at most four levels deep.
 *
 * A lone surrogate in JSON (`"\ud800"`) becomes U+FFFD, as in Go. Placeholder names and counts are
 * checked later, at binding. See state_machine/shared/determinism/sql_policy.ts for which statements are allowed.
 */
import { ReasonError } from "../../base/errors/error_reasons.ts";
import { OperatingError } from "../../base/errors/errors.ts";
import { unlessInvalidJson } from "../../base/formats/json_syntax.ts";
import type { Statement } from "../command.ts";
import { parseHexLiteral } from "./hex_literal.ts";
import {
  BLOB_PARAMETERS,
  PARAMETERS_MAX,
  QUOTED_NUMBER_LENGTH_MAX,
  REFUSED_BODY_CHECK_LENGTH_MAX,
  STATEMENTS_MAX,
} from "../limits.ts";
import { startsWithDisallowedPragma } from "./pragma_filter.ts";
import { decodeBody, type ParsedRequest, type RequestBody } from "../request.ts";
import { type HexText, type NamedValue, Real, type Value } from "../value.ts";

/** Strings up to this length are scanned character by character; longer ones use indexOf. */
const SHORT_STRING_LENGTH = 256;

/** Strings of at least this length bypass JSON.parse, which copies, if they need no decoding. */
const HUGE_STRING_LENGTH = 1_048_576;

/** The initial capacity of a byte array, which doubles as needed. */
const BYTE_ARRAY_LENGTH = 64;

/** A backslash or a control character. */
const NEEDS_DECODING = /[^ -[\]-\uffff]/;

const INT64_MIN = -(2n ** 63n);
const INT64_MAX = 2n ** 63n - 1n;

const QUOTE = 0x22;
const APOSTROPHE = 0x27;
const COMMA = 0x2c;
const MINUS = 0x2d;
const DOT = 0x2e;
const ZERO = 0x30;
const NINE = 0x39;
const COLON = 0x3a;
const OPEN_BRACKET = 0x5b;
const BACKSLASH = 0x5c;
const CLOSE_BRACKET = 0x5d;
const OPEN_BRACE = 0x7b;
const CLOSE_BRACE = 0x7d;

const NO_VALUES: readonly Value[] = [];
const NO_NAMED: readonly NamedValue[] = [];

/**
 * Parses the statements of a request, in order, keeping empty ones. A body of kind `sql` is one
 * statement. Parameter names may repeat, even within one object; the last value wins.
 * @throws {OperatingError} `bad_request` with rqlite's text; `too_large` if a limit is exceeded;
 *   `internal` with `disallowed pragma`, which rqlite reports as an error of the whole request.
 */
export function parseRequest(body: RequestBody): ParsedRequest {
  if (body.kind === "parsed") return body;
  const statements = readBody(body.kind, decodeBody(body.text));
  for (let at = 0; at < statements.length; at++) {
    const statement = statements[at];
    if (statement !== undefined && startsWithDisallowedPragma(statement.sql)) {
      throw new ReasonError("disallowed_pragma");
    }
  }
  return { kind: "parsed", statements, connection: undefined };
}

/** The statements of `parseRequest`. */
export function parseStatements(body: RequestBody): readonly Statement[] {
  return parseRequest(body).statements;
}

function readBody(kind: "json" | "sql", text: string): readonly Statement[] {
  if (kind === "json") return new StatementScanner(text).scan();
  return [{ sql: checkSql(text), positional: NO_VALUES, named: NO_NAMED }];
}

/** Scans one body from start to end. Invariant: all text before `#at` has been accepted. */
class StatementScanner {
  readonly #text: string;
  #at = 0;
  #parameterCount = 0;

  constructor(text: string) {
    this.#text = text;
  }

  scan(): Statement[] {
    const first = this.#skipBlank();
    if (Number.isNaN(first)) throw invalidJson();
    if (first !== OPEN_BRACKET) throw this.#badRequest();
    this.#at++;
    if (this.#skipBlank() === CLOSE_BRACKET) {
      this.#at++;
      this.#expectEnd();
      throw new OperatingError("bad_request", "no statements");
    }
    const statements: Statement[] = [];
    do {
      if (statements.length === STATEMENTS_MAX) {
        throw new OperatingError(
          "too_large",
          `Request too large: over ${STATEMENTS_MAX} statements`,
        );
      }
      statements.push(this.#statement());
    } while (this.#hasNext(CLOSE_BRACKET));
    this.#expectEnd();
    return statements;
  }

  #statement(): Statement {
    const first = this.#skipBlank();
    if (first === QUOTE) {
      return { sql: checkSql(this.#string()), positional: NO_VALUES, named: NO_NAMED };
    }
    if (first !== OPEN_BRACKET) throw this.#badRequest();
    this.#at++;
    if (this.#skipBlank() !== QUOTE) throw this.#badRequest();
    const sql = checkSql(this.#string());
    let positional = NO_VALUES;
    let named = NO_NAMED;
    if (this.#hasNext(CLOSE_BRACKET)) {
      const values: Value[] = [];
      const namedValues: NamedValue[] = [];
      do this.#parameter(values, namedValues); while (this.#hasNext(CLOSE_BRACKET));
      positional = values;
      if (namedValues.length > 0) named = namedValues;
    }
    return { sql, positional, named };
  }

  #parameter(values: Value[], namedValues: NamedValue[]): void {
    if (this.#skipBlank() !== OPEN_BRACE) {
      values.push(this.#value());
      return;
    }
    this.#at++;
    if (this.#skipBlank() === CLOSE_BRACE) {
      this.#at++;
      return;
    }
    do {
      if (this.#skipBlank() !== QUOTE) throw invalidJson();
      const name = this.#string();
      if (this.#skipBlank() !== COLON) throw invalidJson();
      this.#at++;
      this.#skipBlank();
      namedValues.push({ name, value: this.#value() });
    } while (this.#hasNext(CLOSE_BRACE));
  }

  /** After an element, consumes a comma (returns true) or `close` (returns false). */
  #hasNext(close: number): boolean {
    const next = this.#skipBlank();
    this.#at++;
    if (next === COMMA) return true;
    if (next !== close) throw invalidJson();
    return false;
  }

  #count(parameters: number): void {
    this.#parameterCount += parameters;
    if (this.#parameterCount <= PARAMETERS_MAX) return;
    throw new OperatingError(
      "too_large",
      `Request too large: over ${PARAMETERS_MAX} parameters (a blob counts as ${BLOB_PARAMETERS})`,
    );
  }

  #value(): Value {
    this.#count(1);
    const first = this.#text.charCodeAt(this.#at);
    if (first === QUOTE) {
      const read = this.#plainHex() ?? this.#string();
      const value = typeof read === "string" ? parseHexLiteral(read) ?? read : read;
      if (typeof value !== "string") this.#count(BLOB_PARAMETERS - 1);
      return value;
    }
    if (first === OPEN_BRACKET) {
      this.#count(BLOB_PARAMETERS - 1);
      return this.#byteArray();
    }
    if (first === OPEN_BRACE) throw this.#badRequest("unsupported type map[string]interface {}");
    if (isNumberStart(first)) return this.#number();
    if (this.#skipWord("null")) return null;
    if (this.#skipWord("true")) return 1;
    if (this.#skipWord("false")) return 0;
    throw invalidJson();
  }

  /** Takes a hex literal as it stands in the body. Its digits prove that it has no escapes. */
  #plainHex(): HexText | undefined {
    const [text, from] = [this.#text, this.#at + 1];
    if (text.charCodeAt(from + 1) !== APOSTROPHE) return undefined;
    const end = text.indexOf('"', from);
    if (text.charCodeAt(end - 1) !== APOSTROPHE) return undefined;
    const hex = parseHexLiteral(text.substring(from, end));
    if (hex !== undefined) this.#at = end + 1;
    return hex;
  }

  #byteArray(): Uint8Array {
    this.#at++;
    if (this.#skipBlank() === CLOSE_BRACKET) {
      this.#at++;
      return new Uint8Array(0);
    }
    // An array of numbers would take eight bytes per element.
    let bytes = new Uint8Array(BYTE_ARRAY_LENGTH);
    let count = 0;
    do {
      const first = this.#skipBlank();
      if (!isNumberStart(first)) throw this.#badRequest(`unsupported type ${this.#goType(first)}`);
      const from = this.#at;
      const byte = this.#number();
      if (typeof byte !== "number" || byte < 0 || byte > 255) {
        throw this.#badRequest(`unsupported type ${this.#quote(from)}`);
      }
      if (count === bytes.length) {
        const shorter = bytes;
        bytes = new Uint8Array(2 * count);
        bytes.set(shorter);
      }
      bytes[count++] = byte;
    } while (this.#hasNext(CLOSE_BRACKET));
    return bytes.slice(0, count);
  }

  /** Go's name for the type of the value that starts with `first`, as in rqlite's errors. */
  #goType(first: number): string {
    if (first === QUOTE) return "string";
    if (first === OPEN_BRACKET) return "[]interface {}";
    if (first === OPEN_BRACE) return "map[string]interface {}";
    if (this.#skipWord("null")) return "<nil>";
    if (this.#skipWord("true") || this.#skipWord("false")) return "bool";
    throw invalidJson();
  }

  /** JSON's grammar: an integer without leading zeros, then an optional fraction and exponent. */
  #number(): number | bigint | Real {
    const text = this.#text;
    const from = this.#at;
    const negative = text.charCodeAt(from) === MINUS;
    const digitsFrom = negative ? from + 1 : from;
    let at = digitsFrom;
    let value = 0;
    let code = text.charCodeAt(at);
    for (; code >= ZERO && code <= NINE; code = text.charCodeAt(++at)) {
      value = value * 10 + (code - ZERO);
    }
    const digitCount = at - digitsFrom;
    if (digitCount === 0 || (digitCount > 1 && text.charCodeAt(digitsFrom) === ZERO)) {
      throw invalidJson();
    }
    this.#at = at;
    if (code === DOT || isExponentMark(code)) return this.#fraction(from);
    if (digitCount <= 15) return negative ? 0 - value : value;
    return this.#wideInteger({ from, digitCount });
  }

  #fraction(from: number): Real {
    if (this.#text.charCodeAt(this.#at) === DOT) {
      this.#at++;
      this.#skipDigits();
    }
    if (isExponentMark(this.#text.charCodeAt(this.#at))) {
      this.#at++;
      const sign = this.#text.charCodeAt(this.#at);
      if (sign === MINUS || sign === 0x2b) this.#at++;
      this.#skipDigits();
    }
    return this.#real(from);
  }

  #skipDigits(): void {
    const from = this.#at;
    let code = this.#text.charCodeAt(this.#at);
    while (code >= ZERO && code <= NINE) code = this.#text.charCodeAt(++this.#at);
    if (this.#at === from) throw invalidJson();
  }

  /** An integer of 16 or more digits is exact if it fits in 64 bits, and otherwise a REAL. */
  #wideInteger(
    options: { readonly from: number; readonly digitCount: number },
  ): Value & (number | bigint | Real) {
    if (options.digitCount > 19) return this.#real(options.from);
    const exact = BigInt(this.#text.substring(options.from, this.#at));
    if (exact < INT64_MIN || exact > INT64_MAX) return this.#real(options.from);
    const double = Number(exact);
    return Number.isSafeInteger(double) ? double : exact;
  }

  #real(from: number): Real {
    const value = Number(this.#text.substring(from, this.#at));
    if (!Number.isFinite(value)) throw this.#badRequest(`invalid number ${this.#quote(from)}`);
    return new Real(value);
  }

  #quote(from: number): string {
    return this.#text.substring(from, Math.min(this.#at, from + QUOTED_NUMBER_LENGTH_MAX));
  }

  #string(): string {
    const text = this.#text;
    const from = this.#at + 1;
    const to = from + SHORT_STRING_LENGTH;
    for (let at = from; at < to; at++) {
      const code = text.charCodeAt(at);
      if (code === QUOTE) {
        this.#at = at + 1;
        return text.substring(from, at);
      }
      // Past the end of the text, code is NaN, and the negated comparison ends the loop too.
      if (code === BACKSLASH || !(code >= 0x20)) break;
    }
    return this.#longString(from);
  }

  /**
   * Finds the closing quote, and lets JSON.parse validate and decode the string. A huge string
   * that needs no decoding becomes a view of the body instead, which is slower but avoids a copy.
   */
  #longString(from: number): string {
    const text = this.#text;
    let end = text.indexOf('"', from);
    while (end !== -1 && isEscaped(text, { from, at: end })) end = text.indexOf('"', end + 1);
    if (end === -1) throw invalidJson();
    this.#at = end + 1;
    if (end - from >= HUGE_STRING_LENGTH) {
      const raw = text.substring(from, end);
      if (!NEEDS_DECODING.test(raw)) return raw;
    }
    try {
      return String(JSON.parse(text.substring(from - 1, end + 1))).toWellFormed();
    } catch (error) {
      if (error instanceof SyntaxError) throw invalidJson();
      throw error;
    }
  }

  #skipWord(word: "null" | "true" | "false"): boolean {
    if (!this.#text.startsWith(word, this.#at)) return false;
    this.#at += word.length;
    return true;
  }

  /** Moves to the next character that is not blank and returns its code, NaN at the end. */
  #skipBlank(): number {
    let code = this.#text.charCodeAt(this.#at);
    while (code === 0x20 || code === 0x0a || code === 0x0d || code === 0x09) {
      code = this.#text.charCodeAt(++this.#at);
    }
    return code;
  }

  #expectEnd(): void {
    if (!Number.isNaN(this.#skipBlank())) throw invalidJson();
  }

  /** The error for a body that is valid JSON so far. A syntax error further on takes precedence. */
  #badRequest(message?: string): OperatingError {
    if (
      this.#text.length <= REFUSED_BODY_CHECK_LENGTH_MAX &&
      unlessInvalidJson(this.#text) === undefined
    ) {
      return invalidJson();
    }
    return message === undefined
      ? new ReasonError("invalid_request")
      : new OperatingError("bad_request", message);
  }
}

function isNumberStart(code: number): boolean {
  return code === MINUS || (code >= ZERO && code <= NINE);
}

function isExponentMark(code: number): boolean {
  return code === 0x65 || code === 0x45;
}

function isEscaped(text: string, range: { readonly from: number; readonly at: number }): boolean {
  let start = range.at;
  while (start > range.from && text.charCodeAt(start - 1) === BACKSLASH) start--;
  return (range.at - start) % 2 === 1;
}

/** SQLite stops reading at a NUL, and would silently run only part of the SQL. */
function checkSql(sql: string): string {
  if (sql.includes("\0")) {
    throw new OperatingError("bad_request", "SQL must not contain a NUL character");
  }
  return sql;
}

function invalidJson(): OperatingError {
  return new ReasonError("invalid_json");
}
