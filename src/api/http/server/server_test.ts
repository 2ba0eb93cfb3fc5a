/**
 * Tests both servers on a real socket, for behavior that depends on parsers, streams and signals.
 * The servers behave the same unless a test says otherwise.
 */
import { deepStrictEqual, match, ok, rejects, strictEqual, throws } from "node:assert/strict";
import { once } from "node:events";
import { type ClientHttp2Stream, connect, constants, type OutgoingHttpHeaders } from "node:http2";
import { connect as connectTcp } from "node:net";
import { connect as connectTls } from "node:tls";
import { decodeBody, type TextBody } from "../../../command/request.ts";
import { DenoClock } from "../../../base/os/deno_clock.ts";
import { makeTestCertificate } from "../../../base/os/testing/test_certificate.ts";
import { FakeDatabase } from "../testing/fake_database.ts";
import { BODY_BYTES_MAX } from "../limits.ts";
import { serverOptions } from "../testing/server_options.ts";
import type { Client } from "../shared/exchange.ts";
import { testApi } from "../testing/test_api.ts";
import type { ConnectionCount } from "./connection_count.ts";
import type { HttpServer, ServedApi } from "./http_server.ts";
import { startNodejsServer } from "./nodejs_server.ts";
import { startHttpServer } from "./server.ts";

interface Setup extends AsyncDisposable {
  readonly server: HttpServer;
  readonly database: FakeDatabase;
}

type Kind = "deno" | "node";

async function setUp(kind: Kind): Promise<Setup> {
  const database = new FakeDatabase();
  const api = testApi(database, { clock: new DenoClock(), version: "v1" });
  const options = serverOptions(api);
  const server = kind === "node" ? await startNodejsServer(options) : startHttpServer(options);
  return { server, database, [Symbol.asyncDispose]: () => server.shutdown() };
}

/** Sends raw bytes, then reads until the server closes the connection or `done` returns true. */
async function exchange(
  { server }: Setup,
  request: string,
  done: (text: string) => boolean = () => false,
): Promise<string> {
  using connection = await Deno.connect({ hostname: server.hostname, port: server.port });
  await connection.write(new TextEncoder().encode(request));
  const decoder = new TextDecoder();
  const buffer = new Uint8Array(65_536);
  let text = "";
  while (!done(text)) {
    const count = await connection.read(buffer);
    if (count === null) break;
    text += decoder.decode(buffer.subarray(0, count), { stream: true });
  }
  return text;
}

const head = (line: string, ...headers: string[]): string =>
  [line, "Host: x", ...headers, "", ""].join("\r\n");

