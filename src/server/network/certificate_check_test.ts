import { deepStrictEqual, match, ok, rejects, strictEqual } from "node:assert/strict";
import { type Config, parseConfig } from "../../config/config.ts";
import {
  makeTestCertificate,
  type TestCertificateOptions,
} from "../../base/os/testing/test_certificate.ts";
import { checkCertificates } from "./certificate_check.ts";
import { loadHttpTls } from "../node/http_port.ts";

const AUTHORITY = makeTestCertificate({ commonName: "ca", isAuthority: true });
const FOLDER = "--cert-dir DIR";
const PEER = "--node-cert DIR/node.pem --node-key DIR/node-key.pem --node-ca-cert DIR/ca.pem";
const HTTPS = "--http-cert DIR/node.pem --http-key DIR/node-key.pem";
const JOIN = "--join b.db.example:4002";
const ELSEWHERE = { hosts: ["b.db.example"] };

function configOf(flags: string): Config {
  const argv = `--http-addr a.db.example:4001 --raft-addr a.db.example:4002 ${flags} data`;
  const outcome = parseConfig({ argv: argv.split(" "), environment: {} });
  ok(outcome.kind === "run", JSON.stringify(outcome));
  return outcome.config;
}

/** Returns the warnings of the node a.db.example, one on each line. */
async function check(
  flags: string,
  options: Partial<TestCertificateOptions> = {},
  wallMs = Date.now(),
): Promise<string> {
  const folder = Deno.makeTempDirSync({ prefix: "dust-certificates-" });
  try {
    const { certificate, key } = makeTestCertificate({
      ...{ commonName: "a.db.example", hosts: ["a.db.example"], authority: AUTHORITY },
      ...options,
    });
    const chain = options.authority?.commonName === "middle" ? options.authority.certificate : "";
    Deno.writeTextFileSync(`${folder}/node.pem`, certificate + chain);
    Deno.writeTextFileSync(`${folder}/node-key.pem`, key);
    Deno.writeTextFileSync(`${folder}/ca.pem`, AUTHORITY.certificate);
    const config = configOf(flags.replaceAll("DIR", folder));
    const https = (await loadHttpTls(config))?.material;
    return (await checkCertificates(config, { https, wallMs })).join("\n");
  } finally {
    Deno.removeSync(folder, { recursive: true });
  }
}

Deno.test("checkCertificates() is silent about what clients and peers accept", async () => {
  const middle = makeTestCertificate({
    commonName: "middle",
    isAuthority: true,
    authority: AUTHORITY,
  });
  const addresses = "--http-adv-addr 10.0.0.1:1 --raft-adv-addr 10.0.0.1:2";
  for (
    const [flags, options] of [
      [FOLDER, {}],
      [FOLDER, { hosts: ["*.db.example"] }],
      [FOLDER, { authority: middle }],
      [`${FOLDER} ${addresses}`, { addresses: ["10.0.0.1"] }],
      [`${FOLDER} --http-cert= --node-no-verify`, ELSEWHERE],
      [`${PEER} --node-verify-server-name b.db.example`, ELSEWHERE],
      [`${PEER} --node-no-verify`, { ...ELSEWHERE, days: -1, authority: undefined }],
      [PEER, { hosts: [] }],
      [`${PEER} --node-key DIR/missing`, {}],
    ] as const
  ) strictEqual(await check(`${flags} ${JOIN}`, options), "", flags);
});

Deno.test("checkCertificates() only warns where the other side may accept the certificate", async () => {
  match(
    await check(HTTPS, ELSEWHERE),
    /^Clients that connect to a.db.example:4001 .* for b.db.example, not .* dust cert DIR a.db.example$/,
  );
  match(await check(HTTPS, { hosts: [] }), /it has no subject alternative name/);
  match(await check(`${PEER} ${JOIN}`, ELSEWHERE), /^Other nodes will reject .* --raft-adv-addr/);
  match(await check(`${PEER} --node-verify-server-name x`), /not for x; .* --node-verify-server/);
  match(await check(FOLDER, ELSEWHERE), /^Clients .*\nOther nodes /);
  match(await check(`${PEER} ${JOIN}`, { days: -1 }), /^Other nodes .* expired on /);
  match(await check(FOLDER, { authority: undefined }), /it is from another CA/);
  match(
    await check(FOLDER, {}, Date.UTC(2020, 0)),
    /^The .* not valid before .* check the clocks.*$/,
  );
  match(
    await check(`${FOLDER} --disco-mode dns --bootstrap-expect 3`),
    /^Nodes that discover this one through DNS .* set --node-verify-server-name/,
  );
});

Deno.test("checkCertificates() refuses an expired HTTPS certificate, and another host's --cert-dir", async () => {
  await rejects(check(FOLDER, { days: -1 }), /expired on .*; run dust cert --renew DIR where/);
  await rejects(check(`${FOLDER} ${JOIN}`, ELSEWHERE), /--renew DIR b.db.example,a.db.example /);
});

Deno.test("--cert-dir yields to other flags, and admits only nodes that its CA has certified", () => {
  const { http, cluster } = configOf("--cert-dir c/ --http-cert web.pem --http-key web.key");
  deepStrictEqual(http.tls, { certificatePath: "web.pem", keyPath: "web.key" });
  deepStrictEqual([cluster.tls?.caPath, cluster.tls?.verifiesClients], ["c/ca.pem", true]);
  ok(cluster.admitsByCertificate);
  for (
    const flags of [
      `${PEER} --node-verify-client`,
      `${FOLDER} --node-verify-client=false`,
      `${FOLDER} --node-ca-cert=`,
      `${FOLDER} --auth users.json --join-as node`,
    ]
  ) ok(!configOf(flags).cluster.admitsByCertificate, flags);
});
