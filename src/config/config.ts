/**
 * Turns argv and the environment into a validated, frozen `Config`, or into an error message and
 * an exit status. Pure: nothing is opened, resolved or printed here. All durations are in
 * milliseconds and all sizes in bytes.
 */
import { type Address, parseAddress } from "./address.ts";
import { expandCertificateFolder } from "./certificate_folder.ts";
import { formatFlags } from "./flag_help.ts";
import { environmentName, type FlagOutcome, type FlagValues, parseFlags } from "./flag_parser.ts";
import { SERVE_FLAGS } from "./serve_flags.ts";
import {
  type Addresses,
  DISCOVERY_MODES,
  type DiscoveryMode,
  firstValidationError,
} from "./validation.ts";

/** A node's complete configuration. Deeply frozen. */
export interface Config {
  /** As given; may be relative. */
  readonly dataDirectory: string;
  /** The node's name in the cluster; never empty. */
  readonly nodeId: string;
  /** The folder of `--cert-dir`. The TLS settings below already name its files. */
  readonly certificateFolder: string | undefined;
  readonly http: {
    readonly listen: Address;
    readonly advertised: Address;
    /** The CORS header's value; undefined for no header. */
    readonly allowOrigin: string | undefined;
    /** Further names by which browsers may address this node. Each may be `*`, or begin with `*.`. */
    readonly allowedHosts: readonly string[];
    /** In lower case, with a leading dot. */
    readonly databaseDomain?: string;
    readonly bodyBytesMax: number;
    readonly requestsInFlightMax: number;
    /** 0 chooses by the machine. */
    readonly threads: number;
    readonly streamIdleMsMax: number;
    readonly isConcurrentByDefault: boolean;
    /** Undefined unless the flag was given. */
    readonly hasStrictQuotes: boolean | undefined;
    /** SQL that takes this long is logged; 0 for none. */
    readonly slowQueryMs: number;
    /** Replaces `slowQueryMs`: `stderr`, or the path of a settings file. */
    readonly queryLog: string | undefined;
    /** The file of users and permissions; undefined if there are no users. */
    readonly usersPath: string | undefined;
    /** The file of public keys for tokens. Authentication is off if both files are undefined. */
    readonly tokenKeysPath: string | undefined;
    /** Whether the node may run without authentication in a cluster that has it, or has had it. */
    readonly waivesAccessControl: boolean;
    /** Undefined for plain HTTP. */
    readonly tls: { readonly certificatePath: string; readonly keyPath: string } | undefined;
    /** Mutual TLS; undefined if clients need no certificate. */
    readonly clientCertificates: {
      /** The CA that signs client certificates; undefined for Deno's trusted roots. */
      readonly caPath: string | undefined;
      readonly commonName: string | undefined;
    } | undefined;
    /** Accept requests that have both a body and an Upgrade header, which `Deno.serve` rejects. */
    readonly acceptsUpgrades: boolean;
  };
  readonly storage: {
    readonly mode: "ram" | "disk";
    /** The directory of the database file in `ram` mode; undefined for the machine's tmpfs. */
    readonly ramDirectory: string | undefined;
    /** Reader threads, at least 1. */
    readonly readers: number;
    /** The limit of the page cache; 0 for a share of the memory. */
    readonly cacheBytes: number;
    /** The setting of a new cluster. */
    readonly foreignKeys: boolean;
    /** Whether to turn foreign keys on in an existing cluster too. */
    readonly activatesForeignKeys: boolean;
    /** Undefined for the pinned library, or the fallback if that is missing. */
    readonly sqliteLibrary: string | undefined;
    readonly allowsCrossBuildReplay: boolean;
    /** Files, directories and archives that contain SQLite extensions. */
    readonly extensionPaths: readonly string[];
    /** Pause between background checks of the log; the database checks are paced by it too. */
    readonly scrubIntervalMs: number;
  };
  readonly raft: {
    readonly listen: Address;
    readonly advertised: Address;
    /** Log entries that trigger a snapshot, at least 1. */
    readonly snapshotEntries: number;
    /** Whether the user set it. Then it alone triggers a snapshot: snapshot amortization (N4). */
    readonly areSnapshotEntriesGiven: boolean;
    /** Log bytes that trigger a snapshot; 0 disables this trigger. */
    readonly snapshotWalBytes: number;
    readonly snapshotIntervalMs: number;
    /** The minimum election timeout. The actual one is random, up to twice as long. */
    readonly electionTimeoutMs: number;
    readonly applyTimeoutMs: number;
    /** How long a write without a `db_timeout` may run. */
    readonly maxWriteMs: number;
    readonly stepsDownOnShutdown: boolean;
    readonly leavesOnShutdown: boolean;
    readonly stopsWhenRemoved: boolean;
  };
  readonly cluster: {
    /** Raft addresses of members to join; empty for a node that does not join. */
    readonly join: readonly string[];
    /** Finds other nodes instead of `join`; undefined disables discovery. */
    readonly discovery: DiscoveryConfig | undefined;
    readonly joinAttempts: number;
    readonly joinIntervalMs: number;
    /** The user from the auth file to join as. */
    readonly joinAs: string | undefined;
    /** Whether a verified certificate is enough for another node to join, without a user. */
    readonly admitsByCertificate: boolean;
    /** The number of nodes that bootstrap a new cluster together; below 2 for none. */
    readonly bootstrapExpect: number;
    readonly bootstrapTimeoutMs: number;
    /** A read replica: receives the log but does not vote. */
    readonly isReadOnly: boolean;
    /** How old this node's copy may be for a read that names no level; 0 if such reads are weak. */
    readonly localReadsAgeMs: number;
    readonly leaderPriority: number;
    /** How long a member may be unreachable before it is removed; 0 for never. */
    readonly reapAfterMs: { readonly voters: number; readonly readOnly: number };
    readonly connectTimeoutMs: number;
    /** Undefined for plaintext connections. */
    readonly tls: PeerTlsConfig | undefined;
    readonly allowsInsecurePeers: boolean;
    readonly compressesSnapshots: boolean;
    readonly allowsUnpinnedSqlite: boolean;
    /** What to do when a consistency check (V1) finds a difference but no majority. */
    readonly onDivergence: "serve" | "stop";
    /** The poison entry that the operator wants aborted; 0 for none. */
    readonly abortIndex: number;
  };
  readonly writeQueue: {
    readonly capacity: number;
    readonly batchSize: number;
    readonly timeoutMs: number;
    readonly retriesMax: number;
    readonly transaction: boolean;
  };
  /** Intervals of the leader's automatic maintenance; 0 for never. */
  readonly maintenance: { readonly vacuumMs: number; readonly optimizeMs: number };
  /** The backup settings file; undefined disables automatic backups. */
  readonly autoBackupPath: string | undefined;
  /** The restore settings file; undefined if a new cluster starts empty. */
  readonly autoRestorePath: string | undefined;
  /** Undefined without `-history`. `path` is a directory or a settings file. */
  readonly history:
    | { readonly path: string; readonly retentionMs: number; readonly logBytesMax: number }
    | undefined;
  /** The CDC destination: a URL (may contain a secret), `stdout` or a settings file, if any. */
  readonly changeEndpoint: string | undefined;
  readonly subscriptions: {
    /** 0 if no change events are kept for subscribers. */
    readonly changesRetentionMs: number;
    readonly countMax: number;
  };
  /** Undefined disables the export of metrics to OpenTelemetry. */
  readonly otlp: OtlpConfig | undefined;
  /** The files that profiles are written to at a clean stop; undefined for no profile. */
  readonly profiles: {
    readonly cpuPath: string | undefined;
    readonly memoryPath: string | undefined;
  };
  readonly log: {
    readonly level: "ERROR" | "WARN" | "INFO" | "DEBUG";
    readonly format: "text" | "json";
  };
}

