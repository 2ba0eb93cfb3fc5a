/**
 * Membership changes. No node can replace a live member, a node that lost its directory or was
 * removed rejoins as a new member, and writes acknowledged by a quorum are kept.
 */
import { match, ok, rejects, strictEqual } from "node:assert/strict";
import {
  eventually,
  execute,
  get,
  type Member,
  mustExecute,
  ramDirectoryOf,
  TestCluster,
  values,
} from "../../support/cluster.ts";
import { appliedIndex } from "../../benchmarks/failover.ts";
import { freePort, startNode, type TestNode, waitUntilReady } from "../../support/process.ts";
import { shareCluster } from "../../support/shared_cluster.ts";

const JSON_TYPE = { "content-type": "application/json" };

/** Where a node listens. */
type Place = Pick<TestNode, "httpAddress" | "raftAddress">;

async function remove(via: Member, name: string): Promise<number> {
  const body = JSON.stringify({ id: name });
  const response = await fetch(`${via.node.url}/remove`, { method: "DELETE", body });
  await response.body?.cancel();
  return response.status;
}

async function names(member: Member): Promise<string[]> {
  return Object.keys(JSON.parse(await get(member, "/nodes?nonvoters")));
}

async function count(member: Member): Promise<number> {
  return Number(/\[\[(\d+)\]\]/.exec(await values(member, "SELECT count(*) FROM t"))?.[1]);
}

const sharedCluster = shareCluster(3);

Deno.test("a read-only node has all data and no vote", async () => {
  await using cluster = await TestCluster.start(1);
  const [first] = cluster.members;
  ok(first !== undefined);
  await mustExecute(first, ["CREATE TABLE t(a)", "INSERT INTO t VALUES(1)"]);
  const reader = await cluster.add("reader", ["--raft-non-voter"]);
  strictEqual(await values(reader, "SELECT count(*) FROM t", "auto"), "[[1]]");
  match(await execute(reader, ["INSERT INTO t VALUES(2)"]), /"rows_affected":1/);
  strictEqual(await count(reader), 2);
  strictEqual((await names(first)).join(), "n1,reader");
  strictEqual(Object.keys(JSON.parse(await get(first, "/nodes"))).join(), "n1");
  strictEqual(await get(reader, "/status?key=store.raft.voter"), "false");
  await reader.node.stop("SIGKILL");
  match(await execute(first, ["INSERT INTO t VALUES(3)"]), /"rows_affected":1/);
});

Deno.test("a removed member leaves immediately, and rejoins as a new member with its old data archived (M4)", async () => {
  await using cluster = await TestCluster.start(3);
  const [first, second, third] = cluster.members;
  ok(first !== undefined && second !== undefined && third !== undefined);
  await mustExecute(first, ["CREATE TABLE t(a)"]);
  strictEqual(await remove(second, "n3"), 200);
  strictEqual((await names(second)).join(), "n1,n2");
  strictEqual(await remove(second, "n3"), 200, "again is allowed");
  strictEqual(await remove(second, "nobody"), 200);
  await mustExecute(first, ["INSERT INTO t VALUES(1)"]);
  await third.node.stop("SIGTERM");
  await cluster.restart(third);
  strictEqual((await names(first)).join(), "n1,n2,n3");
  strictEqual(await count(third), 1);
  const folders = [...Deno.readDirSync(third.dataDirectory)].map(({ name }) => name);
  strictEqual(folders.filter((name) => name.startsWith("removed-")).length, 1);
});

Deno.test("a leader can be removed, and the last voter cannot", async () => {
  await using cluster = await TestCluster.start(2);
  const leader = await cluster.leader();
  const [other] = cluster.others(leader);
  ok(other !== undefined);
  await mustExecute(leader, ["CREATE TABLE t(a)"]);
  strictEqual(await remove(other, leader.name), 200);
  await eventually(async () => (await names(other)).join() === other.name, "the removal");
  match(await execute(other, ["INSERT INTO t VALUES(1)"]), /"rows_affected":1/);
  strictEqual(await remove(other, other.name), 500);
});