for (const kind of ["deno", "node"] as const) {
  Deno.test(`${kind}: serves requests, preserving the exact headers and bytes`, async () => {
    await using setup = await setUp(kind);
    setup.database.answer = { results: '[{"rows_affected":1}]', raftIndex: 5 };
    const body = '["x"]';
    const text = await exchange(
      setup,
      head("POST /db/execute HTTP/1.1", `Content-Length: ${body.length}`, "Connection: close") +
        body,
    );
    match(text, /^HTTP\/1\.1 200 OK\r\n/);
    match(text, /^content-length: 33\r$/mi);
    match(text, /^x-rqlite-version: v1\r$/mi);
    ok(text.includes('\r\n{"results":[{"rows_affected":1}]}'), text);
  });

  Deno.test(`${kind}: an ambiguous request never reaches the API`, async () => {
    await using setup = await setUp(kind);
    const execute = "POST /db/execute HTTP/1.1";
    const bad = [
      head(execute, "Content-Length: 5", "Content-Length: 6") + "[1234",
      head(execute, "Content-Length: 5", "Transfer-Encoding: chunked") + "0\r\n\r\n",
      head(execute, "Content-Length: -5"),
      head(execute, "Content-Length: 99999999999999999999"),
      head(execute, "Content-Length: 5", " folded: x") + "[1234",
      `${execute}\r\nHost: a\r\nHost: b\r\n\r\n`,
      head("GET /a b HTTP/1.1"),
    ];
    for (const request of bad) {
      const text = await exchange(setup, request);
      match(text, /^HTTP\/1\.1 400 Bad Request\r\n/, request);
      strictEqual(text.match(/HTTP\/1\.1/g)?.length, 1, text);
    }
    deepStrictEqual(setup.database.calls, []);
  });

  Deno.test(`${kind}: accepts 64 KB of URL and headers, which limits queries sent by GET`, async () => {
    await using setup = await setUp(kind);
    const path = "/db/query?q=";
    for (const [size, status] of [[65_000, "200"], [66_000, "4\\d\\d"]] as const) {
      const url = path.padEnd(size, "x");
      const text = await exchange(setup, head(`GET ${url} HTTP/1.1`, "Connection: close"));
      match(text, new RegExp(`^HTTP/1\\.1 ${status} `), `${size} bytes`);
    }
    strictEqual(setup.database.calls.length, 1);
  });

  Deno.test(`${kind}: a malformed chunk fails the request and closes the connection`, async () => {
    await using setup = await setUp(kind);
    const request = head("POST /db/execute HTTP/1.1", "Transfer-Encoding: chunked") +
      "5\r\n[1234\r\nzz\r\n";
    const text = await exchange(setup, request);
    ok(text === "" || text.startsWith("HTTP/1.1 400 "), text);
    deepStrictEqual(setup.database.calls, []);
  });

  Deno.test(`${kind}: a Content-Length over the limit is rejected before any of the body is sent`, async () => {
    await using setup = await setUp(kind);
    const text = await exchange(
      setup,
      head("POST /db/execute HTTP/1.1", `Content-Length: ${BODY_BYTES_MAX + 1}`),
      (sofar) => sofar.includes("\r\n\r\n"),
    );
    match(text, /^HTTP\/1\.1 413 /);
    deepStrictEqual(setup.database.calls, []);
  });

  Deno.test(`${kind}: plain-text SQL is accepted with any HTTP/1.1 framing, and when empty`, async () => {
    await using setup = await setUp(kind);
    const post = [
      "POST /db/query HTTP/1.1",
      "Content-Type: text/plain",
      "Connection: close",
    ] as const;
    for (
      const request of [
        head(...post),
        head(...post, "Content-Length: 2") + "é",
        head(...post, "Transfer-Encoding: chunked") + "2\r\né\r\n0\r\n\r\n",
      ]
    ) match(await exchange(setup, request), / 200 OK/, request);
    const sent = setup.database.calls.map(({ argument }) =>
      (argument as { body: TextBody }).body.text
    );
    deepStrictEqual(sent, ["", "é", "é"]);
  });

  Deno.test(`${kind}: a client that reads only after sending all of a large body still gets the response`, async () => {
    await using setup = await setUp(kind);
    const size = 8_000_000;
    const headers = [`Content-Length: ${size}`, "Connection: close"];
    const request = head("POST /status HTTP/1.1", ...headers) + "x".repeat(size);
    const connection = await Deno.connect(setup.server);
    const writer = connection.writable.getWriter();
    await writer.write(new TextEncoder().encode(request));
    match(await new Response(connection.readable).text(), /^HTTP\/1\.1 405 /);
  });

  Deno.test(`${kind}: a connection closes after its last response, even if the body was still arriving`, async () => {
    await using setup = await setUp(kind);
    setup.database.backupText = "x".repeat(32_000_000);
    using connection = await Deno.connect(setup.server);
    const send = (text: string): Promise<number> =>
      connection.write(new TextEncoder().encode(text));
    await send(head("GET /db/backup HTTP/1.1", "Content-Length: 2", "Connection: close") + "1");
    const reader = connection.readable.getReader();
    const { value: begin } = await reader.read();
    match(new TextDecoder().decode(begin), /^HTTP\/1\.1 200 /);
    await send("2");
    while (!(await reader.read()).done);
  });

  Deno.test(`${kind}: chunked and fragmented bodies arrive intact`, async () => {
    await using setup = await setUp(kind);
    const { hostname, port } = setup.server;
    const text = `["${"é".repeat(300_000)}"]`;
    for (const chunked of [true, false]) {
      const bytes = new TextEncoder().encode(text);
      const body = chunked ? new Blob([bytes]).stream() : bytes;
      const response = await fetch(`http://${hostname}:${port}/db/execute`, {
        method: "POST",
        body,
        headers: { "content-type": "application/json" },
      });
      strictEqual(await response.text(), '{"results":[]}');
    }
    const bodies = setup.database.calls.map(({ argument }) =>
      (argument as { body: TextBody }).body
    );
    deepStrictEqual(bodies.map(({ kind }) => kind), ["json", "json"]);
    // Not strictEqual: printing the diff of two such strings would take minutes.
    for (const body of bodies) ok(decodeBody(body.text) === text);
  });

  Deno.test(`${kind}: a query is canceled when its client disconnects, however the request arrived`, async () => {
    const get = head("GET /db/query?q=x HTTP/1.1");
    const post = head("POST /db/query HTTP/1.1", "Content-Length: 5");
    const long = head("POST /db/query HTTP/1.1", "Content-Length: 2000") + '["x"]'.padEnd(2000);
    for (const chunks of [[get], [post + '["x"]'], [post, '["x"]'], [long]]) {
      await using setup = await setUp(kind);
      const { promise, resolve } = Promise.withResolvers<{ results: string; raftIndex: number }>();
      const started = Promise.withResolvers<void>();
      const cancelled = Promise.withResolvers<number>();
      setup.database.answer = () => {
        started.resolve();
        return promise;
      };
      setup.database.cancel = (id) => cancelled.resolve(id);
      const connection = await Deno.connect(setup.server);
      for (const chunk of chunks) {
        await connection.write(new TextEncoder().encode(chunk));
        await new Promise((done) => setTimeout(done, 20));
      }
      await started.promise;
      connection.close();
      strictEqual(await cancelled.promise, 1);
      resolve({ results: "[]", raftIndex: 0 });
    }
  });

  Deno.test(`${kind}: only doubled slashes are normalized, so other odd paths are not found`, async () => {
    await using setup = await setUp(kind);
    const lines = [
      ["TRACE /readyz HTTP/1.1", 405],
      ["OPTIONS * HTTP/1.1", 200],
      ["GET /a/../readyz HTTP/1.1", 404],
      ["GET //readyz HTTP/1.1", 200],
      ["GET http://other/readyz HTTP/1.1", 200],
    ] as const;
    for (const [line, status] of lines) {
      match(
        await exchange(setup, head(line, "Connection: close")),
        new RegExp(` ${status} `),
        line,
      );
    }
  });

  Deno.test(`${kind}: a pipelined request runs only after the previous one has its response`, async () => {
    await using setup = await setUp(kind);
    const empty = { results: "[]", raftIndex: 0 };
    const answer = Promise.withResolvers<typeof empty>();
    const started = Promise.withResolvers<void>();
    setup.database.answer = () => {
      started.resolve();
      return answer.promise;
    };
    const one = head("POST /db/execute HTTP/1.1", "Content-Length: 5") + '["x"]';
    const last = head("POST /db/execute HTTP/1.1", "Content-Length: 5", "Connection: close");
    const text = exchange(setup, one + one + last + '["x"]');
    await started.promise;
    await new Promise((resolve) => setTimeout(resolve, 100));
    strictEqual(setup.database.calls.length, 1);
    answer.resolve(empty);
    strictEqual((await text).match(/ 200 OK/g)?.length, 3);
    // A client that disconnects with pipelined requests pending does not block shutdown.
    const late = Promise.withResolvers<typeof empty>();
    setup.database.answer = () => late.promise;
    const connection = await Deno.connect(setup.server);
    await connection.write(new TextEncoder().encode(one + one));
    await new Promise((resolve) => setTimeout(resolve, 100));
    connection.close();
    late.resolve(empty);
  });

  Deno.test(`${kind}: a disconnect cancels a response even while it waits for its next chunk`, async () => {
    await using setup = await setUp(kind);
    const cancelled = Promise.withResolvers<void>();
    const results = new ReadableStream<Uint8Array>({
      pull: () => new Promise(() => {}),
      cancel: () => cancelled.resolve(),
    });
    setup.database.answer = { results, raftIndex: 0 };
    const request = head("GET /db/query?q=x HTTP/1.1");
    match(await exchange(setup, request, (text) => text.includes("results")), /^HTTP\/1.1 200 /);
    await cancelled.promise;
  });

  Deno.test(`${kind}: a large response follows the client's pace, and is canceled on disconnect`, async () => {
    await using setup = await setUp(kind);
    const cancelled = Promise.withResolvers<void>();
    const chunk = new TextEncoder().encode("1,".repeat(32_768));
    let chunks = 0;
    const results = new ReadableStream<Uint8Array>(
      {
        pull: (controller) => {
          chunks++;
          controller.enqueue(chunk);
        },
        cancel: () => cancelled.resolve(),
      },
      { highWaterMark: 0 },
    );
    setup.database.answer = { results, raftIndex: 0 };
    const connection = await Deno.connect(setup.server);
    await connection.write(new TextEncoder().encode(head("GET /db/query?q=x HTTP/1.1")));
    const buffer = new Uint8Array(1024);
    await connection.read(buffer);
    match(new TextDecoder().decode(buffer), /^HTTP\/1\.1 200 OK\r\n/);
    // Backpressure: the server reads only as much as fits in the buffers along the way.
    let before = -1;
    while (before !== chunks) {
      before = chunks;
      await new Promise((resolve) => setTimeout(resolve, 100));
    }
    ok(chunks < 400, `${chunks} pieces were taken`);
    connection.close();
    await cancelled.promise;
  });
}

