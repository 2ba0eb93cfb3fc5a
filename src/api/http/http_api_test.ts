import { deepStrictEqual, match, ok, strictEqual } from "node:assert/strict";
import { AssertionError } from "../../base/errors/assert.ts";
import { ReasonError } from "../../base/errors/error_reasons.ts";
import { type ErrorCode, OperatingError } from "../../base/errors/errors.ts";
import { LARGE_BODY_CHARACTERS, REQUESTS_IN_FLIGHT_MAX } from "../../base/limits.ts";
import { expectInternalErrors } from "../../base/testing/internal_errors.ts";
import { FORMAT } from "../../command/request.ts";
import { FakeClock } from "../../base/os/testing/fake_clock.ts";
import { FakeDatabase } from "./testing/fake_database.ts";
import type { HttpApi } from "./http_api.ts";
import { BODY_BYTES_MAX, BODY_IDLE_MS_MAX } from "./limits.ts";
import { testApi } from "./testing/test_api.ts";

interface Setup {
  readonly api: HttpApi;
  readonly database: FakeDatabase;
  readonly clock: FakeClock;
}

function setUp(options: {
  readonly allowOrigin?: string;
  readonly ownHosts?: readonly string[];
  readonly bodyBytesMax?: number;
  readonly requestsInFlightMax?: number;
} = {}): Setup {
  const database = new FakeDatabase();
  const clock = new FakeClock();
  const api = testApi(database, {
    clock,
    allowOrigin: options.allowOrigin,
    ownHosts: options.ownHosts,
    bodyBytesMax: options.bodyBytesMax ?? BODY_BYTES_MAX,
    requestsInFlightMax: options.requestsInFlightMax ?? REQUESTS_IN_FLIGHT_MAX,
  });
  return { api, database, clock };
}

function call(
  { api }: Setup,
  path: string,
  init: RequestInit = {},
): Promise<Response> {
  return api.handle(new Request(`http://h${path}`, init));
}

async function expectText(
  response: Promise<Response>,
  expected: { readonly status: number; readonly text: string },
): Promise<Response> {
  const answer = await response;
  deepStrictEqual({ status: answer.status, text: await answer.text() }, expected);
  return answer;
}

/** Without an explicit content type, Request would label a string body text/plain. */
const JSON_HEADERS = { "content-type": "application/json" };

const post = (body: BodyInit, headers: HeadersInit = JSON_HEADERS): RequestInit => ({
  method: "POST",
  body,
  headers,
});

Deno.test("HttpApi.handle() sets the common headers on every response", async () => {
  const setup = setUp({ allowOrigin: "https://example.org" });
  for (const path of ["/db/query", "/xxx", "/db/execute", "/readyz?timeout=x", "/"]) {
    const { headers } = await call(setup, path);
    strictEqual(headers.get("X-RQLITE-VERSION"), "v1.2.3", path);
    strictEqual(headers.get("Access-Control-Allow-Methods"), "OPTIONS, GET, POST, DELETE");
    strictEqual(headers.get("Access-Control-Allow-Headers"), "Content-Type");
    strictEqual(headers.get("Access-Control-Allow-Origin"), "https://example.org");
    strictEqual(headers.get("Access-Control-Allow-Credentials"), null);
  }
  const bare = await call(setUp(), "/db/query");
  strictEqual(bare.headers.get("Access-Control-Allow-Origin"), null);
});

Deno.test("HttpApi.handle() adds CORS headers to results only if a browser may need them", async () => {
  for (
    const [options, headers, hasThem] of [
      [{}, {}, false],
      [{}, { origin: "https://example.org" }, true],
      [{ allowOrigin: "*" }, {}, true],
    ] as const
  ) {
    const response = await call(setUp(options), "/db/query?q=SELECT+1", { headers });
    strictEqual(response.status, 200);
    strictEqual(response.headers.get("X-RQLITE-VERSION"), "v1.2.3");
    strictEqual(response.headers.has("Access-Control-Allow-Methods"), hasThem);
  }
});

