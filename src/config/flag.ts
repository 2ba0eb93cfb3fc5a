/**
 * Flag definitions: a flag has a type, a default and a help text. A command's flags form one
 * object that maps names to `Flag`s, read by both flag_parser.ts and flag_help.ts.
 * Invariant: `parse` accepts every documented form and nothing else. An octal-looking number, a
 * duration without a unit and an empty number are all rejected.
 */
import { parseDays, parseDuration } from "../base/formats/duration.ts";

/** One flag of a command; `Value` is the type of its parsed value. */
export interface Flag<Value> {
  /** A `switch` takes a value only after `=`; an `option` always takes one. */
  readonly kind: "switch" | "option";
  /** The heading under which the help text lists the flag. */
  readonly group: string;
  /** The help text, without a final period. */
  readonly description: string;
  /** Stands for the value in the help text, such as `FILE`; "" for switches. */
  readonly placeholder: string;
  readonly defaultValue: Value;
  /** The default as the help text shows it; "" when there is nothing to show. */
  readonly defaultText: string;
  /** Alternative names, such as a single letter. */
  readonly aliases: readonly string[];
  /** Not looked up in the environment. */
  readonly commandLineOnly: boolean;
  /** Describes valid values; completes "must be ..." in error messages. */
  readonly expected: string;
  readonly repeat: Repeat;
  /** Returns undefined for an invalid value. */
  readonly parse: (text: string) => Value | undefined;
}

/**
 * What a second, different value of a flag does. It `replaces` a setting, so that a script can
 * override its own defaults. A flag that selects data or access must not lose its first value: the
 * second `adds` to a list, or `is refused`.
 */
export type Repeat = "replaces" | "adds" | "is refused";

/** Options common to all flag constructors below. */
export interface FlagHelp {
  readonly group: string;
  readonly description: string;
  readonly aliases?: readonly string[];
  /** Shown instead of the default value, for defaults that are computed. */
  readonly defaultText?: string;
  readonly commandLineOnly?: boolean;
  /** By default `replaces`. */
  readonly repeat?: Repeat;
}

const TRUE_TEXTS: ReadonlySet<string> = new Set(["1", "t", "T", "true", "TRUE", "True"]);
const FALSE_TEXTS: ReadonlySet<string> = new Set(["0", "f", "F", "false", "FALSE", "False"]);
const COUNT_PATTERN = /^(0|[1-9]\d*)$/;
const SIZE_PATTERN = /^(0|[1-9]\d*)(B|KiB|MiB|GiB|TiB)?$/;
const SIZE_UNITS: ReadonlyMap<string, number> = new Map([
  ["B", 1],
  ["KiB", 2 ** 10],
  ["MiB", 2 ** 20],
  ["GiB", 2 ** 30],
  ["TiB", 2 ** 40],
]);

/** A boolean flag, false by default unless `on` is set. Accepts Go's spellings of booleans. */
export function switchFlag(help: FlagHelp & { readonly on?: boolean }): Flag<boolean> {
  const defaultValue = help.on ?? false;
  return {
    ...common(help, defaultValue ? "true" : ""),
    kind: "switch",
    placeholder: "",
    defaultValue,
    expected: "true or false",
    parse: (text) => TRUE_TEXTS.has(text) ? true : FALSE_TEXTS.has(text) ? false : undefined,
  };
}

/** A string flag; the default is `initial`, or "". */
export function textFlag(
  help: FlagHelp & { readonly placeholder: string; readonly initial?: string },
): Flag<string> {
  const defaultValue = help.initial ?? "";
  return {
    ...common(help, defaultValue),
    kind: "option",
    placeholder: help.placeholder,
    defaultValue,
    expected: "a string",
    parse: (text) => text,
  };
}

/** A comma-separated list, empty by default. Items are trimmed, and empty items are dropped. */
export function listFlag(
  help: FlagHelp & { readonly placeholder: string },
): Flag<readonly string[]> {
  return {
    ...common(help, ""),
    kind: "option",
    placeholder: help.placeholder,
    defaultValue: [],
    expected: "a comma-separated list",
    parse: (text) => text.split(",").map((part) => part.trim()).filter((part) => part !== ""),
  };
}

