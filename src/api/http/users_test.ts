import { deepStrictEqual, match, ok, strictEqual } from "node:assert/strict";
import { formatAuthorization } from "../auth/credentials.ts";
import { type Permission, PERMISSIONS } from "../auth/permission.ts";
import { parseUsers } from "../auth/user_file.ts";
import { Users } from "../auth/users.ts";
import { FakeDatabase } from "./testing/fake_database.ts";
import type { HttpApi } from "./http_api.ts";
import { testApi } from "./testing/test_api.ts";

interface Setup {
  readonly api: HttpApi;
  readonly database: FakeDatabase;
}

/** An API with one user per permission (`PERMISSION:secret`), where everyone has `perms`. */
function setUp(perms: readonly Permission[] = []): Setup {
  const entries = [
    { username: "both", password: "secret", perms: ["query", "execute"] },
    ...PERMISSIONS.map((each) => ({ username: each, password: "secret", perms: [each] })),
    { username: "*", perms },
  ];
  const database = new FakeDatabase();
  const api = testApi(database, {
    users: new Users(parseUsers(JSON.stringify(entries), "users.json")),
    writeQueue: { capacity: 4, batchSize: 4, timeoutMs: 50, retriesMax: 59, transaction: false },
    bodyBytesMax: 1000,
    requestsInFlightMax: 10,
  });
  return { api, database };
}

/** Sends a request as `user`, with the correct password unless one follows a colon. */
async function ask(
  { api }: Setup,
  [method, path]: readonly [method: string, path: string],
  user?: string,
  more: Readonly<Record<string, string>> = {},
): Promise<Response> {
  const credentials = user?.includes(":") === false ? `${user}:secret` : user;
  const headers = {
    "content-type": "application/json",
    ...(credentials === undefined ? {} : { authorization: formatAuthorization(credentials) }),
    ...more,
  };
  const text = path.startsWith("/db") ? '["SELECT 1"]' : '{"id":"x"}';
  const body = method === "GET" || method === "OPTIONS" ? null : text;
  const response = await api.handle(new Request(`http://a:1${path}`, { method, headers, body }));
  return response;
}

/** The permissions of rqlite's endpoints, and of those that Dust adds. */
const MATRIX: readonly (readonly [method: string, path: string, ...needed: Permission[]])[] = [
  ["POST", "/db/execute", "execute"],
  ["POST", "/db/execute?queue", "execute"],
  ["POST", "/db/execute/", "execute"],
  ["POST", "/db/executeX", "execute"],
  ["GET", "/db/query?q=x", "query"],
  ["POST", "/db/query", "query"],
  ["POST", "/db/request", "query", "execute"],
  ["GET", "/db/backup", "backup"],
  ["GET", "/activity", "status"],
  ["DELETE", "/activity/1-a-1", "status", "leader-ops"],
  ["GET", "/running-write", "status", "query"],
  ["DELETE", "/running-write", "leader-ops"],
  ["POST", "/db/load", "load"],
  ["GET", "/db/sql?q=x", "query"],
  ["POST", "/boot", "load"],
  ["POST", "/history/flush", "load"],
  ["POST", "/snapshot", "snapshot"],
  ["POST", "/reap", "snapshot"],
  ["DELETE", "/remove", "remove"],
  ["GET", "/leader", "leader-ops"],
  ["POST", "/leader", "leader-ops"],
  ["POST", "/time", "leader-ops"],
  ["GET", "/status", "status"],
  ["GET", "/nodes", "status"],
  ["GET", "/metrics", "status"],
  ["GET", "/licenses", "status"],
  ["GET", "/debug/vars", "status"],
  ["GET", "/debug/pprof/cmdline", "status"],
  ["GET", "/readyz", "ready"],
  ["GET", "/readyz?noleader", "ready"],
  ["GET", "/console/", "ui"],
];

Deno.test("every endpoint requires exactly its permissions", async () => {
  const setup = setUp();
  for (const [method, path, ...needed] of MATRIX) {
    for (const user of [...PERMISSIONS, "both"]) {
      const given = user === "both" ? ["query", "execute"] : [user];
      const isGranted = user === "all" || needed.every((each) => given.includes(each));
      const { status } = await ask(setup, [method, path], user);
      strictEqual(status !== 401, isGranted, `${method} ${path} by ${user}: ${status}`);
    }
    for (const user of [undefined, "all:wrong", "nobody", ":", "*:"]) {
      const { status } = await ask(setup, [method, path], user);
      strictEqual(status, 401, `${method} ${path} by ${user}`);
    }
  }
});

