/** Parses the options of `dust shell` from argv and the environment, without I/O. */
import {
  CONNECTION_FLAGS,
  type ConnectionOptions,
  connectionOptions,
} from "../../tools/client/connection_options.ts";
import { matchFlag } from "../../tools/client/namespaces.ts";
import { switchFlag } from "../../config/flag.ts";
import { formatFlags } from "../../config/flag_help.ts";
import { parseFlags } from "../../config/flag_parser.ts";

const OTHER = "Other";

const SHELL_FLAGS = {
  ...CONNECTION_FLAGS,
  // A shell has one connection, and an alias may give it a default database.
  "db": { ...CONNECTION_FLAGS.db, repeat: "replaces" },
  "all": switchFlag({
    group: OTHER,
    description:
      "Run each query in every named database, and show one table with a column for the name",
  }),
  "match": matchFlag(OTHER),
  "bail": switchFlag({
    group: OTHER,
    description:
      "Exit at the first error at a terminal too. With --bail=false, a script goes on after an error",
  }),
  "version": switchFlag({
    group: OTHER,
    description: "Print the version and exit",
    aliases: ["v"],
  }),
} as const;

export interface ShellOptions extends ConnectionOptions {
  /** The value of `--bail`. Without it, a failure stops a script, but not a shell at a terminal. */
  readonly bails: boolean | undefined;
  /** SQL and dot commands to run in place of standard input. */
  readonly commands: readonly string[];
  /** With `--all`, the values of `--match`. */
  readonly patterns?: readonly string[];
  /** Lines of history to keep. */
  readonly historyLinesMax: number;
}

/** The text of `refused` is printed to stderr, and the exit status is 2. */
export type ShellOptionsOutcome =
  | { readonly kind: "run"; readonly options: ShellOptions }
  | { readonly kind: "help"; readonly text: string }
  | { readonly kind: "version" }
  | { readonly kind: "refused"; readonly text: string };

const HISTORY_LINES_DEFAULT = 100;
const HISTORY_LINES_MAX = 100_000;

/** Parses the arguments after `shell`. */
export function parseShellOptions(source: {
  readonly argv: readonly string[];
  readonly environment: Readonly<Record<string, string>>;
}): ShellOptionsOutcome {
  const parsed = parseFlags(SHELL_FLAGS, { argv: source.argv });
  if (parsed.kind === "help") return { kind: "help", text: shellHelp() };
  if (parsed.kind === "wrong") return refused(parsed.message);
  const { values, given, operands } = parsed;
  if (values.version) return { kind: "version" };
  // Otherwise the SQL would run on the default node, and the option would be an SQL comment.
  const late = operands.find((operand) => /^--?[a-z][^\n]*$/i.test(operand));
  if (late !== undefined) return refused(`This looks like an option, and not like SQL: ${late}`);
  if (values.match.length > 0 && !values.all) return refused("--match needs --all");
  const { environment } = source;
  const connection = connectionOptions({ values, given, environment });
  if (typeof connection === "string") return refused(connection);
  const history = environment["DUST_HISTFILESIZE"] || environment["RQLITE_HISTFILESIZE"] || "";
  const historyLinesMax = /^\d+$/.test(history)
    ? Math.min(Number(history), HISTORY_LINES_MAX)
    : HISTORY_LINES_DEFAULT;
  const bails = given.has("bail") ? values.bail : undefined;
  return {
    kind: "run",
    options: {
      ...connection,
      bails,
      commands: operands,
      historyLinesMax,
      ...values.all && { patterns: values.match },
    },
  };
}

function refused(message: string): ShellOptionsOutcome {
  return {
    kind: "refused",
    text: `${message}\nUsage: dust shell [options]; see dust shell --help`,
  };
}

function shellHelp(): string {
  return `Usage: dust shell [options] [SQL ...]

An SQL shell for a running node. Each connection option has a variable, such as DUST_CA_CERT, or
DUST_HOST=db1:4001 (also RQLITE_HOST).

At a terminal, a statement waits for its semicolon, and Ctrl-C discards it. In a pipe, a statement
without a semicolon runs when the next line starts another statement or the input ends.

With arguments, the shell runs each as SQL or a dot command, and exits. Their errors go to standard
error. The first error stops arguments or a piped script with status 1.

${formatFlags(SHELL_FLAGS)}  --help                                Print this text
`;
}