Deno.test("node: a client that pipelines thousands of requests is disconnected", async () => {
  await using setup = await setUp("node");
  const answer = Promise.withResolvers<{ results: string; raftIndex: number }>();
  setup.database.answer = () => answer.promise;
  await rejects(
    exchange(setup, head("GET /db/query?q=x HTTP/1.1").repeat(10_000)),
    Deno.errors.ConnectionReset,
  );
  answer.resolve({ results: "[]", raftIndex: 0 });
  strictEqual(setup.database.calls.filter(({ name }) => name === "query").length, 1);
});

Deno.test("deno: a response to HEAD has no body over HTTP/2 either", async () => {
  await using setup = await setUp("deno");
  const client = connect(`http://127.0.0.1:${setup.server.port}`);
  const request = client.request({ ":method": "HEAD", ":path": "/console/" });
  const closed = once(request.resume(), "close");
  const [headers] = await once(request, "response");
  await closed;
  client.destroy();
  deepStrictEqual([headers[":status"], request.rstCode], [200, 0]);
  ok(Number(headers["content-length"]) > 0);
});

Deno.test("deno: SQL that the client aborts midway is not run, although over HTTP/2 it looks complete", async () => {
  await using setup = await setUp("deno");
  const client = connect(`http://127.0.0.1:${setup.server.port}`);
  const post = (path: string, headers: OutgoingHttpHeaders): ClientHttp2Stream =>
    client.request({ ":method": "POST", ":path": path, "content-type": "text/plain", ...headers });
  const [half, rest] = ["DELETE FROM t", " WHERE id = 1"];
  const length = { "content-length": half.length + rest.length };
  for (const path of ["/db/execute", "/db/load"]) {
    for (const headers of [length, {}]) {
      const request = post(path, headers);
      const closed = once(request.resume(), "close");
      request.write(half);
      await new Promise((resolve) => setTimeout(resolve, 50));
      request.close(constants.NGHTTP2_CANCEL);
      await closed;
    }
    const whole = post(path, length);
    whole.end(half + rest);
    const [answer] = await once(whole, "response");
    strictEqual(answer[":status"], 200);
  }
  client.destroy();
  const sent = setup.database.calls.map(({ argument }) => (argument as { body: TextBody }).body);
  deepStrictEqual(sent.map(({ text }) => decodeBody(text)), [half + rest, half + rest]);
});

