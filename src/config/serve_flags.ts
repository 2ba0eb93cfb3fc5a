/**
 * The flags of `dust serve`: rqlited's flags, with the same names, types and defaults, plus Dust's
 * own. Flags of unimplemented features are defined too, because existing scripts pass them; see
 * config.ts. Each help text must make sense without the texts around it.
 * Invariant: nothing here depends on the machine.
 */
import {
  BODY_BYTES_DEFAULT,
  ENTRY_SIZE_BYTES_MAX,
  REQUESTS_IN_FLIGHT_MAX,
} from "../base/limits.ts";
import {
  choiceFlag,
  countFlag,
  durationFlag,
  listFlag,
  sizeFlag,
  switchFlag,
  textFlag,
} from "./flag.ts";

const NODE = "Node";
const HTTP = "HTTP API";
const STORAGE = "Storage";
const RAFT = "Raft";
const CLUSTER = "Cluster";
const QUEUE = "Queued writes";
const LOG = "Logging";
const SECURITY = "TLS and authentication";
const OTHER = "Backups, change data capture and telemetry";

const NODE_FLAGS = {
  "version": switchFlag({
    group: NODE,
    description: "Print the version and exit",
    commandLineOnly: true,
  }),
  "node-id": textFlag({
    group: NODE,
    placeholder: "ID",
    description: "Name of this node, unique within the cluster",
    defaultText: "the advertised Raft address",
  }),
  "http-addr": textFlag({
    group: HTTP,
    placeholder: "HOST:PORT",
    description: "Address on which the HTTP API listens",
    initial: "localhost:4001",
  }),
  "http-adv-addr": textFlag({
    group: HTTP,
    placeholder: "HOST:PORT",
    description: "HTTP address that this node advertises to clients and other nodes",
    defaultText: "--http-addr",
  }),
  "http-allow-origin": textFlag({
    group: HTTP,
    placeholder: "ORIGIN",
    description: "Origin whose web pages may read and write (CORS), such as https://app.example. " +
      "With *, every page may read, and a write needs a token",
  }),
  "http-allow-host": listFlag({
    group: HTTP,
    placeholder: "HOST,...",
    repeat: "adds",
    description: "Further host names by which a browser may address a node that is open to all " +
      "clients, such as db.example.com or *.example.com; * for any, which permits DNS rebinding",
  }),
  "http-database-domain": {
    ...textFlag({
      group: HTTP,
      placeholder: "DOMAIN",
      description: "The host NAME.DOMAIN selects the database NAME",
    }),
    // A domain that never matches would send every tenant to the default database.
    expected: "a domain without a scheme or port, such as db.example.com",
    parse: (text: string): string | undefined =>
      /^((\*?\.)?[\w-]+(\.[\w-]+)*)?$/.test(text) ? text : undefined,
  },
  "http-take-upgrades": switchFlag({
    group: HTTP,
    description: "Accept an HTTP/2 upgrade header with a body in any request of a connection, " +
      "not only if its first has one; halves the throughput",
  }),
  "http-pprof": switchFlag({
    group: HTTP,
    description: "Accepted for compatibility with rqlite: it serves Go's profiler, which Dust " +
      "does not have, so use --cpu-profile instead",
  }),
  "http-max-body": sizeFlag({
    group: HTTP,
    initial: BODY_BYTES_DEFAULT,
    min: 1024,
    max: ENTRY_SIZE_BYTES_MAX,
    description: "Maximum size of a request body, except for loads; larger ones get status 413",
  }),
  "http-max-requests": countFlag({
    group: HTTP,
    initial: REQUESTS_IN_FLIGHT_MAX,
    min: 1,
    max: REQUESTS_IN_FLIGHT_MAX,
    description: "Maximum number of concurrent HTTP requests; further requests get status 503",
  }),
  "http-threads": countFlag({
    group: HTTP,
    initial: 0,
    max: 64,
    description: "Number of threads that serve HTTP; 0 for half of the cores, at most 16 and at " +
      "most one per 512 MiB of memory",
  }),
  "concurrent-transactions": switchFlag({
    group: HTTP,
    description:
      "Treat BEGIN and BEGIN IMMEDIATE as BEGIN CONCURRENT; applications must retry on SQLITE_BUSY",
  }),
  "strict-quotes": switchFlag({
    group: HTTP,
    on: true,
    description: "For libSQL clients, an unknown name in double quotes is an error, not a string",
  }),
  "transaction-idle-timeout": durationFlag({
    group: HTTP,
    initial: "10s",
    minMs: 1,
    description:
      "Time without a request after which an interactive transaction is rolled back and releases the write lock",
  }),
} as const;

