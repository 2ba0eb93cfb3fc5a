/**
 * `atan()` and `atan2()` for deterministic math (Q2). V8's are not correctly rounded, and on arm64 use
 * fused multiply-add, which changes the last bit of about one in a hundred results of `atan`.
 *
 * Databases hold V8's results on x86-64. So this file uses the same method, that of LLVM's C library,
 * and rounds at the same places: the angle of the nearest slope i/64, plus a Taylor series for the
 * rest. A more exact result would be a different one.
 */
import { divide, type Pair, plus, product, sum, times, timesNumber } from "./double_double.ts";

const STEPS = 64;
const RIGHT_ANGLE: Pair = { high: Math.PI / 2, low: 6.123233995736766e-17 };
/** Each term of Euler's series adds at least one bit. */
const EULER_TERMS = 110;
/** Below this slope, V8 only divides and adds. */
const SLOPE_MIN = 2 ** -56;
/** Outside this range, V8 takes atan(x) to be x, or a right angle. */
const LINEAR_MAX = 2 ** -26;
const FLAT_MIN = 2 ** 53;
/** Adding and subtracting it rounds to an integer, ties to even. */
const ROUNDER = 2 ** 52;

/** atan(i / STEPS), computed on first use. */
const stepAngles: Pair[] = [];

export function arctangent(x: number): number {
  const size = Math.abs(x);
  if (size < LINEAR_MAX) return x;
  if (size < 1) return arctangent2(x, 1);
  if (!(size < FLAT_MIN)) return Math.sign(x) * RIGHT_ANGLE.high;
  const [step, rest] = splitAngle(1, size, (high, low) => ({ high, low }));
  const coarse = sum(RIGHT_ANGLE.high, -step.high);
  const { high, low } = sum(coarse.high, -rest.high);
  return Math.sign(x) * (high + (low + (coarse.low - rest.low) + (RIGHT_ANGLE.low - step.low)));
}

export function arctangent2(y: number, x: number): number {
  const isSteep = Math.abs(y) > Math.abs(x);
  const [short, long] = [Math.abs(isSteep ? x : y), Math.abs(isSteep ? y : x)];
  // Also for zeros, infinities and NaN.
  if (!(short / long > SLOPE_MIN)) return Math.atan2(y, x);
  // Exact products must neither overflow nor underflow.
  const scale = long > 2 ** 500 ? 2 ** -600 : long < 2 ** -500 ? 2 ** 600 : 1;
  const [step, rest] = splitAngle(short * scale, long * scale, sum);
  const { high, low } = sum(step.high, rest.high);
  let angle = sum(high, low + (step.low + rest.low));
  if (isSteep) angle = minus(RIGHT_ANGLE, angle);
  if (x < 0) angle = minus(timesNumber(RIGHT_ANGLE, 2), angle);
  return Math.sign(y) * angle.high;
}

/**
 * atan(height / width) for a slope of at most 1, as the angle of the nearest step and the rest.
 * @param pairOf joins the parts of the rotated height, which only one of V8's functions normalizes.
 */
function splitAngle(height: number, width: number, pairOf: typeof sum): readonly [Pair, Pair] {
  const step = STEPS * height / width + ROUNDER - ROUNDER;
  // Rotates the point back by the step's angle.
  const drop = product(width, step / STEPS);
  const rest = smallAngle(
    pairOf(height - drop.high, -drop.low),
    widened(width, product(height, step / STEPS)),
  );
  return [stepAngles[step] ??= stepAngle(step), rest];
}

/** atan(height / width), for a slope of at most half a step. */
function smallAngle(height: Pair, width: Pair): Pair {
  const reciprocal = 1 / width.high;
  const slope = height.high * reciprocal;
  const error = reciprocal * minus(height, timesNumber(width, slope)).high;
  const square = slope * slope;
  const fourth = square * square;
  const series = fourth * (square * (1 / 9) - 1 / 7) + (square * (1 / 5) - 1 / 3);
  return { high: slope, low: square * slope * series + ((fourth - square) * error + error) };
}

/** Euler's series, whose factors are ratios of small integers. */
function stepAngle(step: number): Pair {
  const radiusSquared = STEPS * STEPS + step * step;
  let total: Pair = { high: 1, low: 0 };
  for (let term = EULER_TERMS; term >= 1; term--) {
    const factor = divide(2 * term * step * step, (2 * term + 1) * radiusSquared);
    total = plus({ high: 1, low: 0 }, times(total, factor));
  }
  return times(total, divide(STEPS * step, radiusSquared));
}

/** Unlike `plus`, it does not carry from the low part into the high part. */
function widened(width: number, by: Pair): Pair {
  const { high, low } = sum(width, by.high);
  return { high, low: low + by.low };
}

function minus(a: Pair, b: Pair): Pair {
  return plus(a, { high: -b.high, low: -b.low });
}
