/** Tests invalid etcd and Consul settings, and faults that the real servers do not show. */
import { fail, rejects, strictEqual } from "node:assert/strict";
import type { SharedKey } from "./shared_key.ts";
import { openSharedKey } from "./store_settings.ts";

function open(mode: "etcd-kv" | "consul-kv", settings: unknown): Promise<SharedKey> {
  return openSharedKey({ mode, key: "a b/ü", settings: JSON.stringify(settings) }, { warn: fail });
}

Deno.test("a store's redirect is an error, and its target gets no credentials", async () => {
  let redirected = 0;
  await using other = Deno.serve(
    { hostname: "127.0.0.1", port: 0, onListen: () => {} },
    () => new Response(String(++redirected)),
  );
  await using store = Deno.serve(
    { hostname: "127.0.0.1", port: 0, onListen: () => {} },
    () => Response.redirect(`http://127.0.0.1:${other.addr.port}/v1/kv/none`, 307),
  );
  const address = `127.0.0.1:${store.addr.port}`;
  const consul = await open("consul-kv", { address, token: "secret" });
  await rejects(consul.read(), { message: /^status 307/ });
  strictEqual(redirected, 0);
});

Deno.test("openSharedKey() rejects invalid settings with a one-sentence error", async () => {
  const cases: ["etcd-kv" | "consul-kv", unknown, RegExp][] = [
    ["etcd-kv", { endpoints: "localhost:2379" }, /endpoints must look like/],
    ["etcd-kv", { endpoints: ["a b"] }, /"a b" must be host:port or a URL/],
    ["etcd-kv", { endpoints: ["http://localhost/etcd"] }, /endpoints must not have a path/],
    ["etcd-kv", { username: 1 }, /username must be a string/],
    ["consul-kv", { basic_auth: "a:b" }, /basic_auth must be a JSON object/],
    [
      "consul-kv",
      { scheme: "https", tls_config: { insecure_skip_verify: "yes" } },
      /must be true or false/,
    ],
    [
      "consul-kv",
      { scheme: "https", tls_config: { ca_pem: "ca.pem" } },
      /ca_pem: expected PEM text or its base64/,
    ],
    ["consul-kv", { scheme: "https", tls_config: { ca_path: "no/such" } }, /ca_path: .*no\/such/],
    ["consul-kv", { token_file: "no/such" }, /no\/such of token_file/],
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
