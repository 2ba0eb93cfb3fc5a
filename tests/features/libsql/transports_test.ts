/**
 * libSQL's transports and encodings besides JSON pipelines: WebSocket on both HTTP servers,
 * Protobuf, /v1, and the other routes of libSQL's server.
 */
import { deepStrictEqual, match, ok, rejects, strictEqual } from "node:assert/strict";
import { once } from "node:events";
import { BatchCond, type Client, openHttp, openWs, WsClient } from "@libsql/hrana-client";
// @ts-types="@types/ws"
import { type ClientOptions, WebSocket } from "ws";
import {
  SOCKET_REQUESTS_MAX,
  SOCKET_STREAMS_MAX,
  SOCKET_TEXTS_CHARACTERS_MAX,
  SOCKET_TEXTS_MAX,
} from "../../../src/api/http/limits.ts";
import { makeTestCertificate } from "../../../src/base/os/testing/test_certificate.ts";
import { eventually, STEADY_LEADER, TestCluster } from "../../support/cluster.ts";
import { sleep, startNode, type TestNode } from "../../support/process.ts";

const SERVERS = [["Deno.serve", []], ["node:http", ["--http-take-upgrades"]]] as const;

/** With these, a lock that is left behind makes the next write fail instead of only delaying it. */
const LONG_LOCKS = ["--transaction-idle-timeout=5m", "--max-write-time=5m"];

const ENDLESS = "WITH RECURSIVE c(n) AS (VALUES(1) UNION ALL SELECT n FROM c) SELECT max(n) FROM c";
const USE_CURSOR = true;

function connect(node: TestNode, protocols: string[], options: ClientOptions = {}): WebSocket {
  return new WebSocket(`ws${options.ca ? "s" : ""}://${node.httpAddress}`, protocols, options);
}

function clientOn(socket: WebSocket, token?: string): WsClient {
  return new WsClient(socket as ConstructorParameters<typeof WsClient>[0], token);
}

/** A socket after `hello`, for messages that no client would send. */
class RawSocket {
  readonly socket: WebSocket;
  /** The close code and the reason. */
  readonly closed: Promise<string>;
  readonly #waiting = new Map<number, (outcome: string) => void>();

  constructor(socket: WebSocket) {
    this.socket = socket;
    this.closed = once(socket, "close").then((values) => values.join(" "));
    socket.on("message", (data) => {
      const { request_id: id, error } = JSON.parse(String(data));
      this.#waiting.get(id)?.(error?.code ?? "ok");
    });
  }

  static async open(node: TestNode): Promise<RawSocket> {
    const raw = new RawSocket(connect(node, ["hrana3"]));
    await once(raw.socket, "open");
    raw.socket.send('{"type":"hello"}');
    strictEqual(await raw.request({ type: "open_stream", stream_id: 0 }), "ok");
    return raw;
  }

  /** @returns "ok", the error's code, or "closed". */
  request(request: object): Promise<string> {
    const id = this.#waiting.size;
    const { promise, resolve } = Promise.withResolvers<string>();
    this.#waiting.set(id, resolve);
    this.socket.send(JSON.stringify({ type: "request", request_id: id, request }));
    return Promise.race([promise, this.closed.then(() => "closed")]);
  }

  execute(sql: string): Promise<string> {
    return this.request({ type: "execute", stream_id: 0, stmt: { sql } });
  }

  /** Takes the write lock, with a row that must never be committed. */
  async lock(): Promise<this> {
    strictEqual(await this.execute("BEGIN IMMEDIATE"), "ok");
    strictEqual(await this.execute("INSERT INTO t VALUES('uncommitted')"), "ok");
    return this;
  }
}

async function post(node: TestNode, path: string, body: unknown): Promise<[number, string]> {
  const response = await fetch(node.url + path, { method: "POST", body: JSON.stringify(body) });
  return [response.status, await response.text()];
}

/** Writes, which needs the lock, and checks that no transaction has left a row. */
async function assertUnlocked(node: TestNode): Promise<void> {
  const sql = "DELETE FROM t RETURNING a";
  match((await post(node, "/v1/execute", { stmt: { sql } }))[1], /"rows":\[\]/);
}

