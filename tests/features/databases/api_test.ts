/** Named databases through the API: addressing, access and limits. The steps share the cluster. */
import { createClient as overHttp } from "@libsql/client/http";
import { createClient as overSocket } from "@libsql/client/ws";
import { deepStrictEqual, doesNotMatch, match, ok, rejects, strictEqual } from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { once } from "node:events";
import {
  methodPermissionsOf,
  REQUIRED_PERMISSIONS,
} from "../../../src/api/http/shared/permissions.ts";
import { TemporaryFolder } from "../../../src/sqlite/testing/fixtures.ts";
import { Subscriber } from "../../support/subscriber.ts";
import { ENDLESS, limitsQueue, limitsStatements } from "./limit_steps.ts";
import { KEY, startTenants, Tenants, token, user } from "./tenants.ts";

const DATA = ["query", "execute", "load", "backup", "dump", "optimize"];
const WRITER = ["query", "execute", "dump"];

function connect(
  { node }: Tenants,
  path: string,
  { scheme = "http", claims = { id: "*", epoch: "*" } } = {},
) {
  const client = (scheme === "ws" ? overSocket : overHttp)({
    url: `${scheme}://${node.httpAddress}${path}`,
    authToken: KEY.sign(claims),
  });
  return Object.assign(client, { [Symbol.dispose]: () => client.close() });
}