// Over plain HTTP, Java's HttpClient asks for HTTP/2 in every request of a connection.
Deno.test("requests with an Upgrade header are served, with their body and on one connection", async () => {
  const upgrade = [
    "Connection: Upgrade, HTTP2-Settings",
    "HTTP2-Settings: AAEAAEAAAAIAAAAAAAMAAAAAAAQBAAAAAAUAAEAAAAYABgAA",
    "Upgrade: h2c",
  ];
  const post = [head("POST /db/query HTTP/1.1", ...upgrade, "Content-Length: 5"), '["x"]'];
  const get = [head("GET /db/query?q=x HTTP/1.1", ...upgrade, "Content-Length: 0")];
  for (const kind of ["deno", "node"] as const) {
    await using setup = await setUp(kind);
    const { hostname, port } = setup.server;
    for (const requests of [[post, post], [get, post]]) {
      using connection = await Deno.connect({ hostname, port });
      const reader = connection.readable.getReader();
      for (const parts of requests) {
        for (const part of parts) await connection.write(new TextEncoder().encode(part));
        let response = "";
        while (!/\r\n\r\n.*\}(\r\n0\r\n\r\n)?$/s.test(response)) {
          const { value } = await reader.read();
          ok(value !== undefined, `${kind}: the connection was closed after ${response}`);
          response += new TextDecoder().decode(value);
        }
        match(response, /HTTP\/1.1 200 /, kind);
      }
    }
    strictEqual(setup.database.calls.length, 4);
  }
});

