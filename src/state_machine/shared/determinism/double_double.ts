/**
 * Arithmetic with about 104 bits, after T. J. Dekker, "A floating-point technique for extending the
 * available precision", 1971.
 */

/** A double-double: the sum of two doubles, where `low` is at most half an ulp of `high`. */
export interface Pair {
  readonly high: number;
  readonly low: number;
}

const SPLITTER = 2 ** 27 + 1;

/** a + b, exactly. */
export function sum(a: number, b: number): Pair {
  const high = a + b;
  const part = high - a;
  return { high, low: (a - (high - part)) + (b - part) };
}

/** a * b, exactly, unless it overflows. */
export function product(a: number, b: number): Pair {
  const high = a * b;
  const aScaled = SPLITTER * a;
  const aHigh = aScaled - (aScaled - a);
  const aLow = a - aHigh;
  const bScaled = SPLITTER * b;
  const bHigh = bScaled - (bScaled - b);
  const bLow = b - bHigh;
  return { high, low: ((aHigh * bHigh - high) + aHigh * bLow + aLow * bHigh) + aLow * bLow };
}

export function plus(a: Pair, b: Pair): Pair {
  const first = sum(a.high, b.high);
  const second = sum(a.low, b.low);
  const middle = sum(first.high, first.low + second.high);
  return sum(middle.high, middle.low + second.low);
}

export function times(a: Pair, b: Pair): Pair {
  const { high, low } = product(a.high, b.high);
  return sum(high, low + (a.high * b.low + a.low * b.high));
}

export function timesNumber(a: Pair, b: number): Pair {
  const { high, low } = product(a.high, b);
  return sum(high, low + a.low * b);
}

/** a / b, for small integers. */
export function divide(a: number, b: number): Pair {
  const high = a / b;
  const { high: back, low } = product(high, b);
  return sum(high, ((a - back) - low) / b);
}
