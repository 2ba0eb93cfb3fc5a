/**
 * Values passed to SQLite. SQLite distinguishes integers from reals and JavaScript does not, so the
 * type decides: a number is always an INTEGER, and a REAL is wrapped in an object.
 *
 *   null | number (safe integer) | bigint (signed 64-bit) | { value } (REAL) | string | Uint8Array
 */

/** A REAL to bind or to return. Any object with such a field will do. */
export interface RealValue {
  readonly value: number;
}

/** A value to bind or to return from a function. */
export type BindValue = null | number | bigint | RealValue | string | Uint8Array;

/**
 * A value read from SQLite. An INTEGER is a number if it is safe and a bigint otherwise; a REAL is
 * a number. To tell `1` from `1.0`, check the column's type.
 */
export type ReadValue = null | number | bigint | string | Uint8Array;

/** SQLite's fundamental types, as returned by `columnType`. */
export const ValueType = { INTEGER: 1, REAL: 2, TEXT: 3, BLOB: 4, NULL: 5 } as const;

const INT64_MIN = -(2n ** 63n);
const INT64_MAX = 2n ** 63n - 1n;

/** Converts for the FFI (value binding, Q13). @throws {RangeError} unless a 64-bit integer. */
export function toInt64(value: number | bigint): bigint {
  if (typeof value === "number") {
    if (!Number.isSafeInteger(value)) {
      throw new RangeError(`Cannot pass ${value} as an integer: not a safe integer`);
    }
    return BigInt(value);
  }
  if (value < INT64_MIN || value > INT64_MAX) {
    throw new RangeError(`Cannot pass ${value} as an integer: more than 64 bits`);
  }
  return value;
}

/** Converts a 64-bit integer to a number if that is exact; otherwise returns it unchanged. */
export function fromInt64(value: bigint): number | bigint {
  // No other integer rounds to a safe one. Comparing a bigint with a number would be slower.
  const number = Number(value);
  return Number.isSafeInteger(number) ? number : value;
}
