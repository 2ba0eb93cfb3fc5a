/**
 * Users and permissions (`--auth`) on node processes: at startup, on each node of a cluster, and
 * between nodes. Per-endpoint permissions and the file format have unit tests next to the HTTP API
 * and the parser.
 */
import { match, ok, rejects, strictEqual } from "node:assert/strict";
import { hashSync } from "bcryptjs";
import { formatAuthorization } from "../../../src/api/auth/credentials.ts";
import { eventually, type Member, STEADY_LEADER, TestCluster } from "../../support/cluster.ts";
import { dust, freePort, startNode } from "../../support/process.ts";

const ADMIN = { username: "admin", password: "secret-admin", perms: ["all"] };
const READER = { username: "reader", password: "secret-reader", perms: ["query"] };
const WRITER = { username: "writer", password: "secret-writer", perms: ["execute"] };
const LOADER = { username: "loader", password: "secret-loader", perms: ["load"] };
const NODE = { username: "node", password: "secret-node", perms: ["join"] };
const REPLICA = { username: "replica", password: "secret-replica", perms: ["join-read-only"] };
/** Lets the tests check readiness without credentials. */
const EVERYBODY = { username: "*", perms: ["ready"] };
const ALL = [ADMIN, READER, WRITER, LOADER, NODE, REPLICA, EVERYBODY];

/** A temporary users file, removed on disposal. */
class UserFile implements Disposable {
  readonly path = Deno.makeTempFileSync({ prefix: "dust-users-" });

  constructor(entries: readonly unknown[]) {
    this.write(entries);
  }

  write(entries: readonly unknown[]): void {
    Deno.writeTextFileSync(this.path, JSON.stringify(entries));
  }

  [Symbol.dispose](): void {
    Deno.removeSync(this.path);
  }
}

type Who = Pick<typeof ADMIN, "username" | "password"> | undefined;

interface Request {
  readonly method?: string;
  readonly path: string;
  readonly body?: unknown;
  readonly headers?: Readonly<Record<string, string>>;
}

/** @returns status and body. */
async function ask({ url }: { readonly url: string }, who: Who, request: Request): Promise<string> {
  const { method = "POST", path, body, headers } = request;
  const response = await fetch(url + path, {
    method,
    headers: {
      "content-type": "application/json",
      ...(who === undefined
        ? {}
        : { authorization: formatAuthorization(`${who.username}:${who.password}`) }),
      ...headers,
    },
    body: body === undefined ? null : JSON.stringify(body),
  });
  return `${response.status} ${await response.text()}`.trim();
}

const insert = { path: "/db/execute", body: ["INSERT INTO t VALUES(1)"] };
const count = { path: "/db/query?level=strong", body: ["SELECT COUNT(*) FROM t"] };

async function leaderOf(members: readonly Member[]): Promise<Member> {
  let leader: Member | undefined;
  await eventually(async () => {
    for (const member of members) {
      const state = await ask(member.node, ADMIN, {
        method: "GET",
        path: "/status?key=store.raft.state",
      });
      if (state === '200 "Leader"') leader = member;
    }
    return leader !== undefined;
  }, "a leader");
  ok(leader !== undefined);
  return leader;
}

Deno.test("a node with users admits authorized requests and never reveals a password (X5)", async () => {
  const hashed = { ...READER, password: hashSync(READER.password, 10) };
  using file = new UserFile([ADMIN, hashed, WRITER, EVERYBODY]);
  await using node = await startNode({ flags: ["-auth", file.path] });
  const create = { path: "/db/execute", body: ["CREATE TABLE t(a)"] };
  strictEqual(await ask(node, undefined, create), "401");
  strictEqual(await ask(node, { ...WRITER, password: "secret" }, create), "401");
  strictEqual(await ask(node, READER, create), "401");
  strictEqual(await ask(node, WRITER, create), '200 {"results":[{}]}');
  strictEqual(await ask(node, WRITER, count), "401");
  match(await ask(node, READER, count), /^200 .*\[\[0\]\]/);
  match(await ask(node, { username: "reader", password: hashed.password }, count), /^401/);
  const queued = { path: "/db/execute?queue&wait", body: ["INSERT INTO t VALUES(1)"] };
  match(await ask(node, WRITER, queued), /^200 /);
  let said = node.log();
  for (const path of ["/status", "/nodes", "/metrics", "/debug/vars", "/leader"]) {
    said += await ask(node, ADMIN, { method: "GET", path });
  }
  ok(!/secret|\$2b\$/.test(said));
});