async function createTable(node: TestNode): Promise<void> {
  strictEqual((await post(node, "/v1/execute", { stmt: { sql: "CREATE TABLE t(a)" } }))[0], 200);
}

/** Around the lengths of a varint, and the size from which a row is streamed in pieces. */
async function exerciseSizes(stream: ReturnType<Client["openStream"]>): Promise<void> {
  const integers = [0n, 6n, 13n, 30n, 31n, 32n, 53n, 62n]
    .flatMap((bits) => [2n ** bits, 2n ** bits - 1n, -(2n ** bits), -(2n ** bits) - 1n]);
  const sized = [0, 125, 126, 127, 128, 16_380, 16_384, 87_000, 88_000]
    .flatMap((size) => ["\n".repeat(size), new Uint8Array(size).fill(200).buffer]);
  for (const value of [...integers, ...sized, -0.5, 1e300]) {
    const { rows: [row] } = await stream.query(["SELECT ?, NULL, CAST(x'61ff' AS TEXT)", [value]]);
    deepStrictEqual(
      [row?.[0], row?.[1], row?.[2]],
      [value, null, Uint8Array.of(0x61, 0xff).buffer],
    );
  }
  const { rows } = await stream.query("UPDATE v SET b = 'é' WHERE rowid = 2 RETURNING a, b");
  deepStrictEqual([rows[0]?.a, rows[0]?.b], [-(2n ** 63n), "é"]);
}

/** Uses every kind of request, and closes the client. */
async function exercise(client: Client): Promise<void> {
  strictEqual(await client.getVersion(), 3);
  client.intMode = "bigint";
  const stream = client.openStream();
  await stream.sequence("DROP TABLE IF EXISTS v; CREATE TABLE v(a UNIQUE, b TEXT)");
  const blob = Uint8Array.of(0, 255).buffer;
  const values = [null, -(2n ** 63n), 2n ** 63n - 1n, 1.5, "", 'a\ufeff"é😀', blob];
  await stream.run("BEGIN");
  const insert = (client instanceof WsClient ? client : stream as unknown as WsClient)
    .storeSql("INSERT INTO v(a) VALUES(:a)");
  const inserted = await Promise.all(values.map((a) => stream.run([insert, { a }])));
  insert.close();
  deepStrictEqual([inserted[6]?.affectedRowCount, inserted[6]?.lastInsertRowid], [1, 7n]);
  ok(!await stream.getAutocommit());
  await stream.run("COMMIT");
  ok(await stream.getAutocommit());
  const { rows, columnDecltypes } = await stream.query("SELECT a, b, -1.5 FROM v ORDER BY rowid");
  deepStrictEqual(rows.map((row) => row[0]), values);
  deepStrictEqual([rows[0]?.[2], columnDecltypes], [-1.5, [undefined, "TEXT", undefined]]);
  await exerciseSizes(stream);
  await rejects(stream.run("INSERT INTO v(a) VALUES(1.5)"), { code: "SQLITE_CONSTRAINT" });
  deepStrictEqual(await stream.describe("SELECT b FROM v WHERE a IN (:x, ?)"), {
    paramNames: [":x", undefined],
    columns: [{ name: "b", decltype: "TEXT" }],
    isExplain: false,
    isReadonly: true,
  });
  for (const batch of [stream.batch(), stream.batch(USE_CURSOR)]) {
    const [first, second] = [batch.step(), batch.step()];
    const many = first.query(
      "WITH RECURSIVE c(n) AS (VALUES(1) UNION ALL SELECT n+1 FROM c LIMIT 2500) SELECT n FROM c",
    );
    const failed = rejects(second.run("SELEC"), { code: "SQL_PARSE_ERROR" });
    const skipped = batch.step().condition(BatchCond.ok(second)).queryValue("SELECT 1");
    const either = BatchCond.or(batch, [
      BatchCond.not(BatchCond.ok(first)),
      BatchCond.error(second),
    ]);
    const both = BatchCond.and(batch, [either, BatchCond.isAutocommit(batch)]);
    const last = batch.step().condition(both).queryValue("SELECT 2");
    await Promise.all([batch.execute(), failed]);
    const numbers = (await many)?.rows.map(({ n }) => Number(n));
    deepStrictEqual(numbers, Array.from({ length: 2500 }, (_, at) => at + 1));
    deepStrictEqual([await skipped, (await last)?.value], [undefined, 2n]);
  }
  client.close();
}

