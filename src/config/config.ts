/**
 * The configuration of a node: argv and environment in, one checked and frozen `Config` out, or the
 * sentence and the exit status that refuse it. Pure: nothing is opened, looked up or printed here.
 * Every duration is in milliseconds, every size in bytes.
 */
import { type Address, parseAddress } from "./address.ts";
import { availabilityNote, findWithoutEffect } from "./feature_gate.ts";
import { formatFlags } from "./flag_help.ts";
import { environmentName, type FlagOutcome, type FlagValues, parseFlags } from "./flag_parser.ts";
import { SERVE_FLAGS } from "./serve_flags.ts";
import { type Addresses, DISCOVERY_MODES, type DiscoveryMode, findInvalid } from "./validation.ts";

/** Everything that a node is told from outside. Deeply frozen. */
export interface Config {
  /** As given, maybe relative. */
  readonly dataDirectory: string;
  /** The name in the cluster, never empty. */
  readonly nodeId: string;
  readonly http: {
    readonly listen: Address;
    readonly advertised: Address;
    /** For CORS; undefined: no header. */
    readonly allowOrigin: string | undefined;
    readonly bodyBytesMax: number;
    readonly requestsInFlightMax: number;
    /** The file of users and what they may do; undefined: everybody may do everything. */
    readonly usersPath: string | undefined;
    /** For HTTPS; undefined: in the clear. */
    readonly tls: { readonly certificatePath: string; readonly keyPath: string } | undefined;
    /** Clients must show one; undefined: whoever comes is served. */
    readonly clientCertificates: {
      /** Who vouches for them; undefined: those that the runtime trusts. */
      readonly caPath: string | undefined;
      readonly commonName: string | undefined;
    } | undefined;
    /** Whether requests are taken that ask for another protocol beside a body, which the runtime's server refuses. */
    readonly takesUpgrades: boolean;
  };
  readonly storage: {
    readonly mode: "ram" | "disk";
    /** Where the file lives in mode `ram`; undefined: tmpfs of the machine. */
    readonly ramDirectory: string | undefined;
    /** Reader threads, at least 1. */
    readonly readers: number;
    readonly foreignKeys: boolean;
    /** undefined: the pinned library, or what is found in its place. */
    readonly sqliteLibrary: string | undefined;
    /** Files, folders and archives with extensions of SQLite. */
    readonly extensionPaths: readonly string[];
    /** Pause between background checks of the log; the database checks are paced by it too. */
    readonly scrubIntervalMs: number;
  };
  readonly raft: {
    readonly listen: Address;
    readonly advertised: Address;
    /** Log entries that trigger a snapshot, at least 1. */
    readonly snapshotEntries: number;
    /** Whether somebody has said so, by flag or variable: then they are enough (rule N4). */
    readonly areSnapshotEntriesGiven: boolean;
    /** WAL bytes that trigger one; 0: they do not. */
    readonly snapshotWalBytes: number;
    readonly snapshotIntervalMs: number;
    /** Silence of a leader after which others may stand for election, at least; at most twice as long. */
    readonly electionTimeoutMs: number;
    readonly applyTimeoutMs: number;
    readonly stepsDownOnShutdown: boolean;
    readonly leavesOnShutdown: boolean;
    readonly stopsWhenRemoved: boolean;
  };
  readonly cluster: {
    /** Raft addresses of members to join; empty for a node that does not join. */
    readonly join: readonly string[];
    /** How the others are found instead; undefined: not at all. */
    readonly discovery: DiscoveryConfig | undefined;
    readonly joinAttempts: number;
    readonly joinIntervalMs: number;
    /** User of the auth file to join as. */
    readonly joinAs: string | undefined;
    /** Nodes that form a new cluster together; below 2 for none. */
    readonly bootstrapExpect: number;
    readonly bootstrapTimeoutMs: number;
    /** Gets the log and has no vote. */
    readonly isReadOnly: boolean;
    /** 0: never. */
    readonly reapAfterMs: { readonly voters: number; readonly readOnly: number };
    readonly connectTimeoutMs: number;
    /** undefined: in the clear. */
    readonly tls: PeerTlsConfig | undefined;
    readonly allowsInsecurePeers: boolean;
    readonly allowsUnpinnedSqlite: boolean;
    /** What a node does whose state differs from others when nobody knows which is right (rule V1). */
    readonly onDivergence: "serve" | "stop";
    /** The poison entry that the operator wants aborted; 0 for none. */
    readonly abortIndex: number;
  };
  readonly writeQueue: {
    readonly capacity: number;
    readonly batchSize: number;
    readonly timeoutMs: number;
    readonly transaction: boolean;
  };
  /** Periods of what the leader does by itself; 0 for never. */
  readonly upkeep: { readonly vacuumMs: number; readonly optimizeMs: number };
  /** The file that says how; undefined: no automatic backups. */
  readonly autoBackupPath: string | undefined;
  /** The file that says where a new cluster finds its data; undefined: it begins with none. */
  readonly autoRestorePath: string | undefined;
  /** Where changes are sent: a URL, which may hold a secret, `stdout`, or a file that says how; undefined: nowhere. */
  readonly changeEndpoint: string | undefined;
  readonly log: {
    readonly level: "ERROR" | "WARN" | "INFO" | "DEBUG";
    readonly format: "text" | "json";
  };
}