Deno.test("HttpApi.handle() rejects DNS rebinding against a node without users", async () => {
  const cases:
    readonly (readonly [host: string, ownHosts: readonly string[] | undefined, number])[] = [
      ["rebound.example:4001", ["dust"], 403],
      ["127.0.0.1.rebound.example", ["dust"], 403],
      ["rebound.example:4001", undefined, 200],
      ["localhost:4001", ["dust"], 200],
      ["console.localhost", ["dust"], 200],
      ["127.0.0.1:4001", ["dust"], 200],
      ["[::1]:4001", ["dust"], 200],
      ["DUST:4001", ["dust"], 200],
      ["dust.:4001", ["dust"], 200],
      ["a.db.example", [".db.example"], 200],
      ["adb.example", [".db.example"], 403],
    ];
  for (const [host, ownHosts, status] of cases) {
    const setup = setUp(ownHosts === undefined ? {} : { ownHosts });
    const url = "/db/query?q=SELECT%201";
    const browser = { host, "accept-language": "en" };
    strictEqual((await call(setup, url, { headers: { host } })).status, 200, host);
    strictEqual((await call(setup, url, { headers: browser })).status, status, host);
  }
});

Deno.test("HttpApi.handle() lets a rebound page only read if any origin is allowed", async () => {
  const setup = setUp({ allowOrigin: "*", ownHosts: [] });
  const headers = { host: "rebound.example", "accept-language": "en" };
  strictEqual((await call(setup, "/db/execute", post('["DROP TABLE t"]', headers))).status, 403);
  strictEqual((await call(setup, "/db/query?q=x", { headers })).status, 200);
});

Deno.test("HttpApi.handle() rejects cross-origin requests that could write", async () => {
  const page = "https://page.example";
  const cases: readonly (readonly [HeadersInit, allowOrigin: string | undefined, number])[] = [
    [{ origin: page, "sec-fetch-site": "cross-site" }, undefined, 403],
    [{ origin: "http://h:81", "sec-fetch-site": "same-site" }, undefined, 403],
    [{ origin: page, "sec-fetch-site": "cross-site" }, "https://other.example", 403],
    [{ origin: page, "sec-fetch-site": "cross-site" }, page, 200],
    [{ origin: page, "sec-fetch-site": "cross-site" }, "*", 403],
    // Behind a proxy with a different host name.
    [{ origin: page, "sec-fetch-site": "same-origin" }, undefined, 200],
    // Over plain HTTP, browsers do not send Sec-Fetch-Site.
    [{ origin: page }, undefined, 403],
    [{ origin: "null" }, undefined, 403],
    [{ origin: "http://h" }, undefined, 200],
    [{}, undefined, 200],
  ];
  for (const [headers, allowOrigin, status] of cases) {
    const setup = setUp(allowOrigin === undefined ? {} : { allowOrigin });
    const sql = "DROP TABLE t";
    const text = { ...headers, "content-type": "text/plain", "content-length": `${sql.length}` };
    const response = await call(setup, "/db/execute", post(sql, text));
    strictEqual(response.status, status, JSON.stringify([headers, allowOrigin]));
    strictEqual(setup.database.calls.length, status === 200 ? 1 : 0);
    strictEqual((await call(setup, "/db/query?q=x", { headers })).status, 200);
  }
});

Deno.test("HttpApi.handle() responds to OPTIONS before any validation", async () => {
  for (const path of ["/db/execute", "/xxx", "/db/query?q=%ZZ"]) {
    await expectText(call(setUp(), path, { method: "OPTIONS" }), { status: 200, text: "" });
  }
});

Deno.test("HttpApi.handle() rejects invalid query strings on every path, including unknown ones", async () => {
  for (const path of ["/xxx", "/db/execute", "/readyz", "/"]) {
    const response = await expectText(call(setUp(), `${path}?timeout=1`), {
      status: 400,
      text: "timeout is not a valid duration\n",
    });
    strictEqual(response.headers.get("Content-Type"), "text/plain; charset=utf-8");
    strictEqual(response.headers.get("X-Content-Type-Options"), "nosniff");
  }
});

Deno.test("HttpApi.handle() routes by literal path and prefix", async () => {
  const status = async (path: string): Promise<number> => (await call(setUp(), path)).status;
  for (const path of ["/db/xxx", "/xxx", "/join", "/notify", "/boot/", "/leader/"]) {
    await expectText(call(setUp(), path), { status: 404, text: "" });
  }
  for (
    const path of ["/status/anything", "/db/queryX", "/nodesX", "/readyz/", "/licenses", "//status"]
  ) {
    strictEqual(await status(path), 200, path);
  }
});