const STORAGE_FLAGS = {
  "on-disk": switchFlag({
    group: STORAGE,
    description: "Store the database file on disk instead of in memory. Use it for databases " +
      "larger than memory, or to make startup time independent of database size",
  }),
  "ram-dir": textFlag({
    group: STORAGE,
    placeholder: "DIR",
    initial: "/dev/shm",
    description: "Directory on tmpfs that holds the database file, unless --on-disk is set",
  }),
  "cache-size": sizeFlag({
    group: STORAGE,
    initial: 0,
    description: "Limit of the page cache for writes, which grows from 4MiB to an eighth of the " +
      "database; 0 for a sixteenth of the memory limit",
  }),
  "readers": countFlag({
    group: STORAGE,
    initial: 2,
    min: 1,
    max: 64,
    description: "Number of threads for queries that are too slow for the main thread; they are " +
      "started on demand",
  }),
  "db-max-ro-conns": countFlag({
    group: STORAGE,
    initial: 256,
    description: "Upper limit on --readers; 0 for no limit",
  }),
  "fk": switchFlag({
    group: STORAGE,
    on: true,
    description: "Whether a new cluster enforces foreign keys in rqlite's API and in the shell. " +
      "If you pass --fk, this node also turns them on in an existing cluster, once it is the leader",
  }),
  "sqlite-lib": textFlag({
    group: STORAGE,
    placeholder: "FILE",
    description: "Path of the SQLite shared library to load",
    defaultText: "the pinned build",
  }),
  "allow-cross-build-replay": switchFlag({
    group: STORAGE,
    description: "Start even if writes that another build of SQLite applied must be replayed; " +
      "acknowledged data may change",
  }),
  "extensions-path": listFlag({
    group: STORAGE,
    placeholder: "PATH,...",
    description: "SQLite extensions to load: files, directories, or .zip or .tar.gz archives",
  }),
  "auto-vacuum-int": durationFlag({
    group: STORAGE,
    initial: "0s",
    description:
      "Interval at which the leader runs VACUUM, if at least 5% of the database file is " +
      "free space; 0s disables it",
  }),
  "auto-optimize-int": durationFlag({
    group: STORAGE,
    initial: "24h",
    description: "Interval at which the leader refreshes query planner statistics, as PRAGMA " +
      "optimize does; 0s disables it",
  }),
  "scrub-int": durationFlag({
    group: STORAGE,
    initial: "20s",
    minMs: 100,
    description: "Pause between background checks of the Raft log for corruption, capped at 12h. " +
      "The pause between checks of the database is 30 times as long",
  }),
} as const;

const RAFT_FLAGS = {
  "raft-addr": textFlag({
    group: RAFT,
    placeholder: "HOST:PORT",
    description: "Address on which this node listens for other nodes",
    initial: "localhost:4002",
  }),
  "raft-adv-addr": textFlag({
    group: RAFT,
    placeholder: "HOST:PORT",
    description: "Raft address that this node advertises to other nodes",
    defaultText: "--raft-addr",
  }),
  "raft-snap": countFlag({
    group: RAFT,
    initial: 8192,
    description: "Number of log entries since the last snapshot that triggers a new one. If this " +
      "flag is not set, an in-memory database also waits until the log is as large as the " +
      "database",
  }),
  "raft-snap-wal-size": sizeFlag({
    group: RAFT,
    initial: 4_194_304,
    description:
      "Bytes of log entries since the last snapshot that trigger a new one; 0 disables this " +
      "trigger. An in-memory database also waits until the log is as large as the database",
  }),
  "raft-snap-int": durationFlag({
    group: RAFT,
    initial: "10s",
    minMs: 5,
    description: "Interval at which the node checks whether a snapshot is due",
  }),
  "raft-heartbeat-timeout": durationFlag({
    group: RAFT,
    initial: "1s",
    minMs: 5,
    description: "Minimum time without contact from the leader before a follower starts an " +
      "election. Raise it for slow networks; values up to 1s mean 800ms. A leader whose process " +
      "has exited is detected sooner",
  }),
  "raft-election-timeout": durationFlag({
    group: RAFT,
    initial: "1s",
    minMs: 5,
    description: "Accepted for compatibility with rqlite: Dust has one timeout for followers and " +
      "candidates, so set --raft-heartbeat-timeout instead",
  }),
  "raft-leader-lease-timeout": durationFlag({
    group: RAFT,
    initial: "0s",
    description: "Accepted for compatibility with rqlite: a leader steps down after one election " +
      "timeout without contact from a majority, so set --raft-heartbeat-timeout instead",
  }),
  "raft-commit-timeout": durationFlag({
    group: RAFT,
    initial: "50ms",
    minMs: 1,
    description:
      "Accepted for compatibility with rqlite and ignored: Dust commits without delay, " +
      "so there is nothing to tune",
  }),
  "raft-apply-timeout": durationFlag({
    group: RAFT,
    initial: "10s",
    minMs: 1,
    description:
      "Maximum time that a write waits to enter the Raft log, unless a long write or a load delays it",
  }),
  "max-write-time": durationFlag({
    group: RAFT,
    initial: "5m",
    minMs: 1,
    description: "Maximum time that a write without db_timeout may run before the leader aborts it",
  }),
  "raft-shutdown-stepdown": switchFlag({
    group: RAFT,
    on: true,
    description: "Transfer leadership before shutting down, if this node is the leader",
  }),
  "raft-remove-shutdown": switchFlag({
    group: RAFT,
    description: "Shut down when this node is removed from the cluster",
  }),
} as const;

