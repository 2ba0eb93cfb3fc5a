/**
 * Uses a newly built executable so that it starts every Worker, and loads every module that is imported
 * on demand. A build tool's success does not show that they are in the file, or that they run there.
 * tests/features/install/executable/embedded_files_test.ts fails if one is left out here.
 */
import { generateX25519Identity, identityToRecipient } from "age-encryption";
import { zipSync } from "fflate";
import { createTarGzip } from "nanotar";
import { messageOf } from "../../src/base/errors/errors.ts";
import { bypassProxyForLoopback } from "../../src/base/os/deno_proxy.ts";
import { BuildError } from "./parts.ts";
import { type SmokeNode, SmokeSite } from "./smoke_site.ts";
import { ownTarget } from "./target.ts";
import { runTool } from "./tools.ts";

const PASSWORD = crypto.randomUUID();
const LOGIN = ["--ca-cert", "certs/ca.pem", "--user", `admin:${PASSWORD}`];
/** Under emulation, a request can take longer than the default timeout. The whole run has a limit. */
const CLIENT_FLAGS = [...LOGIN, "--http-timeout=0s"];
const CLUSTER_FLAGS = [
  ...["--cert-dir", "certs/127.0.0.1", "--auth=users.json"],
  ...["--history=history.json", "--auto-backup=backup.json", "--cdc-config=cdc.json"],
  // An election on a busy machine must not fail the build.
  "--raft-heartbeat-timeout=5s",
];
const QUERY = "/db/query?q=SELECT+x+FROM+t";
const ROWS = /"values":\[\[42\]\]/;

/** A reader thread, not the main thread, parses a body of this size. */
const LARGE_QUERY = JSON.stringify([["SELECT x FROM t WHERE length(?)", "x".repeat(100_000)]]);

/** A pipeline with the one request `close`. */
const PROTOBUF_PIPELINE = Uint8Array.of(0x12, 2, 0x0a, 0);

/**
 * It writes only to a temporary directory, and to the executable's own.
 * @throws {BuildError} with the step that has failed, and the nodes' output.
 */
export async function smokeRun(executable: string, target = ownTarget()): Promise<void> {
  bypassProxyForLoopback();
  const site = new SmokeSite(executable, target);
  try {
    await using _ = site;
    await site.run(["version"], /^dust /);
    await writeFiles(site);
    await useCluster(site);
    await Promise.all([useHistory(site), useOtherCommands(site)]);
    await useArchive(site);
  } catch (error) {
    throw new BuildError(`what was built does not work: ${messageOf(error)}\n${site.log}`.trim());
  }
}

async function writeFiles({ folder, serviceAddress }: SmokeSite): Promise<void> {
  const identity = await generateX25519Identity();
  const history = { version: 1, type: "file", sub: { dir: folder, name: "history" } };
  const keys = { recipients: [await identityToRecipient(identity)], identity_file: "key.txt" };
  const files = {
    "key.txt": identity,
    "history.json": JSON.stringify({ ...history, ...keys }),
    "backup.json": JSON.stringify({
      ...history,
      interval: "1h",
      sub: { dir: folder, name: "auto" },
    }),
    "archive.json": JSON.stringify({ ...history, sub: { dir: folder, name: "all.tar" } }),
    "cdc.json": JSON.stringify({
      endpoint: `http://${serviceAddress}/changes`,
      table_filter: "^t$",
    }),
    "aws.ini": "[default]\naws_access_key_id=none\naws_secret_access_key=none\n",
    "extension.c": "int sqlite3_extension_init(void *db, void *error, void *api) { return 0; }\n",
    "migrations/1.sql": "CREATE TABLE t(x); INSERT INTO t VALUES(42);",
  };
  await Deno.mkdir(`${folder}/migrations`);
  for (const [name, text] of Object.entries(files)) {
    await Deno.writeTextFile(`${folder}/${name}`, text);
  }
}

async function useOtherCommands(site: SmokeSite): Promise<void> {
  await site.run(["check", "--ram-dir", site.folder, "second"], /second/);
  await site.run(["help"], /Usage/);
  await site.run(["recover", "--help"], /Usage/);
  for (const url of ["s3://bucket/history", "gs://bucket/history"]) {
    await site.run(["history", url], /\b403\b/, { status: 1 });
  }
}

/** Two nodes with TLS, of which the second joins through a snapshot. */
async function useCluster(site: SmokeSite): Promise<void> {
  await site.run(["cert", "certs", "127.0.0.1"], /certs/);
  await site.run(["user", "users.json", "admin", "--perms=all"], /admin/, { input: PASSWORD });
  const token = (await site.run(["token", "keys"], /^ey/)).trim();
  site.logIn({ caFile: "certs/ca.pem", user: `admin:${PASSWORD}` });
  const interval = `--otlp-interval=${site.target.emulator.length > 0 ? "30s" : "1s"}`;
  const first = await site.start([
    ...[...CLUSTER_FLAGS, "--http-threads=2", "--auth-jwt-key-file=keys/public.pem"],
    ...["--otlp-endpoint", site.serviceAddress, "--otlp-insecure", interval, "first"],
  ]);
  await useClientCommands(site, first);
  await site.request(first.url + QUERY, ROWS, { headers: { authorization: `Bearer ${token}` } });
  await site.request(`${first.url}/snapshot?trailing_logs=1`, /^/, { method: "POST" });
  const second = await site.start(
    [
      ...CLUSTER_FLAGS,
      "--http-threads=1",
      "--scrub-int=100ms",
      "--join",
      first.raftAddress,
      "second",
    ],
  );
  for (const node of [first, second]) await useRoutes(site, node);
  await site.untilServed(/MetricsService/);
  await site.until(() => site.run(["history", "history.json", "--grep=CREATE"], /dust_bench/));
  // The base copy after the load may come late.
  await site.until(() => useUndo(site, first));
  await site.untilResponse(`${second.url}/metrics`, /^dust_state_scans_total [1-9]/m);
  await site.untilResponse(`${first.url}/metrics`, /^dust_replica_compared_index [1-9]/m);
  await Promise.all([first.stop(), second.stop()]);
}