/**
 * `dns`: each address of a host is a node. `dns-srv`: the hosts and ports of a service are. `etcd-kv`, `consul-kv`: a
 * key of that store says where one is.
 */
export interface DiscoveryConfig {
  readonly mode: DiscoveryMode;
  /** Names the cluster in the store. */
  readonly key: string;
  /** JSON, or the path of a file with it; "": as rqlite has it. */
  readonly settings: string;
}

/** TLS between nodes: files in PEM. */
export interface PeerTlsConfig {
  readonly certificatePath: string;
  readonly keyPath: string;
  /** undefined: those that the runtime trusts. */
  readonly caPath: string | undefined;
  readonly verifiesServers: boolean;
  readonly verifiesClients: boolean;
  /** Expected in the certificates of others; undefined: their host. */
  readonly serverName: string | undefined;
  readonly clientCommonName: string | undefined;
}

/**
 * `run`: start, and log the notices. `version`, `help`: print and exit with 0 (the version and help
 * texts go where rqlited's go: stderr and stdout). `refused`: print `text` to stderr, exit with `status`.
 */
export type ConfigOutcome =
  | { readonly kind: "run"; readonly config: Config; readonly notices: readonly string[] }
  | { readonly kind: "version" }
  | { readonly kind: "help"; readonly text: string }
  /** 2: the command line cannot be read. 1: what it says is impossible. */
  | { readonly kind: "refused"; readonly status: 1 | 2; readonly text: string };

/** Prefix of all environment variables of Dust. */
const ENVIRONMENT_PREFIX = "DUST";

/** Stands for the data directory where the command line names none, since it is no flag. */
const DATA_DIRECTORY_VARIABLE = "DUST_DATA_DIR";

type Values = FlagValues<typeof SERVE_FLAGS>;

/** What the process was started with: the words behind `serve`, and the whole environment. */
export interface ConfigSource {
  readonly argv: readonly string[];
  readonly environment: Readonly<Record<string, string>>;
}