const CLUSTER_FLAGS = {
  "local-reads": durationFlag({
    group: CLUSTER,
    initial: "0s",
    hasDays: true,
    description: "Serve reads that name no level from this node's own copy, while that is at " +
      "most this old, such as 10s or 24h. They see every write made through this node; 0 turns " +
      "this off",
  }),
  "leader-priority": countFlag({
    group: CLUSTER,
    initial: 0,
    max: 1_000_000,
    description: "The leader hands over to a voter with a higher priority, once that voter has " +
      "been healthy and caught up for a few seconds",
  }),
  "on-divergence": choiceFlag({
    group: CLUSTER,
    choices: ["serve", "stop"],
    initial: "serve",
    description: "Whether to keep serving or to stop when replicas hold different data and no " +
      "majority shows which is correct",
  }),
  "abort-entry": countFlag({
    group: CLUSTER,
    initial: 0,
    description: "Log index of a write that repeatedly hangs or crashes nodes. The write is " +
      "aborted, even if it was already acknowledged; 0 for none",
  }),
  "join": listFlag({
    group: CLUSTER,
    placeholder: "HOST:PORT,...",
    description:
      "Raft addresses of nodes of the cluster to join. An existing member uses them to " +
      "find the other members when all their addresses have changed",
  }),
  "join-attempts": countFlag({
    group: CLUSTER,
    initial: 5,
    description: "Number of times to try the addresses in --join",
  }),
  "join-interval": durationFlag({
    group: CLUSTER,
    initial: "3s",
    description: "Pause between attempts to join a cluster",
  }),
  "join-as": textFlag({
    group: CLUSTER,
    placeholder: "USER",
    description:
      "User to authenticate as with other nodes; the --auth file must hold this user's " +
      "password in plain text. Not needed with --cert-dir",
  }),
  "bootstrap-expect": countFlag({
    group: CLUSTER,
    initial: 0,
    max: 99,
    description:
      "Number of nodes that bootstrap a new cluster together. List them all in --join, " +
      "or find them with --disco-mode",
  }),
  "bootstrap-expect-timeout": durationFlag({
    group: CLUSTER,
    initial: "120s",
    description: "Maximum time to wait for the nodes of --bootstrap-expect",
  }),
  "disco-mode": textFlag({
    group: CLUSTER,
    placeholder: "MODE",
    description: "Discovery method for finding other nodes instead of --join: dns, dns-srv, " +
      "etcd-kv or consul-kv",
  }),
  "disco-key": textFlag({
    group: CLUSTER,
    placeholder: "KEY",
    initial: "rqlite",
    description: "Key prefix that identifies the cluster in etcd or Consul",
  }),
  "disco-config": textFlag({
    group: CLUSTER,
    placeholder: "FILE",
    description: "Settings for --disco-mode: the path of a JSON file, or the JSON itself, " +
      'such as {"name": "dust-nodes"}',
  }),
  "raft-non-voter": switchFlag({
    group: CLUSTER,
    description: "Run as a read replica, which receives all data but does not vote",
  }),
  "raft-cluster-remove-shutdown": switchFlag({
    group: CLUSTER,
    description: "Remove this node from the cluster on a graceful shutdown",
  }),
  "raft-reap-node-timeout": durationFlag({
    group: CLUSTER,
    initial: "0h",
    description: "Remove a voter from the cluster after it has been unreachable for this long; " +
      "disabled unless set",
  }),
  "raft-reap-read-only-node-timeout": durationFlag({
    group: CLUSTER,
    initial: "0h",
    description: "Remove a read replica from the cluster after it has been unreachable for this " +
      "long; disabled unless set",
  }),
  "cluster-connect-timeout": durationFlag({
    group: CLUSTER,
    initial: "30s",
    description: "Timeout of each request to another node while joining a cluster",
  }),
  "node-max-request-size": {
    ...textFlag({
      group: CLUSTER,
      placeholder: "BYTES",
      description: "Accepted for compatibility with rqlite: a load of any size travels as a " +
        "file, and --http-max-body limits other requests",
    }),
    expected: "an integer",
    parse: (text: string): string | undefined => /^[+-]?\d+$/.test(text) ? text : undefined,
  },
  "compress-snap-transport": switchFlag({
    group: CLUSTER,
    description: "Compress the snapshots that this node sends, with gzip. Helps on a slow network",
  }),
} as const;

