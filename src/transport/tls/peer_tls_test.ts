/**
 * The TLS matrix of the peer port: which node can reach which over real sockets, with every kind of
 * invalid certificate. Also covers certificate renewal while the port is serving.
 */
import { Buffer } from "node:buffer";
import type { Socket } from "node:net";
import { connect } from "node:tls";
import { deepStrictEqual, match, ok, rejects, strictEqual } from "node:assert/strict";
import * as grpc from "@grpc/grpc-js";
import { FatalError, OperatingError } from "../../base/errors/errors.ts";
import { DenoClock } from "../../base/os/deno_clock.ts";
import { FakeClock } from "../../base/os/testing/fake_clock.ts";
import {
  makeTestCertificate,
  type TestCertificate,
} from "../../base/os/testing/test_certificate.ts";
import { Logger } from "../../base/telemetry/logger.ts";
import { TLS_RELOAD_INTERVAL_MS } from "../limits.ts";
import {
  channelCredentials,
  closeUntrustedClients,
  serverCredentials,
} from "./peer_credentials.ts";
import { PeerTls, type PeerTlsSettings } from "./peer_tls.ts";
import { listenersOf, OpenSockets, ShutdownWithoutGoaway } from "../grpc/close_without_goaway.ts";

const AUTHORITY = makeTestCertificate({ commonName: "authority", isAuthority: true });
const STRANGER = makeTestCertificate({ commonName: "authority", isAuthority: true });
const HERE = { addresses: ["127.0.0.1"], hosts: ["localhost"] };
const CERTIFICATES = {
  good: makeTestCertificate({ commonName: "node", authority: AUTHORITY, ...HERE }),
  renewed: makeTestCertificate({ commonName: "renewed", authority: AUTHORITY, ...HERE }),
  ending: makeTestCertificate({ commonName: "node", authority: AUTHORITY, days: 0.05, ...HERE }),
  expired: makeTestCertificate({ commonName: "node", authority: AUTHORITY, days: -1, ...HERE }),
  foreign: makeTestCertificate({ commonName: "node", authority: STRANGER, ...HERE }),
  selfSigned: makeTestCertificate({ commonName: "node", ...HERE }),
  elsewhere: makeTestCertificate({
    commonName: "node",
    authority: AUTHORITY,
    addresses: ["127.0.0.2"],
    hosts: ["elsewhere.example"],
  }),
  forServers: makeTestCertificate({
    commonName: "node",
    authority: AUTHORITY,
    isForServers: true,
    ...HERE,
  }),
  otherName: makeTestCertificate({ commonName: "intruder", authority: AUTHORITY, ...HERE }),
} as const;

type Kind = keyof typeof CERTIFICATES;

const ECHO = {
  who: {
    path: "/test.Test/Who",
    requestStream: false,
    responseStream: false,
    requestSerialize: (bytes: Buffer) => bytes,
    requestDeserialize: (bytes: Buffer) => bytes,
    responseSerialize: (bytes: Buffer) => bytes,
    responseDeserialize: (bytes: Buffer) => bytes,
  },
} as const;

/** The files of one node. */
interface Files extends AsyncDisposable {
  readonly settings: Pick<PeerTlsSettings, "certificatePath" | "keyPath" | "caPath">;
  write(certificate: TestCertificate): Promise<void>;
}

async function makeFiles(certificate: TestCertificate): Promise<Files> {
  const folder = await Deno.makeTempDir({ prefix: "dust_tls_" });
  const files: Files = {
    settings: {
      certificatePath: `${folder}/cert.pem`,
      keyPath: `${folder}/key.pem`,
      caPath: `${folder}/ca.pem`,
    },
    write: async (next) => {
      await Deno.writeTextFile(`${folder}/cert.pem`, next.certificate);
      await Deno.writeTextFile(`${folder}/key.pem`, next.key);
    },
    [Symbol.asyncDispose]: () => Deno.remove(folder, { recursive: true }),
  };
  await files.write(certificate);
  await Deno.writeTextFile(`${folder}/ca.pem`, AUTHORITY.certificate);
  return files;
}

const PLAIN_SETTINGS = {
  verifiesServers: true,
  verifiesClients: false,
  serverName: undefined,
  clientCommonName: undefined,
} as const;