Deno.test("HttpApi.handle() responds to a wrong method with an empty 405", async () => {
  const wrong: { readonly [method: string]: readonly string[] } = {
    GET: ["/db/execute", "/boot", "/db/load", "/remove", "/snapshot", "/db/request", "/reap"],
    POST: ["/remove", "/db/backup", "/status", "/nodes", "/licenses", "/console/", "/readyz"],
    DELETE: ["/leader", "/licenses", "/db/sql", "/db/query"],
    HEAD: ["/status", "/db/query", "/db/backup"],
    PUT: ["/db/execute", "/db/query"],
  };
  for (const [method, paths] of Object.entries(wrong)) {
    for (const path of paths) {
      await expectText(call(setUp(), path, { method }), { status: 405, text: "" });
    }
  }
  const response = await call(setUp(), "/db/execute");
  strictEqual(response.headers.get("Content-Type"), "application/json; charset=utf-8");
  strictEqual(response.headers.get("Allow"), null);
});

Deno.test("HttpApi.handle() names the alternatives to /debug/pprof", async () => {
  const response = await call(setUp(), "/debug/pprof/cmdline");
  strictEqual(response.status, 501);
  match(await response.text(), /^Dust is not a Go program.*--cpu-profile.*\n$/);
});

Deno.test("HttpApi.handle() redirects / and /console to the console", async () => {
  const root = await expectText(call(setUp(), "/"), {
    status: 302,
    text: '<a href="console/">Found</a>.\n\n',
  });
  strictEqual(root.headers.get("Location"), "console/");
  const bare = await expectText(call(setUp(), "/console"), { status: 301, text: "" });
  strictEqual(bare.headers.get("Location"), "console/");
  const locations = {
    "/dust": "/dust/console/",
    "/a/b/": "/a/b/console/",
    "//other.example": "console/",
    '/a"><b': "console/",
  };
  for (const [prefix, location] of Object.entries(locations)) {
    const response = await call(setUp(), "/", { headers: { "x-forwarded-prefix": prefix } });
    strictEqual(response.headers.get("Location"), location);
  }
});

Deno.test("every file that the console page references is served, and the page cannot be framed", async () => {
  const page = await call(setUp(), "/console/");
  match(page.headers.get("Content-Security-Policy") ?? "", /default-src 'none'.*frame-ancestors/);
  const text = await page.text();
  match(text, /rqlite/);
  const files = [...text.matchAll(/(?:href|src)="(static[^"]+)"/g)].map(([, name = ""]) => name);
  deepStrictEqual(files, ["static/css/style.css", "static/js/app.js"]);
  for (const name of files) {
    const file = await call(setUp(), `/console/${name}`);
    strictEqual(file.status, 200, name);
    match(file.headers.get("Content-Type") ?? "", /^text\/(?:css|javascript)/);
    await file.body?.cancel();
  }
  const text404 = "404 page not found\n";
  await expectText(call(setUp(), "/console/app.js"), { status: 404, text: text404 });
  await expectText(call(setUp(), "/consoleX"), { status: 404, text: text404 });
});

Deno.test("HttpApi.handle() rejects a Host header that would change the path", async () => {
  const setup = setUp();
  const request = new Request("http://evil/status/x", { headers: { host: "evil/status" } });
  strictEqual((await setup.api.handle(request)).status, 400);
  deepStrictEqual(setup.database.calls, []);
});

/** The values of these fields in a request without a timeout or credentials. */
const NO_CREDENTIALS = {
  address: undefined,
  leaderTimeoutMs: undefined,
  credentials: undefined,
  database: undefined,
};

