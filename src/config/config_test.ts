/**
 * Tests the defaults, the flags that rqlite's test suites pass, and every configuration error with
 * its exit status.
 */
import { deepStrictEqual, ok, strictEqual } from "node:assert/strict";
import { type Config, type ConfigOutcome, parseConfig, serveHelp } from "./config.ts";
import { environmentName } from "./flag_parser.ts";
import { SERVE_FLAGS } from "./serve_flags.ts";

function parse(line: string, environment: Record<string, string> = {}): ConfigOutcome {
  return parseConfig({ argv: line.split(" ").filter((word) => word !== ""), environment });
}

function configOf(line: string, environment: Record<string, string> = {}): Config {
  const outcome = parse(line, environment);
  if (outcome.kind !== "run") throw new Error(`${line}: ${JSON.stringify(outcome)}`);
  return outcome.config;
}

function refusalOf(line: string): string {
  const outcome = parse(`${line} data`);
  return outcome.kind === "refused" ? `${outcome.status} ${outcome.text}` : outcome.kind;
}

function noticesOf(line: string, environment: Record<string, string> = {}): readonly string[] {
  const outcome = parse(line, environment);
  return outcome.kind === "run" ? outcome.notices : [outcome.kind];
}

Deno.test("parseConfig() has rqlited's defaults, except for foreign keys", () => {
  const config = configOf("data");
  strictEqual(config.dataDirectory, "data");
  strictEqual(config.nodeId, "localhost:4002");
  deepStrictEqual(config.http.listen, { host: "localhost", port: 4001, text: "localhost:4001" });
  deepStrictEqual(config.http.advertised, config.http.listen);
  strictEqual(config.http.allowOrigin, undefined);
  deepStrictEqual(config.storage, {
    cacheBytes: 0,
    mode: "ram",
    // The log names this directory when it is full.
    ramDirectory: "/dev/shm",
    readers: 2,
    foreignKeys: true,
    activatesForeignKeys: false,
    sqliteLibrary: undefined,
    allowsCrossBuildReplay: false,
    extensionPaths: [],
    scrubIntervalMs: 20_000,
  });
  strictEqual(config.raft.snapshotEntries, 8192);
  ok(!config.raft.areSnapshotEntriesGiven);
  strictEqual(config.raft.snapshotWalBytes, 4_194_304);
  strictEqual(config.raft.snapshotIntervalMs, 10_000);
  strictEqual(config.raft.applyTimeoutMs, 10_000);
  ok(config.raft.stepsDownOnShutdown);
  deepStrictEqual(config.writeQueue, {
    capacity: 1024,
    retriesMax: 59,
    batchSize: 128,
    timeoutMs: 50,
    transaction: false,
  });
  deepStrictEqual(config.log, { level: "WARN", format: "text" });
});

Deno.test("parseConfig() takes the command line of rqlite's end-to-end tests, without notices", () => {
  const line = "-node-id 0 -http-addr 127.0.0.1:31001 -bootstrap-expect 1 -raft-addr " +
    "127.0.0.1:31002 -raft-snap 100 -raft-snap-int 1s -raft-cluster-remove-shutdown=false " +
    "-raft-non-voter=false -http-adv-addr 127.0.0.1:31001 -join-interval 1s -raft-log-level INFO " +
    "/tmp/x";
  const config = configOf(line);
  strictEqual(config.nodeId, "0");
  strictEqual(config.raft.snapshotEntries, 100);
  ok(config.raft.areSnapshotEntriesGiven);
  strictEqual(config.raft.snapshotIntervalMs, 1000);
  strictEqual(config.dataDirectory, "/tmp/x");
  strictEqual(config.log.level, "INFO");
  deepStrictEqual(noticesOf(line), []);
});

Deno.test("parseConfig() treats an address without a host as all interfaces", () => {
  const { http, raft } = configOf(
    "-http-addr :4001 -http-adv-addr h:4001 -raft-addr :4002 -raft-adv-addr h:4002 data",
  );
  deepStrictEqual(http.listen, { host: "0.0.0.0", port: 4001, text: "0.0.0.0:4001" });
  deepStrictEqual([raft.listen.host, raft.advertised.host], ["0.0.0.0", "h"]);
});

