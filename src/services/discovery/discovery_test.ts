/** Tests DNS discovery, configured as in rqlite's manifests. */
import { deepStrictEqual, rejects } from "node:assert/strict";
import { parseConfig } from "../../config/config.ts";
import type { NameService } from "./name_service.ts";
import { type Discovery, openDiscovery } from "./discovery.ts";

const HOSTS = new Map([
  ["rqlite", ["10.0.0.2", "10.0.0.9", "10.0.0.1"]],
  ["nodes", ["fd00::1"]],
  ["a.nodes", ["10.0.0.3"]],
  ["b.nodes", ["10.0.0.4", "10.0.0.3"]],
]);
const SERVICES = new Map([
  ["_raft._tcp.nodes", [
    { host: "b.nodes", port: 7 },
    { host: "a.nodes", port: 7 },
    { host: "gone.nodes", port: 7 },
  ]],
  ["_rqlite._tcp.gone", [{ host: "gone.nodes", port: 7 }]],
]);

const NAMES: NameService = {
  addressesOf: (host) => found(HOSTS.get(host), host),
  serversOf: (service) => found(SERVICES.get(service), service),
  ownAddresses: () => ["127.0.0.1", "10.0.0.9"],
};

const warnings: string[] = [];

function found<Value>(value: Value | undefined, name: string): Promise<Value> {
  return value === undefined ? Promise.reject(new Error(`no ${name}`)) : Promise.resolve(value);
}

function open(...flags: readonly string[]): Promise<Discovery> {
  const argv = [...flags, "--raft-addr", "localhost:5002", "/data"];
  const outcome = parseConfig({ argv, environment: {} });
  if (outcome.kind !== "run") throw new Error(JSON.stringify(outcome));
  return openDiscovery(outcome.config, NAMES, { warn: (message) => void warnings.push(message) });
}

function byName(mode: "dns" | "dns-srv", settings: string): Promise<Discovery> {
  return open("--bootstrap-expect", "3", "--disco-mode", mode, "--disco-config", settings);
}

Deno.test("openDiscovery() finds a name's addresses except its own, with this node's port by default", async () => {
  deepStrictEqual(await (await byName("dns", "")).find(), ["10.0.0.1:5002", "10.0.0.2:5002"]);
  const nodes = await byName("dns", '{"name": "nodes", "port": 4002}');
  deepStrictEqual(await nodes.find(), ["[fd00::1]:4002"]);
  deepStrictEqual(nodes.status(), {
    mode: "dns",
    name: "nodes",
    port: 4002,
    last_addresses: ["[fd00::1]:4002"],
    last_error: "",
  });
});

Deno.test("openDiscovery() finds each SRV target once, with its port, even if one does not resolve", async () => {
  const nodes = await byName("dns-srv", '{"name": "nodes", "service": "raft"}');
  deepStrictEqual(await nodes.find(), ["10.0.0.3:7", "10.0.0.4:7"]);
  const none = await byName("dns-srv", '{"name": "nodes"}');
  await rejects(none.find(), {
    code: "not_ready",
    message: /^Cannot look up nodes: no _rqlite._tcp/,
  });
  const gone = await byName("dns-srv", '{"name": "gone"}');
  await rejects(gone.find(), { message: "Cannot look up gone: no gone.nodes" });
});

Deno.test("openDiscovery() returns the --join addresses unchanged, and reads settings from a file", async () => {
  const joined = await open("--join", "b:1,a:1");
  deepStrictEqual(
    [joined.isConfigured, await joined.find(), joined.status()],
    [true, ["b:1", "a:1"], undefined],
  );
  const alone = await open();
  deepStrictEqual([alone.isConfigured, await alone.find()], [false, []]);
  const path = await Deno.makeTempFile();
  try {
    await Deno.writeTextFile(path, '{"name": "nodes", "port": 1}');
    deepStrictEqual(await (await byName("dns", path)).find(), ["[fd00::1]:1"]);
  } finally {
    await Deno.remove(path);
  }
});

Deno.test("openDiscovery() rejects invalid settings with a one-sentence error", async () => {
  const cases: [string, RegExp][] = [
    ["{", /^Cannot use -disco-config: invalid JSON at /],
    ["no/such/file", /^Cannot read no\/such\/file of -disco-config: /],
    ['{"name": 1}', /^Cannot use -disco-config: it must look like /],
    ['{"port": "4002"}', /^Cannot use -disco-config: /],
    ['{"port": 65536}', /^Cannot use -disco-config: /],
  ];
  for (const [settings, message] of cases) {
    await rejects(byName("dns", settings), { name: "FatalError", exitStatus: 1, message });
  }
});

Deno.test("RQLITE_DISCO_DNS_HOSTS replaces the lookup of dns, but not that of dns-srv", async () => {
  try {
    Deno.env.set("RQLITE_DISCO_DNS_HOSTS", "b:2,localhost:5002,[::1]:1");
    deepStrictEqual(await (await byName("dns", "")).find(), ["[::1]:1", "b:2"]);
    const servers = await byName("dns-srv", '{"name": "nodes", "service": "raft"}');
    deepStrictEqual(await servers.find(), ["10.0.0.3:7", "10.0.0.4:7"]);
    Deno.env.set("RQLITE_DISCO_DNS_HOSTS", "a:1,b");
    await rejects(byName("dns", ""), /RQLITE_DISCO_DNS_HOSTS: "b" must be host:port/);
  } finally {
    Deno.env.delete("RQLITE_DISCO_DNS_HOSTS");
  }
});

Deno.test("openDiscovery() refuses an unknown key, and ignores the case of known ones", async () => {
  deepStrictEqual(await (await byName("dns", '{"Name": "nodes"}')).find(), ["[fd00::1]:5002"]);
  await rejects(byName("dns", '{"name": "nodes", "prot": 4002}'), {
    message: 'Cannot use -disco-config: unknown key "prot" in the settings; did you mean "port"?',
  });
});