Deno.test("POST /db/execute passes the body and options to the database", async () => {
  const setup = setUp();
  setup.database.answer = { results: "[{}]", raftIndex: 12 };
  const response = await expectText(
    call(
      setup,
      "/db/execute?transaction&associative&timings=x&db_timeout=2s&level=nonsense",
      post('["x"]'),
    ),
    { status: 200, text: '{"results":[{}],"time":0}' },
  );
  deepStrictEqual(setup.database.calls, [{
    name: "execute",
    argument: {
      body: { kind: "json", text: '["x"]' },
      transaction: true,
      format: FORMAT.associative | FORMAT.timings | FORMAT.bothErrors,
      timeoutMs: 2000,
      idempotencyKey: undefined,
      idempotencyUser: undefined,
      requestId: undefined,
      ...NO_CREDENTIALS,
    },
  }]);
  strictEqual(response.headers.get("Content-Type"), "application/json; charset=utf-8");
  strictEqual(response.headers.get("X-RQLITE-SERVED-BY"), "dust:4001");
  strictEqual(response.headers.get("Dust-Raft-Index"), "12");
});

Deno.test("an Idempotency-Key is passed with writes and ignored for queries", async () => {
  for (const path of ["/db/execute", "/db/request", "/db/query"]) {
    const setup = setUp();
    await call(setup, path, post("[]", { ...JSON_HEADERS, "Idempotency-Key": "a-1" }));
    const { argument } = setup.database.calls[0] ?? {};
    const { idempotencyKey } = argument as { readonly idempotencyKey?: string };
    strictEqual(idempotencyKey, path === "/db/query" ? undefined : "a-1", path);
  }
});

Deno.test("an Idempotency-Key is rejected if it is empty, too long, has invalid characters, or is on a queued write", async () => {
  const cases: [string, string, RegExp][] = [
    ["/db/execute", "", /^Invalid Idempotency-Key: it is empty\n$/],
    ["/db/request", "x".repeat(256), /over 255 characters/],
    ["/db/execute", "a b", /visible ASCII/],
    ["/db/execute", "a, b", /sent twice/],
    ["/db/execute?queue", "a", /^Cannot queue a write that has an Idempotency-Key\n$/],
    ["/db/execute?queue&wait", "a", /^Cannot queue a write/],
  ];
  for (const [path, key, text] of cases) {
    const setup = setUp();
    const response = await call(
      setup,
      path,
      post("[]", { ...JSON_HEADERS, "Idempotency-Key": key }),
    );
    strictEqual(response.status, 400);
    match(await response.text(), text);
    deepStrictEqual(setup.database.calls, []);
  }
  const query = await call(
    setUp(),
    "/db/query",
    post("[]", { ...JSON_HEADERS, "Idempotency-Key": "" }),
  );
  strictEqual(query.status, 200);
});

Deno.test("an invalid Idempotency-Key is rejected before the body arrives", async () => {
  for (const path of ["/db/execute", "/db/request"]) {
    const request = post(new ReadableStream(), { ...JSON_HEADERS, "Idempotency-Key": "" });
    strictEqual((await call(setUp(), path, request)).status, 400, path);
  }
});

Deno.test("Dust-Raft-Index of a read is the index of the data it returns, and is not in the body", async () => {
  const setup = setUp();
  setup.database.answer = { results: "[{}]", raftIndex: 3, stateIndex: 7 };
  const response = await expectText(call(setup, "/db/query?raft_index&q=x"), {
    status: 200,
    text: '{"results":[{}],"raft_index":3}',
  });
  strictEqual(response.headers.get("Dust-Raft-Index"), "7");
});

Deno.test("min_index is passed with reads, bounded by the timeout", async () => {
  for (const path of ["/db/query", "/db/request"]) {
    const setup = setUp();
    await call(setup, `${path}?min_index=5&timeout=2s`, post("[]"));
    const { argument } = setup.database.calls[0] ?? {};
    const { minIndex } = argument as { readonly minIndex?: unknown };
    deepStrictEqual(minIndex, { index: 5, timeoutMs: 2000 });
  }
  await expectText(call(setUp(), "/db/query?min_index=x&q=x"), {
    status: 400,
    text: "min_index is not a valid integer\n",
  });
});