Deno.test("a voter cannot be removed if the rest would lack a quorum, until the dead member is removed", async () => {
  await using cluster = await TestCluster.start(3);
  const leader = await cluster.leader();
  const [gone, alive] = cluster.others(leader);
  ok(gone !== undefined && alive !== undefined);
  await mustExecute(leader, ["CREATE TABLE t(a)"]);
  await gone.node.stop("SIGKILL");
  await eventually(async () => {
    return (await get(leader, "/status?key=cluster.peers")).includes('"control_connected":false');
  }, "the end to be noticed");
  strictEqual(await remove(alive, alive.name), 500);
  match(await execute(alive, ["INSERT INTO t VALUES(1)"]), /"rows_affected":1/);
  strictEqual(await remove(alive, gone.name), 200);
  strictEqual(await remove(leader, alive.name), 200);
  match(await execute(leader, ["INSERT INTO t VALUES(2)"]), /"rows_affected":1/);
});

Deno.test("a node that lost its directory replaces its old membership under a new Raft id (D16)", async () => {
  await using cluster = await TestCluster.start(3);
  const leader = await cluster.leader();
  const [lost, other] = cluster.others(leader);
  ok(lost !== undefined && other !== undefined);
  await mustExecute(leader, ["CREATE TABLE t(a)", "INSERT INTO t VALUES(1)"]);
  await lost.node.stop("SIGKILL");
  await Deno.remove(lost.dataDirectory, { recursive: true });
  await cluster.restart(lost, ["--join", other.node.raftAddress]);
  strictEqual((await names(other)).join(), "n1,n2,n3");
  strictEqual(await count(lost), 1);
  await other.node.stop("SIGKILL");
  match(await execute(lost, ["INSERT INTO t VALUES(2)"]), /"rows_affected":1/);
});

Deno.test("joining with a live member's name or address is refused without disturbing the cluster (M4, M10)", async () => {
  await using cluster = await TestCluster.start(2);
  const [first, second] = cluster.members;
  ok(first !== undefined && second !== undefined);
  await mustExecute(first, ["CREATE TABLE t(a)"]);
  const flags = ["--join", first.node.raftAddress];
  await rejects(
    startNode({ nodeId: "n2", flags }),
    /status 1\n.*the name n2 belongs to member 2, which is alive/s,
  );
  match(await execute(second, ["INSERT INTO t VALUES(1)"]), /"rows_affected":1/);
  strictEqual((await names(first)).join(), "n1,n2");
});

Deno.test("a node that is given a client port to join or bootstrap with reports the mistake", async () => {
  const cluster = await sharedCluster();
  const [first] = cluster.members;
  ok(first !== undefined);
  const join = ["--join", first.node.httpAddress];
  for (const flags of [join, [...join, "--bootstrap-expect", "2"]]) {
    await rejects(
      startNode({ nodeId: "n2", flags }),
      /status 2\n.*appears to be serving HTTP when it should be Raft/s,
    );
  }
});

Deno.test("a member restarts with new addresses, and all members learn them", async () => {
  await using cluster = await TestCluster.start(3);
  const leader = await cluster.leader();
  const [moved, other] = cluster.others(leader);
  ok(moved !== undefined && other !== undefined);
  await mustExecute(leader, ["CREATE TABLE t(a)"]);
  await moved.node.stop("SIGTERM");
  const { name: nodeId, dataDirectory, flags } = moved;
  moved.node = await startNode({ nodeId, dataDirectory, flags });
  await eventually(async () => {
    const nodes = JSON.parse(await get(other, "/nodes"));
    const { api_addr: api, addr } = nodes[moved.name];
    return api === moved.node.url && addr === moved.node.raftAddress;
  }, "the new addresses");
  await leader.node.stop("SIGKILL");
  match(await execute(other, ["INSERT INTO t VALUES(1)"]), /"rows_affected":1/);
});

function newPlace(): Place {
  return { httpAddress: `127.0.0.1:${freePort()}`, raftAddress: `127.0.0.1:${freePort()}` };
}

/** Restarts all members at once on their new addresses, all but the first with `flags`. */
async function moveAll(
  { members }: TestCluster,
  { places, flags }: { readonly places: readonly Place[]; readonly flags: readonly string[] },
): Promise<void> {
  await Promise.all(members.map(({ node }) => node.stop("SIGTERM")));
  await Promise.all(members.map(async (member, number) => {
    const { name: nodeId, dataDirectory, node } = member;
    const all = ["--ram-dir", ramDirectoryOf(member), ...(number === 0 ? [] : flags)];
    const at = places[number] ?? node;
    member.node = await startNode({ nodeId, dataDirectory, flags: all, at });
  }));
}

