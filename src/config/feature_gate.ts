/**
 * Flags that are accepted but ignored, because scripts written for rqlite pass them. Setting one
 * logs a notice. A flag that would be dangerous to ignore (authentication, backups) must never be
 * listed here.
 */
import type { FlagValues } from "./flag_parser.ts";
import { SERVE_FLAGS } from "./serve_flags.ts";

type Values = FlagValues<typeof SERVE_FLAGS>;

const IGNORED_FLAGS = [
  "raft-election-timeout",
  "raft-leader-lease-timeout",
  "trace-profile",
] as const;

/** Returns a log notice for each ignored flag that was set to a non-empty value. */
export function ignoredFlagNotices(values: Values, given: ReadonlySet<string>): readonly string[] {
  return IGNORED_FLAGS
    .filter((name) => given.has(name) && isSet(values[name]))
    .map((name) => `Flag -${name} has no effect. ${SERVE_FLAGS[name].description}`);
}

function isSet(value: string | number | boolean | readonly string[]): boolean {
  return typeof value === "object" ? value.length > 0 : Boolean(value);
}
