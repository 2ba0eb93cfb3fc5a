/**
 * Complete networks with TLS: Raft streams, calls and snapshots use it, nodes without it are
 * refused, and open streams survive a certificate renewal.
 */
import { deepStrictEqual, ok, rejects, strictEqual } from "node:assert/strict";
import { OperatingError } from "../../base/errors/errors.ts";
import { logIndex, nodeId, term } from "../../base/names/ids.ts";
import {
  makeTestCertificate,
  type TestCertificate,
} from "../../base/os/testing/test_certificate.ts";
import type { Message } from "../../raft/message.ts";
import type { PeerServices } from "../peer_services.ts";
import { PeerTls, type PeerTlsSettings } from "./peer_tls.ts";
import { identityOf, introduce, TestNetworks, until, untilConnected } from "../testing/fixtures.ts";

const AUTHORITY = makeTestCertificate({ commonName: "authority", isAuthority: true });
const HERE = { authority: AUTHORITY, addresses: ["127.0.0.1"] };

class Certificates implements Disposable {
  readonly #folder = Deno.makeTempDirSync({ prefix: "dust_peer_tls_" });

  constructor(certificate: TestCertificate) {
    Deno.writeTextFileSync(`${this.#folder}/ca.pem`, AUTHORITY.certificate);
    this.write(certificate);
  }

  write({ certificate, key }: TestCertificate): void {
    Deno.writeTextFileSync(`${this.#folder}/cert.pem`, certificate);
    Deno.writeTextFileSync(`${this.#folder}/key.pem`, key);
  }

  load(changes: Partial<PeerTlsSettings> = {}): Promise<PeerTls> {
    return PeerTls.load({
      certificatePath: `${this.#folder}/cert.pem`,
      keyPath: `${this.#folder}/key.pem`,
      caPath: `${this.#folder}/ca.pem`,
      verifiesServers: true,
      verifiesClients: true,
      serverName: undefined,
      clientCommonName: "node",
      ...changes,
    });
  }

  [Symbol.dispose](): void {
    Deno.removeSync(this.#folder, { recursive: true });
  }
}

const NODE = makeTestCertificate({ commonName: "node", ...HERE });

function heartbeat(from: number, to: number): Message {
  const envelope = { from: nodeId(from), to: nodeId(to), term: term(1) };
  return { kind: "heartbeat", ...envelope, commit: logIndex(0), readRound: 0 };
}

/** Gives every call the same response, which the type of a plain function cannot express. */
const ANSWERING = {
  answer: (() => Promise.resolve({ kind: "done" })) as PeerServices["answer"],
};

Deno.test("networks with mutual TLS exchange messages and calls", async () => {
  using certificates = new Certificates(NODE);
  await using networks = new TestNetworks();
  const tls = await certificates.load();
  const one = await networks.open(identityOf(1), { tls });
  const two = await networks.open(identityOf(2), { tls, answers: ANSWERING });
  introduce(one, two);
  await Promise.all([one, two].map(untilConnected));
  one.network.send(heartbeat(1, 2));
  await until(() => two.recorded.messages.length === 1, "the heartbeat");
  deepStrictEqual(two.recorded.messages, [heartbeat(1, 2)]);
  const asked = { kind: "transfer_leader", to: undefined, credentials: undefined } as const;
  const answer = await one.network.call(two.peer.address, asked, { timeoutMs: 5000 });
  strictEqual(answer.kind, "done");
});

Deno.test("a TLS network refuses a plaintext peer, and a peer with a different common name", async () => {
  using certificates = new Certificates(NODE);
  using others = new Certificates(makeTestCertificate({ commonName: "intruder", ...HERE }));
  await using networks = new TestNetworks();
  const one = await networks.open(identityOf(1), { tls: await certificates.load() });
  const strangers = [
    await networks.open(identityOf(2)),
    await networks.open(identityOf(3), { tls: await others.load({ clientCommonName: undefined }) }),
  ];
  introduce(one, ...strangers);
  const asked = { kind: "transfer_leader", to: undefined, credentials: undefined } as const;
  for (const stranger of strangers) {
    const { network } = stranger;
    await until(() => network.peers()[0]?.lastError !== undefined, "an error is told");
    await rejects(network.call(one.peer.address, asked, { timeoutMs: 5000 }), OperatingError);
    ok(!network.peers()[0]?.control.isConnected);
  }
  deepStrictEqual(one.recorded.messages, []);
});

Deno.test("the connection error mentions certificates for an unknown CA, but not for a closed port", async () => {
  using certificates = new Certificates(NODE);
  const authority = makeTestCertificate({ commonName: "another", isAuthority: true });
  using others = new Certificates(makeTestCertificate({ commonName: "node", ...HERE, authority }));
  await using networks = new TestNetworks();
  const one = await networks.open(identityOf(1), { tls: await certificates.load() });
  const { network } = await networks.open(identityOf(2), { tls: await others.load() });
  const ask = (address: string): Promise<unknown> =>
    network.call(address, { kind: "identify" }, { timeoutMs: 5000 });
  await rejects(
    ask(one.peer.address),
    /immediately: .* requires TLS .* does not trust the CA of this node's certificate$/,
  );
  await rejects(ask("127.0.0.1:1"), /: No connection: connect ECONNREFUSED 127\.0\.0\.1:1$/);
});

Deno.test("open streams survive a certificate renewal, and new streams use the new certificate", async () => {
  using certificates = new Certificates(NODE);
  await using networks = new TestNetworks();
  const settings = { clientCommonName: undefined };
  const [left, right] = [await certificates.load(settings), await certificates.load(settings)];
  const one = await networks.open(identityOf(1), { tls: left });
  const two = await networks.open(identityOf(2), { tls: right });
  introduce(one, two);
  await Promise.all([one, two].map(untilConnected));
  certificates.write(makeTestCertificate({ commonName: "renewed", ...HERE }));
  ok(await left.reload(Date.now()));
  ok(await right.reload(Date.now()));
  one.network.send(heartbeat(1, 2));
  await until(() => two.recorded.messages.length === 1, "the heartbeat");
  strictEqual(one.network.peers()[0]?.control.connects, 1);
  const three = await networks.open(identityOf(3), { tls: left });
  introduce(one, two, three);
  await until(
    () => three.network.peers().every(({ control }) => control.isConnected),
    "the third is connected",
  );
});