function protobufOverHttp(node: TestNode): Client {
  return openHttp(
    node.url,
    undefined,
    (request: Request) => {
      match(request.url, /v3-protobuf/);
      return fetch(request);
    },
    undefined,
    3,
  );
}

for (const [name, flags] of SERVERS) {
  Deno.test(`libSQL transports on ${name}`, async (test) => {
    const all = [...flags, ...LONG_LOCKS, "--http-max-body=2000000"];
    await using node = await startNode({ flags: all });
    await createTable(node);

    await test.step("every request works in every encoding", async () => {
      await exercise(clientOn(connect(node, ["hrana3"])));
      await exercise(clientOn(connect(node, ["hrana3-protobuf"])));
      await exercise(protobufOverHttp(node));
      const binary = protobufOverHttp(node);
      await binary.getVersion();
      strictEqual((await binary.openStream().queryValue("SELECT -9e999")).value, -Infinity);
      binary.close();
      for (
        const [protocols, version] of [[["x", "hrana2"], 2], [["hrana1"], 1], [[], 1]] as const
      ) {
        const client = clientOn(connect(node, [...protocols]));
        strictEqual((await client.openStream().queryValue("SELECT 7")).value, 7);
        strictEqual(await client.getVersion(), version);
        client.close();
      }
    });

    await test.step("handshakes are checked, and a plain GET is redirected", async () => {
      await rejects(once(connect(node, ["chat"]), "open"), /400/);
      await rejects(once(connect(node, [], { origin: "http://other.example" }), "open"), /403/);
      const own = connect(node, [], { origin: node.url });
      await once(own, "open");
      own.close();
      const response = await fetch(node.url, { redirect: "manual" });
      await response.body?.cancel();
      strictEqual(response.headers.get("location"), "console/");
    });

    await test.step("a malformed message closes the socket and frees its lock", async () => {
      const request = (request: object): string =>
        JSON.stringify({ type: "request", request_id: 9, request });
      for (
        const [message, expected] of [
          ["{", /^1002 The message is not valid JSON/],
          [Uint8Array.of(1), /^1002 JSON needs text/],
          ["null", /^1002 A message must be/],
          [request({ type: "é".repeat(99) }), /^1002 Unknown type of request/],
          [request({ type: "open_stream", stream_id: 0 }), /^1002 Stream id 0 is already in use/],
          [request({ type: "sequence", stream_id: 0, sql_id: 4 }), /^1002 There is no SQL text/],
          [" ".repeat(2_000_001), /^1009/],
        ] as const
      ) {
        const raw = await (await RawSocket.open(node)).lock();
        raw.socket.send(message);
        match(await raw.closed, expected);
        await assertUnlocked(node);
        // A message that the server never reads may reset the connection, and the close code is lost.
        const eager = await (await RawSocket.open(node)).lock();
        eager.socket.send(message);
        strictEqual(await eager.execute("COMMIT"), "closed");
        await assertUnlocked(node);
      }
      for (
        const [protocol, message, expected] of [
          ["hrana3", request({ type: "open_stream", stream_id: 0 }), /must be a hello$/],
          ["hrana3-protobuf", Uint8Array.of(0x12, 9, 8), /not valid Protobuf/],
          ["hrana3-protobuf", "{}", /needs binary/],
        ] as const
      ) {
        const raw = new RawSocket(connect(node, [protocol]));
        await once(raw.socket, "open");
        raw.socket.send(message);
        match(await raw.closed, expected);
      }
    });

    await test.step("a socket has limits on streams, SQL texts and requests", async () => {
      const raw = await RawSocket.open(node);
      const repeat = (count: number, each: (id: number) => Promise<string>): Promise<string[]> =>
        Promise.all(Array.from({ length: count }, (_, at) => each(at + 1)));
      const open = (id: number): Promise<string> =>
        raw.request({ type: "open_stream", stream_id: id });
      deepStrictEqual((await repeat(SOCKET_STREAMS_MAX, open)).slice(-2), [
        "ok",
        "TOO_MANY_STREAMS",
      ]);
      const unopened = { type: "get_autocommit", stream_id: SOCKET_STREAMS_MAX };
      strictEqual(await raw.request(unopened), "STREAM_NOT_OPEN");
      strictEqual(await raw.request({ type: "close_stream", stream_id: 1 }), "ok");
      strictEqual(await open(SOCKET_STREAMS_MAX), "ok");
      const store = (id: number, sql = ""): Promise<string> =>
        raw.request({ type: "store_sql", sql_id: id, sql });
      const large = " ".repeat(SOCKET_TEXTS_CHARACTERS_MAX / 4);
      deepStrictEqual((await repeat(5, (id) => store(-id, large))).slice(3), [
        "ok",
        "SQL_STORE_TOO_LARGE",
      ]);
      deepStrictEqual((await repeat(SOCKET_TEXTS_MAX - 3, store)).slice(-2), [
        "ok",
        "SQL_STORE_TOO_MANY",
      ]);

      const holder = await (await RawSocket.open(node)).lock();
      const blocked = raw.execute("DELETE FROM t");
      const insert = () => raw.execute("INSERT INTO t VALUES(1)");
      // Only a request that has reached its stream gets a response. A flood may be refused before any has.
      const first = insert();
      await raw.request({ type: "get_autocommit", stream_id: 2 });
      const queued = repeat(SOCKET_REQUESTS_MAX, insert);
      await eventually(async () => {
        return /"overloaded":1\b/.test(await (await fetch(`${node.url}/debug/vars`)).text());
      }, "the refusal");
      holder.socket.terminate();
      strictEqual(await blocked, "ok");
      deepStrictEqual(new Set([await first, ...await queued]), new Set(["OVERLOADED", "closed"]));
      match(await raw.closed, /^1008 Too many requests/);
      await assertUnlocked(node);
    });

    await test.step("a client that does not read is disconnected", async () => {
      const raw = await (await RawSocket.open(node)).lock();
      raw.socket.pause();
      const sql = "SELECT printf('%.*c', 8000000, 'x')";
      const results = Promise.all(Array.from({ length: 24 }, () => raw.execute(sql)));
      await assertUnlocked(node);
      raw.socket.resume();
      strictEqual((await results).at(-1), "closed");
      match(await raw.closed, /^1008 .* unread/);
    });

    await test.step("an open socket does not delay shutdown", async () => {
      const raw = await (await RawSocket.open(node)).lock();
      const waiting = await RawSocket.open(node);
      const write = waiting.execute("DELETE FROM t");
      await waiting.request({ type: "close_sql", sql_id: 0 });
      await node.stop("SIGTERM");
      strictEqual(await write, "ok");
      strictEqual(await raw.closed, "1001 This node is stopping");
    });
  });
}

