/**
 * What the commands that call a running node share: options, help, signals and the exit
 * status, which is 0 for success, 1 for a failure and 2 for a usage error.
 */
import { formatFlags } from "../../config/flag_help.ts";
import { type FlagTable, type FlagValues, parseFlags } from "../../config/flag_parser.ts";
import { print } from "../print.ts";
import { ClientError, PermissionError } from "../../tools/client/client_error.ts";
import {
  CONNECTION_FLAGS,
  connectionOptions,
  namesNode,
} from "../../tools/client/connection_options.ts";
import { createClient, type NodeClient } from "../../tools/client/node_client.ts";
import { ProgressLine } from "./progress_line.ts";
import { exitOnSignals } from "./scratch_file.ts";

const NOUNS = {
  FILE: "file",
  DIR: "folder",
  "INDEX...": "index",
  NAME: "name",
  "SOURCE NAME": "source",
} as const;

export interface ClientRun<Flags extends FlagTable> {
  readonly client: NodeClient;
  /** False if `client` has the default address. */
  readonly isNodeNamed: boolean;
  readonly values: FlagValues<Flags>;
  /** The FILE argument; "" if the command takes none. */
  readonly file: string;
  /** All arguments that are no options. */
  readonly operands?: readonly string[];
  /** The NAME of `SOURCE NAME`. */
  readonly target?: string | undefined;
  readonly progress: ProgressLine;
}

export interface ClientCommand<Flags extends FlagTable> {
  readonly name: string;
  readonly takesFile: boolean;
  /** What it takes in place of FILE. */
  readonly operand?: Exclude<keyof typeof NOUNS, "FILE">;
  /** A flag that takes the place of FILE, and the flags that are valid only with it. */
  readonly instead?: { readonly flag: string; readonly usage: string; readonly flags: string[] };
  readonly help: string;
  /** Its own flags, besides those of the connection. */
  readonly flags: Flags;
  /** For the message about status 401, such as `the "load" permission`. */
  readonly needs: string | ((values: FlagValues<Flags>) => string);
  /** The message for SIGINT and SIGTERM. */
  readonly interrupted: string | ((values: FlagValues<Flags>) => string);
  /** @returns the message for flags that cannot be combined. */
  readonly conflict?: (
    values: FlagValues<Flags>,
    client: NodeClient,
    operands: readonly string[],
  ) => string | undefined;
  /** @returns the exit status. @throws {ClientError} */
  readonly run: (run: ClientRun<Flags>) => Promise<number>;
}

/** Parses the arguments and runs the command. @returns the exit status. */
export async function runClientCommand<Flags extends FlagTable>(
  command: ClientCommand<Flags>,
  argv: readonly string[],
  environment: Readonly<Record<string, string>>,
): Promise<number> {
  const { name, instead, operand = "FILE" } = command;
  const usage = `Usage: dust ${name} [options]${command.takesFile ? ` ${operand}` : ""}` +
    (instead === undefined ? "" : `\n       dust ${name} ${instead.usage}`);
  const refuse = (message: string): number =>
    print(Deno.stderr, `${message}\n${usage}; see dust ${name} --help\n`, 2);
  const flags = { ...command.flags, ...CONNECTION_FLAGS };
  const parsed = parseFlags(flags, { argv });
  if (parsed.kind === "help") {
    const host =
      "Each connection option has a variable, such as DUST_HOST=https://db1:4001 or DUST_CA_CERT.";
    return print(Deno.stdout, `${usage}\n\n${command.help}\n\n${host}\n\n${formatFlags(flags)}`);
  }
  if (parsed.kind === "wrong") return refuse(parsed.message);
  const { given, operands } = parsed;
  // The compiler cannot split the values of a table whose type is generic.
  const values = parsed.values as FlagValues<Flags> & FlagValues<typeof CONNECTION_FLAGS>;
  const isReplaced = instead !== undefined && given.has(instead.flag);
  const takesFile = command.takesFile && !isReplaced;
  const stray = isReplaced ? undefined : instead?.flags.find((flag) => given.has(flag));
  if (stray !== undefined) return refuse(`Flag -${stray} needs -${instead?.flag}`);
  const [file = "", target] = operands;
  const isList = operand === "INDEX...";
  const excess = isList ? undefined : operands[takesFile ? operand.split(" ").length : 0];
  if (excess !== undefined) return refuse(`Unexpected argument: ${excess}`);
  if (takesFile && !isList && file === "") return refuse(`No ${NOUNS[operand]} given`);
  if (operand === "SOURCE NAME" && !target) return refuse("No name given for the new database");
  const wrong = operands.find((each) => isList && !/^[1-9]\d{0,14}$/.test(each));
  if (wrong !== undefined) return refuse(`Not an index: ${wrong}; dust history lists them`);
  const options = connectionOptions({ values, given, environment });
  if (typeof options === "string") return refuse(options);
  const client = createClient(options);
  if (typeof client === "string") return print(Deno.stderr, `dust ${name}: ${client}\n`, 1);
  const conflict = command.conflict?.(values, client, operands);
  if (conflict !== undefined) return refuse(conflict);
  const run = {
    client,
    isNodeNamed: namesNode({ given, environment }),
    values,
    file,
    target,
    operands,
  };
  return await runReportingErrors(command, { ...run, progress: new ProgressLine() });
}

async function runReportingErrors<Flags extends FlagTable>(
  command: ClientCommand<Flags>,
  run: ClientRun<Flags>,
): Promise<number> {
  const { client, progress } = run;
  const fail = (message: string, status: number): number => {
    progress.stop();
    return print(Deno.stderr, `dust ${command.name}: ${message}\n`, status);
  };
  const { interrupted } = command;
  const message = typeof interrupted === "string" ? interrupted : interrupted(run.values);
  using _signals = exitOnSignals(() => fail(message, 1));
  try {
    return await command.run(run);
  } catch (error) {
    if (!(error instanceof ClientError)) throw error;
    if (!(error instanceof PermissionError)) return fail(error.message, 1);
    if (error.reason !== undefined) return fail(`${client.address}: ${error.reason}`, 1);
    const needs = typeof command.needs === "string" ? command.needs : command.needs(run.values);
    const cause = client.hasCredentials
      ? `rejected the user or password, or the user lacks ${needs}`
      : "requires credentials; set DUST_USER to NAME:PASSWORD";
    return fail(`${client.address} ${cause}`, 1);
  } finally {
    progress.stop();
  }
}
