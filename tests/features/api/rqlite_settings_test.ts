/** What rqlite has added since 10.3: flags, the query log, /db/optimize, and the limits of `*` as an origin. */
import { deepStrictEqual, doesNotMatch, match, ok, rejects, strictEqual } from "node:assert/strict";
import { WebSocket } from "ws";
import { TemporaryFolder } from "../../../src/sqlite/testing/fixtures.ts";
import {
  eventually,
  get,
  type Member,
  mustExecute,
  STEADY_LEADER,
  TestCluster,
  values,
} from "../../support/cluster.ts";
import { dust, dustWith, freePort, startNode, type TestNode } from "../../support/process.ts";

const PAGE = "https://page.example";
const INSERT = "INSERT INTO t VALUES(1)";
const JSON_TYPE = { "content-type": "application/json" };

async function send(url: string, init: RequestInit = {}): Promise<string> {
  const response = await fetch(url, { method: "POST", redirect: "manual", ...init });
  return `${response.status} ${await response.text()}`.trim();
}

/** @returns the type of the response to a page's `hello`, or the error of the handshake. */
function hello({ url }: TestNode, jwt: string | null): Promise<string> {
  const socket = new WebSocket(url.replace("http", "ws"), "hrana2", { origin: PAGE });
  const { promise, resolve } = Promise.withResolvers<string>();
  socket.on("open", () => socket.send(JSON.stringify({ type: "hello", jwt })));
  socket.on("message", (data: Uint8Array) => resolve(JSON.parse(String(data)).type));
  socket.on("error", ({ message }: Error) => resolve(message));
  return promise.finally(() => socket.terminate());
}

const PIPELINE = JSON.stringify({ requests: [{ type: "execute", stmt: { sql: INSERT } }] });
const WRITES = [
  ...["/db/execute", "/db/execute?queue&wait", "/db/request"].map((
    path,
  ) => [path, JSON.stringify([INSERT])]),
  ...["/v2/pipeline", "/v3/pipeline"].map((path) => [path, PIPELINE]),
  ["/", JSON.stringify({ statements: [INSERT] })],
] as const;

Deno.test("with --http-allow-origin '*', a web page reads, and writes only with a valid token", async (test) => {
  using folder = new TemporaryFolder();
  const keys = folder.file("keys");
  const token = (await dust("token", keys)).stdout.trim();
  Deno.writeTextFileSync(folder.file("users"), '[{"username":"*","perms":["all","databases"]}]');
  const anyOrigin = ["--http-allow-origin=*", "--http-threads=2"];
  const withKeys = ["--auth", folder.file("users"), "--auth-jwt-key-file", `${keys}/public.pem`];
  for (const flags of [[], withKeys]) {
    await test.step(
      flags.length === 0 ? "without keys" : "with keys, and a public user",
      async () => {
        await using node = await startNode({ flags: [...anyOrigin, ...flags] });
        await mustExecute({ node }, ["CREATE TABLE t(a)"]);
        const asPage = (path: string, body: string, authorization?: string): Promise<string> =>
          send(node.url + path, {
            body,
            headers: { ...JSON_TYPE, origin: PAGE, ...authorization && { authorization } },
          });
        const others = [
          "/db/load",
          "/boot",
          "/leader",
          "/snapshot",
          "/v3/cursor",
          "/v1/namespaces/a/create",
        ];
        for (const [path = "", body = ""] of [...WRITES, ...others.map((path) => [path, INSERT])]) {
          for (const login of [undefined, "Bearer x", `Basic ${btoa("a:b")}`]) {
            match(await asPage(path, body, login), /^403 .*only with a token/, path);
          }
          match(await asPage(path, body, "Bearer a.b.c"), /^40[13] /, path);
        }
        for (const jwt of [null, "x", "a.b.c"]) match(await hello(node, jwt), /403|hello_error/);
        match(await asPage("/db/query", '["SELECT count(*) FROM t"]'), /^200 .*\[\[0\]\]/);
        if (flags.length === 0) return;
        for (const [path = "", body = ""] of WRITES) {
          match(await asPage(path, body, `Bearer ${token}`), /^200 /);
        }
        strictEqual(await values({ node }, "SELECT count(*) FROM t"), `[[${WRITES.length}]]`);
        strictEqual(await hello(node, token), "hello_ok");
      },
    );
  }
});