Deno.test("A follower serves WebSockets and Protobuf, and leaves no lock on the leader", async () => {
  await using cluster = await TestCluster.start(2, { flags: [...STEADY_LEADER, ...LONG_LOCKS] });
  const leader = await cluster.leader();
  const node = cluster.others(leader)[0]?.node;
  ok(node !== undefined);
  await createTable(node);
  await exercise(openWs(`ws://${node.httpAddress}`, undefined, 3));
  await exercise(protobufOverHttp(node));

  // No client sends these floats: BEGIN, then SELECT ?,? with -Infinity and a text that begins
  // with a byte order mark, then close.
  const field = (number: number, ...parts: ArrayLike<number>[]): number[] => {
    const bytes = parts.flatMap((part) => Array.from(part));
    return [number * 8 + 2, bytes.length, ...bytes];
  };
  const text = (number: number, value: string): number[] =>
    field(number, new TextEncoder().encode(value));
  const execute = (...stmt: number[][]): number[] => field(2, field(2, field(1, ...stmt)));
  const values = [[0x19, ...new Uint8Array(Float64Array.of(-Infinity).buffer)], text(4, "\ufeffa")];
  const body = Uint8Array.from([
    ...execute(text(1, "BEGIN")),
    ...execute(text(1, "INSERT INTO t VALUES(?), (?)"), ...values.map((each) => field(3, each))),
    ...execute(text(1, "COMMIT")),
  ]);
  await (await fetch(`${node.url}/v3-protobuf/pipeline`, { method: "POST", body })).bytes();
  const sql = "DELETE FROM t RETURNING iif(typeof(a) = 'real', quote(a), hex(a))";
  const { result } = JSON.parse((await post(node, "/v1/execute", { stmt: { sql } }))[1]);
  deepStrictEqual([result.rows[0][0].value, result.rows[1][0].value], ["-9.0e+999", "EFBBBF61"]);

  (await (await RawSocket.open(node)).lock()).socket.terminate();
  await assertUnlocked(leader.node);

  const busy = await (await RawSocket.open(node)).lock();
  await busy.request({ type: "open_stream", stream_id: 1 });
  const endless = busy.request({ type: "execute", stream_id: 1, stmt: { sql: ENDLESS } });
  strictEqual(await busy.execute("SELECT 1"), "ok");
  busy.socket.close();
  strictEqual(await endless, "closed");
  await assertUnlocked(leader.node);

  await (await RawSocket.open(node)).lock();
  await cluster.add("n3");
  await node.stop("SIGTERM");
  await assertUnlocked(leader.node);
});