Deno.test("text/plain is raw SQL on execute and query, and nowhere else", async () => {
  const kindOf = async (path: string, type: string): Promise<unknown> => {
    const setup = setUp();
    const headers = { "Content-Type": type, "Content-Length": "8" };
    await call(setup, path, post("SELECT 1", headers));
    return setup.database.calls.map(({ argument }) => (argument as { body: unknown }).body);
  };
  const sql = [{ kind: "sql", text: "SELECT 1" }];
  const json = [{ kind: "json", text: "SELECT 1" }];
  deepStrictEqual(await kindOf("/db/execute", "text/plain"), sql);
  deepStrictEqual(await kindOf("/db/query", "text/plain; charset=utf-8"), sql);
  deepStrictEqual(await kindOf("/db/request", "text/plain"), json);
  deepStrictEqual(await kindOf("/db/execute", "application/x-www-form-urlencoded"), json);
});

Deno.test("GET /db/query runs q and ignores the rest; a missing q is the empty statement", async () => {
  const setup = setUp();
  await expectText(call(setup, "/db/query"), { status: 200, text: '{"results":[]}' });
  await call(setup, "/db/query?q=SELECT%201&level=none&freshness=1s&freshness_strict&transaction");
  await call(setup, "/db/query?q=x&linearizable_timeout=3s&level=Linearizable&blob_array");
  const common = {
    ...{
      transaction: false,
      format: FORMAT.bothErrors,
      timeoutMs: 0,
      level: "default",
      minIndex: undefined,
    },
    ...NO_CREDENTIALS,
  };
  const fresh = { freshnessMs: 0, freshnessStrict: false, linearizableTimeoutMs: 10_000 };
  deepStrictEqual(setup.database.calls.map(({ argument }) => argument), [
    { id: 1, body: { kind: "sql", text: "" }, ...common, ...fresh },
    {
      id: 2,
      body: { kind: "sql", text: "SELECT 1" },
      ...common,
      transaction: true,
      level: "none",
      freshnessMs: 1000,
      freshnessStrict: true,
      linearizableTimeoutMs: 10_000,
    },
    {
      id: 3,
      body: { kind: "sql", text: "x" },
      ...common,
      format: FORMAT.blobArray | FORMAT.bothErrors,
      level: "linearizable",
      ...fresh,
      linearizableTimeoutMs: 3000,
    },
  ]);
});

Deno.test("/db/sql returns statements unchanged, without calling the database", async () => {
  const setup = setUp();
  const asked = ["INSERT INTO foo VALUES(RANDOM())", ["SELECT ? < 2", 1]];
  await expectText(call(setup, "/db/sql", post(JSON.stringify(asked))), {
    status: 200,
    text: '{"results":[{"original":"INSERT INTO foo VALUES(RANDOM())",' +
      '"rewritten":"INSERT INTO foo VALUES(RANDOM())"},' +
      '{"original":"SELECT ? \\u003c 2","rewritten":"SELECT ? \\u003c 2"}]}',
  });
  await expectText(call(setup, "/db/sql?q=SELECT+1"), {
    status: 200,
    text: '{"results":[{"original":"SELECT 1","rewritten":"SELECT 1"}]}',
  });
  await expectText(call(setup, "/db/sql"), { status: 400, text: "query not specified\n" });
  await expectText(call(setup, "/db/sql", post("[]")), { status: 400, text: "no statements\n" });
  const large = post(JSON.stringify([" ".repeat(LARGE_BODY_CHARACTERS)]));
  strictEqual((await call(setup, "/db/sql", large)).status, 413);
  deepStrictEqual(setup.database.calls, []);
});

Deno.test("POST /db/request waits one second for a linearizable read, whatever timeout is requested", async () => {
  const setup = setUp();
  await call(setup, "/db/request?linearizable_timeout=9s", post('["x"]'));
  const [first] = setup.database.calls;
  strictEqual((first?.argument as { linearizableTimeoutMs: number }).linearizableTimeoutMs, 1000);
});

Deno.test("an unknown level is rejected with the list of levels", async () => {
  for (const path of ["/db/query", "/db/request"]) {
    const setup = setUp();
    await expectText(call(setup, `${path}?level=snapshot`, post('["x"]')), {
      status: 400,
      text: "Unknown level: it is one of none, weak, linearizable, strong, auto\n",
    });
    deepStrictEqual(setup.database.calls, []);
  }
});

