/**
 * A checksum of what the SQL math functions (deterministic math, Q2) compute for a fixed set of
 * inputs. Most of them are V8's, so the build fingerprint (Q16) includes this instead of V8's
 * version. It is a sample: the consistency check (V1) finds the differences that it misses.
 */
import { crc32c } from "../../../base/checksums/crc32c.ts";
import { arctangent2 } from "./arctangent.ts";
import { power } from "./arithmetic.ts";
import { MATHEMATICS } from "./deterministic_functions.ts";

const INPUTS_PER_SCALE = 64;

/** From the range of `asin` to arguments that `sin` must reduce with many digits of pi. */
const SCALES = [1e-9, 1, 4, 700, 1e6, 1e22];

/** Returns 8 hexadecimal digits. */
export function mathDigest(
  functions: Readonly<Record<string, (x: number) => number>> = MATHEMATICS,
): string {
  const results: number[] = [];
  for (const scale of SCALES) {
    for (let step = 0; step < INPUTS_PER_SCALE; step++) {
      // Spread over -1 to 1 by the golden ratio, with basic arithmetic only, which is exact.
      const y = 2 * (step * 0.6180339887498949 % 1) - 1;
      const x = y * scale;
      for (const compute of Object.values(functions)) results.push(compute(x));
      results.push(arctangent2(x, 1 - y), power(Math.abs(x), y));
    }
  }
  // NaN has many bit patterns, and SQL turns them all into NULL.
  const numbers = Float64Array.from(results, (each) => Number.isNaN(each) ? 0 : each);
  return crc32c(new Uint8Array(numbers.buffer)).toString(16).padStart(8, "0");
}
