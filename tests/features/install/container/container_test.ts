/**
 * The files of scripts/container/ with the real executable, but without a container engine
 * (sandbox.ts). The clusters take their arguments, variables, mounts and probes from the YAML files.
 */
import { deepStrictEqual, doesNotMatch, match, ok, strictEqual } from "node:assert/strict";
import { existsSync } from "node:fs";
import { parse, parseAllDocuments } from "yaml";
import { testUnless } from "../../../../src/base/testing/skip.ts";
import { eventually } from "../../../support/cluster.ts";
import { dust } from "../../../support/process.ts";
import {
  type Container,
  CONTAINER_FOLDER,
  type ContainerOptions,
  HEALTH_CHECK,
  Sandbox,
  whyUnavailable,
} from "./sandbox.ts";

const reason = whyUnavailable();

function sandboxTest(name: string, fn: () => Promise<void>): void {
  Deno.test({ ...testUnless(reason, name), fn });
}

/** Waits until the command succeeds in the container. */
async function until(container: Container, command: readonly string[]): Promise<void> {
  await eventually(async () => {
    strictEqual(container.ended(), undefined);
    return (await container.exec(...command)).code === 0;
  }, command.join(" "));
}

/** Runs a command that must succeed. @returns its output. */
async function output(container: Container, ...command: readonly string[]): Promise<string> {
  const { code, stdout, stderr } = await container.exec(...command);
  strictEqual(code, 0, `${command.join(" ")}: ${stdout}${stderr}`);
  return stdout;
}

function sql(container: Container, text: string): Promise<string> {
  return output(
    container,
    "curl",
    "-sS",
    "localhost:4001/db/request",
    "-d",
    JSON.stringify([text]),
  );
}

/** Each member's id and Raft address, once there are three reachable voters. */
async function voters(container: Container): Promise<string[]> {
  let found: string[] = [];
  await eventually(async () => {
    const { stdout } = await container.exec("dust", "status", "--json");
    const members: Record<string, unknown>[] = JSON.parse(stdout).members;
    found = members.filter(({ role, reachable }) => role !== "read replica" && reachable)
      .map(({ id, raft_address }) => `${id} ${raft_address}`);
    return found.length === 3;
  }, "three voters");
  return found.sort();
}

sandboxTest("The image runs a node with rqlite's defaults, and keeps its data", async () => {
  await using sandbox = await Sandbox.create(["10.0.0.1 box.example box"]);
  const node = sandbox.run({ host: 1, hostname: "box" });
  await until(node, HEALTH_CHECK);
  const status = JSON.parse(await output(node, "curl", "-sS", "10.0.0.1:4001/status"));
  deepStrictEqual(
    [status.os.pid, status.store.node_id, status.store.dir, status.store.sqlite3.pinned],
    [1, "box", "/rqlite/file/data", true],
  );
  deepStrictEqual(
    [status.cluster.api_addr, status.cluster.addr],
    ["box.example:4001", "box.example:4002"],
  );
  const limits = "id -u; touch /x; cp /bin/true /tmp && /tmp/true; df --output=size /dev/shm";
  const { stdout, stderr } = await node.exec("sh", "-c", limits);
  match(stdout + stderr, /^1000\n.*\b65536\n.*Read-only file system.*Permission denied/s);

  // More than /dev/shm holds.
  doesNotMatch(await sql(node, "CREATE TABLE t(b)"), /error/);
  for (let count = 0; count < 7; count++) {
    match(await sql(node, "INSERT INTO t VALUES(zeroblob(10000000))"), /"rows_affected":1/);
  }
  await output(node, "dust", "backup", "/tmp/backup.sqlite");
  strictEqual((await node.stop("SIGTERM")).code, 0);
  const next = sandbox.run({ host: 1, hostname: "box" });
  await until(next, HEALTH_CHECK);
  match(await output(next, "sh", "-c", "echo 'SELECT sum(length(b)) FROM t' | rqlite"), /70000000/);
  next.signal("SIGSTOP");
  strictEqual((await next.exec("timeout", "0.5", ...HEALTH_CHECK)).code, 124);
});