Deno.test("parseConfig() names the node after its advertised Raft address", () => {
  strictEqual(
    configOf("-raft-addr 0.0.0.0:5 -raft-adv-addr h:6 -http-adv-addr h:7 d").nodeId,
    "h:6",
  );
  strictEqual(configOf("-node-id n1 d").nodeId, "n1");
});

Deno.test("parseConfig() deeply freezes its result", () => {
  const config = configOf("data");
  ok(
    Object.isFrozen(config) && Object.isFrozen(config.raft) && Object.isFrozen(config.http.listen),
  );
});

Deno.test("parseConfig() has Dust's own flags", () => {
  const config = configOf(
    "--on-disk --ram-dir /ram --readers 8 --log-format json --fk --http-max-body 1MiB d",
  );
  deepStrictEqual(
    [config.storage.mode, config.storage.ramDirectory, config.storage.readers, config.log.format],
    ["disk", "/ram", 8, "json"],
  );
  ok(config.storage.activatesForeignKeys);
  strictEqual(config.http.bodyBytesMax, 2 ** 20);
  strictEqual(configOf("--readers 8 --db-max-ro-conns 3 d").storage.readers, 3);
  strictEqual(configOf("--readers 8 --db-max-ro-conns 0 d").storage.readers, 8);
  strictEqual(configOf("-raft-snap 0 d").raft.snapshotEntries, 1);
  strictEqual(configOf("-raft-snap 0 d").raft.electionTimeoutMs, 800);
  const patient = "-raft-heartbeat-timeout 5s -raft-election-timeout 5s d";
  strictEqual(configOf(patient).raft.electionTimeoutMs, 5_000);
  strictEqual(configOf("-raft-heartbeat-timeout 3s d").raft.electionTimeoutMs, 3_000);
});

Deno.test("parseConfig() caps durations that would overflow a timer, and no others", () => {
  const line = "-raft-snap-int 9999h -raft-apply-timeout 9999h -write-queue-timeout 9999h " +
    "-join-interval 9999h -cluster-connect-timeout 9999h -raft-reap-node-timeout 9999h data";
  const { raft, writeQueue, cluster } = configOf(line);
  const waits = [
    raft.snapshotIntervalMs,
    raft.applyTimeoutMs,
    writeQueue.timeoutMs,
    cluster.joinIntervalMs,
    cluster.connectTimeoutMs,
  ];
  for (const waitMs of waits) ok(waitMs > 10 * 24 * 3_600_000 && waitMs < 2 ** 31, `${waitMs}`);
  strictEqual(cluster.reapAfterMs.voters, 9999 * 3_600_000);
});

Deno.test("parseConfig() requires exactly one data directory", () => {
  strictEqual(
    JSON.stringify(parse("-fk")),
    '{"kind":"refused","status":2,"text":"fatal: No data directory given: usage is dust [flags] ' +
      'DATA_DIR, see dust --help"}',
  );
  strictEqual(
    refusalOf("first"),
    "2 fatal: Only one data directory may be given: data follows first",
  );
  strictEqual(configOf("", { DUST_DATA_DIR: "/env" }).dataDirectory, "/env");
  strictEqual(configOf("given", { DUST_DATA_DIR: "/env" }).dataDirectory, "given");
  deepStrictEqual(noticesOf("", { DUST_DATA_DIR: "/env" }), [
    "Data directory is /env, from DUST_DATA_DIR",
  ]);
});

Deno.test("parseConfig() refuses an unreadable command line with status 2 and usage", () => {
  for (
    const line of ["-nope", "-raft-snap x", "-fk=maybe", "-raft-timeout 1s", "-on-disk-path x"]
  ) {
    const refusal = refusalOf(line);
    ok(refusal.startsWith("2 ") && refusal.includes("\nUsage: dust"), refusal);
  }
});