async function addresses(api: Tenants): Promise<void> {
  const header = api.as({ ...api.headers, "x-namespace": "b" });
  deepStrictEqual(
    [
      await api.rows(),
      await api.rows("a"),
      await header.rows(),
      await api.as(user("owner")).rows(),
    ],
    ["default", "a", "b", "a"],
  );
  const atHost = (name: string, path = "/db/query?q=SELECT+a+FROM+t") =>
    `${
      execFileSync("curl", [
        "-s",
        "--noproxy",
        "*",
        "-uadmin:secret",
        `-HHost: ${name}.db.localhost:1`,
        api.node.url + path,
      ])
    }`;
  match(atHost("B"), /\[\["b"\]\]/);
  match(atHost("none"), /`none` doesn't exist/);
  match(atHost("none", "/readyz"), /node ok/);
  match(await header.send("GET /d/a/db/query?q=SELECT+1"), /^400 .*two databases/);
  match(
    await api.send("POST /d/none/db/execute", ["DELETE FROM t"]),
    /^404 .*`none` doesn't exist/,
  );
  match(await api.send("POST /d//db/execute", ["DELETE FROM t"]), /^404/);
  using cut = connect(api, "/d/a");
  await rejects(cut.execute("DELETE FROM t"), /must end with a slash/);
  match(await api.send("GET /d/a/dump"), /VALUES\('a'\)/);
}

/** The values are `b` and `none` in Base64. The token keeps the request on an HTTP thread, if it can stay. */
async function addressesInBase64(api: Tenants): Promise<void> {
  const named = (value: string, headers: Record<string, string> = token({ id: "*", epoch: "*" })) =>
    api.as({ ...headers, "x-namespace-bin": value });
  deepStrictEqual([await named("Yg").rows(), await named("Yg==").rows("b")], ["b", "b"]);
  const stmt = { sql: "UPDATE t SET a = a RETURNING a" };
  match(await named("Yg").send("POST /v1/execute", { stmt }), /"value":"b"/);
  await rejects(named("bm9uZQ").rows(), /404 .*`none`/);
  await rejects(named("Yg").rows("a"), /400 .*two databases/);
  await rejects(named("Yg", { "x-namespace": "default" }).rows(), /400 .*two databases/);
  for (const value of ["", "b", "Yh", "Y g", "Yg, YQ", "/w"]) {
    await rejects(named(value).rows(), /400 .*x-namespace-bin/, value);
  }
  const socket = new WebSocket(`ws://${api.node.httpAddress}`, {
    headers: { "x-namespace-bin": "Yg" },
  });
  await once(socket, "open");
  const request = (type: string) => ({
    type: "request",
    request_id: 1,
    request: { type, stream_id: 1, stmt },
  });
  let reply = { data: "" };
  for (
    const message of [
      { type: "hello", jwt: btoa("admin:secret") },
      request("open_stream"),
      request("execute"),
    ]
  ) {
    socket.send(JSON.stringify(message));
    [reply] = await once(socket, "message");
  }
  socket.close();
  match(reply.data, /"value":"b"/);
}

/** A method that no route takes shows the decision without its effect, since that comes first. */
async function decidesEveryRoute(api: Tenants, epoch: string): Promise<void> {
  const cluster = ["status", "snapshot", "remove", "promote", "demote", "leader-ops", "ui"];
  const senders: [Record<string, string>, Record<string, string[]>][] = [
    [{}, {}],
    [user("released"), { default: [...DATA, ...cluster] }],
    [user("manager"), { default: ["databases"] }],
    [user("owner"), { a: DATA }],
    [{ authorization: `Basic ${btoa("owner:wrong")}` }, {}],
    [user("reader"), { a: ["query"], none: ["query"] }],
    [token({}), { default: WRITER }],
    [token({ epoch }), { default: WRITER }],
    [token({ id: "a" }), {}],
    [token({ id: "*" }), {}],
    [token({ id: "a", epoch: "*" }), {}],
    [token({ id: "b", epoch }), {}],
    [token({ id: "a", epoch }), { a: WRITER }],
    [token({ p: { ro: { ns: ["a", "b"] } }, epoch: [epoch] }), { a: ["query", "dump"] }],
    [token({ id: "*", epoch: "*" }), { a: WRITER, b: WRITER, none: WRITER }],
  ];
  const routes = Object.entries(REQUIRED_PERMISSIONS).flatMap(([key, needs]) =>
    [["PATCH", needs] as const, ...methodPermissionsOf(key)].map(([method, needs]) => ({
      method,
      path: key.replace("*", "/"),
      needs,
    }))
  ).filter(({ path, needs }) => path !== "" && needs.some((each) => each !== "ready"));
  ok(routes.length > 30);
  for (const { method, path, needs: listed } of routes) {
    for (const name of ["default", "a", "b", "none"]) {
      const needs = listed.filter((each) =>
        each !== "status" || path !== "/statements" || name === "default"
      );
      const scope = needs.every((each) => DATA.includes(each)) ? name : "default";
      await Promise.all(senders.map(async ([headers, granted], at) => {
        const isAllowed = needs.every((each) => granted[scope]?.includes(each));
        const isAbsent = isAllowed && scope === "none";
        const text = await api.as(headers).send(`${method} /d/${name}${path}`);
        match(
          text,
          isAbsent ? /^404/ : isAllowed ? /^(?!40[14])/ : /^401/,
          `${at}: ${method} ${name} ${path}: ${text}`,
        );
      }));
    }
  }
}

async function keepsStreamsApart(api: Tenants): Promise<void> {
  const pipeline = (sql: string, baton?: string) => ({
    baton,
    requests: [{ type: "execute", stmt: { sql } }],
  });
  const { baton } = await api.json("POST /d/a/v2/pipeline", pipeline("BEGIN IMMEDIATE"));
  for (const name of ["b", "default"]) {
    match(
      await api.send(`POST /d/${name}/v2/pipeline`, pipeline("SELECT a FROM t", baton)),
      /STREAM_EXPIRED/,
    );
  }
  for (const scheme of ["http", "ws"]) {
    using client = connect(api, "/d/b/", { scheme });
    const transaction = await client.transaction("write");
    strictEqual(
      (await transaction.execute("UPDATE t SET a = a RETURNING a AS secret")).rows[0]?.[0],
      "b",
    );
    await transaction.commit();
    strictEqual((await client.execute("SELECT a AS secret FROM t")).rows[0]?.[0], "b");
  }
  doesNotMatch(await api.send("POST /d/a/v2/pipeline", pipeline("COMMIT", baton)), /error/);
  doesNotMatch(await api.send("GET /statements"), /secret/);
  using reader = connect(api, "/d/b/", { claims: { id: "*", epoch: "*", ...{ a: "ro" } } });
  await rejects(reader.execute("DELETE FROM t"));
}

async function writesApart(api: Tenants): Promise<void> {
  const keyed = api.as({ ...api.headers, "idempotency-key": "same" });
  for (const name of ["a", "b", "a"]) await keyed.write(name, "INSERT INTO t VALUES('key')");
  await Promise.all(
    ["a", "b"].map((name) =>
      api.json(`POST /d/${name}/db/execute?queue&wait`, [`INSERT INTO t VALUES('q${name}')`])
    ),
  );
  const owner = api.as(user("owner"));
  await owner.json("POST /db/load", "INSERT INTO t VALUES('load');");
  match(await owner.send("POST /db/query?level=strong", ["SELECT a FROM t"]), /load/);
  deepStrictEqual(
    [await api.rows("a"), await api.rows("b"), await api.rows()],
    ["a,key,qa,load", "b,key,qb", "default"],
  );
  const moved = await api.fetch("POST /d/a/db/execute?redirect", ["DELETE FROM t"]);
  await moved.text();
  match(moved.headers.get("location") ?? "", /\d\/d\/a\/db\/execute/);
}

/** Each of these takes another way through the node, on which the database could get lost. */
async function neverReachesDefault(api: Tenants, name: string): Promise<void> {
  await api.create(name);
  const [read, write] = ["SELECT a FROM t", "UPDATE t SET a = a RETURNING a"];
  const assertOwn = async (path: string, body: unknown) =>
    match(await api.send(`POST /d/${name}/${path}`, body), new RegExp(`"${name}"`), path);
  for (const padding of ["", " ".repeat(1_500_000)]) {
    // A follower may lack the table until a read of another level has waited for it.
    for (const level of ["weak", "linearizable", "strong", "none"]) {
      await assertOwn(`db/query?level=${level}`, [padding + read]);
    }
    await assertOwn("db/execute?transaction", [padding + write]);
    for (const sql of [padding + read, padding + write]) {
      await assertOwn("db/request", [sql]);
      await assertOwn("", { statements: [sql] });
      await assertOwn("v3/cursor", { batch: { steps: [{ stmt: { sql } }] } });
    }
  }
  for (const begin of ["BEGIN", "BEGIN CONCURRENT", "BEGIN EXCLUSIVE"]) {
    const requests = [begin, read, "INSERT INTO t VALUES(1)", "COMMIT"].map((sql) => ({
      type: "execute",
      stmt: { sql },
    }));
    await assertOwn("v2/pipeline", { requests });
  }
  await api.write(name, "VACUUM");
  await api.json(`POST /d/${name}/db/load`, `${" ".repeat(1_500_000)}INSERT INTO t VALUES(2);`);
  deepStrictEqual([await api.rows(name), await api.rows()], [`${name},1,1,1,2`, "default"]);
  await api.json(`DELETE /v1/namespaces/${name}`);
}

async function subscribesUntilRevoked(api: Tenants): Promise<void> {
  const claims = { id: "s", epoch: await api.create("s") };
  const open = (path: string) =>
    Subscriber.open(`${api.node.url}/d/s/db/${path}`, {
      headers: token(claims),
      signal: AbortSignal.timeout(60_000),
    });
  using other = await Subscriber.open(`${api.node.url}/db/live?q=SELECT+a+FROM+t`, {
    headers: api.headers,
  });
  using live = await open("live?q=SELECT+a+FROM+t");
  using changes = await open("changes");
  using socket = connect(api, "/d/s", { scheme: "ws", claims });
  deepStrictEqual(
    [(await other.next()).results?.[0]?.values, (await live.next()).results?.[0]?.values],
    [[["default"]], [["s"]]],
  );
  const since = await api.write("a", "INSERT INTO t VALUES('other')");
  await socket.execute("INSERT INTO t VALUES('own')");
  using resumed = await open(`changes?since=${since}`);
  for (const each of [changes, resumed]) {
    deepStrictEqual((await each.write()).events[0].after, { a: "own" });
  }
  await live.until(({ results }) => `${results?.[0]?.values}` === "s,own");
  const { epoch } = await api.manage("s/config", { revoke_tokens: true });
  await api.as(token({ id: "s", epoch })).write("s", "INSERT INTO t VALUES('later')");
  await rejects(live.until(({ results }) => results), /revoked/);
  await rejects(changes.write(), /revoked/);
  await rejects(socket.execute("SELECT 1"), /revoked/);
  await api.json("DELETE /v1/namespaces/s");
  await api.create("s", { name_tokens: true });
  await rejects(api.as(token({ id: "s", epoch })).rows("s"), /revoked/);
  strictEqual(await api.as(token({ id: "s" })).rows("s"), "s");
}

async function limits(api: Tenants): Promise<void> {
  await api.create("q", { max_db_size: "1 MB" });
  const grow = () => api.write("q", "INSERT INTO t VALUES(zeroblob(600000))");
  for (let count = 0; count < 2; count++) await grow();
  await rejects(grow(), /507 .*max_db_size/);
  ok((await api.json("GET /v1/namespaces/q/stats")).storage_bytes_used > 1_200_000);
  using client = connect(api, "/d/q/");
  const over = await client.transaction("write");
  await rejects(over.execute("INSERT INTO t VALUES(1)"), /max_db_size/);
  await over.rollback();
  await api.write("q", "DELETE FROM t");
  await grow();
  await api.manage("q/config", { max_write_time: "300ms" });
  await rejects(api.write("q", ENDLESS), /timeout/);
  await rejects((await client.transaction("write")).execute(ENDLESS), /max_write_time/);
  await api.manage("q/config", { block_writes: true, block_reason: "unpaid" });
  await rejects(grow(), /Writes are blocked.*unpaid/);
  strictEqual((await client.execute("SELECT count(*) FROM t")).rows[0]?.[0], 1);
  await api.manage("q/config", { block_reads: true });
  await rejects(api.rows("q"), /Reads are blocked/);
}

async function manages(api: Tenants): Promise<void> {
  await api.manage("b/fork/c");
  strictEqual(await api.rows("c"), await api.rows("b"));
  const refusals = [
    ["a/create", {}, /400 .*already exists/],
    ["v2/create", {}, /reserved/],
    ["Acme/create", {}, /a-z/],
    [`${"x".repeat(64)}/create`, {}, /1 to 63/],
    ["x/create", { dump_url: "dump.sql" }, /dump_url is not supported/],
    ["x/create", { max_db_size: "much" }, /must be a size/],
    ["a/fork/x", { timestamp: "2026-01-01" }, /--at/],
    ["none/fork/x", {}, /404/],
    ["default/config", {}, /has no settings/],
  ] as const;
  for (const [path, body, text] of refusals) await rejects(api.manage(path, body), text);
  await rejects(api.as(user("manager")).manage("a/fork/x"), /permission backup/);
  const { namespaces, next } = await api.json("GET /v1/namespaces?after=a&limit=2");
  deepStrictEqual([namespaces.map(({ name = "" }) => name), next], [["b", "c"], "c"]);
  deepStrictEqual(await api.json("GET /v1/namespaces?after=s"), { namespaces: [], next: null });
}

Deno.test("the API of named databases", async (t) => {
  using folder = new TemporaryFolder();
  await using cluster = await startTenants(folder);
  const [leader, follower] = cluster.members.map(({ node }) => new Tenants(node)) as [
    Tenants,
    Tenants,
  ];
  await follower.write("default", "CREATE TABLE t(a); INSERT INTO t VALUES('default')");
  const epoch = await follower.create("a");
  await leader.create("b");
  for (const [name, api] of Object.entries({ leader, follower })) {
    await t.step(`selects one by path, header, host or user on the ${name}`, () => addresses(api));
    await t.step(
      `keeps every kind of request in its own on the ${name}`,
      () => neverReachesDefault(api, name),
    );
    await t.step(`keeps their streams apart on the ${name}`, () => keepsStreamsApart(api));
    await t.step(`selects one by x-namespace-bin on the ${name}`, () => addressesInBase64(api));
    await t.step(
      `reports limits as errors of statements on the ${name}`,
      () => limitsStatements(api, `hrana-${name}`),
    );
    await t.step(
      `refuses or logs queued writes that fail on the ${name}`,
      () => limitsQueue(api, `queue-${name}`),
    );
  }
  await t.step(
    "decides every route for every kind of credential",
    () => decidesEveryRoute(leader, epoch),
  );
  await t.step("keeps their keys, queues, loads and redirects apart", () => writesApart(follower));
  await t.step(
    "streams one's changes, until its tokens are revoked",
    () => subscribesUntilRevoked(follower),
  );
  await t.step("enforces quotas, time limits and blocks", () => limits(follower));
  await t.step("forks, lists, and refuses with the cause", () => manages(follower));
});
