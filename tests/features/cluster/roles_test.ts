/** Promotion and demotion, the choice of a leader, and which member a join may replace. */
import { deepStrictEqual, match, ok, rejects, strictEqual } from "node:assert/strict";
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
import { dust, freePort, sleep, startNode } from "../../support/process.ts";

/** Sends the body as `curl -d` does. @returns the status and the body. */
async function post({ node }: Member, path: string, body: unknown, user?: string): Promise<string> {
  const headers = {
    "content-type": "application/x-www-form-urlencoded",
    ...user && { authorization: `Basic ${btoa(`${user}:pw`)}` },
  };
  const response = await fetch(node.url + path, {
    method: "POST",
    headers,
    body: JSON.stringify(body),
  });
  return `${response.status} ${await response.text()}`.trim();
}

async function voters(member: Member): Promise<string> {
  return Object.keys(JSON.parse(await get(member, "/nodes?timeout=200ms"))).join();
}

function usersFlags(folder: TemporaryFolder): readonly string[] {
  const named = (username: string, perms: string[]): object => ({
    username,
    password: "pw",
    perms,
  });
  const users = [
    { username: "*", perms: ["status", "ready", "query", "execute", "leader-ops"] },
    named("node", ["join", "cdc-hwm-update"]),
    named("replica", ["join-read-replica"]),
    named("up", ["promote"]),
    named("down", ["demote"]),
  ];
  Deno.writeTextFileSync(folder.file("users"), JSON.stringify(users));
  return ["--auth", folder.file("users")];
}

Deno.test("an operator promotes and demotes members, and the roles survive restarts", async (test) => {
  using folder = new TemporaryFolder();
  await using cluster = await TestCluster.start(3, {
    flags: [...STEADY_LEADER, ...usersFlags(folder)],
    flagsOf: (number) =>
      number === 3 ? ["--raft-non-voter", "--join-as=replica"] : ["--join-as=node"],
  });
  const [first, second, third] = cluster.members;
  ok(first !== undefined && second !== undefined && third !== undefined);
  await mustExecute(first, ["CREATE TABLE t(a)"]);

  await test.step("wrong requests change nothing", async () => {
    strictEqual(await post(second, "/promote", { id: "n3" }, "down"), "401");
    strictEqual(await post(second, "/demote", { id: "n2" }, "up"), "401");
    strictEqual(
      await post(second, "/promote", { id: "n9" }, "up"),
      '404 {"error":"node not found in cluster"}',
    );
    match(await post(second, "/promote", { id: "n3", voter: true }, "up"), /^400 \{"error":/);
    match(await post(second, "/leader", { id: "n3" }), /^500 .*not a voter/);
    strictEqual(await voters(first), "n1,n2");
  });

  await test.step("a follower forwards a promotion, which can be repeated", async () => {
    for (const _ of [1, 2]) strictEqual(await post(second, "/promote", { id: "n3" }, "up"), "200");
    strictEqual(await voters(second), "n1,n2,n3");
  });

  await test.step("a leader that is demoted hands over first", async () => {
    const port = new URL(first.node.url).port;
    const { code, stdout } = await dust(
      "shell",
      "-H",
      "127.0.0.1",
      "-p",
      port,
      "-u",
      "down:pw",
      ".demote n1",
    );
    strictEqual(code, 0, stdout);
    strictEqual(await voters(first), "n2,n3");
    await mustExecute(first, ["INSERT INTO t VALUES(1)"]);
  });

  await test.step("a restart with the old flags, or at another address, changes no role", async () => {
    await Promise.all([first, third].map(({ node }) => node.stop("SIGKILL")));
    const raftAddress = `127.0.0.1:${freePort()}`;
    first.node = { ...first.node, raftAddress };
    await Promise.all([cluster.restart(first), cluster.restart(third)]);
    await eventually(
      async () => (await get(second, "/nodes?nonvoters")).includes(raftAddress),
      "the new address",
    );
    // Several rounds of automatic promotion.
    await sleep(500);
    strictEqual(await voters(second), "n2,n3");
    strictEqual(await values(first, "SELECT a FROM t"), "[[1]]");
  });

  await test.step("the last voter stays, and a replica that is down gets no vote", async () => {
    strictEqual(await post(first, "/demote", { id: "n3" }, "down"), "200");
    match(await post(first, "/demote", { id: "n2" }, "down"), /^500 .*the last voter/);
    await third.node.stop("SIGKILL");
    match(await post(second, "/promote", { id: "n3" }, "up"), /^500 .*unreachable/);
    await mustExecute(first, ["INSERT INTO t VALUES(2)"]);
  });
});

Deno.test("POST /leader reads its body whatever the type, and a replica's join removes no voter", async (test) => {
  await using cluster = await TestCluster.start(3, { flags: STEADY_LEADER });
  const [first, second, third] = cluster.members;
  ok(first !== undefined && second !== undefined && third !== undefined);

  await test.step("the named node leads", async () => {
    for (const target of [third, second, third, first]) {
      strictEqual(await post(second, "/leader?wait", { id: target.name }), "200");
      await eventually(
        async () => await cluster.leader(target) === target,
        "the chosen leader",
      );
      await mustExecute(second, ["CREATE TABLE IF NOT EXISTS t(a)"]);
    }
    strictEqual(
      await post(second, "/leader", { id: "n9" }),
      '404 {"error":"node not found in cluster"}',
    );
    match(await post(second, "/leader", { node: "n3" }), /^400 /);
  });

  await test.step("the voter keeps its name and its address", async () => {
    await third.node.stop("SIGKILL");
    const flags = ["--raft-non-voter", "--join", first.node.raftAddress, "--join-attempts=1"];
    for (const place of [{ nodeId: "n3" }, { nodeId: "other", at: third.node }]) {
      await rejects(async () => {
        await using _ = await startNode({ ...place, flags });
      }, /a voter, which a node with -raft-non-voter cannot replace/);
    }
    await cluster.restart(third);
    deepStrictEqual(await voters(third), "n1,n2,n3");
  });
});
