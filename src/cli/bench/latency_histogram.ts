/**
 * A fixed-size latency histogram that covers one microsecond to about 19 hours. A bucket is at most
 * 1/64 of its value wide, so percentiles are accurate to 1.6 percent; the maximum is exact.
 * Values below 64 µs each have their own bucket. Larger values are bucketed by their exponent and
 * the six bits after the leading one.
 */

const SUBBUCKETS = 64;
const EXPONENTS = 32;

export class LatencyHistogram {
  readonly #counts = new Float64Array(SUBBUCKETS * EXPONENTS);
  #count = 0;
  #maxMs = 0;

  /** `ms` must not be negative. */
  record(ms: number): void {
    const bucket = bucketOf(Math.round(ms * 1000));
    this.#counts[bucket] = (this.#counts[bucket] ?? 0) + 1;
    this.#count += 1;
    if (ms > this.#maxMs) this.#maxMs = ms;
  }

  /** Number of recorded latencies. */
  get count(): number {
    return this.#count;
  }

  /** The highest latency; 0 if none was recorded. */
  get maxMs(): number {
    return this.#maxMs;
  }

  /** Returns the quantile for `share` (0 to 1); 0 if nothing was recorded. */
  percentileMs(share: number): number {
    let left = Math.max(1, Math.ceil(share * this.#count));
    for (let bucket = 0; bucket < this.#counts.length; bucket++) {
      left -= this.#counts[bucket] ?? 0;
      if (left <= 0) return Math.min(this.#maxMs, upperMicrosecondsOf(bucket) / 1000);
    }
    return 0;
  }
}

function bucketOf(microseconds: number): number {
  if (microseconds < SUBBUCKETS) return microseconds;
  const exponent = Math.floor(Math.log2(microseconds)) - 5;
  const sub = Math.floor(microseconds / 2 ** (exponent - 1)) - SUBBUCKETS;
  return Math.min(SUBBUCKETS * EXPONENTS - 1, exponent * SUBBUCKETS + sub);
}

/** The largest whole number of microseconds in a bucket. */
function upperMicrosecondsOf(bucket: number): number {
  if (bucket < SUBBUCKETS) return bucket;
  const exponent = Math.floor(bucket / SUBBUCKETS);
  return (SUBBUCKETS + bucket % SUBBUCKETS + 1) * 2 ** (exponent - 1) - 1;
}
