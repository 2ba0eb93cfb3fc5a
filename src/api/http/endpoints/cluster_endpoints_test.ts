import { deepStrictEqual, strictEqual } from "node:assert/strict";
import { ReasonError } from "../../../base/errors/error_reasons.ts";
import { OperatingError } from "../../../base/errors/errors.ts";
import type { ExecuteRequest } from "../../../command/request.ts";
import { FakeDatabase } from "../testing/fake_database.ts";
import type { HttpApi } from "../http_api.ts";
import { testApi } from "../testing/test_api.ts";

function setUp(): { readonly database: FakeDatabase; readonly api: HttpApi } {
  const database = new FakeDatabase();
  const api = testApi(database, {
    version: "1",
    advertisedAddress: "a:1",
    bodyBytesMax: 1000,
    requestsInFlightMax: 10,
  });
  return { database, api };
}

async function ask(
  { api }: { readonly api: HttpApi },
  path: string,
  init: RequestInit,
): Promise<[status: number, text: string]> {
  const response = await api.handle(new Request(`http://a:1${path}`, init));
  return [response.status, await response.text()];
}

const JSON_HEADERS = { "content-type": "application/json" };

function failure(status: number, error: string): [number, string] {
  return [status, `${JSON.stringify({ error })}\n`];
}

const INVALID = failure(400, 'invalid JSON: the body must be {"id": "NODE_ID"}');

Deno.test("DELETE /remove requires exactly one id, and passes it on", async () => {
  for (const body of ["", "x", "[]", "{}", '{"id":1}', '{"id":"a","b":1}', '{"ID":"a"}', "null"]) {
    const setup = setUp();
    deepStrictEqual(await ask(setup, "/remove", { method: "DELETE", body }), INVALID, body);
    deepStrictEqual(setup.database.calls, []);
  }
  const setup = setUp();
  const request = { method: "DELETE", body: '{"id":"n2"}' };
  deepStrictEqual(await ask(setup, "/remove?timeout=2s", request), [200, ""]);
  deepStrictEqual(setup.database.calls, [
    { name: "remove", argument: { id: "n2", options: { timeoutMs: 2000 } } },
  ]);
  setup.database.change = new OperatingError("not_leader", "leader not found");
  deepStrictEqual(await ask(setup, "/remove", request), failure(503, "leader not found"));
  setup.database.change = new OperatingError("internal", "Cannot remove the last voter");
  deepStrictEqual(
    await ask(setup, "/remove", request),
    failure(500, "Cannot remove the last voter"),
  );
});

Deno.test("POST /leader transfers leadership to the node in the body, whatever its type", async () => {
  const setup = setUp();
  const calls: [body: string, id: string | undefined][] = [
    ['{"id":"n2"}', "n2"],
    ['{"id":null}', undefined],
    ['{"id":""}', undefined],
    ["{}", undefined],
    ["", undefined],
  ];
  for (const [body, id] of calls) {
    const init = { method: "POST", body };
    deepStrictEqual(await ask(setup, "/leader", init), [200, ""], body);
    deepStrictEqual(setup.database.calls.at(-1), {
      name: "stepDown",
      argument: { id, options: { timeoutMs: 30_000 } },
    });
  }
  for (const body of ["{", "n2", '{"id":2}', '{"ID":"n2"}']) {
    deepStrictEqual(await ask(setup, "/leader", { method: "POST", body }), INVALID, body);
  }
  strictEqual(setup.database.calls.length, calls.length);
});

Deno.test("POST /leader reports why a transfer failed", async () => {
  const setup = setUp();
  const post = { method: "POST" };
  setup.database.change = new ReasonError("unknown_member");
  deepStrictEqual(await ask(setup, "/leader", post), failure(404, "node not found in cluster"));
  setup.database.change = new OperatingError("not_ready", "store not open");
  deepStrictEqual(await ask(setup, "/leader", post), failure(503, "store not open"));
  setup.database.change = new OperatingError("not_leader", "leader not found");
  deepStrictEqual(await ask(setup, "/leader", post), failure(503, "leader not found"));
  setup.database.change = new ReasonError("no_peer");
  deepStrictEqual(await ask(setup, "/leader", post), [200, ""]);
  deepStrictEqual(await ask(setup, "/leader?wait", post), failure(500, "cannot find peer"));
});

Deno.test("redirect applies only to requests that need the leader", async () => {
  const setup = setUp();
  setup.database.leaderUrl = "http://leader:4001";
  const post = { method: "POST", headers: JSON_HEADERS, body: '["a"]' };
  const requests: [path: string, init: RequestInit, isSent: boolean][] = [
    ["/db/execute?redirect", post, true],
    ["/db/execute?redirect&level=none", post, true],
    ["/db/execute?redirect&queue", post, false],
    ["/db/request?redirect&x", post, true],
    ["/db/query?redirect&q=SELECT+1", {}, true],
    ["/db/query?redirect&q=SELECT+1&level=none", {}, false],
    ["/db/query?q=SELECT+1", {}, false],
    ["/remove?redirect", { method: "DELETE", body: '{"id":"a"}' }, true],
    ["/leader?redirect", { method: "POST" }, true],
    ["/time?redirect", { method: "POST" }, true],
    ["/time", { method: "POST" }, false],
  ];
  for (const [path, init, isSent] of requests) {
    const response = await setup.api.handle(new Request(`http://a:1${path}`, init));
    await response.body?.cancel();
    strictEqual(response.status, isSent ? 301 : 200, path);
    const location = isSent ? `http://leader:4001${path}` : null;
    strictEqual(response.headers.get("location"), location);
  }
});

