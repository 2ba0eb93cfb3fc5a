/** A node without users or token keys never serves the data of a cluster that has them, unless it is told to. */
import { match, ok, rejects, strictEqual } from "node:assert/strict";
import { SigningKey } from "../../../src/api/auth/testing/signing_key.ts";
import { TemporaryFolder } from "../../../src/sqlite/testing/fixtures.ts";
import { eventually, type Member, STEADY_LEADER, TestCluster } from "../../support/cluster.ts";
import { freePort, READY_MS_MAX, startNode, waitUntilReady } from "../../support/process.ts";
import { Tenants } from "../databases/tenants.ts";

const USERS = [
  {
    username: "admin",
    password: "secret",
    perms: ["all", "databases"],
    databases: { "*": ["all"] },
  },
  { username: "*", perms: ["ready", "join", "join-read-only"] },
];

const NO_JOIN = /Cannot join: this cluster has access control.*-auth.*-no-auth/;
const HAD_IT = /Cannot start: the data in .* has had access control.*-no-auth/;
const OTHER_HAS_IT = /Cannot start: the member at .* has access control.*-no-auth/;

function usersFlags(folder: TemporaryFolder): readonly string[] {
  Deno.writeTextFileSync(folder.file("users"), JSON.stringify(USERS));
  return ["--auth", folder.file("users")];
}

function keyFlags(folder: TemporaryFolder): readonly string[] {
  Deno.writeTextFileSync(folder.file("keys"), new SigningKey(1).bare);
  return ["--auth-jwt-key-file", folder.file("keys")];
}

/** What a client without credentials gets from the named database. */
function readOpenly({ node }: Member): Promise<string> {
  return new Tenants(node, {}).send("GET /d/a/db/query?level=none&q=SELECT+a+FROM+t");
}

async function restart(cluster: TestCluster, member: Member, flags: readonly string[] = []) {
  await member.node.stop("SIGTERM");
  await cluster.restart(member, flags);
}

Deno.test("a node without access control cannot join a cluster with users or tokens", async (t) => {
  using folder = new TemporaryFolder();
  const [users, keys] = [usersFlags(folder), keyFlags(folder)];
  await using cluster = await TestCluster.start(1, { flagsOf: () => keys });
  const join = async ({ node }: Member, flags: readonly string[] = []) => {
    await using _ = await startNode({
      nodeId: "open",
      flags: ["--join", node.raftAddress, ...flags],
    });
  };
  const [first] = cluster.members as [Member];
  await t.step("with only tokens", () => rejects(join(first), NO_JOIN));
  const second = await cluster.add("n2", users);
  await t.step("as a read replica, through a follower", async () => {
    await rejects(join(second, ["--raft-non-voter"]), NO_JOIN);
  });
  await t.step("with --bootstrap-expect", async () => {
    await rejects(join(second, ["--bootstrap-expect", "3"]), NO_JOIN);
  });
  const { nodes } = await new Tenants(second.node).json("GET /nodes?nonvoters&ver=2");
  strictEqual(nodes.length, 2);
});

Deno.test("a node without access control founds no cluster with one that has it", async () => {
  using folder = new TemporaryFolder();
  const [a, b] = ["a", "b"].map((nodeId) => {
    const at = { httpAddress: `127.0.0.1:${freePort()}`, raftAddress: `127.0.0.1:${freePort()}` };
    return { nodeId, at, isNotAwaited: true };
  });
  ok(a && b);
  const flags = ["--bootstrap-expect", "2", "--join", `${a.at.raftAddress},${b.at.raftAddress}`];
  await using _closed = await startNode({ ...b, flags: [...flags, ...usersFlags(folder)] });
  await using open = await startNode({ ...a, flags });
  await rejects(waitUntilReady(open, READY_MS_MAX), NO_JOIN);
});

Deno.test("a rolling restart turns access control on, and only --no-auth turns it off", async () => {
  using folder = new TemporaryFolder();
  const users = usersFlags(folder);
  await using cluster = await TestCluster.start(3, { flags: STEADY_LEADER });
  const [first, second, third] = cluster.members as [Member, Member, Member];
  await new Tenants(first.node).create("a");

  await restart(cluster, second, users);
  match(await readOpenly(first), /^200/);
  // Neither the leader nor the member that it asks has access control yet.
  await rejects(cluster.add("n4"), NO_JOIN);
  await third.node.stop("SIGTERM");
  await restart(cluster, first, users);
  await rejects(cluster.restart(third), OTHER_HAS_IT);
  await cluster.restart(third, users);
  for (const member of cluster.members) match(await readOpenly(member), /^401/);

  for (const { node } of cluster.members) await node.stop("SIGKILL");
  await rejects(cluster.restart(first), HAD_IT);
  await Promise.all(cluster.members.map((member) => cluster.restart(member, users)));

  for (const member of cluster.members) await restart(cluster, member, ["--no-auth"]);
  await restart(cluster, first);
  match(await readOpenly(first), /^200 .*\[\["a"]]/);
});

Deno.test(
  "a member without a record of access control learns from the others that it had users",
  async () => {
    using folder = new TemporaryFolder();
    const users = usersFlags(folder);
    await using cluster = await TestCluster.start(3, { flagsOf: () => users });
    const [first, second, third] = cluster.members as [Member, Member, Member];
    const upgrade = async ({ name: nodeId, dataDirectory, node: at, flags }: Member) => {
      await at.stop("SIGTERM");
      // Releases before 0.8.0 wrote none.
      Deno.removeSync(`${dataDirectory}/ACCESS_CONTROL`);
      const others = flags.filter((flag) => !users.includes(flag));
      return await startNode({ nodeId, dataDirectory, at, flags: others, isNotAwaited: true });
    };
    await using refused = await upgrade(third);
    await rejects(waitUntilReady(refused, READY_MS_MAX), OTHER_HAS_IT);

    // The other members are down when this one starts.
    await first.node.stop("SIGTERM");
    await using early = await upgrade(second);
    const isOpen = async () => /^200/.test(await new Tenants(early).send("GET /readyz?noleader"));
    await eventually(isOpen, "the node's start");
    const { name: nodeId, dataDirectory, node: at, flags } = first;
    first.node = await startNode({ nodeId, dataDirectory, at, flags, isNotAwaited: true });
    await eventually(() => early.ended() !== undefined, "the node's exit");
    await eventually(() => OTHER_HAS_IT.test(early.log()), "the reason");
  },
);
