/**
 * Observes the names that running nodes publish: metrics with their types and labels, and the keys
 * of /status, /nodes and /debug/vars.
 */
import { ok, strictEqual } from "node:assert/strict";
import { ChangeReceiver } from "../support/fakes/change_receiver.ts";
import { STEADY_LEADER, TestCluster } from "../support/cluster.ts";
import type { TestNode } from "../support/process.ts";
import { post, READY_MS_MAX, temporaryRoot } from "./fixture.ts";

export type Role = "single" | "leader" | "follower";

/** Names by the endpoint that has them. */
export type Names = Record<string, string[]>;

/** Objects whose keys depend on the machine or on the traffic so far. */
const OPEN_OBJECT = /^network\.interfaces$|\.(sent|received)_messages$/;

const JSON_ENDPOINTS = ["/status", "/nodes", "/nodes?ver=2", "/debug/vars"];

/**
 * Calls `visit` with a single node in memory, then with that node as the leader of two, and with
 * its --on-disk follower. CDC, automatic backups and the history are on, since they add names.
 */
export async function visitRoles(
  project: string,
  visit: (role: Role, node: TestNode) => Promise<void>,
): Promise<void> {
  await using stack = new AsyncDisposableStack();
  const root = temporaryRoot(stack);
  const receiver = stack.use(new ChangeReceiver());
  const backup = { version: 1, type: "file", interval: "1s", sub: { dir: root, name: "backup" } };
  await Deno.writeTextFile(`${root}/backup.json`, JSON.stringify(backup));
  const cluster = stack.use(
    await TestCluster.start(0, {
      program: `${project}/main.ts`,
      readyMsMax: READY_MS_MAX,
      flags: [
        ...["--cdc-config", `http://${receiver.address}/`, "--auto-backup", `${root}/backup.json`],
        ...["--history", `${root}/history`, "--changes-retention", "1h"],
        ...STEADY_LEADER,
      ],
    }),
  );
  const first = await cluster.add("n1");
  const body = ["CREATE TABLE t(x)", "INSERT INTO t VALUES(1)"];
  strictEqual((await post(first.node, { path: "/db/execute", body })).status, 200);
  await visit("single", first.node);
  const second = await cluster.add("n2", ["--on-disk"]);
  await visit("leader", first.node);
  await visit("follower", second.node);
}

export async function listNames(node: TestNode): Promise<Names> {
  const get = async (path: string): Promise<string> => {
    const response = await fetch(node.url + path);
    const text = await response.text();
    ok(response.ok, `GET ${path}: ${response.status} ${text}`);
    return text;
  };
  const names: Names = { "/metrics": metricNames(await get("/metrics")) };
  for (const path of JSON_ENDPOINTS) names[path] = keyPaths(JSON.parse(await get(path)), "");
  for (const [path, list] of Object.entries(names)) names[path] = [...new Set(list)].sort();
  return names;
}

/**
 * `NAME TYPE` for each family, `NAME` for each series, and `NAME{LABEL}` for each of its labels.
 */
function metricNames(text: string): string[] {
  return text.split("\n").flatMap((line) => {
    if (line.startsWith("# TYPE ")) return [line.slice("# TYPE ".length)];
    const [, name, labels = ""] = /^(\w+)(\{.*\})? /.exec(line) ?? [];
    if (name === undefined) return [];
    return [name, ...[...labels.matchAll(/(\w+)="/g)].map(([, label]) => `${name}{${label}}`)];
  });
}

/** The path of every key, such as `store.nodes[].id`. The keys of an `OPEN_OBJECT` become `*`. */
function keyPaths(value: unknown, path: string): string[] {
  if (Array.isArray(value)) return value.flatMap((item) => keyPaths(item, `${path}[]`));
  if (typeof value !== "object" || value === null) return [];
  return Object.entries(value).flatMap(([key, child]) => {
    const name = OPEN_OBJECT.test(path) ? "*" : key;
    const childPath = path === "" ? name : `${path}.${name}`;
    return [childPath, ...keyPaths(child, childPath)];
  });
}