const QUEUE_FLAGS = {
  "write-queue-capacity": countFlag({
    group: QUEUE,
    initial: 1024,
    min: 1,
    description: "Maximum number of requests in the write queue",
  }),
  "write-queue-batch-size": countFlag({
    group: QUEUE,
    initial: 128,
    min: 1,
    description: "Maximum number of queued requests written as one batch",
  }),
  "write-queue-timeout": durationFlag({
    group: QUEUE,
    initial: "50ms",
    description:
      "Maximum time that queued requests wait for their batch to fill, while no client waits for them",
  }),
  "write-queue-retry": countFlag({
    group: QUEUE,
    initial: 59,
    description: "Number of further attempts, one a second, for a batch that is known not to be " +
      "written, as without a leader. The batch is then dropped",
  }),
  "write-queue-tx": switchFlag({
    group: QUEUE,
    description: "Run each batch of queued writes as one transaction",
  }),
} as const;

const LOG_FLAGS = {
  "raft-log-level": choiceFlag({
    group: LOG,
    choices: ["ERROR", "WARN", "INFO", "DEBUG"],
    initial: "WARN",
    description: "Minimum level of log messages, for the whole node",
  }),
  "log-format": choiceFlag({
    group: LOG,
    choices: ["text", "json"],
    initial: "text",
    description: "Format of log messages: plain text, or one JSON object per line",
  }),
} as const;

const SECURITY_FLAGS = {
  "auth": file(SECURITY, "JSON file of users, passwords and permissions; enables authentication"),
  "auth-jwt-key-file": file(
    SECURITY,
    "Ed25519 public keys that verify the tokens (JWT) of clients, such as the public.pem of " +
      "dust token; enables authentication",
  ),
  "no-auth": switchFlag({
    group: SECURITY,
    description: "Give every client all data, even if this node has had authentication or other " +
      "members have it. Use it to turn authentication off",
  }),
  "cert-dir": textFlag({
    group: SECURITY,
    placeholder: "DIR",
    description: "Folder that dust cert made for this node. It enables HTTPS and mutual TLS " +
      "between nodes, and lets nodes with a certificate join without --join-as",
  }),
  "http-ca-cert": file(SECURITY, "CA certificate for verifying the certificates of HTTPS clients"),
  "http-cert": file(SECURITY, "Certificate of the HTTP API; enables HTTPS"),
  "http-key": file(SECURITY, "Private key for --http-cert"),
  "http-verify-client": switchFlag({
    group: SECURITY,
    description: "Require HTTPS clients to present a valid certificate (mutual TLS)",
  }),
  "http-verify-common-name": textFlag({
    group: SECURITY,
    placeholder: "NAME",
    description: "Common name that the certificate of an HTTPS client must have",
  }),
  "node-ca-cert": file(SECURITY, "CA certificate for verifying the certificates of other nodes"),
  "node-cert": file(
    SECURITY,
    "Certificate that this node presents to other nodes; enables TLS between nodes",
  ),
  "node-key": file(SECURITY, "Private key for --node-cert"),
  "node-no-verify": switchFlag({
    group: SECURITY,
    description: "Do not verify the certificates of nodes that this node connects to",
  }),
  "node-verify-client": switchFlag({
    group: SECURITY,
    description: "Require connecting nodes to present a valid certificate (mutual TLS)",
  }),
  "node-verify-server-name": textFlag({
    group: SECURITY,
    placeholder: "NAME",
    description: "Host name expected in the certificates of nodes that this node connects to",
  }),
  "node-verify-common-name": textFlag({
    group: SECURITY,
    placeholder: "NAME",
    description: "Common name that the certificate of a connecting node must have",
  }),
  "insecure-peers": switchFlag({
    group: SECURITY,
    description: "Allow a --raft-addr other than loopback without --node-verify-client. Use it " +
      "only on a trusted network",
  }),
  "allow-unpinned-sqlite": switchFlag({
    group: SECURITY,
    description: "Allow a cluster whose nodes run unrelated builds of SQLite; replicas may diverge",
  }),
} as const;

