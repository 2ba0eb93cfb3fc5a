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

/**
 * The hour may have one digit and be preceded by several spaces: Go, and so rqlite, accepts both.
 */
const LAYOUT =
  /^(\d{4})-(\d{2})-(\d{2})(?:(?: +|T)(\d{1,2}):(\d{2})(?::(\d{2})(?:[.,](\d+))?)?)?([+-]\d{2}:\d{2})?$/;

/**
 * Formats a Unix time, which is in seconds or milliseconds depending on its magnitude.
 * @returns undefined outside the years 0 to 9999.
 */
export function integerAsTime(value: number): string | undefined {
  const isSeconds = isInSeconds(value);
  const ms = isSeconds ? value * 1000 : value;
  if (!(ms >= YEAR_0_MS && ms < YEAR_10000_MS)) return undefined;
  const date = new Date(ms);
  const fraction = isSeconds
    ? ""
    : trimFraction(String(date.getUTCMilliseconds()).padStart(3, "0"));
  return date.toISOString().slice(0, 19) + fraction + "Z";
}

export function isInSeconds(value: number): boolean {
  return value <= SECONDS_MAX && value >= -SECONDS_MAX;
}

/** Normalizes the text of a date or time column. @returns undefined if it matches no layout. */
export function textAsTime(text: string): string | undefined {
  const match = LAYOUT.exec(text.endsWith("Z") ? text.slice(0, -1) : text);
  if (match === null) return undefined;
  const [, year, month, day, hour, minute, second, fraction, zone] = match;
  // A time zone is valid only after a time that includes seconds.
  if (zone !== undefined && second === undefined) return undefined;
  if (!isDate(Number(year), Number(month), Number(day))) return undefined;
  if (Number(hour ?? 0) > 23 || Number(minute ?? 0) > 59 || Number(second ?? 0) > 59) {
    return undefined;
  }
  const offset = zone === undefined ? "Z" : zoneText(zone);
  if (offset === undefined) return undefined;
  const clock = `${(hour ?? "").padStart(2, "0")}:${minute ?? "00"}:${second ?? "00"}`;
  return `${year}-${month}-${day}T${clock}${trimFraction((fraction ?? "").slice(0, 9))}${offset}`;
}

function isDate(year: number, month: number, day: number): boolean {
  if (month < 1 || month > 12 || day < 1) return false;
  const isLeap = year % 4 === 0 && (year % 100 !== 0 || year % 400 === 0);
  const days = [31, isLeap ? 29 : 28, 31, 30, 31, 30, 31, 31, 30, 31, 30, 31][month - 1] as number;
  return day <= days;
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