async function serve(tls: PeerTls | undefined): Promise<{ port: number } & Disposable> {
  const server = new grpc.Server();
  server.addService(ECHO, {
    who: (call: grpc.ServerUnaryCall<Buffer, Buffer>, answer: grpc.sendUnaryData<Buffer>) => {
      const name = call.getAuthContext().sslPeerCertificate?.subject.CN;
      answer(null, Buffer.from(String(name)));
    },
  });
  const port = await new Promise<number>((resolve, reject) =>
    server.bindAsync(
      "127.0.0.1:0",
      serverCredentials(grpc, tls),
      (error, bound) => error === null ? resolve(bound) : reject(error),
    )
  );
  const quietEnd = new ShutdownWithoutGoaway(server);
  if (tls !== undefined) closeUntrustedClients(listenersOf(server), tls);
  return { port, [Symbol.dispose]: () => quietEnd.end() };
}

/** Returns the caller's name as the server sees it, or the error text if the call fails. */
async function ask(address: string, tls: PeerTls | undefined): Promise<string> {
  const sockets = new OpenSockets();
  const onSocket = (socket: Socket): void => sockets.add(socket);
  const client = new grpc.Client(address, channelCredentials(grpc, { tls, address, onSocket }), {
    "grpc.use_local_subchannel_pool": 1,
  });
  const deadline = Date.now() + 30_000;
  const { path, requestSerialize, responseDeserialize } = ECHO.who;
  try {
    return await new Promise((resolve) =>
      client.makeUnaryRequest(
        path,
        requestSerialize,
        responseDeserialize,
        Buffer.from("?"),
        { deadline },
        (error, bytes) => resolve(error === null ? `seen as ${bytes}` : error.message),
      )
    );
  } finally {
    sockets.destroy();
    client.close();
  }
}

interface Side {
  /** Undefined for plaintext. */
  readonly kind: Kind | undefined;
  readonly settings?: Partial<PeerTlsSettings>;
}

interface Cell {
  readonly name: string;
  readonly server: Side;
  readonly client: Side;
  readonly expected: RegExp;
}

const MUTUAL = { verifiesClients: true };
const NAMED = { verifiesClients: true, clientCommonName: "node" };
const UNVERIFIED = { verifiesServers: false };

const CELLS: readonly Cell[] = [
  {
    name: "plaintext on both sides",
    server: { kind: undefined },
    client: { kind: undefined },
    expected: /^seen as undefined$/,
  },
  {
    name: "plaintext to TLS",
    server: { kind: "good" },
    client: { kind: undefined },
    expected: /UNAVAILABLE/,
  },
  {
    name: "TLS to plaintext",
    server: { kind: undefined },
    client: { kind: "good" },
    expected: /UNAVAILABLE/,
  },
  {
    name: "TLS",
    server: { kind: "good" },
    client: { kind: "good" },
    expected: /^seen as undefined$/,
  },
  {
    name: "TLS, server expired",
    server: { kind: "expired" },
    client: { kind: "good" },
    expected: /UNAVAILABLE.*certificate/,
  },
  {
    name: "TLS, server from another CA",
    server: { kind: "foreign" },
    client: { kind: "good" },
    expected: /UNAVAILABLE.*certificate/,
  },
  {
    name: "TLS, server self-signed",
    server: { kind: "selfSigned" },
    client: { kind: "good" },
    expected: /UNAVAILABLE.*self-signed/,
  },
  {
    name: "TLS, server for another host",
    server: { kind: "elsewhere" },
    client: { kind: "good" },
    expected: /UNAVAILABLE.*127\.0\.0\.1/,
  },
  {
    name: "TLS, server for another host, whose name is expected",
    server: { kind: "elsewhere" },
    client: { kind: "good", settings: { serverName: "elsewhere.example" } },
    expected: /^seen as undefined$/,
  },
  {
    name: "TLS, another name is expected",
    server: { kind: "good" },
    client: { kind: "good", settings: { serverName: "elsewhere.example" } },
    expected: /UNAVAILABLE.*elsewhere\.example/,
  },
  ...(["expired", "foreign", "selfSigned", "elsewhere"] as const).map((kind) => ({
    name: `TLS unverified, server ${kind}`,
    server: { kind },
    client: { kind: "good" as const, settings: UNVERIFIED },
    expected: /^seen as undefined$/,
  })),
  {
    name: "mutual TLS",
    server: { kind: "good", settings: MUTUAL },
    client: { kind: "good" },
    expected: /^seen as node$/,
  },
  ...(["expired", "foreign", "selfSigned"] as const).map((kind) => ({
    name: `mutual TLS, client ${kind}`,
    server: { kind: "good" as const, settings: MUTUAL },
    client: { kind },
    expected: /UNAVAILABLE/,
  })),
  {
    name: "mutual TLS unverified by the client, client foreign",
    server: { kind: "good", settings: MUTUAL },
    client: { kind: "foreign", settings: UNVERIFIED },
    expected: /UNAVAILABLE/,
  },
  {
    name: "mutual TLS with a common name",
    server: { kind: "good", settings: NAMED },
    client: { kind: "good" },
    expected: /^seen as node$/,
  },
  {
    name: "mutual TLS with another common name",
    server: { kind: "good", settings: NAMED },
    client: { kind: "otherName" },
    expected: /PERMISSION_DENIED.*"intruder", expected "node"/,
  },
];

