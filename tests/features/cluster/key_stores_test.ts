/** Tests the discovery key against a real etcd and a real Consul, with rqlite's settings. */
import { deepStrictEqual, fail, notStrictEqual, rejects, strictEqual } from "node:assert/strict";
import { testUnless } from "../../../src/base/testing/skip.ts";
import type { SharedKey } from "../../../src/services/discovery/shared_key.ts";
import { openSharedKey } from "../../../src/services/discovery/store_settings.ts";
import { install } from "../../support/conda.ts";
import { CONSUL, CONSUL_TOKEN, ETCD, startConsul, startEtcd } from "../../support/key_stores.ts";
import { freePort } from "../../support/process.ts";

const noEtcd = await install(ETCD);
const noConsul = await install(CONSUL);

function open(mode: "etcd-kv" | "consul-kv", settings: unknown): Promise<SharedKey> {
  return openSharedKey({ mode, key: "a b/ü", settings: JSON.stringify(settings) }, { warn: fail });
}

async function readEtcd(settings: unknown): Promise<string | undefined> {
  return (await (await open("etcd-kv", settings)).read())?.text;
}

async function readConsul(
  settings: unknown,
  variables: Readonly<Record<string, string>> = {},
): Promise<string | undefined> {
  for (const [name, value] of Object.entries(variables)) Deno.env.set(name, value);
  try {
    return (await (await open("consul-kv", settings)).read())?.text;
  } finally {
    for (const name of Object.keys(variables)) Deno.env.delete(name);
  }
}

/** Checks the behavior that every store must have. The key must not exist yet. */
async function checkKey(key: SharedKey): Promise<void> {
  strictEqual(await key.read(), undefined);
  const created = await Promise.all(["1", "2"].map((text) => key.replace(undefined, text)));
  deepStrictEqual(created.toSorted(), [false, true], "exactly one creation succeeds");
  const first = await key.read();
  strictEqual(first?.text, created[0] === true ? "1" : "2");
  deepStrictEqual([await key.replace(first, "ü"), await key.replace(first, "late")], [true, false]);
  const second = await key.read();
  strictEqual(second?.text, "ü");
  notStrictEqual(second.revision, first.revision);
}

Deno.test(
  testUnless(noEtcd, "etcd: a key is replaced once, through any reachable member, with a login"),
  async () => {
    await using etcd = await startEtcd();
    const closed = `127.0.0.1:${freePort()}`;
    await checkKey(await open("etcd-kv", { endpoints: [closed, `http://${etcd.address}/`] }));
    strictEqual(await etcd.control("get", "--print-value-only", "/a b/ü/leader"), "ü");
    await rejects(readEtcd({ endpoints: [closed] }), { message: /^127.0.0.1:\d+: .*ECONNREFUSED/ });
    await etcd.control("user", "add", "root:secret");
    await etcd.control("auth", "enable");
    const endpoints = [etcd.address];
    const key = await open("etcd-kv", { endpoints, username: "root", password: "secret" });
    strictEqual((await key.read())?.text, "ü");
    // This invalidates all tokens.
    await etcd.control("--user=root:secret", "auth", "disable");
    await etcd.control("auth", "enable");
    strictEqual((await key.read())?.text, "ü");
    await rejects(readEtcd({ endpoints }), { message: /user name is empty/ });
    await rejects(
      readEtcd({ endpoints, username: "root", password: "x" }),
      /authentication failed/,
    );
  },
);

Deno.test(
  testUnless(
    noEtcd,
    "etcd: a client certificate's common name is the user, and the server is verified",
  ),
  async () => {
    await using etcd = await startEtcd();
    const { folder, tlsAddress } = etcd;
    for (const user of ["root", "dust"]) await etcd.control("user", "add", `${user}:secret`);
    await etcd.control("auth", "enable");
    const own = { cert_file: `${folder}/cert.pem`, key_file: `${folder}/key.pem` };
    const trusting = { ...own, ca_file: `${folder}/ca/ca.pem` };
    const settings = (tls: unknown): unknown => ({ endpoints: [tlsAddress], tls_config: tls });
    await rejects(readEtcd(settings(trusting)), /permission denied/);
    await etcd.control("--user=root:secret", "user", "grant-role", "dust", "root");
    await checkKey(await open("etcd-kv", settings(trusting)));
    strictEqual(await readEtcd(settings({ ...own, insecure_skip_verify: true })), "ü");
    await rejects(readEtcd(settings(own)), /certificate|issuer/i);
    await rejects(readEtcd(settings({ ...trusting, address: "other.test" })), /other\.test/);
  },
);