/**
 * `dns`: each address of a host name is a node. `dns-srv`: each SRV record of a service is a node.
 * `etcd-kv`, `consul-kv`: a key in that store holds the address of one node.
 */
export interface DiscoveryConfig {
  readonly mode: DiscoveryMode;
  /** Identifies the cluster in the key-value store. */
  readonly key: string;
  /** JSON, or the path of a JSON file; "" for rqlite's defaults. */
  readonly settings: string;
}

/** The export of metrics to an OpenTelemetry collector. All files are PEM. */
export interface OtlpConfig {
  readonly endpoint: string;
  readonly intervalMs: number;
  readonly isPlaintext: boolean;
  readonly isUnverified: boolean;
  /** Undefined for Deno's trusted roots. */
  readonly caPath: string | undefined;
  readonly certificatePath: string | undefined;
  readonly keyPath: string | undefined;
}

/** TLS between nodes. All files are PEM. */
export interface PeerTlsConfig {
  readonly certificatePath: string;
  readonly keyPath: string;
  /** Undefined for Deno's trusted roots. */
  readonly caPath: string | undefined;
  readonly verifiesServers: boolean;
  readonly verifiesClients: boolean;
  /** The name expected in peers' certificates; undefined for the peer's host name. */
  readonly serverName: string | undefined;
  readonly clientCommonName: string | undefined;
}