for (const { name, server, client, expected } of CELLS) {
  Deno.test(`peer port: ${name}`, async () => {
    await using stack = new AsyncDisposableStack();
    const tlsOf = async (side: Side): Promise<PeerTls | undefined> => {
      if (side.kind === undefined) return undefined;
      const files = stack.use(await makeFiles(CERTIFICATES[side.kind]));
      return await PeerTls.load({ ...files.settings, ...PLAIN_SETTINGS, ...side.settings });
    };
    const { port } = stack.use(await serve(await tlsOf(server)));
    const answer = await ask(`127.0.0.1:${port}`, await tlsOf(client));
    ok(expected.test(answer), answer);
  });
}

Deno.test("peer port: a client without a certificate is refused by mutual TLS", async () => {
  await using files = await makeFiles(CERTIFICATES.good);
  const tls = await PeerTls.load({ ...files.settings, ...PLAIN_SETTINGS, ...MUTUAL });
  using server = await serve(tls);
  const roots = Buffer.from(AUTHORITY.certificate);
  const client = new grpc.Client(
    `localhost:${server.port}`,
    grpc.credentials.createSsl(roots),
    { "grpc.use_local_subchannel_pool": 1, "grpc.ssl_target_name_override": "localhost" },
  );
  const { path, requestSerialize, responseDeserialize } = ECHO.who;
  const code = await new Promise((resolve) =>
    client.makeUnaryRequest(
      path,
      requestSerialize,
      responseDeserialize,
      Buffer.from("?"),
      { deadline: Date.now() + 30_000 },
      (error) => resolve(error?.code),
    )
  );
  client.close();
  strictEqual(code, grpc.status.UNAVAILABLE);
});

Deno.test("peer port: host names work as well as IP addresses", async () => {
  await using files = await makeFiles(CERTIFICATES.good);
  const tls = await PeerTls.load({ ...files.settings, ...PLAIN_SETTINGS, ...MUTUAL });
  using server = await serve(tls);
  strictEqual(await ask(`localhost:${server.port}`, tls), "seen as node");
});

Deno.test("peer port: TLS 1.0 and 1.1 are refused with an alert", async () => {
  await using files = await makeFiles(CERTIFICATES.good);
  using server = await serve(await PeerTls.load({ ...files.settings, ...PLAIN_SETTINGS }));
  strictEqual((await sayHello(server.port, 3))[0], 22); // TLS 1.2 is answered with a handshake.
  for (const minor of [1, 2]) {
    const answer = await sayHello(server.port, minor);
    strictEqual(answer[0], 21, `record of type ${answer[0]}`); // An alert...
    strictEqual(answer[6], 70); // ... protocol_version (RFC 5246, 7.2).
  }
});

/**
 * Returns the first bytes of the server's response to a ClientHello that offers at most TLS
 * 1.`minor - 1`.
 */
