/**
 * Parses a command line and the environment against a flag table, with the syntax of Go's `flag`
 * package, which rqlited uses: one dash or two, `-name value` or `-name=value`, and a switch takes
 * a value only after `=`. Unlike in Go, flags may also follow the other arguments, up to a `--`. Each
 * flag can also be set in the environment, as in `DUST_HTTP_ADDR`; the command line wins.
 *
 * `npm:commander` does not fit: it has no single-dash long flags, rejects `--fk=true` for a switch,
 * lets an optional value consume the data directory, and reads `DUST_FK=false` as true. An adapter
 * that hid these differences would need each flag's type, and so would be a full parser itself.
 */
import { closestWord } from "../base/messages/spelling.ts";
import type { Flag } from "./flag.ts";

/** A command's flags by name, without dashes. */
export type FlagTable = { readonly [name: string]: Flag<unknown> };

/** The parsed values of a table, by flag name. */
export type FlagValues<Table extends FlagTable> = {
  readonly [Name in keyof Table]: Table[Name] extends Flag<infer Value> ? Value : never;
};

/** The parser's whole input; it reads nothing from the process. */
export interface FlagSource {
  readonly argv: readonly string[];
  readonly environment?: Readonly<Record<string, string>>;
}

/** `wrong` carries a one-sentence error; `help` means that -h, -help or --help was passed. */
export type FlagOutcome<Table extends FlagTable> =
  | {
    readonly kind: "values";
    readonly values: FlagValues<Table>;
    /** Names of the flags that were set, on the command line or in the environment. */
    readonly given: ReadonlySet<string>;
    /** The arguments that are not flags. */
    readonly operands: readonly string[];
  }
  | { readonly kind: "help" }
  | { readonly kind: "wrong"; readonly message: string };

export function parseFlags<Table extends FlagTable>(
  table: Table,
  source: FlagSource,
): FlagOutcome<Table> {
  const reader = new FlagReader(table);
  const error = reader.readEnvironment(source) ?? reader.readArguments(source);
  if (error === "help") return { kind: "help" };
  if (error !== undefined) return { kind: "wrong", message: error.message };
  return {
    kind: "values",
    // The values were built from the table's own names, which the compiler cannot see.
    values: reader.values() as FlagValues<Table>,
    given: reader.given,
    operands: reader.operands,
  };
}

/** A flag's environment variable: `http-addr` is `DUST_HTTP_ADDR`. */
export function environmentName(flagName: string): string {
  return `DUST_${flagName.toUpperCase().replaceAll("-", "_")}`;
}

/** After an operand, other words with a dash are operands too, such as SQL that begins with a comment. */
const LATE_FLAG = /^--?[a-z][\w-]*(?:=|$)/i;

interface ParseError {
  readonly message: string;
}

class FlagReader {
  readonly #table: FlagTable;
  /** Maps every name and alias to the flag's name. */
  readonly #names = new Map<string, string>();
  readonly #values = new Map<string, unknown>();
  readonly given = new Set<string>();
  operands: readonly string[] = [];

  constructor(table: FlagTable) {
    this.#table = table;
    for (const [name, flag] of Object.entries(table)) {
      for (const spelling of [name, ...flag.aliases]) this.#names.set(spelling, name);
      this.#values.set(name, flag.defaultValue);
    }
  }

  values(): Record<string, unknown> {
    return Object.fromEntries(this.#values);
  }

  /** An empty variable counts as unset: a systemd EnvironmentFile has no other way to unset it. */
  readEnvironment({ environment = {} }: FlagSource): ParseError | undefined {
    for (const [name, flag] of Object.entries(this.#table)) {
      if (flag.commandLineOnly) continue;
      const variable = environmentName(name);
      const text = environment[variable] ?? "";
      if (text === "") continue;
      const error = this.#set(name, { text, shownName: variable });
      if (error !== undefined) return error;
    }
    return undefined;
  }

  readArguments({ argv }: FlagSource): ParseError | "help" | undefined {
    const passed: string[] = [];
    let at = 0;
    while (at < argv.length) {
      const word = argv[at] ?? "";
      if (word === "--") {
        at += 1;
        break;
      }
      const isOperand = !(passed.length === 0 ? /^-./s : LATE_FLAG).test(word);
      if (isOperand) passed.push(word);
      const step = isOperand ? 1 : this.#readFlag(word, argv[at + 1]);
      if (step === "help" || typeof step === "object") return step;
      at += step;
    }
    this.operands = [...passed, ...argv.slice(at)];
    return undefined;
  }

  /** @returns the number of arguments consumed. */
  #readFlag(word: string, next: string | undefined): number | ParseError | "help" {
    const body = word.slice(word.startsWith("--") ? 2 : 1);
    const equals = body.indexOf("=");
    const spelling = equals < 0 ? body : body.slice(0, equals);
    if (spelling === "" || spelling.startsWith("-")) {
      return { message: `Invalid flag syntax: ${word}` };
    }
    const name = this.#names.get(spelling);
    const flag = name === undefined ? undefined : this.#table[name];
    if (name === undefined || flag === undefined) {
      if (spelling === "h" || spelling === "help") return "help";
      const meant = closestWord(spelling, this.#names.keys());
      return { message: `Unknown flag: -${spelling}${meant ? `; did you mean -${meant}?` : ""}` };
    }
    const shownName = `-${spelling}`;
    if (equals >= 0) return this.#set(name, { text: body.slice(equals + 1), shownName }) ?? 1;
    if (flag.kind === "switch") return this.#set(name, { text: "true", shownName }) ?? 1;
    if (next === undefined) return { message: `Flag ${shownName} needs a value` };
    return this.#set(name, { text: next, shownName }) ?? 2;
  }

  #set(
    name: string,
    input: { readonly text: string; readonly shownName: string },
  ): ParseError | undefined {
    const flag = this.#table[name];
    const value = flag?.parse(input.text);
    if (flag === undefined || value === undefined) {
      const expected = flag?.expected ?? "known";
      return {
        message: `Flag ${input.shownName} must be ${expected}, not ${JSON.stringify(input.text)}`,
      };
    }
    const all = this.given.has(name) ? [this.#values.get(name), value] : [value];
    if (flag.repeat === "is refused" && String(all[0]) !== String(value)) {
      const advice = "give it once, or run the command once for each";
      return { message: `Flag ${input.shownName} is given twice with different values; ${advice}` };
    }
    const isAdded = flag.repeat === "adds" && all.length > 1;
    this.#values.set(name, isAdded ? [...new Set(all.flat())] : value);
    this.given.add(name);
    return undefined;
  }
}