Deno.test(
  testUnless(
    noConsul,
    "Consul: a key is replaced once, with the token from settings, files or variables",
  ),
  async () => {
    await using consul = await startConsul();
    const { address, folder } = consul;
    const [token, file] = [CONSUL_TOKEN, `${folder}/token`];
    await Deno.writeTextFile(file, `${token}\n`);
    await checkKey(await open("consul-kv", { address, datacenter: "dc1", token }));
    const cases: [object, Record<string, string>][] = [
      [{ token: "$DUST_TEST_TOKEN" }, { DUST_TEST_TOKEN: token }],
      [{ token_file: file, token: "wrong" }, {}],
      [{ token }, { CONSUL_HTTP_TOKEN: "wrong", CONSUL_HTTP_TOKEN_FILE: "no/such" }],
      [{}, { CONSUL_HTTP_TOKEN: "wrong", CONSUL_HTTP_TOKEN_FILE: file }],
      [{ address: "" }, { CONSUL_HTTP_TOKEN: token, CONSUL_HTTP_ADDR: address }],
      [{ token, tls_config: { insecure_skip_verify: true } }, {}],
    ];
    for (const [settings, variables] of cases) {
      strictEqual(await readConsul({ address, ...settings }, variables), "ü");
    }
    await rejects(readConsul({ address, datacenter: "x", token }), /status 500: No path to datac/);
    const stranger = await open("consul-kv", { address });
    await rejects(stranger.replace(undefined, ""), /status 403: Permission denied/);
  },
);

Deno.test(
  testUnless(noConsul, "Consul: every field of tls_config works, and the server is verified"),
  async () => {
    await using consul = await startConsul();
    const { tlsAddress: address, folder } = consul;
    const [ca, cert, key] = [`${folder}/ca/ca.pem`, `${folder}/cert.pem`, `${folder}/key.pem`];
    const own = { cert_file: cert, key_file: key };
    const base64 = (path: string): string => Deno.readFileSync(path).toBase64();
    const settings = (tls: unknown): unknown => ({
      address,
      scheme: "https",
      token: CONSUL_TOKEN,
      tls_config: tls,
    });
    await checkKey(await open("consul-kv", settings({ ...own, insecure_skip_verify: true })));
    const cases = [
      { ...own, ca_file: ca },
      { ...own, ca_path: `${folder}/ca` },
      { ...own, ca_pem: Deno.readTextFileSync(ca), address: "store.test:8501" },
      { ca_pem: base64(ca), cert_pem: base64(cert), key_pem: base64(key) },
    ];
    for (const tls of cases) strictEqual(await readConsul(settings(tls)), "ü");
    const variables = {
      CONSUL_HTTP_SSL: "true",
      CONSUL_CACERT: ca,
      CONSUL_CLIENT_CERT: cert,
      CONSUL_CLIENT_KEY: key,
    };
    strictEqual(await readConsul({ address, token: CONSUL_TOKEN }, variables), "ü");
    await rejects(readConsul(settings(own)), /UnknownIssuer/);
    await rejects(
      readConsul(settings({ ...own, ca_file: ca, address: "other.test" })),
      /other\.test/,
    );
  },
);

Deno.test(testUnless(noEtcd, "etcd: an endpoint may be a Unix socket"), async () => {
  await using etcd = await startEtcd();
  await checkKey(await open("etcd-kv", { endpoints: [etcd.socket] }));
  strictEqual(await readEtcd({ endpoints: [`127.0.0.1:${freePort()}`, etcd.socket] }), "ü");
});

Deno.test(testUnless(noConsul, "Consul: the address may be a Unix socket"), async () => {
  await using consul = await startConsul();
  await checkKey(await open("consul-kv", { address: consul.socket, token: CONSUL_TOKEN }));
});
