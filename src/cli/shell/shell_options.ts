/**
 * Parses the options of `dust shell` from argv and the environment, without I/O. Flag names match
 * rqlite's shell. `RQLITE_HOST` is supported too, but `DUST_HOST` takes precedence.
 */
import { durationFlag, listFlag, switchFlag, textFlag } from "../../config/flag.ts";
import { formatFlags } from "../../config/flag_help.ts";
import { type FlagValues, parseFlags } from "../../config/flag_parser.ts";

/** Supplies `NAME:PASSWORD` to the shell and the load generator if `--user` is not given. */
export const USER_VARIABLE = "DUST_USER";

const CONNECTION = "Connection";
const OTHER = "Other";

const SHELL_FLAGS = {
  "host": textFlag({
    group: CONNECTION,
    placeholder: "HOST",
    initial: "127.0.0.1",
    description: "Node to connect to",
    aliases: ["H"],
  }),
  "port": textFlag({
    group: CONNECTION,
    placeholder: "PORT",
    initial: "4001",
    description: "HTTP port of the node",
    aliases: ["p"],
  }),
  "scheme": textFlag({
    group: CONNECTION,
    placeholder: "SCHEME",
    initial: "http",
    description: "http or https",
    aliases: ["s"],
  }),
  "prefix": textFlag({
    group: CONNECTION,
    placeholder: "PATH",
    initial: "/",
    description: "URL path prefix of the API, if it is behind a proxy",
    aliases: ["P"],
  }),
  "alternatives": listFlag({
    group: CONNECTION,
    placeholder: "HOST:PORT,...",
    description: "Nodes to try if the first is unreachable",
    aliases: ["a"],
  }),
  "user": textFlag({
    group: CONNECTION,
    placeholder: "NAME:PASSWORD",
    description: `Credentials; prefer ${USER_VARIABLE}, since other users can see the command line`,
    aliases: ["u"],
  }),
  "http-timeout": durationFlag({
    group: CONNECTION,
    initial: "30s",
    description: "Request timeout; 0s disables it. Does not apply to backup, boot and restore",
    aliases: ["t"],
  }),
  "ca-cert": textFlag({
    group: CONNECTION,
    placeholder: "FILE",
    description: "CA certificate for verifying the node",
    aliases: ["c"],
  }),
  "client-cert": textFlag({
    group: CONNECTION,
    placeholder: "FILE",
    description: "Client certificate for mutual TLS",
    aliases: ["d"],
  }),
  "client-key": textFlag({
    group: CONNECTION,
    placeholder: "FILE",
    description: "Private key of the client certificate",
    aliases: ["k"],
  }),
  "insecure": switchFlag({
    group: CONNECTION,
    description: "Skip certificate verification (not available yet)",
    aliases: ["i"],
  }),
  "bail": switchFlag({
    group: OTHER,
    description: "Stop at the first line that fails, with exit status 1",
  }),
  "version": switchFlag({
    group: OTHER,
    description: "Print the version and exit",
    aliases: ["v"],
  }),
} as const;

export interface ShellOptions {
  /** Nodes in the order in which they are tried, such as `http://127.0.0.1:4001`; at least one. */
  readonly origins: readonly string[];
  /** Begins and ends with `/`. */
  readonly prefix: string;
  /** `name:password`, or undefined. */
  readonly credentials: string | undefined;
  /** 0: no limit. */
  readonly timeoutMs: number;
  /** File paths. */
  readonly caFile: string | undefined;
  readonly certificateFile: string | undefined;
  readonly keyFile: string | undefined;
  /** Whether the shell exits at the first failure (`--bail`). */
  readonly bails: boolean;
  /** Lines of history to keep. */
  readonly historyLinesMax: number;
}

/** The text of `refused` is printed to stderr, and the exit status is 2. */
export type ShellOptionsOutcome =
  | { readonly kind: "run"; readonly options: ShellOptions }
  | { readonly kind: "help"; readonly text: string }
  | { readonly kind: "version" }
  | { readonly kind: "refused"; readonly text: string };

/** The error for credentials without a colon. */
export const INVALID_CREDENTIALS =
  `Flag --user and ${USER_VARIABLE} must have the form NAME:PASSWORD`;

const HISTORY_LINES_DEFAULT = 100;
const HISTORY_LINES_MAX = 100_000;
const HOST_VARIABLE = /^(?:([a-z]+):)?\/\/(\[[^\]/]+\]|[^:/]+)(?::(\d+))?\/?$/;

