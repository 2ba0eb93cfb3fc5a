/** Export to OpenTelemetry, profiles, and clients that skip certificate verification. */
import { BinaryReader, WireType } from "@bufbuild/protobuf/wire";
import * as grpc from "@grpc/grpc-js";
import { deepStrictEqual, match, ok, strictEqual } from "node:assert/strict";
import { Buffer } from "node:buffer";
import { makeTestCertificate } from "../../../src/base/os/testing/test_certificate.ts";
import { eventually, get, mustExecute } from "../../support/cluster.ts";
import { dust, freePort, startNode, type TestNode } from "../../support/process.ts";

const AUTHORITY = makeTestCertificate({ commonName: "CA", isAuthority: true });
const LEAF = makeTestCertificate({
  commonName: "leaf",
  authority: AUTHORITY,
  addresses: ["127.0.0.1"],
});

/** A folder with ca.pem, cert.pem and key.pem. */
function makeFolder(): Disposable & { readonly path: string } {
  const path = Deno.makeTempDirSync({ prefix: "dust-test-" });
  Deno.writeTextFileSync(`${path}/ca.pem`, AUTHORITY.certificate);
  Deno.writeTextFileSync(`${path}/cert.pem`, LEAF.certificate);
  Deno.writeTextFileSync(`${path}/key.pem`, LEAF.key);
  return { path, [Symbol.dispose]: () => Deno.removeSync(path, { recursive: true }) };
}

/** The protobuf fields at a path of field numbers, as bytes. */
function fields(message: Uint8Array, ...[wanted, ...rest]: number[]): Buffer[] {
  if (wanted === undefined) return [Buffer.from(message)];
  const found: Buffer[] = [];
  for (const reader = new BinaryReader(message); reader.pos < reader.len;) {
    const [number, type] = reader.tag();
    const bytes = type === WireType.LengthDelimited ? reader.bytes() : reader.skip(type);
    if (number === wanted) found.push(...fields(bytes, ...rest));
  }
  return found;
}

/** A counter of an ExportMetricsServiceRequest, by the field numbers of OTLP's metrics.proto. */
function counterOf(request: Uint8Array, name: string): bigint | undefined {
  const metric = fields(request, 1, 2, 2).find((each) => String(fields(each, 1)) === name);
  return metric && fields(metric, 7, 1, 6)[0]?.readBigInt64LE();
}

async function startReceiver(
  credentials: grpc.ServerCredentials,
): Promise<
  Disposable & { readonly endpoint: string; readonly requests: Buffer[]; readonly keys: unknown[] }
> {
  const requests: Buffer[] = [];
  const keys: unknown[] = [];
  const server = new grpc.Server();
  const same = (bytes: Buffer): Buffer => bytes;
  const handle: grpc.handleUnaryCall<Buffer, Buffer> = ({ request, metadata }, respond) => {
    keys.push(...metadata.get("x-api-key"));
    requests.push(request);
    respond(null, Buffer.alloc(0));
  };
  const path = "/opentelemetry.proto.collector.metrics.v1.MetricsService/Export";
  server.register(path, handle, same, same, "unary");
  const port = await new Promise<number>((resolve, reject) =>
    server.bindAsync(
      "127.0.0.1:0",
      credentials,
      (error, bound) => error ? reject(error) : resolve(bound),
    )
  );
  return {
    endpoint: `127.0.0.1:${port}`,
    requests,
    keys,
    [Symbol.dispose]: () => server.forceShutdown(),
  };
}

function logged(node: TestNode, text: string): Promise<void> {
  return eventually(() => Promise.resolve(node.log().includes(text)), text);
}