async function useClientCommands(site: SmokeSite, { url }: SmokeNode): Promise<void> {
  const connection = ["--host", url, ...CLIENT_FLAGS];
  await site.run(["migrate", ...connection, "migrations"], /^applied/);
  await site.untilServed(/changes/);
  await site.run(["status", "--insecure", ...connection], /leader/i);
  await site.run(["activity", "--json", ...connection], /"activity"/);
  await site.run(["backup", ...connection, "backup.sqlite"]);
  await site.run(["restore", ...connection, "backup.sqlite"]);
  await site.run(["backup", ...connection, "--all", "all.tar"]);
  await site.run(["restore", ...connection, "--all", "--yes", "all.tar"]);
  await site.run(
    ["shell", ...connection, ".export t.csv t", ".import t.csv u", "SELECT * FROM u"],
    /42/,
  );
  await site.run([
    ...["bench", "--scheme=https", "--addr", new URL(url).host, ...LOGIN],
    ...["--mode=read", "--rows=1", "--clients=1", "--seconds=1", "--warm-up=0", "--limits=."],
  ], /bare/i);
}

async function useUndo(site: SmokeSite, { url }: SmokeNode): Promise<void> {
  const init = { method: "POST", body: "INSERT INTO u VALUES(7)" };
  const text = await site.request(`${url}/db/load?raft_index`, /raft_index/, init);
  const index = String(JSON.parse(text).raft_index);
  await site.run(
    ["undo", index, "--from=history.json", "--yes", "--host", url, ...CLIENT_FLAGS],
    /Undone/,
  );
}

async function useRoutes(site: SmokeSite, { url }: SmokeNode): Promise<void> {
  await site.request(url + QUERY, ROWS);
  const headers = { "content-type": "application/json" };
  await site.request(`${url}/db/query`, ROWS, { method: "POST", headers, body: LARGE_QUERY });
  await site.request(`${url}/v3-protobuf/pipeline`, /./, {
    method: "POST",
    body: PROTOBUF_PIPELINE,
  });
  await site.request(`${url}/console/`, /<html/);
}

/** Restores the history to a file, and to a single node that has what the cluster has not used. */
async function useHistory(site: SmokeSite): Promise<void> {
  await site.run(["restore", "--from=history.json", "--output=past.sqlite"]);
  await Deno.stat(`${site.folder}/past.sqlite`);
  const flags = ["--node-id=single", "--http-threads=1", "--on-disk", `${site.libraryFolder}/data`];
  const restored = await site.start([
    "--auto-restore=history.json",
    "--mem-profile=heap",
    ...flags,
  ]);
  await site.request(restored.url + QUERY, ROWS);
  await useWebSocket(restored);
  await restored.stop();
  await Deno.stat(`${site.folder}/heap`);
  const etcd = JSON.stringify({ endpoints: [site.serviceAddress] });
  const hasExtensions = Deno.build.os === "linux";
  const node = await site.start([
    ...hasExtensions ? ["--extensions-path", await packExtension(site)] : [],
    ...["--disco-mode=etcd-kv", "--disco-config", etcd, ...flags],
  ]);
  if (hasExtensions) await site.untilResponse(`${node.url}/status?key=extensions`, /"names":\["e/);
  await site.untilServed(/etcdserverpb/);
  await node.stop();
}

async function useArchive(site: SmokeSite): Promise<void> {
  const node = await site.start(["--auto-restore=archive.json", "--http-threads=1", "third"]);
  await site.request(node.url + QUERY, ROWS);
  await useNamedDatabases(site, node);
  await node.stop();
}

async function useNamedDatabases(site: SmokeSite, { url }: SmokeNode): Promise<void> {
  const connection = ["--host", url, "--http-timeout=0s"];
  await site.run(["db", "create", "tenant", ...connection]);
  await site.run(["migrate", ...connection, "--db=tenant", "migrations"], /^applied/);
  await site.run(["db", "fork", "tenant", "copy", ...connection]);
  await site.request(`${url}/d/copy${QUERY}`, ROWS);
}

async function useWebSocket({ url }: SmokeNode): Promise<void> {
  const socket = new WebSocket(url, "hrana3");
  let reply = "nothing";
  socket.onopen = () => socket.send('{"type":"hello"}');
  socket.onmessage = ({ data }) => {
    reply = data;
    socket.close();
  };
  await new Promise((resolve) => socket.onclose = resolve);
  if (!reply.includes("hello_ok")) throw new Error(`a WebSocket returned ${reply}`);
}

/** @returns the paths of an archive in each format. */
async function packExtension({ folder, target }: SmokeSite): Promise<string> {
  const [source, name] = [`${folder}/extension.c`, "extension.so"];
  const [compiler = "", ...first] = target.compiler;
  await runTool(compiler, [...first, "-O2", "-shared", "-fPIC", "-o", `${folder}/${name}`, source]);
  const data = await Deno.readFile(`${folder}/${name}`);
  await Deno.writeFile(`${folder}/extension.zip`, zipSync({ [name]: data }));
  await Deno.writeFile(`${folder}/extension.tar.gz`, await createTarGzip([{ name, data }]));
  return "extension.zip,extension.tar.gz";
}
