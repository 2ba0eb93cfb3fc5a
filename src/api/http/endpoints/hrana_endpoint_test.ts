/** Tests the Hrana endpoint against a fake database. */
import { deepStrictEqual, match, ok, strictEqual } from "node:assert/strict";
import { OperatingError } from "../../../base/errors/errors.ts";
import { FakeClock } from "../../../base/os/testing/fake_clock.ts";
import { FakeDatabase } from "../testing/fake_database.ts";
import { BODY_BYTES_MAX, DISCONNECT_WATCH_DELAY_MS, STREAM_IDLE_MS_DEFAULT } from "../limits.ts";
import { testApi } from "../testing/test_api.ts";

const RESULT = '{"cols":[],"rows":[],"affected_row_count":0,"last_insert_rowid":null}';
const SELECT = { type: "execute", stmt: { sql: "SELECT 1" } };
const BEGIN = { type: "execute", stmt: { sql: "BEGIN" } };

class Setup {
  readonly database = new FakeDatabase();
  readonly clock = new FakeClock();
  readonly #api = testApi(this.database, { clock: this.clock });

  constructor() {
    this.database.answer = { results: "c[]\nd0 0\n", raftIndex: 0 };
  }

  post(body: unknown, init: RequestInit = {}): Promise<Response> {
    const text = typeof body === "string" ? body : JSON.stringify(body);
    const request = new Request("http://h/v2/pipeline", { method: "POST", body: text, ...init });
    return this.#api.handle(request);
  }

  get(path: string): Promise<Response> {
    return this.#api.handle(new Request(`http://h${path}`));
  }
}

Deno.test("a pipeline returns a result per request, and keeps a transaction until it is closed or idle", async () => {
  const setup = new Setup();
  const first = await (await setup.post({ requests: [SELECT, BEGIN] })).json();
  deepStrictEqual(first.results[0], {
    type: "ok",
    response: {
      type: "execute",
      result: { ...JSON.parse(RESULT), rows_read: 0, rows_written: 0, query_duration_ms: 0 },
    },
  });
  const { baton } = first;
  const second = await (await setup.post({ baton, requests: [] })).json();
  ok(typeof baton === "string" && second.baton !== baton, "each response has a new baton");
  const closed = await (await setup.post({ baton: second.baton, requests: [{ type: "close" }] }))
    .json();
  deepStrictEqual([closed.baton, closed.results.length], [null, 1]);
  strictEqual((await setup.post({ baton, requests: [] })).status, 400);
  const idle = await (await setup.post({ requests: [BEGIN] })).json();
  await setup.clock.advance(STREAM_IDLE_MS_DEFAULT);
  const { message, code } = await (await setup.post({ baton: idle.baton, requests: [] })).json();
  match(message, /idle for over 10s \(--transaction-idle-timeout\)/);
  strictEqual(code, "STREAM_EXPIRED");
});

Deno.test("a stream without a transaction continues after any pause and on any node, as the Go, Python and Rust clients require", async () => {
  const setup = new Setup();
  const { baton } = await (await setup.post({ requests: [SELECT] })).json();
  await setup.clock.advance(100 * STREAM_IDLE_MS_DEFAULT);
  for (const node of [setup, new Setup()]) {
    const { results } = await (await node.post({ baton, requests: [SELECT] })).json();
    strictEqual(results[0].type, "ok");
  }
  const stored = { type: "store_sql", sql_id: 1, sql: "SELECT 1" };
  const other = await (await setup.post({ baton, requests: [stored] })).json();
  const use = { type: "execute", stmt: { sql_id: 1 } };
  strictEqual((await setup.post({ baton: other.baton, requests: [use] })).status, 200);
});

Deno.test("an invalid pipeline is rejected in a format that clients display", async () => {
  const wrong: readonly unknown[] = [
    "{",
    "null",
    { requests: [{ type: "fly" }] },
    { requests: [{ type: "execute", stmt: {} }] },
    { requests: [{ type: "execute", stmt: { sql_id: 1 } }] },
    { requests: [{ type: "batch", batch: { steps: [{ condition: { type: "ok" } }] } }] },
    { baton: 1, requests: [] },
    { requests: [{ type: "close" }, SELECT] },
  ];
  for (const body of wrong) {
    const response = await new Setup().post(body);
    const { message, code, error } = await response.json();
    deepStrictEqual([response.status, code, error], [400, "HRANA_PROTO_ERROR", message]);
    ok(message !== "");
    strictEqual(response.headers.get("Content-Type"), "application/json");
  }
});