Deno.test("all members can restart at once with new addresses, including each other's (M10)", async () => {
  await using cluster = await TestCluster.start(3);
  const { members } = cluster;
  const [first] = members;
  ok(first !== undefined);
  await mustExecute(first, ["CREATE TABLE t(a)"]);
  const isKnown = async (): Promise<boolean> => {
    const nodes = JSON.parse(await get(first, "/nodes"));
    return members.every(({ name, node }) => nodes[name]?.addr === node.raftAddress);
  };
  const [one, ...rest] = members.map(({ node }) => node);
  ok(one !== undefined);
  await moveAll(cluster, { places: [...rest, one], flags: [] });
  await eventually(isKnown, "the members to learn the new addresses");
  const places = members.map(newPlace);
  // None of the addresses that the members know is in use now.
  await moveAll(cluster, { places, flags: ["--join", places[0]?.raftAddress ?? ""] });
  await eventually(isKnown, "new addresses");
  for (const member of members) {
    match(await execute(member, ["INSERT INTO t VALUES(1)"]), /"rows_affected":1/);
  }
});

Deno.test("members with new addresses find each other through a commonly known member that cannot lead (M10)", async () => {
  await using cluster = await TestCluster.start(5);
  const [first, second] = cluster.members;
  ok(first !== undefined && second !== undefined);
  await first.node.stop("SIGKILL");
  await mustExecute(second, ["CREATE TABLE t(a)"]);
  const places = cluster.members.map(newPlace);
  await moveAll(cluster, { places, flags: ["--join", places[0]?.raftAddress ?? ""] });
  match(await execute(first, ["INSERT INTO t VALUES(1)"]), /"rows_affected":1/);
});

Deno.test("a single node configured as read-only remains a voter until there is another voter", async () => {
  await using cluster = await TestCluster.start(1);
  const [first] = cluster.members;
  ok(first !== undefined);
  await first.node.stop("SIGTERM");
  await cluster.restart(first, ["--raft-non-voter"]);
  strictEqual(await get(first, "/status?key=store.raft.voter"), "true");
  const second = await cluster.add("n2");
  await eventually(async () => {
    return await get(first, "/status?key=store.raft.voter") === "false";
  }, "the vote to go");
  match(await execute(second, ["CREATE TABLE t(a)"]), /"results":\[\{\}\]/);
});

Deno.test("POST /leader transfers leadership to the named node", async () => {
  const cluster = await sharedCluster();
  const leader = await cluster.leader();
  const [target, witness] = cluster.others(leader);
  ok(target !== undefined && witness !== undefined);
  const body = JSON.stringify({ id: target.name });
  const init = { method: "POST", headers: JSON_TYPE, body };
  const response = await fetch(`${witness.node.url}/leader?wait`, init);
  strictEqual(response.status, 200, await response.text());
  await eventually(async () => await cluster.leader(witness) === target, "the leader named");
  match(await get(witness, "/leader"), new RegExp(`"id":"${target.name}"`));
});

Deno.test("POST /time on any node makes the leader set the replicated time from the nodes' clocks (T1)", async () => {
  const cluster = await sharedCluster();
  const leader = await cluster.leader();
  const indexes = new Set([await appliedIndex(leader)]);
  for (const { node } of cluster.members) {
    const response = await fetch(`${node.url}/time`, { method: "POST" });
    strictEqual(response.status, 200, await response.text());
    indexes.add(await appliedIndex(leader));
  }
  strictEqual(indexes.size, 1 + cluster.members.length, "an entry each");
  match(await execute(leader, ["CREATE TABLE t(id)"]), /\{\}/);
});

Deno.test("a node of another cluster is refused because of its cluster id (M3)", async () => {
  await using cluster = await TestCluster.start(2);
  await using foreign = await TestCluster.start(2);
  const [first, second] = cluster.members;
  const [home, stranger] = foreign.members;
  ok(first !== undefined && second !== undefined);
  ok(home !== undefined && stranger !== undefined);
  await mustExecute(first, ["CREATE TABLE t(a)"]);
  await second.node.stop("SIGKILL");
  await stranger.node.stop("SIGKILL");
  await home.node.stop("SIGKILL");
  // The foreign node takes the second member's address. Its own cluster is down; this one is up.
  const { dataDirectory, flags } = stranger;
  const at = second.node;
  await using lost = await startNode({
    nodeId: "n2",
    dataDirectory,
    flags,
    at,
    isNotAwaited: true,
  });
  await eventually(() => Promise.resolve(lost.log().includes("belongs to cluster")), "a refusal");
  await rejects(waitUntilReady(lost, 5_000), /not ready in time/);
  await lost.stop("SIGKILL");
  await cluster.restart(second);
  match(await execute(second, ["INSERT INTO t VALUES(1)"]), /"rows_affected":1/);
});

