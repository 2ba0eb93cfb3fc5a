/** Tests etcd and Consul keys, configured with rqlite's discovery settings. */
import { deepStrictEqual, notStrictEqual, rejects, strictEqual } from "node:assert/strict";
import { FakeConsul } from "../../tests/support/fakes/fake_consul.ts";
import { FakeEtcd } from "../../tests/support/fakes/fake_etcd.ts";
import type { SharedKey } from "./shared_key.ts";
import { openSharedKey } from "./store_settings.ts";

const UNREACHABLE = "127.0.0.1:2";

function open(mode: "etcd-kv" | "consul-kv", settings: unknown): Promise<SharedKey> {
  return openSharedKey({ mode, key: "a b/ü", settings: JSON.stringify(settings) });
}

/** Checks the behavior that every store must have. The key must not exist yet. */
async function checkKey(key: SharedKey): Promise<void> {
  strictEqual(await key.read(), undefined);
  const created = await Promise.all(["1", "2"].map((text) => key.replace(undefined, text)));
  deepStrictEqual(created.toSorted(), [false, true], "one of two that create it does");
  const first = await key.read();
  strictEqual(first?.text, created[0] === true ? "1" : "2");
  deepStrictEqual([await key.replace(first, "ü"), await key.replace(first, "late")], [true, false]);
  const second = await key.read();
  strictEqual(second?.text, "ü");
  notStrictEqual(second.revision, first.revision);
}

Deno.test("EtcdKey creates and replaces a key once, with or without a login, through any reachable member", async () => {
  await using server = new FakeEtcd();
  await checkKey(await open("etcd-kv", { endpoints: [UNREACHABLE, `http://${server.address}/`] }));
  strictEqual(server.valueOf("/a b/ü/leader"), "ü");
  const login = { name: "dust", password: "secret" };
  await using closed = new FakeEtcd(login);
  const endpoints = [closed.address];
  const key = await open("etcd-kv", { endpoints, username: login.name, password: login.password });
  await checkKey(key);
  closed.forgetLogin();
  strictEqual((await key.read())?.text, "ü");
  const stranger = await open("etcd-kv", { endpoints });
  await rejects(stranger.read(), { message: /^status 400: .*user name is empty/ });
  const wrong = await open("etcd-kv", { endpoints, username: "dust", password: "x" });
  await rejects(wrong.read(), { message: /^status 400: .*authentication failed/ });
  const lost = await open("etcd-kv", { endpoints: [UNREACHABLE] });
  await rejects(lost.read(), { message: /127\.0\.0\.1:2\/v3\/kv\/range/ });
});

Deno.test("ConsulKey creates and replaces a key once, and reports Consul's errors", async () => {
  await using server = new FakeConsul("secret");
  const { address } = server;
  Deno.env.set("DUST_TEST_TOKEN", "secret");
  try {
    await checkKey(
      await open("consul-kv", { address, datacenter: "dc1", token: "$DUST_TEST_TOKEN" }),
    );
  } finally {
    Deno.env.delete("DUST_TEST_TOKEN");
  }
  const elsewhere = await open("consul-kv", { address, datacenter: "x", token: "secret" });
  await rejects(elsewhere.read(), { message: "status 500: No path to datacenter" });
  const stranger = await open("consul-kv", { address });
  await rejects(stranger.replace(undefined, ""), { message: "status 403: Permission denied" });
});

Deno.test("a store's redirect is an error, and its target gets no credentials", async () => {
  await using other = new FakeConsul("secret");
  await using store = Deno.serve(
    { hostname: "127.0.0.1", port: 0, onListen: () => {} },
    () => Response.redirect(`http://${other.address}/v1/kv/none`, 307),
  );
  const address = `127.0.0.1:${store.addr.port}`;
  const consul = await open("consul-kv", { address, token: "secret" });
  await rejects(consul.read(), { message: /^status 307/ });
  const etcd = await open("etcd-kv", { endpoints: [address], username: "a", password: "secret" });
  await rejects(etcd.read(), { message: /^status 307/ });
});

Deno.test("openSharedKey() rejects invalid settings with a one-sentence error", async () => {
  const cases: ["etcd-kv" | "consul-kv", unknown, RegExp][] = [
    ["etcd-kv", { endpoints: "localhost:2379" }, /endpoints must look like/],
    ["etcd-kv", { endpoints: ["a b"] }, /"a b" must be host:port or a URL/],
    ["etcd-kv", { username: 1 }, /username must be a string/],
    ["consul-kv", { basic_auth: "a:b" }, /basic_auth must be an object/],
    ["consul-kv", { tls_config: { insecure_skip_verify: true } }, /, not insecure_skip_verify/],
    [
      "consul-kv",
      { tls_config: { cert_file: "a" } },
      /cert_file and key_file .* must be given together/,
    ],
    ["etcd-kv", { tls_config: { ca_file: "no/such" } }, /tls_config: .*no\/such/],
  ];
  for (const [mode, settings, message] of cases) {
    await rejects(open(mode, settings), { name: "FatalError", exitStatus: 1, message });
  }
});
