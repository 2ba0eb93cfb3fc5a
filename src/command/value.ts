/**
 * SQLite values as they appear in commands. A value's type is determined once, when the request is
 * parsed, and never inferred again at apply.
 *
 *   null          NULL
 *   number        INTEGER; always a safe integer
 *   bigint        INTEGER outside the safe range, within 64 bits
 *   Real          REAL, also when its value is integral
 *   string        TEXT; may hold NUL, never a lone surrogate
 *   Uint8Array    BLOB; not copied, do not modify
 *   HexText       TEXT or BLOB; the only exception
 */

/** A REAL. It needs a wrapper because a JavaScript number cannot distinguish `1` from `1.0`. */
export class Real {
  readonly value: number;
  constructor(value: number) {
    this.value = value;
  }
}

/** A string of rqlite's API that reads like `x'00ff'`. Its column decides whether it is text or a blob. */
export interface HexText {
  readonly blob: Uint8Array;
  /** The string. A usual one is shortened to an example of its letter case, such as `x'A'`. */
  readonly spelling: string;
}

/** The example has one digit, so no string is mistaken for it. */
export function textOfHex({ blob, spelling }: HexText): string {
  if (!/^x'a'$/i.test(spelling)) return spelling;
  const digits = blob.toHex();
  return `${spelling[0]}'${spelling[2] === "A" ? digits.toUpperCase() : digits}'`;
}

/** A bound parameter value. */
export type Value = null | number | bigint | Real | string | Uint8Array | HexText;

export function isHexText(value: Value): value is HexText {
  return typeof value === "object" && value !== null && "spelling" in value;
}

/** A named parameter. As in the HTTP API, `name` has no prefix (`:`, `@` or `$`). */
export interface NamedValue {
  readonly name: string;
  readonly value: Value;
}

/** A REAL in its shortest form. JSON has no infinity, so that is a number that parses to it. */
export function realJson(value: number): string {
  if (Number.isFinite(value)) return Object.is(value, -0) ? "-0" : String(value);
  return value > 0 ? "9.0e+999" : "-9.0e+999";
}