Deno.test("a member of a cluster of two that is told to join another cluster stays, and logs an error", async () => {
  await using cluster = await TestCluster.start(1);
  await using other = await TestCluster.start(2);
  const [home] = cluster.members;
  const [member] = other.members;
  ok(home !== undefined && member !== undefined);
  await member.node.stop("SIGTERM");
  await other.restart(member, ["--join", home.node.raftAddress]);
  strictEqual((await names(member)).join(), "n1,n2");
  strictEqual((await names(home)).join(), "n1");
  await eventually(
    () =>
      Promise.resolve(
        /A discovered node belongs to a different cluster.*name=n1/.test(member.node.log()),
      ),
    "the log message",
  );
});

Deno.test("members that stay unreachable are removed automatically, if configured", async () => {
  await using cluster = await TestCluster.start(3, {
    flags: ["--raft-reap-node-timeout", "1s"],
  });
  const leader = await cluster.leader();
  const [gone, other] = cluster.others(leader);
  ok(gone !== undefined && other !== undefined);
  await gone.node.stop("SIGKILL");
  await eventually(async () => !(await names(other)).includes(gone.name), "the removal");
});

Deno.test("a node that removes itself at shutdown leaves immediately, and the other continues alone", async () => {
  await using cluster = await TestCluster.start(2, {
    flags: ["--raft-cluster-remove-shutdown=true"],
  });
  const leader = await cluster.leader();
  const [other] = cluster.others(leader);
  ok(other !== undefined);
  await mustExecute(leader, ["CREATE TABLE t(a)"]);
  strictEqual((await leader.node.stop("SIGTERM")).code, 0);
  strictEqual((await names(other)).join(), other.name);
  match(await execute(other, ["INSERT INTO t VALUES(1)"]), /"rows_affected":1/);
});

Deno.test("a node that removes itself at shutdown remains a member until its in-flight requests finish", async () => {
  await using cluster = await TestCluster.start(3, { flags: ["--raft-cluster-remove-shutdown"] });
  const leader = await cluster.leader();
  const [follower] = cluster.others(leader);
  ok(follower !== undefined);
  await mustExecute(leader, ["CREATE TABLE t(a)"]);
  const write = async (): Promise<void> => {
    try {
      for (;;) match(await execute(follower, ["INSERT INTO t VALUES(1)"]), /"rows_affected":1/);
    } catch (error) {
      // The node has stopped accepting connections.
      if (!(error instanceof TypeError)) throw error;
    }
  };
  const stop = async (): Promise<void> => {
    await eventually(async () => await count(leader) > 16, "writes");
    strictEqual((await follower.node.stop("SIGTERM")).code, 0);
  };
  await Promise.all([stop(), ...Array.from({ length: 16 }, write)]);
  ok(!(await names(leader)).includes(follower.name));
});

Deno.test("a node that removes itself at shutdown and shuts down on removal stops once, cleanly", async () => {
  await using cluster = await TestCluster.start(3, {
    flags: ["--raft-cluster-remove-shutdown", "--raft-remove-shutdown"],
  });
  const [first, ...others] = cluster.members;
  ok(first !== undefined);
  for (const other of others) strictEqual((await other.node.stop("SIGTERM")).code, 0);
  strictEqual((await names(first)).join(), first.name);
});

Deno.test("/status shows the connections to peers", async () => {
  await using cluster = await TestCluster.start(2);
  const [first] = cluster.members;
  ok(first !== undefined);
  await mustExecute(first, ["CREATE TABLE t(a)"]);
  const peers = JSON.parse(await get(first, "/status?key=cluster.peers"));
  strictEqual(peers.length, 1);
  ok(peers[0].control_connected && peers[0].sent_messages.append > 0);
});