Deno.test("raft_index shows the index when there is one", async () => {
  const setup = setUp();
  setup.database.answer = { results: "[{}]", raftIndex: 3 };
  await expectText(call(setup, "/db/execute?raft_index", post("[]")), {
    status: 200,
    text: '{"results":[{}],"raft_index":3}',
  });
  setup.database.answer = { results: "[{}]", raftIndex: 0 };
  const response = await expectText(call(setup, "/db/query?raft_index&q=x"), {
    status: 200,
    text: '{"results":[{}]}',
  });
  strictEqual(response.headers.get("Dust-Raft-Index"), null);
});

Deno.test("pretty indents results and errors", async () => {
  const setup = setUp();
  setup.database.answer = { results: '[{"rows_affected":1}]', raftIndex: 0 };
  await expectText(call(setup, "/db/execute?pretty=no", post("[]")), {
    status: 200,
    text: '{\n    "results": [\n        {\n            "rows_affected": 1\n        }\n    ]\n}',
  });
  setup.database.answer = new ReasonError("disallowed_pragma");
  await expectText(call(setup, "/db/execute?pretty", post("[]")), {
    status: 200,
    text: '{\n    "results": [],\n    "error": "disallowed pragma"\n}',
  });
});

Deno.test("a long response is pretty-printed as the client reads it, so unread ones cannot exhaust memory", async () => {
  const setup = setUp();
  const results = `[{"values":[${"[1],".repeat(60_000)}[1]]}]`;
  setup.database.answer = { results, raftIndex: 0 };
  const { body } = await call(setup, "/db/query?pretty&q=x");
  const chunks: Uint8Array[] = [];
  for await (const chunk of body ?? []) chunks.push(chunk);
  ok(chunks.length > 3, `${chunks.length} pieces`);
});

Deno.test("each error code maps to its response", async () => {
  const error = '"error":"the \\u003ccause\\u003e"';
  const both = `${error},"error_v2":{"message":"the \\u003ccause\\u003e"}`;
  const envelope = { status: 200, text: `{"results":[{${both}}],${error}}` };
  const text = (status: number): unknown => ({ status, text: "the <cause>\n" });
  const answers: { readonly [code in ErrorCode]: unknown } = {
    bad_request: text(400),
    too_large: text(413),
    not_leader: { status: 503, text: "leader not found\n" },
    not_ready: text(503),
    overloaded: text(503),
    disk_full: text(507),
    timeout: text(503),
    canceled: text(408),
    stale_read: { status: 200, text: `{"results":[],${error}}` },
    outcome_unknown: envelope,
    unauthorized: text(401),
    conflict: text(409),
    key_reused: text(422),
    keys_full: text(429),
    session_refused: text(503),
    index_not_reached: text(408),
    quarantined: text(503),
    internal: envelope,
    server_error: text(500),
  };
  for (const [code, expected] of Object.entries(answers)) {
    for (const path of ["/db/execute", "/db/query", "/db/request"]) {
      const setup = setUp();
      setup.database.answer = new OperatingError(code as ErrorCode, "the <cause>");
      const response = await call(setup, path, post("[]"));
      const text = (await response.text()).replace("; its outcome is unknown", "");
      deepStrictEqual({ status: response.status, text }, expected, code);
      strictEqual(response.headers.get("X-RQLITE-SERVED-BY"), null);
    }
  }
});

Deno.test("an unexpected exception fails its request, and a write's outcome is unknown", async () => {
  const setup = setUp();
  using bugs = expectInternalErrors();
  const bug = setup.database.answer = setup.database.sections = new AssertionError("a bug");
  const answers = [];
  for (const path of ["/db/execute", "/db/request", "/db/query", "/status"]) {
    const response = await call(setup, path, path === "/status" ? undefined : post("[]"));
    answers.push([response.status, /outcome is unknown/.test(await response.text())]);
  }
  deepStrictEqual(answers, [[500, true], [500, true], [500, false], [500, false]]);
  deepStrictEqual(bugs.errors, [bug, bug, bug, bug]);
});

Deno.test("redirect points to the leader's address, if it is known", async () => {
  const setup = setUp();
  setup.database.leaderUrl = "https://foo:4001";
  const response = await call(setup, "/db/query?redirect&q=SELECT%20*");
  deepStrictEqual(
    [response.status, response.headers.get("Location"), await response.text()],
    [301, "https://foo:4001/db/query?redirect&q=SELECT%20*", ""],
  );
  setup.database.leaderKnown = false;
  await expectText(call(setup, "/db/query?redirect&q=x"), {
    status: 503,
    text: "leader not found\n",
  });
});

