/** No restart makes a second database (M7). */
import { deepStrictEqual, match, ok, rejects, strictEqual } from "node:assert/strict";
import { existsSync } from "node:fs";
import { TemporaryFolder } from "../../../src/sqlite/testing/fixtures.ts";
import {
  eventually,
  execute,
  type Member,
  mustExecute,
  TestCluster,
  values,
} from "../../support/cluster.ts";
import { freePort, sleep, startNode, type TestNode } from "../../support/process.ts";
import { Tenants } from "../databases/tenants.ts";

const CALLED = /status 2\n[^]*Cannot run alone: the cluster of the node at \S+ has a member at/;
const ROWS = ["CREATE TABLE t(a)", "INSERT INTO t VALUES('cluster')"];
const rowsOf = (node: TestNode) => values({ node }, "SELECT a FROM t", "strong");

async function loseFirst(cluster: TestCluster): Promise<Member> {
  const first = cluster.members[0] as Member;
  await mustExecute(first, ROWS);
  await first.node.stop("SIGKILL");
  Deno.removeSync(first.dataDirectory, { recursive: true });
  return first;
}

/** Runs a node alone in a new folder, and stops it. @returns a function that starts it with other flags. */
async function runAlone(
  folder: TemporaryFolder,
  work: (node: TestNode) => Promise<unknown>,
  signal: "SIGTERM" | "SIGKILL" = "SIGTERM",
) {
  const options = { nodeId: `lone${freePort()}`, dataDirectory: folder.file("data") };
  await using at = await startNode(options);
  await work(at);
  await at.stop(signal);
  return Object.assign((...flags: string[]) => startNode({ ...options, at, flags }), { at });
}

Deno.test("the first node, without its data and without --join, acknowledges no write and says how to rejoin (M7)", async () => {
  await using cluster = await TestCluster.start(3);
  const first = await loseFirst(cluster);
  const [second, third] = cluster.others(first) as [Member, Member];
  // By now the others dial it only once a second.
  await sleep(3_000);
  const answers = new Set<string>();
  let isOver = false;
  const writes = (async () => {
    for (; !isOver; await sleep(2)) {
      const [answer] = await Promise.allSettled([execute(first, ["CREATE TABLE lost(a)"])]);
      if (answer.status === "fulfilled") answers.add(answer.value);
    }
  })();
  await rejects(cluster.restart(first), CALLED).finally(() => isOver = true);
  await writes;
  deepStrictEqual([...answers].filter((answer) => answer.includes("results")), []);

  // It remembers that while the others are down.
  await Promise.all([second, third].map(({ node }) => node.stop("SIGKILL")));
  await rejects(cluster.restart(first), CALLED);
  await Promise.all([second, third].map((member) => cluster.restart(member)));
  const everyNode = cluster.members.map(({ node }) => node.raftAddress).join();
  await cluster.restart(first, ["--join", everyNode]);
  strictEqual(await rowsOf(first.node), '[["cluster"]]');
  await first.node.stop("SIGTERM");
  await cluster.restart(first);
  strictEqual(await rowsOf(first.node), '[["cluster"]]');
});

Deno.test("a node that has founded a cluster while its former peers were down stops when they return", async () => {
  await using cluster = await TestCluster.start(2);
  const first = await loseFirst(cluster);
  const second = cluster.members[1] as Member;
  await second.node.stop("SIGKILL");
  await cluster.restart(first);
  await mustExecute(first, ["CREATE TABLE t(a)", "INSERT INTO t VALUES('alone')"]);
  const { name: nodeId, dataDirectory, flags, node: at } = second;
  second.node = await startNode({ nodeId, dataDirectory, flags, at, isNotAwaited: true });
  await eventually(() => first.node.ended()?.code === 2, "the exit");
  await rejects(
    cluster.restart(first, ["--join", at.raftAddress]),
    /status 2\n[^]*Cannot join: this node has stored data while it ran alone.*dust backup/,
  );
  await second.node.stop("SIGKILL");
  Deno.removeSync(`${first.dataDirectory}/CALLED`);
  await cluster.restart(first);
  strictEqual(await rowsOf(first.node), '[["alone"]]');
});

Deno.test("a node that has run alone gets --join", async (t) => {
  await using node = await startNode();
  await mustExecute({ node }, ROWS);
  const join = ["--join", node.raftAddress];
  const create = (node: TestNode) => mustExecute({ node }, ["CREATE TABLE t(a)"]);
  const refusal = /status 2\n[^]*holds the data of a cluster of its own.* start without -join/;

  for (const [name, work] of Object.entries({
    "a table": create,
    "a named database": (node: TestNode) => new Tenants(node).manage("acme/create"),
  })) {
    for (const signal of ["SIGTERM", "SIGKILL"] as const) {
      await t.step(`with ${name}, after ${signal}, it refuses and keeps that`, async () => {
        using folder = new TemporaryFolder();
        const restart = await runAlone(folder, work, signal);
        await rejects(restart(...join), refusal);
        await using again = await restart();
        const path = name === "a table"
          ? "/db/query?q=SELECT+*+FROM+t"
          : "/v1/namespaces/acme/config";
        match(await new Tenants(again).send(`GET ${path}`), /^200 (?!.*error)/);
      });
    }
  }

  await t.step("with data, it refuses if the listed nodes are down", async () => {
    using folder = new TemporaryFolder();
    const restart = await runAlone(folder, create);
    const flags = ["--join", `127.0.0.1:${freePort()}`, "--join-interval", "10ms"];
    await rejects(restart(...flags), /status 2\n[^]*no node of -join responds/);
  });

  await t.step("with data, it still grows into a cluster with empty nodes", async () => {
    using folder = new TemporaryFolder();
    const restart = await runAlone(folder, (node) => mustExecute({ node }, ROWS));
    const at = { httpAddress: `127.0.0.1:${freePort()}`, raftAddress: `127.0.0.1:${freePort()}` };
    const flags = ["--bootstrap-expect=2", `--join=${restart.at.raftAddress},${at.raftAddress}`];
    await using _first = await restart(...flags);
    await using second = await startNode({ nodeId: "second", at, flags });
    strictEqual(await rowsOf(second), '[["cluster"]]');
  });

  await t.step("without data, it joins", async () => {
    using folder = new TemporaryFolder();
    const restart = await runAlone(folder, (node) => values({ node }, "SELECT 1", "strong"));
    await using joined = await restart(...join);
    strictEqual(await rowsOf(joined), '[["cluster"]]');
    ok(!existsSync(folder.file("data/REJOIN")));
  });
});

Deno.test("nodes that have each run alone without data bootstrap one cluster", async () => {
  using stack = new DisposableStack();
  const restarts = await Promise.all(
    [1, 2, 3].map(() => runAlone(stack.use(new TemporaryFolder()), () => Promise.resolve())),
  );
  const join = restarts.map(({ at }) => at.raftAddress).join();
  await using running = new AsyncDisposableStack();
  const nodes = await Promise.all(
    restarts.map(async (restart) =>
      running.use(await restart("--bootstrap-expect=3", `--join=${join}`))
    ),
  );
  await mustExecute({ node: nodes[0] as TestNode }, ROWS);
  for (const node of nodes) strictEqual(await rowsOf(node), '[["cluster"]]');
});