Deno.test("an unusable users file fails startup with a one-sentence error (X4)", async () => {
  using file = new UserFile([ADMIN, { username: "eve", password: "secret" }]);
  const folder = await Deno.makeTempDir({ prefix: "dust-test-" });
  const start = async (...flags: readonly string[]): Promise<string> => {
    const { code, stdout, stderr } = await dust("serve", ...flags, `${folder}/data`);
    strictEqual(code, 2);
    strictEqual(stdout, "");
    return stderr;
  };
  const noPerms = `fatal: Cannot use ${file.path}: entry 2: user "eve": "perms" is missing`;
  strictEqual(await start("-auth", file.path), `${noPerms} or not an array\n`);
  match(
    await start("-auth", `${folder}/none`),
    /^fatal: Cannot read the -auth file .*none: No/,
  );
  match(await start("-join-as", "node"), /^fatal: Flag -join-as needs -auth/);
  file.write([ADMIN]);
  match(
    await start("-auth", file.path, "-join-as", "node", "-join", "127.0.0.1:1"),
    /^fatal: Cannot join as "node": the -auth file has no such user\n$/,
  );
  strictEqual([...Deno.readDirSync(folder)].length, 0);
  await Deno.remove(folder, { recursive: true });
});

Deno.test("any node accepts a user's requests, and the node that executes them authorizes them by its own file (X2)", async () => {
  using file = new UserFile(ALL);
  using lax = new UserFile([...ALL.slice(0, -1), { username: "*", perms: ["all"] }]);
  const flags = [...STEADY_LEADER, "-join-as", "node", "-auth"];
  await using cluster = await TestCluster.start(2, {
    flagsOf: (number) => [...flags, number === 1 ? file.path : lax.path],
  });
  const [strict, open] = cluster.members;
  ok(strict !== undefined && open !== undefined);
  // Make the node with the strict file the leader, and the permissive node its follower.
  if (await leaderOf(cluster.members) !== strict) {
    match(await ask(open.node, ADMIN, { path: "/leader?wait" }), /^200/);
  }
  const create = { path: "/db/execute", body: ["CREATE TABLE t(a)"] };
  strictEqual(await ask(open.node, WRITER, create), '200 {"results":[{}]}');
  for (const who of [undefined, READER, { ...WRITER, password: "secret" }]) {
    strictEqual(await ask(open.node, who, insert), "401 remote Execute not authorized");
  }
  strictEqual(
    await ask(open.node, WRITER, { ...insert, path: "/db/request" }),
    "401 remote Request not authorized",
  );
  const remove = { method: "DELETE", path: "/remove", body: { id: "n2" } };
  strictEqual(
    await ask(open.node, WRITER, remove),
    '401 {"error":"remote remove node not authorized"}',
  );
  strictEqual(
    await ask(open.node, WRITER, { path: "/leader" }),
    '401 {"error":"remote stepdown not authorized"}',
  );
  strictEqual(await ask(open.node, WRITER, { path: "/time" }), "401 remote time not authorized");
  match(await ask(open.node, ADMIN, { ...insert, path: "/db/request" }), /^200 .*rows_affected":1/);
  const queued = { ...insert, path: "/db/execute?queue&wait" };
  const [no, yes] = await Promise.all([
    ask(open.node, READER, queued),
    ask(open.node, WRITER, queued),
  ]);
  match(no, /^401 remote Execute not authorized/);
  match(yes, /^200/);
  const load = { path: "/db/load", body: "SELECT 1" };
  match(await ask(open.node, LOADER, load), /^200 \{"results":\[\{/);
  strictEqual(await ask(open.node, READER, load), "401 remote Execute not authorized");
  match(await ask(open.node, READER, count), /^200 .*\[\[2\]\]/);
  // A retry through another node belongs to the same user and is applied once.
  const keyed = { ...insert, headers: { "idempotency-key": "k1" } };
  const first = await ask(open.node, WRITER, keyed);
  strictEqual(await ask(strict.node, WRITER, keyed), first);
  match(await ask(strict.node, ADMIN, keyed), /^200/);
  match(await ask(strict.node, READER, count), /^200 .*\[\[4\]\]/);
});

Deno.test("joining requires the user's permission, and the read replica permission does not grant a vote", async () => {
  using file = new UserFile(ALL);
  const auth = ["-auth", file.path];
  await using cluster = await TestCluster.start(1, { flags: auth });
  const [first] = cluster.members;
  ok(first !== undefined);
  const refused =
    /Cannot join: this cluster requires -join-as with a user that has permission join\n/;
  await rejects(cluster.add("n2"), refused);
  await rejects(cluster.add("n3", ["-join-as", "replica"]), refused);
  await rejects(
    cluster.add("n4", ["-join-as", "node", "-raft-non-voter"]),
    /permission join-read-/,
  );
  const replica = await cluster.add("n5", ["-join-as", "replica", "-raft-non-voter"]);
  await replica.node.stop("SIGTERM");
  const flags = replica.flags.filter((flag) => flag !== "-raft-non-voter");
  const { dataDirectory, name: nodeId } = replica;
  replica.node = await startNode({ nodeId, dataDirectory, flags });
  await eventually(() => Promise.resolve(replica.node.log().includes("permission join")), "a no");
  const nodes = { method: "GET", path: "/nodes?nonvoters" };
  match(await ask(first.node, ADMIN, nodes), /"id":"n5"[^}]*"voter":false/);
});

Deno.test("nodes with users need the join permission to bootstrap a cluster, and no permission to leave it", async () => {
  using file = new UserFile(ALL);
  const places = ["a", "b"].map((nodeId) => {
    const [http, raft] = [freePort(), freePort()];
    return { nodeId, at: { httpAddress: `127.0.0.1:${http}`, raftAddress: `127.0.0.1:${raft}` } };
  });
  const join = places.map(({ at }) => at.raftAddress).join();
  const flags = [
    ...["-auth", file.path, "-join-as", "node", "-bootstrap-expect", "2", "-join", join],
    "-raft-cluster-remove-shutdown",
  ];
  const [a, b] = await Promise.all(places.map((place) => startNode({ ...place, flags })));
  ok(a !== undefined && b !== undefined);
  await using first = a;
  await using second = b;
  const nodes = { method: "GET", path: "/nodes" };
  match(await ask(first, ADMIN, nodes), /"a".*"b"/);
  await second.stop("SIGTERM");
  ok(!(await ask(first, ADMIN, nodes)).includes('"b"'));
});

Deno.test("the shell and the load generator authenticate", async () => {
  using file = new UserFile([ADMIN, READER, EVERYBODY]);
  await using node = await startNode({ flags: ["-auth", file.path] });
  const [, port = ""] = node.httpAddress.split(":");
  const shell = (...words: readonly string[]): ReturnType<typeof dust> =>
    dust("shell", "-p", port, ...words);
  match((await shell()).stderr, /requires credentials; use --user NAME:PASSWORD/);
  match(
    (await shell("-u", "admin:x")).stderr,
    /wrong user or password, or missing "query" permission/,
  );
  strictEqual((await shell("-u", "admin:secret-admin")).code, 0);
  const load = ["bench", "-a", node.httpAddress, "-c", "2", "-s", "1", "-w", "0", "--json"];
  match((await dust(...load)).stderr, /^fatal: .* requires credentials; use --user/);
  match((await dust(...load, "-u", "admin:secret-admin")).stdout, /"errors":0,/);
});