Deno.test("After its transaction has expired, a WebSocket stream runs nothing more", async () => {
  await using node = await startNode({ flags: ["--transaction-idle-timeout=1s"] });
  await createTable(node);
  const raw = await RawSocket.open(node);
  await sleep(1100);
  await raw.lock();
  await assertUnlocked(node);
  strictEqual(await raw.execute("INSERT INTO t VALUES(1)"), "STREAM_EXPIRED");
  strictEqual(await raw.execute("INSERT INTO t VALUES(2)"), "STREAM_EXPIRED");
  strictEqual(await raw.request({ type: "close_stream", stream_id: 0 }), "ok");
  raw.socket.close();
  await raw.closed;
  await assertUnlocked(node);
});

for (const [name, flags] of SERVERS) {
  Deno.test(`A WebSocket over TLS on ${name} has the permissions of its token`, async () => {
    const folder = await Deno.makeTempDir({ prefix: "dust-wss-" });
    await using _ = { [Symbol.asyncDispose]: () => Deno.remove(folder, { recursive: true }) };
    const authority = makeTestCertificate({ commonName: "authority", isAuthority: true });
    const own = makeTestCertificate({ commonName: "dust", authority, addresses: ["127.0.0.1"] });
    const users = Object.entries({ writer: ["all"], reader: ["query"], other: ["status"] })
      .map(([username, perms]) => ({ username, password: "secret", perms }));
    const files = {
      "http-cert": own.certificate,
      "http-key": own.key,
      auth: JSON.stringify(users),
    };
    for (const [flag, text] of Object.entries(files)) {
      await Deno.writeTextFile(`${folder}/${flag}`, text);
    }
    const fileFlags = Object.keys(files).map((flag) => `--${flag}=${folder}/${flag}`);
    fileFlags.push("--raft-log-level=INFO");
    await using node = await startNode({ flags: [...flags, ...fileFlags], isNotAwaited: true });
    const ca = authority.certificate;
    using http = Deno.createHttpClient({ caCerts: [ca] });
    const statusOf = async (path: string, user: string, method = "GET"): Promise<number> => {
      const headers = { authorization: `Bearer ${btoa(`${user}:secret`)}` };
      const url = `https://${node.httpAddress}${path}`;
      const signal = AbortSignal.timeout(30_000);
      const response = await fetch(url, { method, headers, client: http, signal });
      await response.bytes();
      return response.status;
    };
    await eventually(async () => await statusOf("/readyz", "writer") === 200, "the node");
    const run = async (credentials: string | undefined, sql: string): Promise<void> => {
      const client = clientOn(
        connect(node, ["hrana3-protobuf"], { ca }),
        credentials && btoa(credentials),
      );
      await client.openStream().run(sql).finally(() => client.close());
    };
    await run("writer:secret", "CREATE TABLE t(a)");
    await run("reader:secret", "SELECT * FROM t");
    await rejects(run("reader:secret", "INSERT INTO t VALUES(1)"), { code: "SQLITE_AUTH" });
    for (const credentials of [undefined, "writer:wrong", "other:secret"]) {
      await rejects(run(credentials, "DROP TABLE t"), { code: "UNAUTHORIZED" });
    }
    await run("reader:secret", "SELECT * FROM t");
    deepStrictEqual(
      [await statusOf("/dump", "reader"), await statusOf("/dump", "writer")],
      [401, 200],
    );
    for (
      const path of ["/v1/execute", "/v1/batch", "/v3-protobuf/pipeline", "/v3-protobuf/cursor"]
    ) {
      strictEqual(await statusOf(path, "other", "POST"), 401);
    }
    strictEqual(await statusOf("/health", "nobody"), 200);

    const client = clientOn(connect(node, ["hrana3"], { ca }), btoa("reader:secret"));
    const open = client.openStream();
    await open.run("BEGIN");
    const next = makeTestCertificate({ commonName: "next", authority, addresses: ["127.0.0.1"] });
    await Deno.writeTextFile(`${folder}/http-key`, next.key);
    await Deno.writeTextFile(`${folder}/http-cert`, next.certificate);
    const isReloaded = () => node.log().includes("Reloaded the certificates");
    await eventually(() => Promise.resolve(isReloaded()), "the reload");
    await run("reader:secret", "SELECT * FROM t");
    await open.run("COMMIT");
    client.close();
  });
}