/** Reads and checks a node's configuration. @see ConfigOutcome */
export function parseConfig(source: ConfigSource): ConfigOutcome {
  const parsed = parseFlags(SERVE_FLAGS, { ...source, environmentPrefix: ENVIRONMENT_PREFIX });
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

Runs a node that keeps its data in DATA_DIR. Flags take one dash or two, --name VALUE or
--name=VALUE; those without a value are switches and take one only as --name=false. Each is also an
environment variable, such as DUST_HTTP_ADDR; the command line wins. DUST_DATA_DIR stands for
DATA_DIR. Durations are like 500ms, 10s, 1m30s; sizes like 1048576 or 1MiB.

${formatFlags(SERVE_FLAGS, availabilityNote)}`;
}

function checkValues(
  parsed: Extract<FlagOutcome<typeof SERVE_FLAGS>, { readonly kind: "values" }>,
  source: ConfigSource,
): ConfigOutcome {
  const { values, given, operands } = parsed;
  const [operand, excess] = operands;
  if (excess !== undefined) {
    return refused(`Data directory must be the last argument: ${excess} follows it`);
  }
  const dataDirectory = operand || source.environment[DATA_DIRECTORY_VARIABLE] || "";
  if (dataDirectory === "") {
    return refused("No data directory given: usage is dust [flags] DATA_DIR, see dust --help");
  }
  const addresses = parseAddresses(values);
  if (typeof addresses === "string") return refused(addresses);
  const problem = findInvalid({ values, given, addresses });
  if (problem !== undefined) return refused(problem);
  return {
    kind: "run",
    config: deepFreeze(buildConfig({ values, given, addresses, dataDirectory })),
    notices: [
      ...(operand === undefined
        ? [`Data directory is ${dataDirectory}, from ${DATA_DIRECTORY_VARIABLE}`]
        : []),
      ...findWithoutEffect(values, given),
      ...unknownVariables(source.environment),
    ],
  };
}

function refused(message: string): ConfigOutcome {
  return { kind: "refused", status: 1, text: `fatal: ${message}` };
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
    http: {
      listen: addresses.http,
      advertised: addresses.httpAdvertised,
      allowOrigin: values["http-allow-origin"] || undefined,
      bodyBytesMax: values["http-max-body"],
      requestsInFlightMax: values["http-max-requests"],
      usersPath: values.auth || undefined,
      tls: values["http-cert"] === ""
        ? undefined
        : { certificatePath: values["http-cert"], keyPath: values["http-key"] },
      clientCertificates: values["http-verify-client"]
        ? {
          caPath: values["http-ca-cert"] || undefined,
          commonName: values["http-verify-common-name"] || undefined,
        }
        : undefined,
      takesUpgrades: values["http-take-upgrades"],
    },
    storage: {
      mode: values["on-disk"] ? "disk" : "ram",
      ramDirectory: values["ram-dir"] || undefined,
      readers: Math.min(values.readers, values["db-max-ro-conns"] || Infinity),
      foreignKeys: values.fk,
      sqliteLibrary: values["sqlite-lib"] || undefined,
      extensionPaths: values["extensions-path"],
      scrubIntervalMs: Math.min(values["scrub-int"], SCRUB_INTERVAL_MS_MAX),
    },
    raft: buildRaft({ values, given, addresses, dataDirectory }),
    cluster: buildCluster(values, addresses),
    writeQueue: {
      capacity: values["write-queue-capacity"],
      batchSize: values["write-queue-batch-size"],
      timeoutMs: waitOf(values["write-queue-timeout"]),
      transaction: values["write-queue-tx"],
    },
    upkeep: { vacuumMs: values["auto-vacuum-int"], optimizeMs: values["auto-optimize-int"] },
    autoBackupPath: values["auto-backup"] || undefined,
    autoRestorePath: values["auto-restore"] || undefined,
    changeEndpoint: values["cdc-config"] || undefined,
    log: { level: values["raft-log-level"], format: values["log-format"] },
  };
}

/** Timers hold no more than 2^31 ms, so whoever wants to wait for longer, as for "never", waits for 12 days. */
const WAIT_MS_MAX = 2 ** 30;

/** The state scrubber waits 30 intervals on one timer, which must stay below 2^31 ms. */
const SCRUB_INTERVAL_MS_MAX = 12 * 60 * 60 * 1000;

function waitOf(durationMs: number): number {
  return Math.min(durationMs, WAIT_MS_MAX);
}

/** The silence of a leader after which others may stand for election, and that of rqlite by default. */
const ELECTION_TIMEOUT_MS = 800;
const RQLITE_HEARTBEAT_MS = 1_000;

function buildRaft({ values, given, addresses }: Parts): Config["raft"] {
  return {
    listen: addresses.raft,
    advertised: addresses.raftAdvertised,
    snapshotEntries: Math.max(1, values["raft-snap"]),
    areSnapshotEntriesGiven: given.has("raft-snap"),
    snapshotWalBytes: values["raft-snap-wal-size"],
    snapshotIntervalMs: waitOf(values["raft-snap-int"]),
    // rqlite's default is longer than ours.
    electionTimeoutMs: values["raft-heartbeat-timeout"] > RQLITE_HEARTBEAT_MS
      ? values["raft-heartbeat-timeout"]
      : ELECTION_TIMEOUT_MS,
    applyTimeoutMs: waitOf(values["raft-apply-timeout"]),
    stepsDownOnShutdown: values["raft-shutdown-stepdown"],
    leavesOnShutdown: values["raft-cluster-remove-shutdown"],
    stopsWhenRemoved: values["raft-remove-shutdown"],
  };
}

function buildCluster(values: Values, { raftAdvertised }: Addresses): Config["cluster"] {
  // The list of a cluster of one: nobody but the node itself could ever answer.
  const isAlone = values["bootstrap-expect"] === 1 &&
    values.join.every((address) => address === raftAdvertised.text);
  const mode = DISCOVERY_MODES.find((each) => each === values["disco-mode"]);
  return {
    join: isAlone ? [] : values.join,
    discovery: mode === undefined
      ? undefined
      : { mode, key: values["disco-key"], settings: values["disco-config"] },
    joinAttempts: Math.max(1, values["join-attempts"]),
    joinIntervalMs: waitOf(values["join-interval"]),
    joinAs: values["join-as"] || undefined,
    bootstrapExpect: values["bootstrap-expect"],
    bootstrapTimeoutMs: values["bootstrap-expect-timeout"],
    isReadOnly: values["raft-non-voter"],
    reapAfterMs: {
      voters: values["raft-reap-node-timeout"],
      readOnly: values["raft-reap-read-only-node-timeout"],
    },
    connectTimeoutMs: waitOf(values["cluster-connect-timeout"]),
    tls: values["node-cert"] === "" ? undefined : {
      certificatePath: values["node-cert"],
      keyPath: values["node-key"],
      caPath: values["node-ca-cert"] || undefined,
      verifiesServers: !values["node-no-verify"],
      verifiesClients: values["node-verify-client"],
      serverName: values["node-verify-server-name"] || undefined,
      clientCommonName: values["node-verify-common-name"] || undefined,
    },
    allowsInsecurePeers: values["insecure-peers"],
    allowsUnpinnedSqlite: values["allow-unpinned-sqlite"],
    onDivergence: values["on-divergence"],
    abortIndex: values["abort-entry"],
  };
}

/** A misspelt variable would otherwise be silently without effect. */
function unknownVariables(environment: Readonly<Record<string, string>>): string[] {
  const known = new Set([
    DATA_DIRECTORY_VARIABLE,
    ...Object.keys(SERVE_FLAGS).map((name) => environmentName(ENVIRONMENT_PREFIX, name)),
  ]);
  return Object.keys(environment)
    .filter((name) => name.startsWith(`${ENVIRONMENT_PREFIX}_`) && !known.has(name))
    .sort()
    .map((name) => `Environment variable ${name} is unknown and has no effect`);
}

function deepFreeze<Value extends object>(value: Value): Value {
  for (const part of Object.values(value)) {
    if (typeof part === "object" && part !== null) deepFreeze(part);
  }
  return Object.freeze(value);
}
