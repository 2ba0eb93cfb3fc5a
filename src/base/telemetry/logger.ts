/**
 * Structured logging. A line has a level, a component, a constant message and named fields.
 *
 * Text: `2026-11-23T01:51:16.123Z WARN  [log] Segment is full index=7 path="/a b"`
 * JSON: {"time":...,"level":...,"component":...,"message":...,"index":7}, one object per line
 *
 * Invariant: one call writes at most one line, whatever its arguments contain (log_text.ts). The
 * caller provides the sink and the clock.
 */
import { messageOf } from "../errors/errors.ts";
import { quoteValue, sanitizeText } from "./log_text.ts";

/** From most to least severe. */
export type LogLevel = "ERROR" | "WARN" | "INFO" | "DEBUG";

export type LogFormat = "text" | "json";

/** Undefined fields are omitted. An Error is logged as its message. */
export type LogFields = Readonly<
  Record<string, string | number | bigint | boolean | Error | undefined>
>;

export interface LoggerOptions {
  /** The least severe level that is written. */
  readonly level: LogLevel;
  readonly format: LogFormat;
  /** The subsystem, such as `http`. */
  readonly component: string;
  /** Receives one line, including its newline. Must not throw. */
  readonly sink: (line: string) => void;
  /** Unix time in milliseconds. */
  readonly wallClockMs: () => number;
}

const RANK: Readonly<Record<LogLevel, number>> = { ERROR: 0, WARN: 1, INFO: 2, DEBUG: 3 };
const LEVEL_WIDTH = 5;
/** The keys of a JSON line itself. A field with such a name gets a trailing underscore. */
const RESERVED: ReadonlySet<string> = new Set(["time", "level", "component", "message"]);

/** The immutable logger of one component. */
export class Logger {
  readonly #options: LoggerOptions;
  readonly #rankMax: number;

  constructor(options: LoggerOptions) {
    this.#options = options;
    this.#rankMax = RANK[options.level];
  }

  /** A logger with the same settings for another component. */
  forComponent(component: string): Logger {
    return new Logger({ ...this.#options, component });
  }

  /** Whether `level` is written. Check this before computing expensive fields. */
  isOn(level: LogLevel): boolean {
    return RANK[level] <= this.#rankMax;
  }

  /** A failure that needs an operator's attention. */
  error(message: string, fields: LogFields = {}): void {
    this.#write("ERROR", message, fields);
  }

  /** A problem that Dust can keep running with. */
  warn(message: string, fields: LogFields = {}): void {
    this.#write("WARN", message, fields);
  }

  /** A change of state: started, elected, snapshot taken. */
  info(message: string, fields: LogFields = {}): void {
    this.#write("INFO", message, fields);
  }

  /** The line of a message, with its newline, whether or not `level` is written. */
  formatLine(level: LogLevel, message: string, fields: LogFields): string {
    const { format, component, wallClockMs } = this.#options;
    const line = { time: new Date(wallClockMs()).toISOString(), level, component, message, fields };
    return format === "json" ? jsonLine(line) : textLine(line);
  }

  #write(level: LogLevel, message: string, fields: LogFields): void {
    if (this.isOn(level)) this.#options.sink(this.formatLine(level, message, fields));
  }
}

interface Line {
  readonly time: string;
  readonly level: LogLevel;
  readonly component: string;
  readonly message: string;
  readonly fields: LogFields;
}

function textLine({ time, level, component, message, fields }: Line): string {
  const pairs = Object.entries(fields)
    .filter(([, value]) => value !== undefined)
    .map(([name, value]) => ` ${name}=${quoteValue(plainText(value))}`);
  return `${time} ${level.padEnd(LEVEL_WIDTH)} [${component}] ${sanitizeText(message)}${
    pairs.join("")
  }\n`;
}

function jsonLine({ time, level, component, message, fields }: Line): string {
  const object: Record<string, unknown> = {
    time,
    level,
    component,
    message: sanitizeText(message),
  };
  for (const [name, value] of Object.entries(fields)) {
    const member = RESERVED.has(name) ? `${name}_` : name;
    object[member] = typeof value === "number" || typeof value === "boolean"
      ? value
      : value === undefined
      ? undefined
      : sanitizeText(plainText(value));
  }
  return `${JSON.stringify(object)}\n`;
}

function plainText(value: LogFields[string]): string {
  return messageOf(value);
}