const IMPOSSIBLE: readonly (readonly [string, string])[] = [
  ["-http-cert c", "Flags -http-cert and -http-key must be set together"],
  ["-http-key k", "Flags -http-cert and -http-key must be set together"],
  ["-node-cert c", "Flags -node-cert and -node-key must be set together"],
  ["-otlp-key k", "Flags -otlp-cert and -otlp-key must be set together"],
  ["-http-verify-common-name n", "Flag -http-verify-common-name needs -http-verify-client"],
  ["-node-verify-common-name n", "Flag -node-verify-common-name needs -node-verify-client"],
  [
    "-http-addr h:1 -raft-addr h:1",
    "HTTP and Raft addresses must differ: both are h:1",
  ],
  [
    "-http-adv-addr h:1 -raft-adv-addr h:1",
    "Advertised HTTP and Raft addresses must differ: both are h:1",
  ],
  [
    "-http-addr http://h:1",
    'Address "http://h:1" of -http-addr is unusable: it must be host:port, without a scheme such ' +
    "as http://",
  ],
  ["-http-addr h", 'Address "h" of -http-addr is unusable: it must be host:port'],
  ["-raft-addr a:b:1", 'Address "a:b:1" of -raft-addr is unusable: it must be host:port'],
  [
    "-raft-adv-addr h:x",
    'Address "h:x" of -raft-adv-addr is unusable: its port must be a number from 1 to 65535',
  ],
  [
    "-raft-addr h:65536",
    'Address "h:65536" of -raft-addr is unusable: its port must be a number from 1 to 65535',
  ],
  [
    "-http-addr 0.0.0.0:4001",
    "Advertised address 0.0.0.0:4001 is a wildcard address: set a reachable host with -http-adv-addr",
  ],
  [
    "-raft-addr [::]:4002",
    "Advertised address [::]:4002 is a wildcard address: set a reachable host with -raft-adv-addr",
  ],
  [
    "-raft-addr :4002",
    "Advertised address 0.0.0.0:4002 is a wildcard address: set a reachable host with -raft-adv-addr",
  ],
  [
    "-raft-non-voter -bootstrap-expect 1",
    "Flag -bootstrap-expect cannot be used with -raft-non-voter",
  ],
  ["-join nonsense", "Join address nonsense must be host:port"],
  ["-join localhost:4002", "Node cannot join itself: localhost:4002 is its own Raft address"],
  ["-join a:1 -auto-restore f", "Flags -join and -auto-restore cannot be used together"],
  ["-join a:1 -disco-mode dns", "Flags -join and -disco-mode cannot be used together"],
  [
    "-disco-mode zeroconf",
    'Unknown discovery mode "zeroconf": it must be one of consul-kv, etcd-kv, dns, dns-srv',
  ],
  [
    "-disco-mode etcd-kv -bootstrap-expect 1",
    "Flag -bootstrap-expect cannot be used with discovery mode etcd-kv",
  ],
  ["-disco-mode dns", "Discovery mode dns needs -bootstrap-expect"],
  [
    "-disco-mode consul-kv -disco-key /a",
    "Flag -disco-key must not be empty, or begin or end with a slash",
  ],
  ["-cdc-config c -raft-non-voter", "Flag -cdc-config cannot be used with -raft-non-voter"],
  ["-raft-reap-node-timeout 0s", "Flag -raft-reap-node-timeout must be greater than 0"],
  [
    "-raft-election-timeout 900ms",
    "Flag -raft-election-timeout must not be less than -raft-heartbeat-timeout",
  ],
  [
    "-raft-leader-lease-timeout 2s",
    "Flag -raft-leader-lease-timeout must not be greater than -raft-heartbeat-timeout",
  ],
];

for (const [line, sentence] of IMPOSSIBLE) {
  Deno.test(`parseConfig() refuses ${line}`, () => {
    strictEqual(refusalOf(line), `2 fatal: ${sentence}`);
  });
}

Deno.test("parseConfig() rejects a node id that is too long or has control characters", () => {
  const outcome = parseConfig({ argv: ["-node-id", "a\nb", "data"], environment: {} });
  strictEqual(outcome.kind, "refused");
  strictEqual(refusalOf(`-node-id ${"x".repeat(255)}`), "run");
  strictEqual(
    refusalOf(`-node-id ${"x".repeat(256)}`),
    "2 fatal: Node id is too long: 256 characters, 255 at most",
  );
});