const OTHER_FLAGS = {
  "auto-backup": file(
    OTHER,
    "JSON file that sets the destination and interval of automatic backups",
  ),
  "auto-restore": file(
    OTHER,
    "Backup or history from which a new cluster is restored: a JSON settings file, an s3:// or " +
      "gs:// URL, or the directory of a history",
  ),
  "history": textFlag({
    group: OTHER,
    placeholder: "PATH",
    description:
      "Where every write is kept, so that dust restore can go back to any moment: a directory, " +
      "an s3:// or gs:// URL, or a JSON settings file",
  }),
  "history-retention": durationFlag({
    group: OTHER,
    initial: "7d",
    minMs: 1_000,
    hasDays: true,
    description: "How far back the history can be restored",
  }),
  "history-max-log": sizeFlag({
    group: OTHER,
    initial: 2 ** 30,
    description: "Size of the Raft log up to which it keeps entries that are not in the history " +
      "yet; beyond it the history gets a gap",
  }),
  "cdc-config": textFlag({
    group: OTHER,
    placeholder: "URL",
    description:
      "Destination of change data capture (CDC) events: a URL, stdout, or the path of a " +
      "JSON settings file",
  }),
  "cdc-as": textFlag({
    group: OTHER,
    placeholder: "USER",
    description:
      "Accepted for compatibility with rqlite: the progress of CDC travels in the Raft " +
      "log, which needs no user",
  }),
  "changes-retention": durationFlag({
    group: OTHER,
    initial: "0s",
    hasDays: true,
    description: "How long change events are kept for /db/changes; 0s turns that route off",
  }),
  "max-subscribers": countFlag({
    group: OTHER,
    initial: 10_000,
    description: "Maximum number of open /db/changes and /db/live streams on this node",
  }),
  "slow-query-time": durationFlag({
    group: OTHER,
    initial: "0s",
    description: "Log SQL that takes at least this long, without its values; 0s logs none",
  }),
  "query-log": textFlag({
    group: OTHER,
    placeholder: "stderr|FILE",
    description: "Instead of --slow-query-time: stderr logs all SQL, without its values, and a " +
      "JSON file sets min_duration in nanoseconds",
  }),
  "otlp-endpoint": textFlag({
    group: OTHER,
    placeholder: "HOST:PORT",
    description: "OpenTelemetry collector to send metrics to, by OTLP over gRPC",
  }),
  "otlp-interval": durationFlag({
    group: OTHER,
    initial: "30s",
    aliases: ["otlp-metrics-interval"],
    description: "Interval between exports to --otlp-endpoint",
  }),
  "otlp-insecure": switchFlag({
    group: OTHER,
    description: "Connect without TLS to --otlp-endpoint",
  }),
  "otlp-no-verify": switchFlag({
    group: OTHER,
    description: "Do not verify the certificate of --otlp-endpoint",
  }),
  "otlp-ca-cert": file(OTHER, "CA certificate for --otlp-endpoint"),
  "otlp-cert": file(OTHER, "Client certificate for --otlp-endpoint"),
  "otlp-key": file(OTHER, "Private key for --otlp-cert"),
  "cpu-profile": file(
    OTHER,
    "File to write a CPU profile of the main thread to at a clean stop (V8's .cpuprofile)",
  ),
  "mem-profile": file(
    OTHER,
    "File to write a heap profile of the main thread to at a clean stop (V8's .heapprofile)",
  ),
  "trace-profile": file(
    OTHER,
    "Accepted for compatibility with rqlite: it traces Go's scheduler, which Dust does not have, " +
      "so use --cpu-profile instead",
  ),
} as const;

function file(group: string, description: string): ReturnType<typeof textFlag> {
  return textFlag({ group, placeholder: "FILE", description });
}

/** All flags of `dust serve`, in the order of the help text. */
export const SERVE_FLAGS = {
  ...NODE_FLAGS,
  ...STORAGE_FLAGS,
  ...LOG_FLAGS,
  ...RAFT_FLAGS,
  ...QUEUE_FLAGS,
  ...CLUSTER_FLAGS,
  ...SECURITY_FLAGS,
  ...OTHER_FLAGS,
} as const;
