/**
 * Random SQL values of every type. Text is dense with the characters that JSON, SQL or UTF-8 treat
 * specially, since those decide how much work an encoder or a scanner has.
 */
import { parseHexLiteral } from "../../../src/command/parsing/hex_literal.ts";
import type { SeededRandom } from "../raft_chaos/random.ts";

/** INTEGER is `bigint`, and REAL is `number`. */
export type Value = null | bigint | number | string | Uint8Array;

const PIECES = [
  ..."\"\"\"\\\\\\'''[]{}[]{},:;`?@$%<>&/ \n\r\t\b\f\0\x1f\x7fa0",
  ..."\u0080é€\u2028\u2029\ufeff\ufffd\uffff😀\u{10ffff}",
  ...['\\"', "\\u0022", "''", "--", "/*", "*/", "x'", '"},{"', '"]]}', '"error":', '{"k":"v"}'],
  ...[" COMMIT ", "; END", " TRIGGER ", " RETURNING ", "null"],
];

const INTEGERS = [0n, 1n, 127n, 2n ** 31n, 2n ** 32n, 2n ** 53n, 2n ** 53n + 1n, 2n ** 63n - 1n];
const REALS = [
  0,
  1,
  0.1,
  1e21,
  1e-7,
  2 ** 53,
  2 ** 63,
  Number.MIN_VALUE,
  Number.MAX_VALUE,
  Infinity,
];

const UTF8 = new TextEncoder();

/** A value of any type. Text and blobs have up to `lengthMax` pieces or bytes. */
export function randomValue(random: SeededRandom, lengthMax: number): Value {
  const kind = random.pick(["null", "integer", "real", "text", "text", "text", "blob"] as const);
  const isNegative = random.chance(0.5);
  const bits = new DataView(randomBytes(random, 8).buffer);
  switch (kind) {
    case "null":
      return null;
    case "integer": {
      const integer = random.chance(0.5) ? random.pick(INTEGERS) : bits.getBigInt64(0);
      return isNegative ? -integer - 1n : integer;
    }
    case "real": {
      const isEdge = random.chance(0.5) || Number.isNaN(bits.getFloat64(0));
      return (isEdge ? random.pick(REALS) : bits.getFloat64(0)) * (isNegative ? -1 : 1);
    }
    case "text":
      return randomText(random, randomLength(random, lengthMax));
    case "blob":
      return randomBytes(random, randomLength(random, lengthMax));
  }
}

/** From 0 to `max`. Each order of magnitude is equally likely. */
export function randomLength(random: SeededRandom, max: number): number {
  return Math.floor((max + 2) ** random.next()) - 1;
}

/** Half of the texts consist of very few different pieces, to give long runs of each. */
export function randomText(random: SeededRandom, pieceCount: number): string {
  const few = Array.from({ length: 1 + random.below(3) }, () => random.pick(PIECES));
  const pieces = random.chance(0.5) ? few : PIECES;
  const text = Array.from({ length: pieceCount }, () => random.pick(pieces)).join("");
  // rqlite's API takes such a parameter for a blob.
  return parseHexLiteral(text) ? `a${text}` : text;
}

export function randomBytes(random: SeededRandom, length: number): Uint8Array {
  const bytes = new Uint8Array(length);
  for (let at = 0; at < length; at++) bytes[at] = random.below(256);
  return bytes;
}

/** The size of `text` inside a JSON string as rqlite writes it, which is the longest form. */
export function jsonSize(text: string): number {
  const escaped = JSON.stringify(text.replace(/[<>&\u2028\u2029\b\f]/g, "\x01"));
  return UTF8.encode(escaped).length - 2;
}

/** @returns undefined if no literal gives exactly this value. */
export function literalOf(value: Value): string | undefined {
  if (value instanceof Uint8Array) return `x'${value.toHex()}'`;
  if (typeof value === "string") {
    return value.includes("\0") ? undefined : `'${value.replaceAll("'", "''")}'`;
  }
  if (typeof value !== "number") return String(value);
  // SQLite may round the last digit of a decimal literal differently.
  return Number.isFinite(value) ? undefined : `${value < 0 ? "-" : ""}9e999`;
}

/** What `typeof()` returns. */
export function typeOf(value: Value): "null" | "integer" | "real" | "text" | "blob" {
  if (value === null) return "null";
  if (value instanceof Uint8Array) return "blob";
  return typeof value === "bigint" ? "integer" : typeof value === "number" ? "real" : "text";
}

/** JSON for a finite number that keeps the sign of zero, and cannot be taken for an integer. */
export function realAsJson(value: number): unknown {
  return rawJson(Object.is(value, -0) ? "-0.0" : value.toExponential());
}

/** A number that `JSON.stringify` writes exactly as `text`. */
export function rawJson(text: string): unknown {
  return (JSON as JSON & { rawJSON(text: string): unknown }).rawJSON(text);
}
