/**
 * Durations in Go's syntax, used in flags, query parameters and responses: an optional sign and a
 * sequence of decimal numbers, each with a unit, such as `1m30s` or `1.5h`. Internally a duration
 * is a number of milliseconds.
 */

const UNIT_MS: ReadonlyMap<string, number> = new Map([
  ["ns", 1e-6],
  ["us", 1e-3],
  ["µs", 1e-3], // U+00B5, micro sign
  ["μs", 1e-3], // U+03BC, Greek letter mu
  ["ms", 1],
  ["s", 1000],
  ["m", 60_000],
  ["h", 3_600_000],
]);

/**
 * Fraction digits match only after a decimal point. Otherwise a long number without a unit would
 * cause excessive backtracking.
 */
const PART = /(\d+(?:\.\d*)?|\.\d+)(ns|us|µs|μs|ms|s|m|h)/y;

/** Go's limit: an int64 of nanoseconds, about 292 years. */
const DURATION_MS_MAX = 2 ** 63 / 1e6;

/**
 * Returns milliseconds, possibly negative or fractional, or undefined if `text` is not a duration.
 */
export function parseDuration(text: string): number | undefined {
  const signed = text.startsWith("-") || text.startsWith("+");
  const body = signed ? text.slice(1) : text;
  if (body === "0") return 0;
  let at = 0;
  let sumMs = 0;
  while (at < body.length) {
    PART.lastIndex = at;
    const match = PART.exec(body);
    if (match === null) return undefined;
    sumMs += Number(match[1]) * (UNIT_MS.get(match[2] ?? "") ?? NaN);
    at = PART.lastIndex;
  }
  if (at === 0 || !(sumMs < DURATION_MS_MAX)) return undefined;
  return text.startsWith("-") && sumMs !== 0 ? -sumMs : sumMs;
}

/** Like `parseDuration`, but the text may begin with whole days, as in `7d` or `1d12h`. */
export function parseDays(text: string): number | undefined {
  const [, days, rest = ""] = /^(\d{1,5})d(\d.*)?$/.exec(text) ?? [];
  if (days === undefined) return parseDuration(text);
  const restMs = rest === "" ? 0 : parseDuration(rest);
  return restMs === undefined ? undefined : Number(days) * 86_400_000 + restMs;
}

/** Formats as Go does: `0s`, `21.5µs`, `1ms`, `1m0.5s`, `2h0m0s`. Rounds to whole nanoseconds. */
export function formatDuration(durationMs: number): string {
  const nanoseconds = Math.round(Math.abs(durationMs) * 1e6);
  const sign = durationMs < 0 && nanoseconds > 0 ? "-" : "";
  if (nanoseconds === 0) return "0s";
  if (nanoseconds < 1e3) return `${sign}${nanoseconds}ns`;
  if (nanoseconds < 1e6) return `${sign}${nanoseconds / 1e3}µs`;
  if (nanoseconds < 1e9) return `${sign}${nanoseconds / 1e6}ms`;
  const minutes = Math.floor(nanoseconds / 60e9);
  const seconds = `${(nanoseconds - minutes * 60e9) / 1e9}s`;
  if (minutes === 0) return `${sign}${seconds}`;
  if (minutes < 60) return `${sign}${minutes}m${seconds}`;
  return `${sign}${Math.floor(minutes / 60)}h${minutes % 60}m${seconds}`;
}