async function sayHello(port: number, minor: number): Promise<Uint8Array> {
  const suites = [0xc0, 0x0a, 0xc0, 0x09, 0xc0, 0x2b, 0x00, 0x2f];
  const groups = [0x00, 0x0a, 0x00, 0x04, 0x00, 0x02, 0x00, 0x17];
  const formats = [0x00, 0x0b, 0x00, 0x02, 0x01, 0x00];
  const signatures = [0x00, 0x0d, 0x00, 0x04, 0x00, 0x02, 0x04, 0x03];
  const extensions = [...groups, ...formats, ...signatures];
  const body = [
    3,
    minor,
    ...new Uint8Array(32),
    0,
    ...[0, suites.length, ...suites],
    ...[1, 0],
    ...[0, extensions.length, ...extensions],
  ];
  const message = [1, 0, 0, body.length, ...body];
  using socket = await Deno.connect({ hostname: "127.0.0.1", port });
  await socket.write(Uint8Array.from([22, 3, 1, 0, message.length, ...message]));
  const answer = new Uint8Array(64);
  const size = await socket.read(answer);
  return answer.subarray(0, size ?? 0);
}

/** Returns the common name of the certificate that a port presents. */
function presentedBy(port: number, { material }: PeerTls): Promise<string | string[] | undefined> {
  const { promise, resolve, reject } = Promise.withResolvers<string | string[] | undefined>();
  const { certificate: cert, key, ca } = material;
  const names = { servername: "localhost", ALPNProtocols: ["h2"] };
  const socket = connect({ host: "127.0.0.1", port, cert, key, ca, ...names }, () => {
    resolve(socket.getPeerCertificate().subject.CN);
    socket.destroy();
  });
  socket.on("error", reject);
  return promise;
}

Deno.test("PeerTls.reload() loads renewed certificates while both sides keep running", async () => {
  await using files = await makeFiles(CERTIFICATES.good);
  const tls = await PeerTls.load({ ...files.settings, ...PLAIN_SETTINGS, ...MUTUAL });
  using server = await serve(tls);
  const address = `127.0.0.1:${server.port}`;
  strictEqual(await ask(address, tls), "seen as node");
  strictEqual(await presentedBy(server.port, tls), "node");
  ok(!await tls.reload(Date.now()));
  await files.write(CERTIFICATES.renewed);
  ok(await tls.reload(Date.now()));
  strictEqual(await ask(address, tls), "seen as renewed");
  strictEqual(await presentedBy(server.port, tls), "renewed");
  // A client certificate is still required after the renewal.
  await using others = await makeFiles(CERTIFICATES.foreign);
  const stranger = await PeerTls.load({ ...others.settings, ...PLAIN_SETTINGS });
  ok(/UNAVAILABLE/.test(await ask(address, stranger)));
});

Deno.test("PeerTls.reload() applies new CAs, also to resumed sessions", async () => {
  await using files = await makeFiles(CERTIFICATES.good);
  const tls = await PeerTls.load({ ...files.settings, ...PLAIN_SETTINGS, ...MUTUAL });
  using server = await serve(tls);
  // The Node.js client never resumes sessions. This client does, and keeps no connection open.
  const { certificate: cert, key } = CERTIFICATES.good;
  const caCerts = [AUTHORITY.certificate];
  using client = Deno.createHttpClient({ caCerts, cert, key, http1: false, poolMaxIdlePerHost: 0 });
  const reach = async (): Promise<void> => {
    const answer = await fetch(`https://localhost:${server.port}`, { method: "POST", client });
    await answer.body?.cancel();
  };
  await reach();
  await reach();
  await Deno.writeTextFile(files.settings.caPath ?? "", STRANGER.certificate);
  ok(await tls.reload(Date.now()));
  await rejects(reach(), TypeError);
});

