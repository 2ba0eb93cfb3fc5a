/** Parses the arguments of `.import`. */
import {
  choiceFlag,
  countFlag,
  type Flag,
  listFlag,
  switchFlag,
  textFlag,
} from "../../config/flag.ts";
import { formatFlags } from "../../config/flag_help.ts";
import { parseFlags } from "../../config/flag_parser.ts";
import type { ImportOptions } from "../../tools/import/table_reader.ts";
import { ClientError } from "../../tools/client/client_error.ts";
import { splitArguments } from "./command_arguments.ts";

export interface ImportArguments {
  readonly path: string;
  readonly table: string;
  readonly options: ImportOptions;
}

const USAGE = "usage: .import FILE TABLE [OPTIONS]";
const group = "Options";

/** `true` stands for all columns. */
const TEXT_FLAG: Flag<readonly (string | true)[]> = {
  ...switchFlag({ group, description: "Read all columns as text; with --text=A,B, only those" }),
  repeat: "adds",
  defaultValue: [],
  parse: (text) => text === "true" ? [true] : text.split(",").map((name) => name.trim()),
};

export const IMPORT_FLAGS = {
  "encoding": textFlag({
    group,
    placeholder: "NAME",
    description: "The file's encoding, such as windows-1252 or shift_jis",
  }),
  "delimiter": textFlag({
    group,
    placeholder: "TEXT",
    description: "What separates the fields; \\t is a tab",
  }),
  "quotes": choiceFlag({
    group,
    choices: ["csv", "text"],
    initial: "csv",
    defaultText: "",
    description: "Whether double quotes enclose fields, or are text",
  }),
  "no-header": switchFlag({ group, description: "The first row is data" }),
  "skip": countFlag({
    group,
    initial: 0,
    defaultText: "",
    description: "Ignore the first N lines",
  }),
  "null": {
    ...listFlag({
      group,
      repeat: "adds",
      placeholder: "TEXT",
      description: "Read TEXT as NULL",
    }),
    parse: (text: string): readonly string[] => [text],
  },
  "text": TEXT_FLAG,
  "array": textFlag({
    group,
    repeat: "is refused",
    placeholder: "NAME",
    description: "The member of a JSON object that has the rows",
  }),
  "decimal": choiceFlag({
    group,
    choices: [".", ","],
    initial: ".",
    defaultText: "",
    description: "The decimal mark, for numbers such as 1,234",
  }),
} as const;

/** @returns the help text for `--help`. @throws {ClientError} */
export function parseImportArguments(argument: string): ImportArguments | string {
  const words = splitArguments(argument);
  // A file or table name may begin with a dash.
  const hasOptions = words.length !== 2 || words.some((word) => word.startsWith("--"));
  const parsed = parseFlags(IMPORT_FLAGS, { argv: hasOptions ? words : ["--", ...words] });
  if (parsed.kind === "help") return `${USAGE}\n\n${formatFlags(IMPORT_FLAGS)}`;
  if (parsed.kind === "wrong") throw new ClientError(`${parsed.message} (see .import --help)`);
  const { values, given, operands: [path, table, ...rest] } = parsed;
  if (!path || !table || rest.length > 0) {
    const advice = values.text.includes(true) && rest.length > 0
      ? "name columns as --text=A,B"
      : "put a name with spaces in quotes";
    throw new ClientError(`${USAGE}; ${advice}`);
  }
  const options = {
    encoding: given.has("encoding") ? values.encoding : undefined,
    delimiter: given.has("delimiter") ? values.delimiter : undefined,
    ...given.has("quotes") && { quotes: values.quotes },
    hasNoHeader: values["no-header"],
    skipLines: given.has("skip") ? values.skip : undefined,
    nullTexts: values.null,
    ...given.has("array") && { arrayName: values.array },
    textColumns: values.text.every((name) => name !== true) ? values.text : "all" as const,
    decimalMark: given.has("decimal") ? values.decimal : undefined,
  };
  return { path, table, options };
}