Deno.test("a deeply nested type is not serialized into the error", async () => {
  const depth = 1_000;
  const type = "[".repeat(depth) + "]".repeat(depth);
  const response = await new Setup().post(`{"requests":[{"type":${type}}]}`);
  strictEqual((await response.json()).message, "Unknown type of request: none");
});

Deno.test("a cluster failure is reported as the error of that request", async () => {
  const setup = new Setup();
  setup.database.answer = new OperatingError("not_leader", "leader not found");
  const { results } = await (await setup.post({ requests: [SELECT, { type: "close" }] })).json();
  deepStrictEqual(results[0].error, { message: "leader not found", code: "NOT_LEADER" });
});

Deno.test("a disconnect cancels the running statement, and no further one starts", async () => {
  const setup = new Setup();
  const abort = new AbortController();
  const { promise, resolve } = Promise.withResolvers<void>();
  setup.database.answer = () => {
    resolve();
    return new Promise((_, reject) => {
      const cancel = setup.database.cancel.bind(setup.database);
      setup.database.cancel = (id) => {
        cancel(id);
        reject(new OperatingError("canceled", "context canceled"));
      };
    });
  };
  const response = setup.post({ requests: [SELECT, SELECT] }, { signal: abort.signal });
  await promise;
  abort.abort();
  await setup.clock.advance(DISCONNECT_WATCH_DELAY_MS);
  await (await response).body?.cancel();
  deepStrictEqual(setup.database.calls.map(({ name }) => name), ["request", "cancel"]);
});

Deno.test("after a transaction is aborted, no statement autocommits until the client ends it", async () => {
  const setup = new Setup();
  const run = (sql: string): unknown => ({ type: "execute", stmt: { sql } });
  const requests = ["BEGIN", "INSERT 1", "INSERT 2", "COMMIT", "INSERT 3"].map(run);
  const { results } = await (await setup.post({ requests })).json();
  deepStrictEqual(results.map(({ error }: { error?: { code: string } }) => error?.code), [
    undefined,
    ...["SQLITE_BUSY", "SQLITE_BUSY", "SQLITE_BUSY"],
    undefined,
  ]);
  deepStrictEqual(setup.database.calls.map(({ name }) => name), ["execute"]);
});

Deno.test("many large results, or one stored text in many statements, are rejected without crashing the node", async () => {
  const setup = new Setup();
  const row = `[{"type":"text","value":"${"x".repeat(10 * 1024 * 1024)}"}]`;
  setup.database.answer = { results: `c[]\n${row}\nd0 0\n`, raftIndex: 0 };
  const { results } = await (await setup.post({ requests: [SELECT, SELECT] })).json();
  deepStrictEqual(
    [results[0].type, results[1].error],
    ["ok", {
      message: "The response exceeds 16777216 bytes",
      code: "TOO_LARGE",
    }],
  );

  const count = 10_000;
  const steps = Array.from({ length: count }, (_, at) => ({
    condition: at === 0 ? null : { type: "ok", step: at - 1 },
    stmt: at === 0 ? { sql: "BEGIN" } : at === count - 1 ? { sql: "COMMIT" } : { sql_id: 1 },
  }));
  const stored = { type: "store_sql", sql_id: 1, sql: `SELECT 1 --${"x".repeat(90_000)}` };
  const response = await setup.post({ requests: [stored, { type: "batch", batch: { steps } }] });
  deepStrictEqual(
    [response.status, await response.text()],
    [413, `Request too large: a batch has over ${BODY_BYTES_MAX} bytes of SQL\n`],
  );
});

Deno.test("pipelines are counted and timed like rqlite's requests", async () => {
  const setup = new Setup();
  await setup.post({ requests: [SELECT] });
  const metrics = await (await setup.get("/metrics")).text();
  match(metrics, /^dust_http_pipelines_total 1$/m);
  match(metrics, /^dust_http_request_seconds_count\{endpoint="pipeline"\} 1$/m);
});

Deno.test("a pipeline that cannot reach the leader still reports the statements that it has run", async () => {
  const setup = new Setup();
  Object.assign(setup.database.streams, {
    hostsTransactions: false,
    callLeader: () => Promise.reject(new OperatingError("not_leader", "leader not found")),
  });
  const { baton, results } = await (await setup.post({ requests: [SELECT, BEGIN, SELECT] })).json();
  const outcomes = results.map((each: { error?: { code: string } }) => each.error?.code ?? "ok");
  deepStrictEqual([baton, outcomes], [null, ["ok", "SQLITE_BUSY", "SQLITE_BUSY"]]);
  strictEqual((await (await setup.post({ requests: [BEGIN] })).json()).code, "SQLITE_BUSY");
});