sandboxTest("The entry point takes rqlite's variables, and flags override them", async () => {
  await using sandbox = await Sandbox.create([]);
  const environment = {
    NODE_ID: "from variable",
    DUST_NODE_ID: "overridden",
    HTTP_ADDR: "0.0.0.0:5001",
    HTTP_ADV_ADDR: "overridden:1",
    RAFT_ADDR: "127.0.0.1:5002",
    DUST_RAFT_ADV_ADDR: "localhost:5002",
    DATA_DIR: "/rqlite/file/my data",
    ENABLE_FK: "1",
  };
  const args = ["-http-addr", "10.0.0.1:6001", "--http-adv-addr=outside:80", "-on-disk"];
  const node = sandbox.run({ host: 1, hostname: "unresolvable", args, environment });
  await until(node, HEALTH_CHECK);
  const { store, cluster } = JSON.parse(
    await output(node, "curl", "-sS", "10.0.0.1:6001/status"),
  );
  deepStrictEqual(
    [
      store.node_id,
      cluster.api_addr,
      cluster.addr,
      store.sqlite3.mode,
      store.db_conf.fk_constraints,
    ],
    ["from variable", "outside:80", "localhost:5002", "disk", true],
  );
  await output(node, "bash", "-c", "</dev/tcp/127.0.0.1/5002");
  ok(existsSync(`${sandbox.volume(1)}/my data/log`));
});

sandboxTest(
  "The entry point runs other commands, explains bad input, and stops in its delay",
  async () => {
    await using sandbox = await Sandbox.create([]);
    const run = (options: Partial<ContainerOptions>): Container =>
      sandbox.run({ host: 1, hostname: "box", ...options });
    deepStrictEqual(await run({ args: ["sh", "-c", "echo 'a  b'; exit 7"] }).exited, {
      code: 7,
      stdout: "a  b\n",
      stderr: "",
    });
    const extensions = sandbox.folder.file("extensions");
    Deno.mkdirSync(extensions);
    Deno.writeTextFileSync(`${extensions}/broken.zip`, "not an archive");
    const mounts = { "/opt/extensions": extensions };
    const custom = { CUSTOM_SQLITE_EXTENSIONS_PATH: "/missing.so" };
    const cases: [Partial<ContainerOptions>, RegExp][] = [
      [{ environment: { SQLITE_EXTENSIONS: "broken,icu" }, mounts }, /mount it as .*\/icu.zip\n$/],
      [
        { environment: { SQLITE_EXTENSIONS: "broken" }, mounts },
        /fatal: .*\/opt\/extensions\/broken.zip/,
      ],
      [{ environment: custom }, /fatal: .*\/missing.so/],
      [{ environment: custom, args: ["-extensions-path=x"] }, /use either -extensions-path/],
      [{ environment: { START_DELAY: "soon" } }, /START_DELAY must be a number/],
      [{ args: ["-join", "10.0.0.2:4002"] }, /--insecure-peers/],
    ];
    for (const [options, cause] of cases) {
      const { code, stderr } = await run(options).exited;
      match(stderr, cause);
      strictEqual(code, stderr.includes("fatal: ") ? 2 : 1, stderr);
    }
    const waiting = run({ host: 2, environment: { START_DELAY: "600" } });
    await until(waiting, ["pgrep", "sleep"]);
    ok((await waiting.exec(...HEALTH_CHECK)).code !== 0);
    deepStrictEqual(await waiting.stop("SIGTERM"), { code: 0, stdout: "", stderr: "" });
  },
);

sandboxTest("The health check needs no settings for HTTPS", async () => {
  await using sandbox = await Sandbox.create(["10.0.0.1 box"]);
  const made = sandbox.run({
    host: 1,
    hostname: "box",
    args: ["dust", "cert", "/rqlite/file/certs", "box"],
  });
  strictEqual((await made.exited).code, 0);
  const node = sandbox.run({
    host: 1,
    hostname: "box",
    args: ["--cert-dir", "/rqlite/file/certs/box"],
  });
  await until(node, [
    "dust",
    "status",
    "-s",
    "https",
    "-H",
    "box",
    "-c",
    "/rqlite/file/certs/ca.pem",
  ]);
  await output(node, ...HEALTH_CHECK);
  strictEqual((await node.stop("SIGTERM")).stderr, "");
});

sandboxTest("The compose file's services form a cluster, and form it again", async () => {
  const file = parse(Deno.readTextFileSync(`${CONTAINER_FOLDER}/compose.yaml`), { merge: true });
  const names = Object.keys(file.services);
  await using sandbox = await Sandbox.create(names.map((name, at) => `10.0.0.${at + 1} ${name}`));
  const up = (name: string): Container => {
    const { hostname, command: args, environment, volumes } = file.services[name];
    const volumePath = volumes[0].split(":")[1];
    return sandbox.run({ host: names.indexOf(name) + 1, hostname, args, environment, volumePath });
  };
  const first = up("dust1");
  await until(first, ["curl", "-s", "localhost:4001/readyz"]);
  const alone = await first.exec(...HEALTH_CHECK);
  deepStrictEqual([alone.code, alone.stdout], [1, "[+]leader does not exist"]);
  const nodes = [first, ...names.slice(1).map(up)];
  for (const node of nodes) await until(node, HEALTH_CHECK);
  deepStrictEqual(await voters(first), names.map((name) => `${name} ${name}:4002`));
  doesNotMatch(await sql(first, "CREATE TABLE t AS SELECT 42"), /error/);
  await Promise.all(nodes.map((node) => node.kill()));
  for (const node of names.map(up)) {
    await until(node, HEALTH_CHECK);
    match(await sql(node, "SELECT * FROM t"), /\[\[42\]\]/);
  }
});

