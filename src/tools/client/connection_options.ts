/**
 * The options with which a client selects a node and authenticates. Flag names match rqlite's
 * shell, and each flag has a variable. `RQLITE_HOST` is supported too, but `DUST_HOST` takes precedence.
 */
import { formatAuthorization } from "../../api/auth/credentials.ts";
import { DEFAULT_NAME, nameProblem } from "../../base/names/named_database.ts";
import type { CommandTarget } from "../../base/messages/suggested_command.ts";
import { durationFlag, listFlag, switchFlag, textFlag } from "../../config/flag.ts";
import { type FlagValues, parseFlags } from "../../config/flag_parser.ts";

/** Supplies `NAME:PASSWORD` if `--user` is not given. */
export const USER_VARIABLE = "DUST_USER";

/** Supplies a JWT, which is sent if there is no user. */
const TOKEN_VARIABLE = "DUST_TOKEN";

/** `URL` would not tell port 80 or 443 from no port, which means `--port`. */
const NODE_URL = /^(?:(?:([a-z]+):)?\/\/)?(\[[^\]/]+\]|[^:/@?#]+)(?::([^:/]+))?(\/[^?#]*)?$/i;

const DATABASE_PATH = /\/d\/([^/]+)\/$/;

const CONNECTION = "Connection";

export const CONNECTION_FLAGS = {
  "host": textFlag({
    group: CONNECTION,
    placeholder: "HOST",
    initial: "127.0.0.1",
    description: "Node to connect to: a name, HOST:PORT, or a URL such as https://db1:4001",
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
  "db": {
    ...textFlag({
      group: CONNECTION,
      repeat: "is refused",
      placeholder: "NAME",
      description: "A database other than the default one",
    }),
    // An unset variable in a script must not select the default database.
    expected: "the name of a database",
    parse: (text: string): string | undefined =>
      text === DEFAULT_NAME || nameProblem(text) === undefined ? text : undefined,
  },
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
    description: "Do not verify the node's certificate; prefer --ca-cert",
    aliases: ["i"],
  }),
} as const;

export interface ConnectionOptions {
  /** Nodes in the order in which they are tried, such as `http://127.0.0.1:4001`; at least one. */
  readonly origins: readonly string[];
  /** Whether no flag or variable has selected the first origin. */
  readonly isNodeImplied?: boolean;
  /** Begins and ends with `/`. */
  readonly prefix: string;
  /** The value of the `Authorization` header, if any. */
  readonly authorization: string | undefined;
  /** 0: no limit. */
  readonly timeoutMs: number;
  /** Accept any certificate of the node. */
  readonly isUnverified: boolean;
  /** File paths. */
  readonly caFile: string | undefined;
  readonly certificateFile: string | undefined;
  readonly keyFile: string | undefined;
}

interface Source {
  readonly values: FlagValues<typeof CONNECTION_FLAGS>;
  readonly given: ReadonlySet<string>;
  readonly environment: Readonly<Record<string, string>>;
}

/** Validates the parsed flags and applies the environment. @returns a message if they are wrong. */
export function connectionOptions(flags: Source): ConnectionOptions | string {
  const source = withVariables(flags);
  if (typeof source === "string") return source;
  const { values, environment } = source;
  if ((values["client-cert"] === "") !== (values["client-key"] === "")) {
    return "Flags --client-cert and --client-key must be given together";
  }
  const sender = senderOf(values.user, environment);
  if (typeof sender === "string") return sender;
  const target = targetOf(source);
  if (typeof target === "string") return target;
  const prefix = `/${target.prefix.replace(/^\/+|\/+$/g, "")}/`.replace("//", "/");
  if (values.db !== "" && (databaseIn(prefix) ?? values.db) !== values.db) {
    return `${
      flags.given.has("db") ? "Flag --db" : "Variable DUST_DB"
    } contradicts the path ${prefix}`;
  }
  return {
    origins: [`${target.host}:${target.port}`, ...values.alternatives]
      .map((address) => `${target.scheme}://${address}`),
    isNodeImplied: !namesNode(source) && !source.given.has("scheme") && values.scheme === "http",
    prefix: values.db === "" ? prefix : prefixOf(prefix, values.db),
    ...sender,
    timeoutMs: values["http-timeout"],
    isUnverified: values.insecure,
    caFile: values["ca-cert"] || undefined,
    certificateFile: values["client-cert"] || undefined,
    keyFile: values["client-key"] || undefined,
  };
}

/** Fills in the flags that are not given. `targetOf` and `senderOf` read the variables of the host and the user. */
function withVariables(source: Source): Source | string {
  const { host: _host, user: _user, ...table } = CONNECTION_FLAGS;
  const { given } = source;
  const environment = {
    ...source.environment,
    DUST_PORT: portVariable(source.environment),
    // They may be the nodes of another cluster than the one that a flag names.
    ...(given.has("host") || given.has("port")) && { DUST_ALTERNATIVES: "" },
  };
  const unset = Object.fromEntries(Object.entries(table).filter(([name]) => !given.has(name)));
  const parsed = parseFlags(unset, { argv: [], environment });
  if (parsed.kind !== "values") return parsed.kind === "wrong" ? parsed.message : source;
  return { ...source, values: { ...source.values, ...parsed.values } };
}

/** Kubernetes sets `DUST_PORT` to a URL in every pod beside a Service named dust. */
function portVariable({ DUST_PORT: port = "" }: Source["environment"]): string {
  return port.startsWith("tcp://") ? "" : port;
}

/** The inverse of `connectionOptions`. It spells out what a variable has selected, which may not stay set. */
export function commandTarget(options: ConnectionOptions): CommandTarget {
  const { origins: [first, ...others], prefix } = options;
  const node = {
    "host": options.isNodeImplied ? "" : first,
    "prefix": prefixOf(prefix, undefined).slice(0, -1),
    "alternatives": others.map((origin) => origin.replace(/^\w+:\/\//, "")),
    "ca-cert": options.caFile,
    "client-cert": options.certificateFile,
    "client-key": options.keyFile,
    "insecure": options.isUnverified,
  };
  return { node, database: databaseIn(prefix) };
}

/** The name of the database that a prefix selects, if it selects one. */
export function databaseIn(prefix: string): string | undefined {
  return DATABASE_PATH.exec(prefix)?.[1];
}

/** The prefix for another database, or for none. */
export function prefixOf(prefix: string, database: string | undefined): string {
  return prefix.replace(DATABASE_PATH, "/") + (database === undefined ? "" : `d/${database}/`);
}

/** Picks the flag `--user` or a variable. @returns a message if its value is wrong. */
export function senderOf(
  user: string,
  environment: Source["environment"],
): Pick<ConnectionOptions, "authorization"> | string {
  const credentials = user || environment[USER_VARIABLE];
  if (credentials) {
    return credentials.includes(":")
      ? { authorization: formatAuthorization(credentials) }
      : `Flag --user and ${USER_VARIABLE} must have the form NAME:PASSWORD`;
  }
  const token = environment[TOKEN_VARIABLE]?.trim();
  if (!token) return { authorization: undefined };
  return /^[!-~]+$/.test(token)
    ? { authorization: `Bearer ${token}` }
    : `Variable ${TOKEN_VARIABLE} must contain one token, as dust token prints it`;
}

interface Target {
  readonly scheme: string;
  readonly host: string;
  readonly port: string;
  readonly prefix: string;
}

/** Whether the user has selected a node, instead of leaving it at the default. */
export function namesNode({ given, environment }: Omit<Source, "values">): boolean {
  return given.has("host") || given.has("port") ||
    Boolean(environment["DUST_HOST"] || environment["RQLITE_HOST"] || portVariable(environment));
}

/** The host variable applies only if none of --host, --port and --scheme is given. */
function targetOf({ values, given, environment }: Source): Target | string {
  const name = environment["DUST_HOST"] ? "DUST_HOST" : "RQLITE_HOST";
  const variable = environment[name] ?? "";
  const isVariable = variable !== "" && !["host", "port", "scheme"].some((each) => given.has(each));
  const text = isVariable ? variable : values.host;
  const source = isVariable ? `Variable ${name}` : "Flag --host";
  if (text.includes("@")) return `${source} must not contain credentials; set ${USER_VARIABLE}`;
  const isBareIpv6 = /^[^/[]*:[^/]*:[^/]*$/.test(text);
  const match = NODE_URL.exec(isBareIpv6 ? `[${text}]` : text);
  if (match === null) return `${source} must look like http://host:4001, not ${text}`;
  const [, urlScheme, host = "", urlPort, path = values.prefix] = match;
  const scheme = urlScheme?.toLowerCase() ?? values.scheme;
  const port = urlPort ?? values.port;
  const conflict = (["scheme", "port"] as const).find((flag) =>
    given.has(flag) && values[flag] !== { scheme, port }[flag]
  );
  if (conflict !== undefined) return `Flag --${conflict} contradicts --host ${text}`;
  const prefix = given.has("prefix") ? values.prefix : path;
  if (scheme !== "http" && scheme !== "https") return `Scheme must be http or https, not ${scheme}`;
  if (!/^\d{1,5}$/.test(port) || Number(port) > 65_535) {
    return `Port must be a number up to 65535, not ${port}`;
  }
  if (!URL.canParse(`http://${host}`)) return `${source} has an invalid host name: ${host}`;
  return { scheme, host, port, prefix };
}