Deno.test("PeerTls.reload() keeps the current material if the new files are invalid", async () => {
  await using files = await makeFiles(CERTIFICATES.good);
  const tls = await PeerTls.load({ ...files.settings, ...PLAIN_SETTINGS });
  await Deno.writeTextFile(files.settings.certificatePath, CERTIFICATES.renewed.certificate);
  await rejects(
    tls.reload(Date.now()),
    (error) =>
      error instanceof OperatingError && error.code === "conflict" &&
      error.message.includes("does not match the certificate"),
  );
  await Deno.writeTextFile(files.settings.certificatePath, "-----BEGIN CERTIFICATE-----\nhalf");
  await rejects(tls.reload(Date.now()), OperatingError);
  await files.write(CERTIFICATES.expired);
  await rejects(tls.reload(Date.now()), /Cannot use .*cert.pem: it expired on .* GMT/);
  strictEqual(tls.material.certificate.toString(), CERTIFICATES.good.certificate);
});

Deno.test("PeerTls rejects a server-only certificate when client certificates are required", async () => {
  await using files = await makeFiles(CERTIFICATES.forServers);
  const settings = { ...files.settings, ...PLAIN_SETTINGS };
  await rejects(
    PeerTls.load({ ...settings, ...MUTUAL }),
    /Cannot use .*cert.pem: it is a server-only certificate/,
  );
  strictEqual((await PeerTls.load(settings)).settings, settings);
});

Deno.test("PeerTls.load() fails if files are missing or do not match", async () => {
  await using files = await makeFiles(CERTIFICATES.good);
  const settings = { ...files.settings, ...PLAIN_SETTINGS };
  await rejects(PeerTls.load({ ...settings, keyPath: `${settings.keyPath}.no` }), FatalError);
  await Deno.writeTextFile(settings.keyPath, CERTIFICATES.renewed.key);
  await rejects(
    PeerTls.load(settings),
    (error) => error instanceof FatalError && error.exitStatus === 1,
  );
});

Deno.test("PeerTls.startReloading() logs once before a certificate expires, and once after", async () => {
  const lines: string[] = [];
  const logger = new Logger({
    level: "INFO",
    format: "text",
    component: "transport",
    sink: (line) => lines.push(line),
    wallClockMs: () => 0,
  });
  for (const kind of ["good", "ending", "expired"] as const) {
    await using files = await makeFiles(CERTIFICATES[kind]);
    const tls = await PeerTls.load({ ...files.settings, ...PLAIN_SETTINGS });
    const options = { clock: new DenoClock(), logger, onBug: (error: unknown) => ok(!error) };
    for (let round = 0; round < 2; round++) {
      tls.startReloading(options);
      tls.close();
    }
  }
  strictEqual(lines.length, 2);
  match(lines[0] ?? "", /WARN .* expires soon: after that, other nodes will refuse this node/);
  match(lines[1] ?? "", /ERROR .* has expired: other nodes will refuse this node/);
});

Deno.test("PeerTls.startReloading() reloads periodically, logs the result, and stops on close()", async () => {
  await using files = await makeFiles(CERTIFICATES.good);
  const tls = await PeerTls.load({ ...files.settings, ...PLAIN_SETTINGS });
  const clock = new FakeClock();
  const lines: string[] = [];
  let recorded = Promise.withResolvers<void>();
  const sink = (line: string): void => {
    lines.push(line);
    recorded.resolve();
    recorded = Promise.withResolvers();
  };
  const logger = new Logger({
    level: "INFO",
    format: "text",
    component: "transport",
    sink,
    wallClockMs: () => 0,
  });
  const bugs: unknown[] = [];
  tls.startReloading({ clock, logger, onBug: (error) => bugs.push(error) });
  await files.write(CERTIFICATES.renewed);
  let next = recorded.promise;
  clock.advance(TLS_RELOAD_INTERVAL_MS);
  await next;
  strictEqual(tls.material.certificate.toString(), CERTIFICATES.renewed.certificate);
  await Deno.writeTextFile(files.settings.keyPath, CERTIFICATES.good.key);
  // The next reload is scheduled only after this one has finished.
  while (clock.timerCount === 0) await Promise.resolve();
  next = recorded.promise;
  clock.advance(TLS_RELOAD_INTERVAL_MS);
  await next;
  match(lines[0] ?? "", /INFO .* Reloaded the certificates/);
  match(lines[1] ?? "", /WARN .* keeping the current ones .*does not match the certificate/);
  while (clock.timerCount === 0) await Promise.resolve();
  tls.close();
  deepStrictEqual([clock.timerCount, bugs.length, lines.length], [0, 0, 2]);
});