sandboxTest(
  "The StatefulSet's pods form a cluster with TLS, and pass probes in a long write",
  async () => {
    const objects = parseAllDocuments(Deno.readTextFileSync(`${CONTAINER_FOLDER}/kubernetes.yaml`))
      .map((document) => document.toJS());
    const { metadata, spec } = objects.find(({ kind }) => kind === "StatefulSet");
    const service = objects.find(({ spec }) => spec.clusterIP === "None").metadata.name;
    const { containers: [container], volumes } = spec.template.spec;
    const names = Array.from({ length: spec.replicas }, (_, at) => `${metadata.name}-${at}`);
    const domain = `${spec.serviceName}.default.svc.cluster.local`;
    await using sandbox = await Sandbox.create(
      names.flatMap((name, at) =>
        [`${name}.${domain} ${name}`, service].map((host) => `10.0.0.${at + 1} ${host}`)
      ),
    );

    // The command of docs/containers.md, and the permissions that Kubernetes gives a Secret.
    strictEqual((await dust("cert", sandbox.folder.file("certs"), service)).code, 0);
    const secret = sandbox.folder.file(`certs/${service}`);
    const secretVolume = volumes.find((volume: object) => "secret" in volume);
    Deno.chmodSync(secret, 0o755);
    for (const { name } of Deno.readDirSync(secret)) {
      Deno.chownSync(`${secret}/${name}`, 0, spec.template.spec.securityContext.fsGroup);
      Deno.chmodSync(`${secret}/${name}`, secretVolume.secret.defaultMode);
    }
    const mountOf = (volume: string): string =>
      container.volumeMounts.find(({ name }: { name: string }) => name === volume).mountPath;
    const start = (hostname: string): Container =>
      sandbox.run({
        host: names.indexOf(hostname) + 1,
        hostname,
        args: container.args,
        volumePath: mountOf(spec.volumeClaimTemplates[0].metadata.name),
        mounts: { [mountOf(secretVolume.name)]: secret },
      });
    const probes = ["startupProbe", "livenessProbe", "readinessProbe"].map((kind) => {
      const { httpGet: { path, port }, timeoutSeconds } = container[kind];
      const { containerPort } = container.ports.find(({ name }: { name: string }) => name === port);
      return ["curl", "-sSfm", String(timeoutSeconds), `localhost:${containerPort}${path}`];
    });
    const [startup = [], liveness = [], readiness = []] = probes;

    const [first, second, third] = names.map(start);
    ok(first !== undefined && second !== undefined && third !== undefined);
    for (const pod of [first, second, third]) await until(pod, startup);
    deepStrictEqual(await voters(first), names.map((name) => `${name} ${name}.${domain}:4002`));
    doesNotMatch(await sql(first, "CREATE TABLE t AS SELECT 42"), /error/);

    const endless =
      "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i FROM n) INSERT INTO t SELECT count(*) FROM n";
    const write = sql(first, endless);
    for (const pod of [first, second, third]) {
      await until(pod, ["sh", "-c", "curl -s localhost:4001/running-write | grep RECURSIVE"]);
      for (const probe of probes) await output(pod, ...probe);
    }
    await until(first, ["curl", "-sfX", "DELETE", "localhost:4001/running-write"]);
    match(await write, /"error"/);

    await output(first, ...container.lifecycle.preStop.exec.command);

    // Without a majority a pod is not ready, but must not be restarted.
    for (const pod of [second, third]) {
      const { code, stderr } = await pod.stop("SIGTERM");
      doesNotMatch(stderr, /certificate|variable/i);
      strictEqual(code, 0);
    }
    await eventually(async () => (await first.exec(...readiness)).code !== 0, "not ready");
    await output(first, ...liveness);
    Deno.removeSync(sandbox.volume(3), { recursive: true });
    for (const pod of names.slice(1).map(start)) {
      await until(pod, startup);
      match(await sql(pod, "SELECT * FROM t"), /\[\[42\]\]/);
    }
  },
);