Deno.test("a clean stop exports the last metrics and writes both profiles", async () => {
  using folder = makeFolder();
  using receiver = await startReceiver(grpc.ServerCredentials.createInsecure());
  await using node = await startNode({
    nodeId: "seven",
    environment: { OTEL_EXPORTER_OTLP_HEADERS: "X-API-Key=a%20b=,secret" },
    flags: [
      ...["-otlp-endpoint", receiver.endpoint, "-otlp-insecure", "-otlp-interval", "1h"],
      ...["-cpu-profile", `${folder.path}/cpu`, "-mem-profile", `${folder.path}/heap`],
    ],
  });
  await mustExecute({ node }, ["CREATE TABLE t (a)"]);
  strictEqual((await node.stop("SIGTERM")).code, 0, node.log());
  const [request] = receiver.requests;
  ok(request, node.log());
  deepStrictEqual(receiver.keys, ["a b="]);
  match(node.log(), /invalid header.* variable=OTEL_EXPORTER_OTLP_HEADERS position=2\n/);
  strictEqual(counterOf(request, "rqlite.http.executions"), 1n);
  const resource = Object.fromEntries(
    fields(request, 1, 1, 1).map((each) => [String(fields(each, 1)), String(fields(each, 2, 1))]),
  );
  deepStrictEqual([resource["service.name"], resource["service.instance.id"]], ["rqlite", "seven"]);
  ok(JSON.parse(Deno.readTextFileSync(`${folder.path}/cpu`)).samples.length > 0);
  ok(JSON.parse(Deno.readTextFileSync(`${folder.path}/heap`)).head.children.length > 0);
});

Deno.test("metrics are exported with mutual TLS, only to a trusted collector", async (t) => {
  using folder = makeFolder();
  const pair = { cert_chain: Buffer.from(LEAF.certificate), private_key: Buffer.from(LEAF.key) };
  const checksClients = true;
  const tls = grpc.ServerCredentials.createSsl(
    Buffer.from(AUTHORITY.certificate),
    [pair],
    checksClients,
  );
  for (const trust of [[], ["-otlp-ca-cert", `${folder.path}/ca.pem`], ["-otlp-no-verify"]]) {
    await t.step(trust[0] ?? "an unknown CA", async () => {
      using receiver = await startReceiver(tls);
      await using node = await startNode({
        flags: [
          ...["-otlp-endpoint", receiver.endpoint, "-otlp-interval", "200ms", ...trust],
          ...["-otlp-cert", `${folder.path}/cert.pem`, "-otlp-key", `${folder.path}/key.pem`],
        ],
      });
      const health = async () => JSON.parse(await get({ node }, "/status?key=otlp_metrics"));
      if (trust.length > 0) {
        await eventually(() => Promise.resolve(receiver.requests.length > 1), node.log());
        return await eventually(async () => (await health()).exports > 1, "the count in /status");
      }
      await logged(node, "Cannot export metrics");
      const { running, exports, export_errors: errors, last_error: error } = await health();
      deepStrictEqual([running, exports, errors > 0, typeof error], [true, 0, true, "string"]);
      strictEqual(receiver.requests.length, 0);
      strictEqual((await node.stop("SIGTERM")).code, 0);
    });
  }
});

Deno.test("unusable settings are logged, and the node serves", async () => {
  using folder = makeFolder();
  const endpoint = `http://127.0.0.1:${freePort()}`;
  await using node = await startNode({
    flags: ["-otlp-endpoint", endpoint, "-cpu-profile", `${folder.path}/missing/cpu`],
  });
  await logged(node, "must be HOST:PORT, without a scheme");
  await logged(node, "Cannot write the profile");
  strictEqual((await node.stop("SIGTERM")).code, 0);
});

Deno.test("clients accept an unknown certificate only with -i", async () => {
  using folder = makeFolder();
  await using node = await startNode({
    flags: ["-http-cert", `${folder.path}/cert.pem`, "-http-key", `${folder.path}/key.pem`],
    isNotAwaited: true,
  });
  const target = ["-s", "https", "-H", "127.0.0.1", "-p", node.httpAddress.split(":")[1] ?? ""];
  const script = `${folder.path}/script.sql`;
  Deno.writeTextFileSync(script, "CREATE TABLE t (a); INSERT INTO t VALUES ('héllo');");
  await eventually(
    async () => (await dust("restore", "-i", ...target, script)).code === 0,
    "restore",
  );
  match((await dust("shell", "-i", ...target, "SELECT a FROM t")).stdout, /héllo/);
  strictEqual((await dust("backup", "-i", ...target, `${folder.path}/copy.db`)).code, 0);
  match(Deno.readTextFileSync(`${folder.path}/copy.db`), /^SQLite format 3.*héllo/s);
  const refused = await dust("shell", ...target, "SELECT a FROM t");
  match(refused.stdout + refused.stderr, /unknown CA/);
});