Deno.test("a node takes rqlite's newer flags, logs all SQL, and shows no secret of its command line", async () => {
  await using node = await startNode({
    flags: [
      ...["-write-queue-retry=0", "-node-max-request-size=-1", "-http-pprof", "-cdc-as=bob"],
      ...[
        "-otlp-metrics-interval=5s",
        "-query-log=stderr",
        "-http-threads=2",
        "-join-interval=1234ms",
      ],
      `-cdc-config=http://me:hush@127.0.0.1:${freePort()}/hush?token=hush`,
    ],
  });
  await mustExecute({ node }, ["CREATE TABLE t(a)", ["INSERT INTO t VALUES(?)", "hush"]]);
  for (let count = 0; count < 20; count++) {
    await values({ node }, "SELECT a FROM t WHERE a<>'hush'", "none");
  }
  await eventually(
    () => Promise.resolve(node.log().match(/SELECT a FROM t/g)?.length === 20),
    "each query in the log",
  );
  match(node.log(), /INSERT INTO t VALUES ?\(\?\)/);
  match(node.log(), /Flag -cdc-as has no effect/);
  const paths = [
    "/debug/vars",
    "/debug/vars?key=cmdline",
    "/debug/pprof/cmdline",
    "/status",
    "/metrics",
    "/nodes?health",
  ];
  for (const path of paths) doesNotMatch(await get({ node }, path), /hush|1234ms|"cmdline"/, path);
  doesNotMatch(node.log(), /hush/);
});

Deno.test("the file of -query-log sets the threshold, and a wrong setting stops the node", async () => {
  using folder = new TemporaryFolder();
  const flagFor = (settings: object): string => {
    Deno.writeTextFileSync(folder.file("log.json"), JSON.stringify(settings));
    return `-query-log=${folder.file("log.json")}`;
  };
  await using node = await startNode({
    flags: [flagFor({ min_duration: 300e6, no_expanded_sql: true })],
  });
  await values({ node }, "SELECT 'fast' AS fast");
  const endless =
    "WITH RECURSIVE slow(n) AS (SELECT 1 UNION ALL SELECT n FROM slow) SELECT count(*) FROM slow";
  await get({ node }, `/db/query?db_timeout=400ms&q=${encodeURIComponent(endless)}`);
  await eventually(() => Promise.resolve(/Slow SQL.*slow/.test(node.log())), "the log");
  doesNotMatch(node.log(), /fast/);
  await rejects(startNode({ flags: [flagFor({ min_duration: -1 })] }), /min_duration must be/);
  await rejects(startNode({ flags: ["-http-allow-origin=https://a.example/"] }), /without a path/);
});

Deno.test("/db/optimize analyzes the tables that need it, through the log", async () => {
  await using cluster = await TestCluster.start(2, { flags: STEADY_LEADER });
  const [leader, follower] = cluster.members;
  ok(leader !== undefined && follower !== undefined);
  match(await send(`${leader.node.url}/v1/namespaces/a/create`, { body: "{}" }), /^200/);
  for (const [prefix, limit] of [["/d/a", 0], ["", 2 ** 31 - 1]]) {
    const at = ({ node }: Member): Pick<Member, "node"> => ({
      node: { ...node, url: node.url + prefix },
    });
    const url: string = `${leader.node.url}${prefix}/db/optimize`;
    await mustExecute(at(leader), [
      "CREATE TABLE t(a); CREATE INDEX i ON t(a); CREATE TABLE empty(a UNIQUE)",
      "WITH RECURSIVE n(i) AS (VALUES(1) UNION ALL SELECT i+1 FROM n WHERE i<5000) INSERT INTO t SELECT i%2 FROM n",
    ]);
    strictEqual(await send(`${url}?limit=${limit}`), '200 {"tables_optimized":1}');
    strictEqual(await values(at(follower), "SELECT stat FROM sqlite_stat1"), '[["5000 2500"]]');
    strictEqual(await send(url), '200 {"tables_optimized":0}');
  }
  const statuses = [
    ...["-1", "x", "2147483648"].map((limit) => `${leader.node.url}/db/optimize?limit=${limit}`),
    `${leader.node.url}/d/none/db/optimize`,
    `${follower.node.url}/db/optimize`,
    `${follower.node.url}/db/optimize?redirect`,
  ].map(async (url) => parseInt(await send(url)));
  deepStrictEqual(await Promise.all(statuses), [400, 400, 400, 404, 503, 301]);
});

Deno.test(".web gives the URL of the console to the desktop", async () => {
  using folder = new TemporaryFolder();
  await using node = await startNode();
  const opened = folder.file("opened");
  Deno.writeTextFileSync(opened, "");
  for (const program of ["xdg-open", "open"]) {
    Deno.writeTextFileSync(folder.file(program), `#!/bin/sh\necho "$1" >${opened}\n`, {
      mode: 0o755,
    });
  }
  const path = { PATH: `${folder.path}:${Deno.env.get("PATH")}` };
  const { stdout } = await dustWith(path, "shell", "-H", node.url, ".web");
  strictEqual(stdout, `${node.url}/console/\n`);
  await eventually(() => Deno.readTextFileSync(opened) === stdout, "the browser");
});