Deno.test("parseConfig() accepts -auto-restore with -join during bootstrap", () => {
  strictEqual(refusalOf("-auto-restore f -bootstrap-expect 3 -join a:1,b:1,c:1"), "run");
});

Deno.test("parseConfig() refuses TLS between nodes that has no certificate", () => {
  for (const flag of ["-node-verify-client", "-node-ca-cert ca", "-node-verify-server-name n"]) {
    strictEqual(refusalOf(flag), `2 fatal: Flag ${flag.split(" ")[0]} needs -node-cert`);
    strictEqual(refusalOf(`${flag} -node-cert c -node-key k`), "run");
  }
});

Deno.test("parseConfig() says which flags and variables have no effect", () => {
  deepStrictEqual(
    noticesOf("-raft-election-timeout 2s -otlp-endpoint h:1 data"),
    [
      "Flag -raft-election-timeout has no effect. Accepted for compatibility with rqlite: Dust has " +
      "one timeout for followers and candidates, so set --raft-heartbeat-timeout instead",
    ],
  );
  const heeded =
    "-http-max-body 1MiB -http-max-requests 5 -raft-apply-timeout 1s -auto-vacuum-int 1h data";
  deepStrictEqual(noticesOf(heeded), []);
  deepStrictEqual(noticesOf("data", { DUST_HTP_ADDR: "x", DUST_FK: "1", HOME: "/" }), [
    "Environment variable DUST_HTP_ADDR is unknown and has no effect",
  ]);
});

Deno.test("parseConfig() knows every variable that the manual names", () => {
  const docs = new URL("../../docs/", import.meta.url);
  const names = [...Deno.readDirSync(docs)].filter(({ name }) => name.endsWith(".md"))
    .flatMap(({ name }) => Deno.readTextFileSync(new URL(name, docs)).match(/\bDUST_\w+/g) ?? []);
  ok(names.includes("DUST_HOST"));
  deepStrictEqual(noticesOf("data", Object.fromEntries(names.map((name) => [name, ""]))), []);
});

Deno.test("parseConfig() keeps -scrub-int between 100ms and 12h", () => {
  strictEqual(configOf("-scrub-int 1m data").storage.scrubIntervalMs, 60_000);
  strictEqual(configOf("-scrub-int 1000h data").storage.scrubIntervalMs, 43_200_000);
  ok(refusalOf("-scrub-int 0s").includes("a duration of at least 100ms"));
});

Deno.test("parseConfig() drops a node's own address from its join list, unless it bootstraps with others", () => {
  const join = (flags: string): readonly string[] =>
    configOf(`-raft-addr a:1 ${flags} data`).cluster.join;
  deepStrictEqual(join("-join b:1,a:1,c:1"), ["b:1", "c:1"]);
  deepStrictEqual(join("-bootstrap-expect 1 -join a:1"), []);
  deepStrictEqual(join("-bootstrap-expect 1 -join a:1,b:1"), ["a:1", "b:1"]);
  deepStrictEqual(join("-bootstrap-expect 2 -join a:1"), ["a:1"]);
});

Deno.test("parseConfig() handles -version and -help without a data directory", () => {
  strictEqual(parse("-version").kind, "version");
  strictEqual(parse("-h").kind, "help");
  ok(serveHelp().split("\n").every((line) => line.length <= 100));
  for (const name of Object.keys(SERVE_FLAGS)) ok(serveHelp().includes(`--${name}`), name);
});

Deno.test("parseConfig() reads every flag from its variable too", () => {
  const line = "-http-addr a:1 -raft-addr b:2 -raft-snap 5 -write-queue-tx -raft-log-level DEBUG";
  const environment = {
    DUST_HTTP_ADDR: "a:1",
    DUST_RAFT_ADDR: "b:2",
    DUST_RAFT_SNAP: "5",
    DUST_WRITE_QUEUE_TX: "true",
    DUST_RAFT_LOG_LEVEL: "DEBUG",
    DUST_DATA_DIR: "data",
  };
  deepStrictEqual(configOf("", environment), configOf(`${line} data`));
  strictEqual(environmentName("fk"), "DUST_FK");
});