Deno.test("The other routes of libSQL's server are served, or refused with a reason", async () => {
  await using node = await startNode();
  const get = async (path: string): Promise<string> => {
    const response = await fetch(node.url + path);
    return `${response.status} ${await response.text()}`;
  };
  await createTable(node);
  const steps = ["INSERT INTO t VALUES(1)", "BEGIN", "INSERT INTO t VALUES(2)", "SELEC", "ROLLBACK"]
    .map((sql) => ({ stmt: { sql } }));
  // Without its end, the transaction fails the whole batch. The dump below has no row of it.
  strictEqual((await post(node, "/v1/batch", { batch: { steps: steps.slice(0, -1) } }))[0], 400);
  const { result } = JSON.parse((await post(node, "/v1/batch", { batch: { steps } }))[1]);
  strictEqual(result.step_results[0].affected_row_count, 1);
  strictEqual(result.step_errors[3].code, "SQL_PARSE_ERROR");
  for (const [stmt, code] of [[{ sql: "SELEC" }, "SQL_PARSE_ERROR"], [{}, "HRANA_PROTO_ERROR"]]) {
    const [status, text] = await post(node, "/v1/execute", { stmt });
    deepStrictEqual([status, JSON.parse(text).code], [400, code]);
  }
  match(await get("/dump"), /^200 PRAGMA.*t\(a\);\nINSERT INTO "t" VALUES\(1\);\nCOMMIT;\n$/s);
  match((await post(node, "/v3-protobuf/pipeline", {})).join(), /^400,.*not valid Protobuf/);
  match(await get("/v1"), /^200 Hrana/);
  strictEqual(await get("/health"), "200 ");
  match(await get("/version"), /^200 dust v?\d/);
  for (const path of ["/info", "/export/1", "/sync/1/1/129"]) {
    match(await get(path), /^501 Dust does not support embedded replicas/);
  }
  const { headers, body } = await fetch(`${node.url}/wal_log.ReplicationLog/Hello`, {
    method: "POST",
    headers: { "content-type": "application/grpc-web", "x-namespace-bin": btoa("127") },
  });
  await body?.cancel();
  strictEqual(headers.get("grpc-status"), "12");
  match(headers.get("grpc-message") ?? "", /embedded replicas/);
});

Deno.test("Protobuf: the limit of a response is that of JSON", async () => {
  await using node = await startNode();
  const client = openHttp(node.url, undefined, undefined, undefined, 3);
  const read = (count: number) =>
    client.openStream().query(
      `WITH RECURSIVE c(n) AS (VALUES(1) UNION ALL SELECT n+1 FROM c LIMIT ${count})
       SELECT printf('%.10000c', 'x') FROM c`,
    );
  strictEqual(await client.getVersion(), 3);
  strictEqual((await read(1670)).rows.length, 1670);
  await rejects(read(1680), /The response exceeds 16777216 bytes/);
  client.close();
});