/**
 * `run`: start the node and log the notices. `version`, `help`: print and exit with 0 (the version
 * goes to stderr and the help to stdout, as in rqlited). `refused`: print `text` to stderr and exit
 * with `status`.
 */
export type ConfigOutcome =
  | { readonly kind: "run"; readonly config: Config; readonly notices: readonly string[] }
  | { readonly kind: "version" }
  | { readonly kind: "help"; readonly text: string }
  /** Status 2: the command line cannot be parsed. Status 1: the configuration is invalid. */
  | { readonly kind: "refused"; readonly status: 2; readonly text: string };

/** Supplies the data directory, which is not a flag, when the command line has none. */
const DATA_DIRECTORY_VARIABLE = "DUST_DATA_DIR";

/** Other commands read these, and a node may be started from the same shell. */
const CLIENT_VARIABLES = [
  ...["HOST", "PORT", "SCHEME", "PREFIX", "DB", "ALTERNATIVES", "USER", "TOKEN", "HTTP_TIMEOUT"],
  ...["CA_CERT", "CLIENT_CERT", "CLIENT_KEY", "INSECURE", "HISTFILESIZE"],
].map(environmentName);

type Values = FlagValues<typeof SERVE_FLAGS>;

/** The arguments after `serve`, and the whole environment. */
export interface ConfigSource {
  readonly argv: readonly string[];
  readonly environment: Readonly<Record<string, string>>;
}

/** Parses and validates a node's configuration. */
export function parseConfig(source: ConfigSource): ConfigOutcome {
  const parsed = parseFlags(SERVE_FLAGS, source);
  switch (parsed.kind) {
    case "help":
      return { kind: "help", text: serveHelp() };
    case "wrong":
      return {
        kind: "refused",
        status: 2,
        text:
          `${parsed.message}\nUsage: dust [serve] [flags] DATA_DIR; dust --help lists the flags`,
      };
    case "values":
      return parsed.values.version ? { kind: "version" } : checkValues(parsed, source);
  }
}

/** The help text of `dust serve`. */
export function serveHelp(): string {
  return `Usage: dust [serve] [flags] DATA_DIR

Runs a node that stores its data in DATA_DIR. Flags take one dash or two, as --name VALUE or
--name=VALUE. A flag listed without a value is a switch; turn it off with --name=false. Every flag
except --version can also be set as an environment variable, such as DUST_HTTP_ADDR, and DATA_DIR
as DUST_DATA_DIR; the command line takes precedence. Durations are written like 500ms, 10s or 1m30s,
and sizes like 1048576 or 1MiB.

${formatFlags(SERVE_FLAGS)}`;
}

