/**
 * Deterministic math (Q2) for the functions that V8 delegates to the system library, whose results
 * depend on the CPU. With and without fused multiply-add, the last bit of `Math.pow` differs for 7
 * of 10,000 inputs and that of `Math.tanh` for 20. JavaScript's `+ - * /` are the same everywhere.
 *
 * `power` uses double-double arithmetic (about 104 bits), so results are almost always correctly
 * rounded and representable integer powers are exact. The results must never change: they are
 * stored in databases.
 */
import { divide, type Pair, plus, sum, times, timesNumber } from "./double_double.ts";

const LN2: Pair = { high: 0.6931471805599453, low: 2.3190468138462996e-17 };
const ONE: Pair = { high: 1, low: 0 };
/** For |r| <= ln(2) / 2, r^n / n! is below 2^-110 after this many terms. */
const EXPONENTIAL_TERMS = 27;
/** Within this distance of 1, the logarithm's series needs `LOGARITHM_TERMS` terms. */
const NEAR_ONE = 2 ** -10;
const LOGARITHM_TERMS = 13;
/** Above this range e^x overflows to infinity; below it, it underflows to 0. */
const EXPONENT_MAX = 710;
const EXPONENT_MIN = -746;
/** From here on every exponent is even, and every result other than 1 is infinite or 0. */
const HUGE_EXPONENT = 2 ** 64;
const NORMAL_MIN = 2 ** -1022;
/** Below the minimum tanh(x) rounds to x; above the maximum it rounds to 1. */
const TANGENT_MIN = 1e-9;
const TANGENT_MAX = 22;
const SQRT_2 = 1.4142135623730951;

/** x to the power of y, with the special cases of C's `pow`: 1 to any power is 1. */
export function power(x: number, y: number): number {
  if (x === 1 || y === 0) return 1;
  if (x === -1 && (y === Infinity || y === -Infinity)) return 1;
  if (Number.isNaN(x) || Number.isNaN(y)) return NaN;
  const isWhole = Number.isInteger(y);
  const isOdd = isWhole && Math.abs(y) < 2 ** 53 && y % 2 !== 0;
  const isNegative = x < 0 || Object.is(x, -0);
  if (isNegative && x !== 0 && x !== -Infinity && Number.isFinite(y) && !isWhole) return NaN;
  const sign = isNegative && isOdd ? -1 : 1;
  return sign * powerOfPositive(Math.abs(x), y);
}

/** The hyperbolic tangent: (e^2x - 1) / (e^2x + 1). */
export function hyperbolicTangent(x: number): number {
  const size = Math.abs(x);
  if (size < TANGENT_MIN || Number.isNaN(x)) return x;
  if (size > TANGENT_MAX) return Math.sign(x);
  const { mantissa, twos } = exponential({ high: 2 * size, low: 0 });
  const factor = powerOfTwo(twos);
  const grown: Pair = { high: mantissa.high * factor, low: mantissa.low * factor };
  const above = plus(grown, { high: -1, low: 0 });
  const below = plus(grown, ONE);
  const first = above.high / below.high;
  const rest = plus(above, timesNumber(below, -first));
  return Math.sign(x) * (first + rest.high / below.high);
}

function powerOfPositive(x: number, y: number): number {
  if (x === 1) return 1;
  const isLarge = (x > 1) === (y > 0);
  if (x === 0 || x === Infinity || Math.abs(y) >= HUGE_EXPONENT) return isLarge ? Infinity : 0;
  const exponent = timesNumber(logarithm(x), y);
  if (exponent.high > EXPONENT_MAX) return Infinity;
  if (exponent.high < EXPONENT_MIN) return 0;
  const { mantissa, twos } = exponential(exponent);
  // Scale in two steps: neither 2^1024 nor the reciprocal of the smallest double is representable.
  const half = Math.trunc(twos / 2);
  return (mantissa.high + mantissa.low) * powerOfTwo(half) * powerOfTwo(twos - half);
}

/** Exact, for exponents from -1022 to 1023. */
function powerOfTwo(exponent: number): number {
  const size = Math.abs(exponent);
  let result = 1;
  for (let bit = 1, factor = 2; bit <= size; bit *= 2, factor *= factor) {
    if (Math.floor(size / bit) % 2 === 1) result *= factor;
  }
  return exponent < 0 ? 1 / result : result;
}

/** The natural logarithm of a positive, finite number. */
function logarithm(x: number): Pair {
  let mantissa = x < NORMAL_MIN ? x * 2 ** 54 : x;
  let twos = x < NORMAL_MIN ? -54 : 0;
  for (let step = 512; step >= 1; step /= 2) {
    const factor = powerOfTwo(step);
    if (mantissa >= factor) {
      mantissa /= factor;
      twos += step;
    } else if (mantissa * factor < 2) {
      mantissa *= factor;
      twos -= step;
    }
  }
  if (mantissa > SQRT_2) {
    mantissa /= 2;
    twos += 1;
  }
  return plus(timesNumber(LN2, twos), logarithmNearOne(mantissa));
}

/** The logarithm of a number between sqrt(1/2) and sqrt(2). */
function logarithmNearOne(x: number): Pair {
  const distance = x - 1;
  if (Math.abs(distance) < NEAR_ONE) return logarithmSeries(distance);
  // One Newton step doubles the precision of the guess, so the guess's last bit does not matter.
  const guess = Math.log(x);
  const nearOne = timesNumber(exponentialSeries({ high: -guess, low: 0 }), x);
  const error = plus(nearOne, { high: -1, low: 0 });
  const correction = error.high + error.low - error.high * error.high / 2;
  return sum(guess, correction);
}

/** log(1 + d) = d - d^2/2 + d^3/3 - ... for a small d. */
function logarithmSeries(distance: number): Pair {
  const d: Pair = { high: distance, low: 0 };
  let total: Pair = { high: 0, low: 0 };
  for (let term = LOGARITHM_TERMS; term >= 1; term--) {
    const coefficient = divide(term % 2 === 1 ? 1 : -1, term);
    total = times(plus(total, coefficient), d);
  }
  return total;
}

/** e^x as a mantissa times a power of 2, for x between EXPONENT_MIN and EXPONENT_MAX. */
function exponential(x: Pair): { readonly mantissa: Pair; readonly twos: number } {
  const twos = Math.round(x.high / LN2.high);
  return { mantissa: exponentialSeries(plus(x, timesNumber(LN2, -twos))), twos };
}

/** e^r for |r| of at most 0.36: 1 + r (1 + r/2 (1 + r/3 (...))). */
function exponentialSeries(r: Pair): Pair {
  let total = ONE;
  for (let term = EXPONENTIAL_TERMS; term >= 1; term--) {
    total = plus(ONE, times(times(total, r), divide(1, term)));
  }
  return total;
}