/** One of `choices`, matched case-insensitively and returned as spelled in `choices`. */
export function choiceFlag<Choice extends string>(
  help: FlagHelp & { readonly choices: readonly Choice[]; readonly initial: Choice },
): Flag<Choice> {
  const { choices } = help;
  return {
    ...common(help, help.initial),
    kind: "option",
    placeholder: choices.join("|"),
    defaultValue: help.initial,
    expected: `one of ${choices.join(", ")}`,
    parse: (text) => choices.find((choice) => choice.toLowerCase() === text.toLowerCase()),
  };
}

/** An unsigned decimal integer in `[min, max]`. */
export function countFlag(
  help: FlagHelp & { readonly initial: number; readonly min?: number; readonly max?: number },
): Flag<number> {
  const min = help.min ?? 0;
  const max = help.max ?? Number.MAX_SAFE_INTEGER;
  return {
    ...common(help, String(help.initial)),
    kind: "option",
    placeholder: "N",
    defaultValue: help.initial,
    expected: max === Number.MAX_SAFE_INTEGER
      ? `a whole number of at least ${min}`
      : `a whole number from ${min} to ${max}`,
    parse: (text) => COUNT_PATTERN.test(text) ? within(Number(text), { min, max }) : undefined,
  };
}

/** A byte count in `[min, max]`: an integer with an optional unit (B, KiB, MiB, GiB, TiB). */
export function sizeFlag(
  help: FlagHelp & { readonly initial: number; readonly min?: number; readonly max?: number },
): Flag<number> {
  const min = help.min ?? 0;
  const max = help.max ?? Number.MAX_SAFE_INTEGER;
  return {
    ...common(help, sizeText(help.initial)),
    kind: "option",
    placeholder: "BYTES",
    defaultValue: help.initial,
    expected: `a number of bytes from ${sizeText(min)} to ${
      sizeText(max)
    }, such as 1048576 or 1MiB`,
    parse: (text) => {
      const match = SIZE_PATTERN.exec(text);
      if (match === null) return undefined;
      const unit = SIZE_UNITS.get(match[2] ?? "B") ?? NaN;
      return within(Number(match[1]) * unit, { min, max });
    },
  };
}

/**
 * A duration in Go's syntax, parsed to milliseconds; at least `minMs` (default 0). `hasDays` also
 * allows the unit `d`, for periods that no timer waits for.
 */
export function durationFlag(
  help: FlagHelp & { readonly initial: string; readonly minMs?: number; readonly hasDays?: true },
): Flag<number> {
  const minMs = help.minMs ?? 0;
  const parse = (text: string): number | undefined => {
    const milliseconds = help.hasDays ? parseDays(text) : parseDuration(text);
    return milliseconds === undefined || milliseconds < minMs ? undefined : milliseconds;
  };
  return {
    ...common(help, help.initial),
    kind: "option",
    placeholder: "DURATION",
    defaultValue: parse(help.initial) ?? 0,
    expected: minMs > 0
      ? `a duration of at least ${minMs}ms, such as 500ms, 10s or 1m30s`
      : "a duration, such as 500ms, 10s or 1m30s",
    parse,
  };
}

function common(
  help: FlagHelp,
  defaultText: string,
): Omit<Flag<unknown>, "kind" | "placeholder" | "defaultValue" | "expected" | "parse"> {
  return {
    group: help.group,
    description: help.description,
    aliases: help.aliases ?? [],
    commandLineOnly: help.commandLineOnly ?? false,
    repeat: help.repeat ?? "replaces",
    defaultText: help.defaultText ?? defaultText,
  };
}

/** Formats a size in the largest unit that divides it evenly. */
function sizeText(bytes: number): string {
  if (bytes === 0) return "0";
  const units = [...SIZE_UNITS].reverse();
  const [name, unit] = units.find(([, size]) => bytes % size === 0) ?? ["B", 1];
  return unit === 1 ? String(bytes) : `${bytes / unit}${name}`;
}

function within(
  value: number,
  range: { readonly min: number; readonly max: number },
): number | undefined {
  return value >= range.min && value <= range.max ? value : undefined;
}