function checkValues(
  parsed: Extract<FlagOutcome<typeof SERVE_FLAGS>, { readonly kind: "values" }>,
  source: ConfigSource,
): ConfigOutcome {
  const { given, operands } = parsed;
  const values = expandCertificateFolder(parsed.values, given);
  const [operand, excess] = operands;
  if (excess !== undefined) {
    const before = source.argv[source.argv.lastIndexOf(operand ?? "") - 1] ?? "";
    const isSwitchValue = /^--?[^=]+$/.test(before) && /^(true|false)$/i.test(operand ?? "");
    const advice = isSwitchValue ? `; a switch takes its value as ${before}=${operand}` : "";
    return refused(`Only one data directory may be given: ${excess} follows ${operand}${advice}`);
  }
  const dataDirectory = operand || source.environment[DATA_DIRECTORY_VARIABLE] || "";
  if (dataDirectory === "") {
    return refused("No data directory given: usage is dust [flags] DATA_DIR, see dust --help");
  }
  const addresses = parseAddresses(values);
  if (typeof addresses === "string") return refused(addresses);
  const problem = firstValidationError({ values, given, addresses });
  if (problem !== undefined) return refused(problem);
  return {
    kind: "run",
    config: deepFreeze(buildConfig({ values, given, addresses, dataDirectory })),
    notices: [
      ...(operand === undefined
        ? [`Data directory is ${dataDirectory}, from ${DATA_DIRECTORY_VARIABLE}`]
        : []),
      ...ignoredFlagNotices(values, given),
      ...unknownVariables(source.environment),
    ],
  };
}

function refused(message: string): ConfigOutcome {
  return { kind: "refused", status: 2, text: `fatal: ${message}` };
}

function parseAddresses(values: Values): Addresses | string {
  const fallbacks = {
    "http-adv-addr": values["http-adv-addr"] || values["http-addr"],
    "raft-adv-addr": values["raft-adv-addr"] || values["raft-addr"],
  };
  const wrong: string[] = [];
  const read = (flag: string, text: string): Address => {
    const outcome = parseAddress(text);
    if (outcome.kind === "address") return outcome.address;
    wrong.push(`Address ${JSON.stringify(text)} of -${flag} is unusable: ${outcome.reason}`);
    return { host: "", port: 0, text: "" };
  };
  const addresses = {
    http: read("http-addr", values["http-addr"]),
    httpAdvertised: read("http-adv-addr", fallbacks["http-adv-addr"]),
    raft: read("raft-addr", values["raft-addr"]),
    raftAdvertised: read("raft-adv-addr", fallbacks["raft-adv-addr"]),
  };
  return wrong[0] ?? addresses;
}

interface Parts {
  readonly values: Values;
  /** Flags that were given, by command line or environment. */
  readonly given: ReadonlySet<string>;
  readonly addresses: Addresses;
  readonly dataDirectory: string;
}