/** A server with TLS, and a function that sends it a request and returns the client's socket. */
function setUpTls(handle: ServedApi["handle"]) {
  const done = (): Promise<void> => Promise.resolve();
  const options = serverOptions({ handle, onShutdown: done });
  const certificate = makeTestCertificate({ commonName: "x" });
  const server = startHttpServer({ ...options, certificate });
  const send = async (request: string) => {
    const tcp = connectTcp(server.port, server.hostname);
    const tls = connectTls({ socket: tcp, rejectUnauthorized: false }).on("error", () => {});
    await once(tls, "secureConnect");
    await new Promise((resolve) => tls.write(request, resolve));
    return { tcp, tls };
  };
  return { send, connections: options.connections, [Symbol.asyncDispose]: () => server.shutdown() };
}

async function untilClosed({ settings }: ConnectionCount): Promise<void> {
  while (settings.count[0] !== 0) await new DenoClock().sleep(1);
}

Deno.test("deno: a connection that the client resets leaves no resource of Deno's behind", async () => {
  const { core } = Reflect.get(Deno, Reflect.get(Deno, "internal"));
  const count = (): number => Object.values(core.resources()).filter((is) => is === "http").length;
  await using setup = setUpTls(() => Promise.resolve(new Response("x")));
  const before = count();
  const { tcp, tls } = await setup.send(head("GET / HTTP/1.1"));
  await once(tls, "data");
  tcp.resetAndDestroy();
  await untilClosed(setup.connections);
  ok(count() <= before);
});

const WEB_SOCKET = [
  "Upgrade: websocket",
  "Connection: Upgrade",
  "Sec-WebSocket-Version: 13",
  "Sec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==",
];

Deno.test("deno: the handshake of a client that has left is refused, since Deno would keep its descriptor", async () => {
  let arrived = Promise.withResolvers<Client>();
  const reply = Promise.withResolvers<Response>();
  await using setup = setUpTls((_, client) => {
    arrived.resolve(client);
    return reply.promise;
  });
  const listener = { onMessage: () => {}, onClose: () => {} };
  const upgrade = { protocol: undefined, messageBytesMax: 1, onOpen: () => listener };
  try {
    // Only on Linux is a reset known before Deno reports it.
    for (const isReset of Deno.build.os === "linux" ? [false, true] : [false]) {
      arrived = Promise.withResolvers();
      const { tcp, tls } = await setup.send(head("GET / HTTP/1.1", ...WEB_SOCKET));
      const client = await arrived.promise;
      if (isReset) tcp.resetAndDestroy();
      else {
        tls.destroy();
        await untilClosed(setup.connections);
      }
      throws(() => client.upgrade?.(upgrade), { code: "canceled" });
    }
  } finally {
    reply.resolve(new Response());
  }
});