/** Parses the arguments after `shell`. */
export function parseShellOptions(source: {
  readonly argv: readonly string[];
  readonly environment: Readonly<Record<string, string>>;
}): ShellOptionsOutcome {
  const parsed = parseFlags(SHELL_FLAGS, { ...source, environmentPrefix: undefined });
  if (parsed.kind === "help") return { kind: "help", text: shellHelp() };
  if (parsed.kind === "wrong") return refused(parsed.message);
  const { values, given, operands } = parsed;
  if (values.version) return { kind: "version" };
  if (operands.length > 0) return refused(`Unexpected argument: ${operands[0]}`);
  if (values.insecure) return refused("Not available yet: --insecure; use --ca-cert instead");
  if ((values["client-cert"] === "") !== (values["client-key"] === "")) {
    return refused("Flags --client-cert and --client-key must be given together");
  }
  const credentials = values.user || source.environment[USER_VARIABLE] || undefined;
  if (credentials?.includes(":") === false) return refused(INVALID_CREDENTIALS);
  const target = targetOf({ values, given, environment: source.environment });
  if (typeof target === "string") return refused(target);
  return {
    kind: "run",
    options: buildOptions({ values, target, credentials, environment: source.environment }),
  };
}

function refused(message: string): ShellOptionsOutcome {
  return {
    kind: "refused",
    text: `${message}\nUsage: dust shell [options]; see dust shell --help`,
  };
}

type Values = FlagValues<typeof SHELL_FLAGS>;

interface Target {
  readonly scheme: string;
  readonly host: string;
  readonly port: string;
}

/** The host variable applies only if none of --host, --port and --scheme is given. */
function targetOf(input: {
  readonly values: Values;
  readonly given: ReadonlySet<string>;
  readonly environment: Readonly<Record<string, string>>;
}): Target | string {
  const { values, given, environment } = input;
  let { scheme, host, port }: Target = values;
  const name = environment["DUST_HOST"] ? "DUST_HOST" : "RQLITE_HOST";
  const variable = environment[name] ?? "";
  const isGiven = given.has("host") || given.has("port") || given.has("scheme");
  if (variable !== "" && !isGiven) {
    const match = HOST_VARIABLE.exec(variable);
    if (match === null) return `Variable ${name} must look like http://host:4001, not ${variable}`;
    scheme = match[1] ?? scheme;
    host = match[2] ?? host;
    port = match[3] ?? port;
  }
  if (scheme !== "http" && scheme !== "https") return `Scheme must be http or https, not ${scheme}`;
  if (!/^\d{1,5}$/.test(port) || Number(port) > 65_535) {
    return `Port must be a number up to 65535, not ${port}`;
  }
  // One colon means host:port. Two or more mean an IPv6 address.
  if (/\/|^[^:]*:[^:]*$/.test(host)) {
    return `Host must be a name or an address, not ${host}; use -p for the port, -s for the scheme`;
  }
  return { scheme, host: host.includes(":") && !host.startsWith("[") ? `[${host}]` : host, port };
}

function buildOptions(input: {
  readonly values: Values;
  readonly target: Target;
  readonly credentials: string | undefined;
  readonly environment: Readonly<Record<string, string>>;
}): ShellOptions {
  const { values, target, credentials, environment } = input;
  const history = environment["DUST_HISTFILESIZE"] || environment["RQLITE_HISTFILESIZE"] || "";
  const prefix = `/${values.prefix.replace(/^\/+|\/+$/g, "")}/`.replace("//", "/");
  return {
    origins: [`${target.host}:${target.port}`, ...values.alternatives]
      .map((address) => `${target.scheme}://${address}`),
    prefix,
    credentials,
    timeoutMs: values["http-timeout"],
    caFile: values["ca-cert"] || undefined,
    certificateFile: values["client-cert"] || undefined,
    keyFile: values["client-key"] || undefined,
    bails: values.bail,
    historyLinesMax: /^\d+$/.test(history)
      ? Math.min(Number(history), HISTORY_LINES_MAX)
      : HISTORY_LINES_DEFAULT,
  };
}

function shellHelp(): string {
  return `Usage: dust shell [options]

An SQL shell for a running node. If no option selects the node, DUST_HOST (or RQLITE_HOST) does, for
example //db1:4001. At a terminal, only SELECT, VALUES and EXPLAIN run without a semicolon; any
other statement waits for it, and Ctrl-C discards it. In a pipe, a statement without a semicolon
runs when the next line starts another statement or the input ends.

${formatFlags(SHELL_FLAGS)}  --help                                Print this text
`;
}