function buildConfig({ values, given, addresses, dataDirectory }: Parts): Config {
  return {
    dataDirectory,
    nodeId: values["node-id"] || addresses.raftAdvertised.text,
    certificateFolder: values["cert-dir"] || undefined,
    http: {
      listen: addresses.http,
      advertised: addresses.httpAdvertised,
      ...values["http-database-domain"] &&
        { databaseDomain: values["http-database-domain"].toLowerCase().replace(/^\*?\.?/, ".") },
      allowedHosts: values["http-allow-host"],
      allowOrigin: values["http-allow-origin"] || undefined,
      bodyBytesMax: values["http-max-body"],
      requestsInFlightMax: values["http-max-requests"],
      threads: values["http-threads"],
      hasStrictQuotes: given.has("strict-quotes") ? values["strict-quotes"] : undefined,
      isConcurrentByDefault: values["concurrent-transactions"],
      streamIdleMsMax: values["transaction-idle-timeout"],
      slowQueryMs: values["slow-query-time"],
      queryLog: values["query-log"] || undefined,
      usersPath: values.auth || undefined,
      waivesAccessControl: values["no-auth"],
      tokenKeysPath: values["auth-jwt-key-file"] || undefined,
      tls: values["http-cert"] === ""
        ? undefined
        : { certificatePath: values["http-cert"], keyPath: values["http-key"] },
      clientCertificates: values["http-verify-client"]
        ? {
          caPath: values["http-ca-cert"] || undefined,
          commonName: values["http-verify-common-name"] || undefined,
        }
        : undefined,
      acceptsUpgrades: values["http-take-upgrades"],
    },
    storage: {
      mode: values["on-disk"] ? "disk" : "ram",
      ramDirectory: values["ram-dir"] || undefined,
      readers: Math.min(values.readers, values["db-max-ro-conns"] || Infinity),
      cacheBytes: values["cache-size"],
      foreignKeys: values.fk,
      activatesForeignKeys: values.fk && given.has("fk"),
      sqliteLibrary: values["sqlite-lib"] || undefined,
      allowsCrossBuildReplay: values["allow-cross-build-replay"],
      extensionPaths: values["extensions-path"],
      scrubIntervalMs: Math.min(values["scrub-int"], SCRUB_INTERVAL_MS_MAX),
    },
    raft: buildRaft({ values, given, addresses, dataDirectory }),
    cluster: buildCluster(values, addresses),
    writeQueue: {
      capacity: values["write-queue-capacity"],
      batchSize: values["write-queue-batch-size"],
      timeoutMs: clampToTimerMax(values["write-queue-timeout"]),
      retriesMax: values["write-queue-retry"],
      transaction: values["write-queue-tx"],
    },
    maintenance: { vacuumMs: values["auto-vacuum-int"], optimizeMs: values["auto-optimize-int"] },
    autoBackupPath: values["auto-backup"] || undefined,
    autoRestorePath: values["auto-restore"] || undefined,
    history: values.history === "" ? undefined : {
      path: values.history,
      retentionMs: values["history-retention"],
      logBytesMax: values["history-max-log"],
    },
    changeEndpoint: values["cdc-config"] || undefined,
    subscriptions: {
      changesRetentionMs: values["changes-retention"],
      countMax: values["max-subscribers"],
    },
    otlp: otlpConfig(values),
    profiles: {
      cpuPath: values["cpu-profile"] || undefined,
      memoryPath: values["mem-profile"] || undefined,
    },
    log: { level: values["raft-log-level"], format: values["log-format"] },
  };
}

/** Timers overflow at 2^31 ms, so longer waits, typically meaning "never", are cut to 12 days. */
const WAIT_MS_MAX = 2 ** 30;

/** The state scrubber waits 30 intervals on one timer, which must stay below 2^31 ms. */
const SCRUB_INTERVAL_MS_MAX = 12 * 60 * 60 * 1000;

function clampToTimerMax(durationMs: number): number {
  return Math.min(durationMs, WAIT_MS_MAX);
}

/** Dust's default election timeout, and rqlite's default for -raft-heartbeat-timeout. */
const ELECTION_TIMEOUT_MS = 800;
const RQLITE_HEARTBEAT_MS = 1_000;

function buildRaft({ values, given, addresses }: Parts): Config["raft"] {
  return {
    listen: addresses.raft,
    advertised: addresses.raftAdvertised,
    snapshotEntries: Math.max(1, values["raft-snap"]),
    areSnapshotEntriesGiven: given.has("raft-snap"),
    snapshotWalBytes: values["raft-snap-wal-size"],
    snapshotIntervalMs: clampToTimerMax(values["raft-snap-int"]),
    // rqlite's default is longer than ours.
    electionTimeoutMs: values["raft-heartbeat-timeout"] > RQLITE_HEARTBEAT_MS
      ? values["raft-heartbeat-timeout"]
      : ELECTION_TIMEOUT_MS,
    applyTimeoutMs: clampToTimerMax(values["raft-apply-timeout"]),
    maxWriteMs: values["max-write-time"],
    stepsDownOnShutdown: values["raft-shutdown-stepdown"],
    leavesOnShutdown: values["raft-cluster-remove-shutdown"],
    stopsWhenRemoved: values["raft-remove-shutdown"],
  };
}