Deno.test("a body over the limit is rejected by its Content-Length, without being read", async () => {
  const setup = setUp();
  const body = new ReadableStream(
    {
      pull: () => {
        throw new Error("must not be read");
      },
    },
    { highWaterMark: 0 },
  );
  const headers = { "content-length": String(BODY_BYTES_MAX + 1) };
  const response = await call(setup, "/db/execute", post(body, headers));
  deepStrictEqual([response.status, setup.database.calls], [413, []]);
});

Deno.test("a configured body limit is exact, with and without Content-Length", async () => {
  const setup = setUp({ bodyBytesMax: 12 });
  const exact = '["SELECT 1"]';
  for (const [body, status] of [[exact, 200], [`${exact} `, 413]] as const) {
    const stream = new Blob([body]).stream();
    strictEqual((await call(setup, "/db/execute", post(stream))).status, status);
    const headers = { ...JSON_HEADERS, "content-length": String(body.length) };
    const response = await call(setup, "/db/execute", post(body, headers));
    strictEqual(response.status, status);
    if (status === 413) ok((await response.text()).includes("over 12 bytes"));
  }
  strictEqual(setup.database.calls.length, 2);
});

Deno.test("a stalled body fails its request", async () => {
  const setup = setUp();
  let cancelled = false;
  const body = new ReadableStream({
    start: (controller) => controller.enqueue(new TextEncoder().encode("[")),
    cancel: () => {
      cancelled = true;
    },
  });
  const response = call(setup, "/db/execute", post(body));
  for (let turn = 0; turn < 20; turn++) await Promise.resolve();
  setup.clock.advance(BODY_IDLE_MS_MAX);
  strictEqual((await response).status, 408);
  ok(cancelled);
  deepStrictEqual(setup.database.calls, []);
});

Deno.test("requests over the in-flight limit are rejected until capacity frees up", async () => {
  const setup = setUp({ requestsInFlightMax: 3 });
  const { promise, resolve } = Promise.withResolvers<{ results: string; raftIndex: number }>();
  setup.database.answer = () => promise;
  const running = Array.from({ length: 3 }, () => call(setup, "/db/query"));
  strictEqual((await call(setup, "/db/query")).status, 503);
  resolve({ results: "[]", raftIndex: 0 });
  for (const response of await Promise.all(running)) strictEqual(response.status, 200);
  strictEqual((await call(setup, "/db/query")).status, 200);
});

Deno.test("a query is canceled when its client disconnects, and a short one is never watched", async () => {
  const setup = setUp();
  const { promise, resolve } = Promise.withResolvers<{ results: string; raftIndex: number }>();
  setup.database.answer = () => promise;
  const client = new AbortController();
  const response = call(setup, "/db/query?q=x", { signal: client.signal });
  setup.clock.advance(100);
  client.abort();
  deepStrictEqual(setup.database.calls.map(({ name }) => name), ["query", "cancel"]);
  deepStrictEqual(setup.database.calls[1]?.argument, 1);
  resolve({ results: "[]", raftIndex: 0 });
  await response;
  const late = new AbortController();
  await call(setup, "/db/query?q=x", { signal: late.signal });
  late.abort();
  setup.clock.advance(100);
  deepStrictEqual(setup.database.calls.map(({ name }) => name), ["query", "cancel", "query"]);
});

Deno.test("a query whose client disconnected while it waited for a leader is canceled when it starts", async () => {
  const setup = setUp();
  const { promise, reject } = Promise.withResolvers<never>();
  setup.database.answer = () => promise;
  let hasBegun = false;
  setup.database.cancel = () => {
    if (hasBegun) reject(new OperatingError("canceled", "context canceled"));
  };
  const client = new AbortController();
  const response = call(setup, "/db/query?q=x", { signal: client.signal });
  setup.clock.advance(100);
  client.abort();
  hasBegun = true;
  setup.clock.advance(100);
  strictEqual((await response).status, 408);
  setup.clock.advance(1_000_000);
  strictEqual(setup.clock.timerCount, 0);
});