Deno.test("redirect rejects an invalid request instead of redirecting it", async () => {
  const setup = setUp();
  setup.database.leaderUrl = "http://leader:4001";
  const post = (body: string): RequestInit => ({ method: "POST", headers: JSON_HEADERS, body });
  for (const path of ["/db/execute?redirect", "/db/query?redirect", "/db/request?redirect"]) {
    deepStrictEqual(await ask(setup, path, post("[]")), [400, "no statements\n"]);
    deepStrictEqual(await ask(setup, path, post('["PRAGMA journal_mode=off"]')), [
      200,
      '{"results":[],"error":"disallowed pragma"}',
    ]);
    setup.database.leaderKnown = false;
    deepStrictEqual(await ask(setup, path, post('["a"]')), [503, "leader not found\n"]);
    setup.database.leaderKnown = true;
  }
});

Deno.test("a redirect's Location is a valid header value, whatever the path contains", async () => {
  const setup = setUp();
  setup.database.leaderUrl = "http://leader:4001";
  // A Request escapes its URL, but the server passes the URL as it was sent.
  const url = "http://a:1/db/query/\u2192?redirect&q=\u00e9";
  const request = new Proxy(new Request("http://a:1/"), {
    get: (target, name) => name === "url" ? url : Reflect.get(target, name, target),
  });
  const { status, headers } = await setup.api.handle(request);
  strictEqual(status, 301);
  strictEqual(
    headers.get("location"),
    "http://leader:4001/db/query/%E2%86%92?redirect&q=%C3%A9",
  );
});

Deno.test("GET /running-write shows the write, or null", async () => {
  const setup = setUp();
  deepStrictEqual(await ask(setup, "/running-write", {}), [200, "null"]);
  setup.database.running = {
    index: 7,
    sql: "VACUUM",
    state: "decided",
    elapsedMs: 1500,
    limitMs: undefined,
  };
  const shown =
    '{"index":7,"sql":"VACUUM","state":"decided","elapsed_seconds":1.5,"limit_seconds":null}';
  deepStrictEqual(await ask(setup, "/running-write", {}), [200, shown]);
});

Deno.test("DELETE /running-write reports the outcome, and cancels nothing if the index is malformed", async () => {
  const setup = setUp();
  const { database } = setup;
  const cancel = (query: string): Promise<[number, string]> =>
    ask(setup, `/running-write${query}`, { method: "DELETE" });
  for (const index of ["", "0", "-7", "null", "7.5", "9".repeat(16)]) {
    deepStrictEqual(await cancel(`?index=${index}`), [400, "index is not a valid log index\n"]);
  }
  strictEqual(database.calls.length, 0);
  deepStrictEqual(await cancel("?index=7"), [200, '{"index":7,"outcome":"aborted"}']);
  database.cancellation = { index: 8, outcome: "pending" };
  deepStrictEqual(await cancel(""), [202, '{"index":8,"outcome":"pending"}']);
  const options = { timeoutMs: 30_000 };
  deepStrictEqual(database.calls.map(({ argument }) => argument), [
    { index: 7, options },
    { index: undefined, options },
  ]);
  database.cancellation = new OperatingError("conflict", "not running");
  deepStrictEqual(await cancel(""), [409, "not running\n"]);
});

Deno.test("timeout and db_timeout reach the node from every endpoint that writes", async () => {
  const cases = [
    // query, db_timeout, the wait of /db/execute and /db/request, the wait of /db/load
    ["", 0, undefined, 600_000],
    ["?timeout=30s", 0, undefined, 600_000],
    ["?db_timeout=1h", 3_600_000, undefined, 4_200_000],
    ["?timeout=30m&db_timeout=20m", 1_200_000, 1_800_000, 1_800_000],
  ] as const;
  for (const [query, dbTimeoutMs, waitMs, loadWaitMs] of cases) {
    for (const path of ["/db/execute", "/db/request", "/db/load"]) {
      const setup = setUp();
      const init = { method: "POST", headers: { "content-length": "12" }, body: '["SELECT 1"]' };
      await ask(setup, path + query, init);
      const { timeoutMs, leaderTimeoutMs } = setup.database.calls[0]?.argument as ExecuteRequest;
      const expected = [dbTimeoutMs, path === "/db/load" ? loadWaitMs : waitMs];
      deepStrictEqual([timeoutMs, leaderTimeoutMs], expected, path + query);
    }
  }
});