function buildCluster(values: Values, { raftAdvertised }: Addresses): Config["cluster"] {
  // A one-node cluster that lists only itself has no other node to contact.
  const isAlone = values["bootstrap-expect"] === 1 &&
    values.join.every((address) => address === raftAdvertised.text);
  const mode = DISCOVERY_MODES.find((each) => each === values["disco-mode"]);
  return {
    join: isAlone || values["bootstrap-expect"] === 0
      ? values.join.filter((address) => address !== raftAdvertised.text)
      : values.join,
    discovery: mode === undefined
      ? undefined
      : { mode, key: values["disco-key"], settings: values["disco-config"] },
    joinAttempts: Math.max(1, values["join-attempts"]),
    joinIntervalMs: clampToTimerMax(values["join-interval"]),
    joinAs: values["join-as"] || undefined,
    admitsByCertificate: values["cert-dir"] !== "" && values["join-as"] === "" &&
      values["node-verify-client"] && values["node-ca-cert"] !== "",
    bootstrapExpect: values["bootstrap-expect"],
    bootstrapTimeoutMs: values["bootstrap-expect-timeout"],
    isReadOnly: values["raft-non-voter"],
    localReadsAgeMs: values["local-reads"],
    leaderPriority: values["leader-priority"],
    reapAfterMs: {
      voters: values["raft-reap-node-timeout"],
      readOnly: values["raft-reap-read-only-node-timeout"],
    },
    connectTimeoutMs: clampToTimerMax(values["cluster-connect-timeout"]),
    tls: values["node-cert"] === "" ? undefined : {
      certificatePath: values["node-cert"],
      keyPath: values["node-key"],
      caPath: values["node-ca-cert"] || undefined,
      verifiesServers: !values["node-no-verify"],
      verifiesClients: values["node-verify-client"],
      serverName: values["node-verify-server-name"] || undefined,
      clientCommonName: values["node-verify-common-name"] || undefined,
    },
    compressesSnapshots: values["compress-snap-transport"],
    allowsInsecurePeers: values["insecure-peers"],
    allowsUnpinnedSqlite: values["allow-unpinned-sqlite"],
    onDivergence: values["on-divergence"],
    abortIndex: values["abort-entry"],
  };
}

function otlpConfig(values: Values): OtlpConfig | undefined {
  return values["otlp-endpoint"] === "" ? undefined : {
    endpoint: values["otlp-endpoint"],
    intervalMs: values["otlp-interval"],
    isPlaintext: values["otlp-insecure"],
    isUnverified: values["otlp-no-verify"],
    caPath: values["otlp-ca-cert"] || undefined,
    certificatePath: values["otlp-cert"] || undefined,
    keyPath: values["otlp-key"] || undefined,
  };
}

/** Reports unknown DUST_ variables, so that a misspelled one is not silently ignored. */
function unknownVariables(environment: Readonly<Record<string, string>>): string[] {
  const known = new Set([
    DATA_DIRECTORY_VARIABLE,
    ...CLIENT_VARIABLES,
    ...Object.keys(SERVE_FLAGS).map(environmentName),
  ]);
  return Object.keys(environment)
    .filter((name) => name.startsWith("DUST_") && !known.has(name))
    .sort()
    .map((name) => `Environment variable ${name} is unknown and has no effect`);
}

function deepFreeze<Value extends object>(value: Value): Value {
  for (const part of Object.values(value)) {
    if (typeof part === "object" && part !== null) deepFreeze(part);
  }
  return Object.freeze(value);
}

/**
 * Flags that are accepted but ignored, because scripts written for rqlite pass them. Setting one
 * logs a notice. A flag that would be dangerous to ignore (authentication, backups) must never be
 * listed here.
 */
const IGNORED_FLAGS = [
  "cdc-as",
  "http-pprof",
  "node-max-request-size",
  "raft-election-timeout",
  "raft-leader-lease-timeout",
  "trace-profile",
] as const;

/** Returns a log notice for each ignored flag that was set to a non-empty value. */
function ignoredFlagNotices(values: Values, given: ReadonlySet<string>): readonly string[] {
  return IGNORED_FLAGS
    .filter((name) => given.has(name) && isSet(values[name]))
    .map((name) => `Flag -${name} has no effect. ${SERVE_FLAGS[name].description}`);
}

function isSet(value: string | number | boolean | readonly string[]): boolean {
  return typeof value === "object" ? value.length > 0 : Boolean(value);
}