Deno.test("the permissions of * apply to everyone, even with wrong credentials", async () => {
  const setup = setUp(["status", "query"]);
  for (const user of [undefined, "all:wrong", "nobody"]) {
    strictEqual((await ask(setup, ["GET", "/status"], user)).status, 200);
    strictEqual((await ask(setup, ["GET", "/db/query?q=x"], user)).status, 200);
    strictEqual((await ask(setup, ["POST", "/db/request"], user)).status, 401);
  }
  strictEqual((await ask(setup, ["POST", "/db/request"], "execute")).status, 200);
});

Deno.test("an idempotency key requires its user's credentials, even if everyone may write (X2)", async () => {
  const setup = setUp(["execute"]);
  const keyed = { "idempotency-key": "k1" };
  for (const [user, status] of [[undefined, 200], ["all", 200], ["all:wrong", 401]] as const) {
    strictEqual((await ask(setup, ["POST", "/db/execute"], user, keyed)).status, status);
    strictEqual((await ask(setup, ["POST", "/db/execute"], user)).status, 200);
  }
});

Deno.test("permissions are checked after the query string and route, and before the method and body", async () => {
  const setup = setUp();
  strictEqual((await ask(setup, ["GET", "/db/execute?timeout=x"])).status, 400);
  strictEqual((await ask(setup, ["GET", "/xxx"])).status, 404);
  strictEqual((await ask(setup, ["OPTIONS", "/db/execute"])).status, 200);
  strictEqual((await ask(setup, ["GET", "/"])).status, 302);
  strictEqual((await ask(setup, ["GET", "/console"])).status, 301);
  strictEqual((await ask(setup, ["GET", "/db/execute"])).status, 401);
  strictEqual((await ask(setup, ["GET", "/db/execute"], "execute")).status, 405);
  const body = new ReadableStream(
    {
      pull: () => {
        throw new Error("The body was read");
      },
    },
    { highWaterMark: 0 },
  );
  const request = new Request("http://a:1/db/execute", { method: "POST", body });
  strictEqual((await setup.api.handle(request)).status, 401);
  deepStrictEqual(setup.database.calls, []);
});

Deno.test("responses advertise authentication, and a 401 reveals nothing else", async () => {
  const setup = setUp();
  for (const [user, status] of [["all", 200], [undefined, 401]] as const) {
    const response = await ask(setup, ["POST", "/db/execute"], user, { origin: "http://a:1" });
    const { headers } = response;
    strictEqual(response.status, status);
    strictEqual(headers.get("WWW-Authenticate"), 'Basic realm="rqlite"');
    strictEqual(headers.get("Access-Control-Allow-Headers"), "Content-Type, Authorization");
    strictEqual(headers.get("Access-Control-Allow-Credentials"), "true");
    strictEqual(headers.get("Content-Type"), "application/json; charset=utf-8");
    strictEqual(await response.text(), status === 200 ? '{"results":[]}' : "");
  }
  const status = await (await ask(setup, ["GET", "/status?key=http.auth"], "status")).text();
  strictEqual(status, '"enabled"');
  const variables = await (await ask(setup, ["GET", "/debug/vars"], "status")).text();
  match(variables, /"auth_fail":1\b.*"auth_ok":3\b|"auth_ok":3\b.*"auth_fail":1\b/);
});

Deno.test("the client's credentials are passed with every request that may be forwarded to the leader", async () => {
  const setup = setUp();
  const credentials = formatAuthorization("all:secret");
  const asked = [
    ["POST", "/db/execute"],
    ["POST", "/db/query"],
    ["POST", "/db/request"],
    ["POST", "/leader"],
    ["POST", "/time"],
    ["DELETE", "/remove"],
  ] as const;
  for (const each of asked) await ask(setup, each, "all");
  for (const { name, argument } of setup.database.calls) {
    const text = JSON.stringify(argument);
    ok(text.includes(JSON.stringify({ credentials }).slice(1, -1)), `${name} ${text}`);
  }
  strictEqual(setup.database.calls.length, asked.length);
});
