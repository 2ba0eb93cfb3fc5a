/** What deployments written for rqlite rely on: exit statuses, peers.json and bounded archives. */
import { deepStrictEqual, match, ok, rejects, strictEqual } from "node:assert/strict";
import {
  eventually,
  get,
  type Member,
  mustExecute,
  TestCluster,
  values,
} from "../../support/cluster.ts";
import { freePort, startNode } from "../../support/process.ts";

function archives({ dataDirectory }: Member): string[] {
  const names = [...Deno.readDirSync(dataDirectory)].map(({ name }) => name);
  return names.filter((name) => name.startsWith("removed-")).sort();
}

Deno.test("a wrong setting exits with status 2, which the systemd unit does not restart", async () => {
  for (
    const flags of [
      ["-auth", "/missing/users.json"],
      ["-auto-backup", "/missing/backup.json"],
      ["-auto-restore", "/missing/restore.json"],
      ["-http-cert", "/missing/a.crt", "-http-key", "/missing/a.key"],
      ["-http-cert", "/missing/a.crt"],
      ["-disco-mode=dns", "-disco-config={"],
      ["-bootstrap-expect=3"],
      ["-raft-non-voter"],
    ]
  ) await rejects(startNode({ flags }), /ended with status 2\n/, flags.join(" "));
});

Deno.test("the guard of the peer port names the variable to add, and exits with status 2", async () => {
  const port = freePort();
  const at = { httpAddress: `127.0.0.1:${freePort()}`, raftAddress: `0.0.0.0:${port}` };
  const flags = ["-raft-adv-addr", `127.0.0.1:${port}`, "-join", `127.0.0.1:${freePort()}`];
  await rejects(startNode({ at, flags }), /status 2\n[^]*DUST_INSECURE_PEERS=true/);
});

Deno.test("non_voter in peers.json makes a read replica, which loses a tie with a voter", async () => {
  await using cluster = await TestCluster.start(2);
  const [first, second] = cluster.members;
  ok(first !== undefined && second !== undefined);
  await mustExecute(first, ["CREATE TABLE t(a)", "INSERT INTO t VALUES(1)"]);
  await eventually(async () => !(await get(first, "/nodes")).includes('"voter":false'), "voters");
  strictEqual(await values(second, "SELECT count(*) FROM t"), "[[1]]");
  await Promise.all(cluster.members.map(({ node }) => node.stop("SIGKILL")));
  const peers = cluster.members.map(({ name, node }) => ({
    id: name,
    address: node.raftAddress,
    non_voter: name === first.name,
  }));
  for (const { dataDirectory } of cluster.members) {
    await Deno.writeTextFile(`${dataDirectory}/raft/peers.json`, JSON.stringify(peers));
  }
  await Promise.all(cluster.members.map((member) => cluster.restart(member)));
  const nodes = JSON.parse(await get(second, "/nodes?nonvoters"));
  deepStrictEqual([nodes.n1.voter, nodes.n2.voter], [false, true]);
  strictEqual(await values(first, "SELECT count(*) FROM t"), "[[1]]");
});

Deno.test("a replica that leaves at every stop keeps one archive, and any of another cluster", async () => {
  await using cluster = await TestCluster.start(1);
  const replica = await cluster.add("r", ["-raft-non-voter", "-raft-cluster-remove-shutdown"]);
  await using other = await startNode();
  await other.stop("SIGTERM");
  const foreign = `${replica.dataDirectory}/removed-1`;
  await new Deno.Command("cp", { args: ["-r", other.dataDirectory, foreign] }).output();
  const seen = new Set<string>();
  for (let restart = 1; restart <= 2; restart++) {
    await replica.node.stop("SIGTERM");
    await cluster.restart(replica);
    for (const name of archives(replica)) seen.add(name);
  }
  // The temporary name of an archive that is being deleted.
  seen.delete("removed-deleting");
  strictEqual(seen.size, 3, replica.node.log());
  await eventually(() => Promise.resolve(archives(replica).length < 3), "an archive to be deleted");
  match(archives(replica).join(), /^removed-1,removed-\d{13}$/);
});

Deno.test("a replica that is reaped again and again keeps one archive", async () => {
  await using cluster = await TestCluster.start(1, {
    flags: ["-raft-reap-read-only-node-timeout=3s"],
  });
  const leader = await cluster.leader();
  const replica = await cluster.add("r", ["-raft-non-voter"]);
  let newest: string | undefined;
  for (let count = 1; count <= 2; count++) {
    await replica.node.stop("SIGKILL");
    await eventually(
      async () => !(await get(leader, "/nodes?nonvoters")).includes('"r"'),
      "reaping",
    );
    await cluster.restart(replica);
    await eventually(() => archives(replica).length === 1, "one archive");
    ok(archives(replica)[0] !== newest, "the new archive stays");
    [newest] = archives(replica);
  }
});

Deno.test("/status shows that -join names a node of another cluster", async () => {
  // A node that has always run alone would join the other cluster, or refuse to start (M7).
  await using cluster = await TestCluster.start(2);
  await using other = await startNode({ nodeId: "other" });
  const own = cluster.members[0] as Member;
  await own.node.stop("SIGTERM");
  await cluster.restart(own, ["-join", other.raftAddress]);
  const expected = JSON.stringify({ [other.raftAddress]: "other" });
  const path = "/status?key=cluster.nodes_of_other_clusters";
  await eventually(async () => await get(own, path) === expected, "the other cluster in /status");
  match(own.node.log(), /ERROR.*belongs to a different cluster/);
});
