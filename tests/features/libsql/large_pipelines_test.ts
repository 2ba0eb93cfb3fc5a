/** A large request or response is converted in pieces, which no client may notice. */
import { createClient } from "@libsql/client/ws";
import { deepStrictEqual, match, rejects, strictEqual } from "node:assert/strict";
import { PIECE_CHARACTERS } from "../../../src/base/os/deno_large_json.ts";
import { eventually, type Member, STEADY_LEADER, TestCluster } from "../../support/cluster.ts";
import { LARGE_REQUESTS, sendLarge, TRANSPORTS } from "../api/large_requests.ts";
import { connect, pipeline, summaryOf, timedKey, valueOf } from "./libsql_clients.ts";

const execute = (sql: string) => ({ type: "execute", stmt: { sql } });

/** Pipelines of one stream, and what the response to each must contain. */
const STREAM: readonly [readonly object[], RegExp][] = [
  [[{ type: "sequence", sql: "DROP TABLE IF EXISTS t; CREATE TABLE t(a UNIQUE)" }], /"ok"/],
  [[execute("INSERT INTO t VALUES('é'), (1.0) RETURNING a")], /"é".*"float"/],
  [[execute("SELECT last_insert_rowid()")], /"value":"2"/],
  [[execute("INSERT INTO t VALUES(1)"), execute("SELECT 7")], /UNIQUE constraint.*"value":"7"/],
  [
    [execute("WITH a AS (SELECT 1) SELECT value FROM generate_series(1, 50000)")],
    /"value":"50000"/,
  ],
  [[execute("SELECT zeroblob(1000000) FROM generate_series(1, 20)")], /TOO_LARGE/],
  [[execute('SELECT "word"')], /no such column/],
  [[execute("INSERT INTO t VALUES(3)"), execute("BEGIN"), execute("DELETE FROM t")], /count":3/],
  [[execute("ROLLBACK"), execute("SELECT count(*) FROM t")], /"value":"3"/],
  [[{ type: "unknown" }], /^400 .*HRANA_PROTO_ERROR/],
];

async function responsesOf(url: string, sizeBytes: number): Promise<string[]> {
  const responses = [];
  let baton = null;
  for (const [requests, expected] of STREAM) {
    const body: Uint8Array<ArrayBuffer> = new Uint8Array(sizeBytes).fill(0x20);
    new TextEncoder().encodeInto(JSON.stringify({ baton, requests }), body);
    const response = await fetch(`${url}/v2/pipeline`, { method: "POST", body });
    const text = await response.text();
    match(`${response.status} ${text}`, expected);
    ({ baton } = JSON.parse(text));
    responses.push(
      response.headers.get("content-type") + text.replace(baton, "").replace(/_ms":[\d.]+/g, ""),
    );
  }
  return responses;
}

Deno.test("A large pipeline gets the response of a small one, at a leader and a follower", async () => {
  await using cluster = await TestCluster.start(2, {
    flags: [...STEADY_LEADER, "--slow-query-time=1ms"],
  });
  for (const { node, node: { url } } of cluster.members) {
    deepStrictEqual(
      await responsesOf(url, 8 * PIECE_CHARACTERS),
      await responsesOf(url, PIECE_CHARACTERS),
    );
    const client = connect(node);
    const inserts = Array.from(
      { length: 12_000 },
      (_, at) => ({ sql: "INSERT INTO t VALUES(?)", args: [`name ${at}`] }),
    );
    strictEqual((await client.batch(inserts, "write")).at(-1)?.lastInsertRowid, 12_003n);
    strictEqual(await valueOf(client, "SELECT a FROM t WHERE rowid = 12003"), "name 11999");
    await eventually(
      () => Promise.resolve(/Slow SQL.*INSERT INTO t VALUES ?\(\?\)/.test(node.log())),
      "the log",
    );
    await client.executeMultiple("DROP TABLE t; CREATE TABLE t(a)");
    for (const transport in TRANSPORTS) {
      for (const request in LARGE_REQUESTS) {
        await sendLarge({ url, transport, request, count: 2_001 });
      }
    }
  }
});

Deno.test("Large results keep their rows and their places among the others of a pipeline", async () => {
  await using cluster = await TestCluster.start(2, {
    flags: [...STEADY_LEADER, "--http-threads=2"],
  });
  const count = 5_000;
  const select = (mark: string, third = "NULL") =>
    `SELECT value, '${mark}数😀' || char(0, 10) || value, ${third} FROM generate_series(1, ${count})`;
  const rowsOf = (mark: string) =>
    Array.from({ length: count }, (_, at) => [
      { type: "integer", value: `${at + 1}` },
      { type: "text", value: `${mark}数😀\0\n${at + 1}` },
      { type: "null" },
    ]);
  const requests = [
    execute(select("a")),
    execute(select("b", `iif(value < ${count}, 0, json('x'))`)),
    { type: "execute", stmt: { sql: select("c"), want_rows: false } },
    { type: "batch", batch: { steps: [select("d"), "SELECT 1", select("e")].map(execute) } },
  ];
  for (const { node: { url } } of cluster.members) {
    const send = async (requests: readonly object[]) => {
      const body = JSON.stringify({ requests: [...requests, { type: "close" }] });
      const { results } = await (await fetch(`${url}/v3/pipeline`, { method: "POST", body }))
        .json();
      return results.map((each: { error?: object; response?: { result: object } }) =>
        each.error ?? each.response?.result
      );
    };
    for (const begin of ["SELECT 1", "BEGIN", "BEGIN IMMEDIATE", "BEGIN CONCURRENT"]) {
      const [, first, failed, unwanted, batch] = await send([execute(begin), ...requests]);
      deepStrictEqual([first.rows, first.rows_read], [rowsOf("a"), count]);
      match(failed.message, /malformed JSON/);
      deepStrictEqual([unwanted.rows, unwanted.rows_read], [[], count]);
      deepStrictEqual(batch.step_results.map(({ rows }: { rows: object }) => rows), [
        rowsOf("d"),
        [[{ type: "integer", value: "1" }]],
        rowsOf("e"),
      ]);
    }
    // The limit of a response counts characters.
    const [long] = await send([execute("SELECT printf('%.*c', 6000000, '数')")]);
    strictEqual(long.rows[0][0].value, "数".repeat(6_000_000));
  }
});

Deno.test("A write whose results are large is reported as it has ended", async (test) => {
  await using cluster = await TestCluster.start(2, { flags: STEADY_LEADER });
  const [{ node }] = cluster.others(await cluster.leader()) as [Member];
  const client = connect(node);
  await client.executeMultiple("CREATE TABLE t(n UNIQUE); INSERT INTO t VALUES(0)");
  const add = "UPDATE t SET n = n + 1";
  const blobs = (count: number) => `SELECT zeroblob(1000000) FROM generate_series(1, ${count})`;
  const takeCount = async () =>
    (await client.batch(["SELECT n FROM t", "UPDATE t SET n = 0"], "write"))[0]?.rows[0]?.[0];

  await test.step("past the limit of a response, it has its rows or its own error", async () => {
    const socket = createClient({ url: node.url.replace("http", "ws") });
    for (const each of [client, socket]) {
      strictEqual((await each.batch([add, blobs(14), add], "write"))[1]?.rows.length, 14);
      await rejects(each.batch([add, blobs(14), "INSERT INTO t SELECT n FROM t"], "write"), {
        code: "SQLITE_CONSTRAINT",
      });
      strictEqual(await takeCount(), 2);
    }
    socket.close();
  });

  await test.step("a write after it does not run", async () => {
    const reply = await pipeline(node, [`${add} RETURNING n, zeroblob(14000000)`, add]);
    deepStrictEqual([summaryOf(reply), await takeCount()], [["1", "TOO_LARGE"], 1]);
  });

  /** @returns the error codes of a batch whose steps are those of `client.batch`. */
  async function codesOf(query: string, key?: string) {
    const steps = ["BEGIN", add, query, "COMMIT", "ROLLBACK"].map((sql, at) => {
      const after = { type: "ok", step: at - 1 };
      const condition = at === 0 ? null : at < 4 ? after : { type: "not", cond: after };
      return { stmt: { sql }, condition };
    });
    const { results } = await pipeline(node, [{ type: "batch", batch: { steps } }], { key });
    const { step_errors: errors } = Object(results?.[0]?.response?.result);
    return errors.map((error?: { code: string }) => error?.code ?? "");
  }

  await test.step("if its results are lost, no rollback is reported", async () => {
    deepStrictEqual(await codesOf(blobs(60)), ["", "", "RESULT_LOST", "", "RESULT_LOST"]);
    strictEqual(await takeCount(), 1);
    const key = await timedKey(node);
    deepStrictEqual(await codesOf(blobs(1), key), ["", "", "", "", ""]);
    deepStrictEqual(await codesOf(blobs(1), key), ["", "RESULT_LOST", "", "", "RESULT_LOST"]);
    strictEqual(await takeCount(), 1);
  });

  await test.step("nor if they are too large to encode", async () => {
    const escaped = "SELECT printf('%.*c', 1000000, char(1)) FROM generate_series(1, 50)";
    deepStrictEqual(await codesOf(escaped), ["", "RESULT_LOST", "", "", "RESULT_LOST"]);
    strictEqual(await takeCount(), 1);
    const returning = `${add} RETURNING printf('%.*c', 50000000, char(1))`;
    const reply = await pipeline(node, ["BEGIN IMMEDIATE", returning, "COMMIT"]);
    deepStrictEqual([summaryOf(reply), await takeCount()], [["ok", "TOO_LARGE", "TOO_LARGE"], 0]);
  });
});
