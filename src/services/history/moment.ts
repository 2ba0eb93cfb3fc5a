/** Moments as users type them: an RFC 3339 time, or an age such as `10m`. */
import { parseDays } from "../../base/formats/duration.ts";

export interface Moment {
  readonly timeMs: number;
  /** Whether the text has no zone. It is then read as UTC, in which all times are printed. */
  readonly lacksZone: boolean;
}

export const MOMENT_FORMS = "a time such as 2026-03-02T14:07:00Z, or an age such as 10m";

/** Like RFC 3339, but the seconds, the time, the zone or its minutes may be left out. */
const TIME =
  /^(\d{4}-\d\d-\d\d)(?:[t ](\d\d:\d\d)(:\d\d(?:[.,]\d+)?)? ?(z|utc|[+-]\d\d(?::?\d\d)?)?)?$/i;

/** @returns undefined if `text` is not a moment. */
export function parseMoment(text: string, nowMs: number): Moment | undefined {
  const ageMs = parseDays(text);
  if (ageMs !== undefined) return { timeMs: Math.floor(nowMs - Math.abs(ageMs)), lacksZone: false };
  const [, date, time = "00:00", seconds = "", zone] = TIME.exec(text.trim()) ?? [];
  const offset = zone === undefined || /^[zu]/i.test(zone)
    ? "Z"
    : `${zone.slice(0, 3)}:${zone.slice(3).slice(-2) || "00"}`;
  const timeMs = Date.parse(`${date}T${time}${seconds.replace(",", ".")}${offset}`);
  // Date.parse turns February 30 into a day of March.
  const isDay = !Number.isNaN(timeMs) && new Date(`${date}`).toISOString().startsWith(`${date}`);
  return isDay ? { timeMs, lacksZone: zone === undefined } : undefined;
}

/** With milliseconds, so that it names the same state when it is typed again. */
export function momentText(timeMs: number): string {
  return new Date(timeMs).toISOString();
}
