/** Subscribers on three nodes, and through TLS and nginx. */
import { deepStrictEqual, match, rejects, strictEqual } from "node:assert/strict";
import { testUnless } from "../../../src/base/testing/skip.ts";
import { linesOf } from "../../../src/base/formats/text_lines.ts";
import { makeTestCertificate } from "../../../src/base/os/testing/test_certificate.ts";
import { TemporaryFolder } from "../../../src/sqlite/testing/fixtures.ts";
import { readPage } from "../../lint/readme_examples.ts";
import {
  eventually,
  type Member,
  mustExecute,
  STEADY_LEADER,
  TestCluster,
} from "../../support/cluster.ts";
import { install, installedPath } from "../../support/conda.ts";
import { freePort, isReady, startNode } from "../../support/process.ts";
import { Subscriber } from "../../support/subscriber.ts";
import { findMissingProgram } from "../../support/toolchains.ts";

const NGINX = { package: "nginx", version: "1.31.1", name: "nginx" };
const RETENTION = "--changes-retention=1h";

Deno.test("a subscriber resumes on any node, and a node without a leader ends its streams", async () => {
  await using cluster = await TestCluster.start(3, { flags: [RETENTION, ...STEADY_LEADER] });
  const leader = await cluster.leader();
  const [first, second] = cluster.others(leader) as [Member, Member];
  const insert = (member: Member, value: number) =>
    mustExecute(member, [`INSERT INTO t VALUES(${value})`]);
  const follow = ({ node }: Member, query = "") =>
    Subscriber.open(`${node.url}/db/changes?table=t&${query}`);
  await mustExecute(leader, ["CREATE TABLE t(a)"]);
  using early = await follow(leader);
  const { cluster: id } = await early.next();
  using live = await Subscriber.live(first.node, "SELECT sum(a) FROM t");
  await insert(second, 1);
  const { index } = await early.write();
  await insert(second, 2);
  await leader.node.stop("SIGKILL");
  await insert(second, 4);
  await live.until(({ results }) => results?.[0]?.values?.[0]?.[0] === 7);
  await cluster.restart(leader);
  for (const member of cluster.members) {
    using stream = await follow(member, `since=${index}&cluster=${id}`);
    const writes = [await stream.write(), await stream.write()];
    deepStrictEqual(writes.map(({ events }) => events[0].after?.a), [2, 4]);
  }

  using changes = await follow(first);
  await Promise.all([leader.node.stop("SIGKILL"), second.node.stop("SIGKILL")]);
  for (const stream of [live, changes]) {
    match(await stream.reason(), /has no contact with a leader/);
  }
  await rejects(follow(first), /503 .*no contact with a leader/);
});

Deno.test("both routes work over TLS, and need the permission query", async () => {
  using folder = new TemporaryFolder();
  const authority = makeTestCertificate({ commonName: "authority", isAuthority: true });
  const own = makeTestCertificate({ commonName: "dust", authority, addresses: ["127.0.0.1"] });
  const users = [
    { username: "*", perms: ["execute", "ready"] },
    { username: "a", password: "b", perms: ["query"] },
  ];
  const files = { "http-cert": own.certificate, "http-key": own.key, auth: JSON.stringify(users) };
  const flags = Object.entries(files).map(([name, text]) => {
    Deno.writeTextFileSync(folder.file(name), text);
    return `--${name}=${folder.file(name)}`;
  });
  await using node = await startNode({ flags: [RETENTION, ...flags], isNotAwaited: true });
  const url = `https://${node.httpAddress}`;
  for (const http2 of [false, true]) {
    using client = Deno.createHttpClient({
      caCerts: [authority.certificate],
      http2,
      http1: !http2,
    });
    await eventually(
      async () => (await (await fetch(`${url}/readyz`, { client })).text()).includes("store ok"),
      "the node",
    );
    const paths = ["/db/changes", "/db/live?q=SELECT count(*) FROM sqlite_schema"];
    for (const path of paths) await rejects(Subscriber.open(url + path, { client }), /401/);
    const init = { client, headers: { authorization: `Basic ${btoa("a:b")}` } };
    using changes = await Subscriber.open(url + paths[0], init);
    using live = await Subscriber.open(url + paths[1], init);
    strictEqual(await live.rows(), `[[${+http2}]]`);
    const body = JSON.stringify([`CREATE TABLE t${+http2}(a)`]);
    await (await fetch(`${url}/db/execute`, {
      client,
      method: "POST",
      body,
      headers: { "content-type": "application/json" },
    })).text();
    deepStrictEqual((await changes.write()).events, [{ op: "SCHEMA" }]);
    strictEqual(await live.rows(), `[[${+http2 + 1}]]`);
  }
});

Deno.test(
  testUnless(await install(NGINX), "nginx passes each line on at once, with its default settings"),
  async () => {
    using folder = new TemporaryFolder();
    await using node = await startNode({ flags: [RETENTION] });
    const address = `127.0.0.1:${freePort()}`;
    const paths = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"].map((name) =>
      `${name}_temp_path ${name};`
    );
    Deno.writeTextFileSync(
      folder.file("nginx.conf"),
      `user root root; daemon off; master_process off; pid nginx.pid; events {}
    http { access_log off; ${
      paths.join(" ")
    } server { listen ${address}; location / { proxy_pass ${node.url}; } } }`,
    );
    await using _nginx = new Deno.Command(installedPath(NGINX), {
      args: ["-p", folder.path, "-c", "nginx.conf", "-e", "stderr"],
    }).spawn();
    const proxy = { url: `http://${address}` };
    await eventually(() => isReady(proxy.url), "nginx");
    await mustExecute({ node }, ["CREATE TABLE t(a)"]);
    using changes = await Subscriber.open(`${proxy.url}/db/changes`);
    using live = await Subscriber.live(proxy, "SELECT a FROM t");
    strictEqual(await live.rows(), "[]");
    await mustExecute({ node }, ["INSERT INTO t VALUES(1)"]);
    strictEqual(await live.rows(), "[[1]]");
    deepStrictEqual((await changes.write()).events[0].after, { a: 1 });
  },
);

Deno.test(
  testUnless(findMissingProgram("python3 --version"), "the Python example keeps its copy current"),
  async () => {
    await using node = await startNode({ flags: [RETENTION] });
    const run = (sql: string) => mustExecute({ node }, [sql]);
    await run("CREATE TABLE pet(id INTEGER PRIMARY KEY, name); INSERT INTO pet VALUES(1, 'Rex')");
    // Only its second node is running.
    const down = `127.0.0.1:${freePort()}`;
    const program = String(/```python\n([^]+?)```/.exec(readPage("docs/subscriptions.md"))?.[1])
      .replace("localhost:4003", node.httpAddress).replace(/localhost:400[15]\b/g, down);
    await using python = new Deno.Command("python3", { args: ["-c", program], stdout: "piped" })
      .spawn();
    const lines = linesOf(python.stdout);
    const until = async (copy: string) => {
      for (;;) {
        const { value: line } = await lines.next();
        if (line.endsWith(copy)) return line;
      }
    };
    await until("{1: {'id': 1, 'name': 'Rex'}}");
    await run("UPDATE pet SET id = 2");
    await until("{2: {'id': 2, 'name': 'Rex'}}");
    await run("ALTER TABLE pet DROP COLUMN name");
    await until("{2: {'id': 2}}");
    await run("DELETE FROM pet");
    match(await until(" {}"), /^\d+ \{\}$/);
    await lines.return(undefined);
  },
);
