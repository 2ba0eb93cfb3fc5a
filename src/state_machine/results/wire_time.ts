/**
 * Formats dates and times for responses of rqlite's API. Values of columns declared exactly as
 * `date`, `datetime` or `timestamp` are parsed and rewritten as RFC 3339, keeping the time zone.
 * A value that is no time is left to the caller.
 */

/** An INTEGER of greater magnitude is in milliseconds rather than seconds. */
const SECONDS_MAX = 1e12;
/** The years 0 to 9999, in milliseconds since 1970. */
const YEAR_0_MS = -62_167_219_200_000;
const YEAR_10000_MS = 253_402_300_800_000;

const PAIRS = Array.from({ length: 100 }, (_, number) => String(number).padStart(2, "0"));
const MONTH_DAYS = [31, 28, 31, 30, 31, 30, 31, 31, 30, 31, 30, 31];

/**
 * The hour may have one digit and be preceded by several spaces: Go, and so rqlite, accepts both.
 */
const LAYOUT =
  /^\d{4}-\d\d-\d\d(?:(?: +|T)([01]?\d|2[0-3]):([0-5]\d)(?::([0-5]\d)(?:[.,](\d+))?)?)?([+-]\d\d:\d\d)?Z?$/;

/**
 * Formats a Unix time, which is in seconds or milliseconds depending on its magnitude.
 * @returns undefined outside the years 0 to 9999.
 */
export function integerAsTime(value: number): string | undefined {
  const isSeconds = isInSeconds(value);
  const ms = isSeconds ? value * 1000 : value;
  if (!(ms >= YEAR_0_MS && ms < YEAR_10000_MS)) return undefined;
  const date = new Date(ms);
  // toISOString() takes three times as long.
  const year = date.getUTCFullYear();
  const month = PAIRS[date.getUTCMonth() + 1];
  const day = `${PAIRS[year / 100 | 0]}${PAIRS[year % 100]}-${month}-${PAIRS[date.getUTCDate()]}`;
  const minute = `${PAIRS[date.getUTCHours()]}:${PAIRS[date.getUTCMinutes()]}`;
  const fraction = isSeconds
    ? ""
    : trimFraction(String(date.getUTCMilliseconds()).padStart(3, "0"));
  return `${day}T${minute}:${PAIRS[date.getUTCSeconds()]}${fraction}Z`;
}

export function isInSeconds(value: number): boolean {
  return value <= SECONDS_MAX && value >= -SECONDS_MAX;
}

/** Normalizes the text of a date or time column. @returns undefined if it matches no layout. */
export function textAsTime(text: string): string | undefined {
  const match = LAYOUT.exec(text);
  if (match === null || !startsWithDate(text)) return undefined;
  const [, hour = "00", minute = "00", second, fraction, zone] = match;
  // A time zone is valid only after a time that includes seconds.
  if (zone !== undefined && second === undefined) return undefined;
  const offset = zone === undefined ? "Z" : zoneText(zone);
  if (offset === undefined) return undefined;
  const clock = `${hour.padStart(2, "0")}:${minute}:${second ?? "00"}`;
  const rest = fraction === undefined ? offset : trimFraction(fraction.slice(0, 9)) + offset;
  return `${text.slice(0, 10)}T${clock}${rest}`;
}

function startsWithDate(text: string): boolean {
  const year = 100 * pairAt(text, 0) + pairAt(text, 2);
  const [month, day] = [pairAt(text, 5), pairAt(text, 8)];
  const isLeap = year % 4 === 0 && (year % 100 !== 0 || year % 400 === 0);
  return day >= 1 && day <= (month === 2 && isLeap ? 29 : MONTH_DAYS[month - 1] ?? 0);
}

function pairAt(digits: string, at: number): number {
  return 10 * (digits.charCodeAt(at) & 0xf) + (digits.charCodeAt(at + 1) & 0xf);
}

function zoneText(zone: string): string | undefined {
  const hours = Number(zone.slice(1, 3));
  const minutes = Number(zone.slice(4));
  if (hours > 24 || minutes > 59) return undefined;
  return hours === 0 && minutes === 0 ? "Z" : zone;
}

function trimFraction(digits: string): string {
  const kept = digits.replace(/0+$/, "");
  return kept === "" ? "" : `.${kept}`;
}
