/** A release before the last is refused as a peer, and its cluster is upgraded with a stop (F1). */
import { match, rejects, strictEqual } from "node:assert/strict";
import { testUnless } from "../../src/base/testing/skip.ts";
import { FEATURE_LEVEL } from "../../src/command/feature_level.ts";
import { ENDLESS } from "../features/databases/limit_steps.ts";
import { mustLoad, roles, settledVersion } from "../features/loads/scene.ts";
import { hasCommit, LAST_RELEASE, OtherBuild } from "../support/builds.ts";
import {
  eventually,
  execute,
  get,
  type Member,
  mustExecute,
  STEADY_LEADER,
  TestCluster,
  untilLongWrite,
  values,
} from "../support/cluster.ts";
import { startNode } from "../support/process.ts";

const RELEASE = "a8feeed1";
const NO_RELEASE = hasCommit(RELEASE) ? undefined : "the Git history lacks the release";
const REFUSAL = /runs a release of Dust before 0\.8.*stop all nodes and upgrade them together/;

const levelOf = async (member: Member) =>
  Number(await get(member, "/status?key=cluster.feature_level"));

Deno.test(testUnless(NO_RELEASE, "A node of 0.7.0 cannot join"), async () => {
  using release = await OtherBuild.ofRelease(RELEASE);
  await using node = await startNode();
  const flags = ["--join", node.raftAddress];
  await rejects(startNode({ nodeId: "old", program: release.program, flags }), REFUSAL);
});

Deno.test(
  testUnless(
    NO_RELEASE,
    "Two of three nodes of 0.7.0 go on without the third, and decide its long write",
  ),
  async () => {
    using release = await OtherBuild.ofRelease(RELEASE);
    const flags = [...STEADY_LEADER, "--changes-retention=1h"];
    await using cluster = await TestCluster.start(3, { program: release.program, flags });
    const old = await cluster.leader();
    const upgraded = cluster.others(old);
    await mustExecute(old, ["CREATE TABLE t(a)", "INSERT INTO t VALUES(1)"]);
    const lost = rejects(execute(old, [ENDLESS]));
    for (const member of upgraded) await untilLongWrite(member);
    await Promise.all(cluster.members.map(({ node }) => node.stop("SIGKILL")));
    await lost;

    await Promise.all(upgraded.map((member) => {
      member.program = undefined;
      return cluster.restart(member, ["--max-write-time=2s"]);
    }));
    for (const member of upgraded) {
      strictEqual(await levelOf(member), LAST_RELEASE.level);
      await mustExecute(member, ["INSERT INTO t VALUES(1)"]);
    }

    const { name: nodeId, dataDirectory, program, node: at } = old;
    old.node = await startNode({
      ...{ nodeId, dataDirectory, program, at },
      flags: old.flags,
      isNotAwaited: true,
    });
    const logs = () => upgraded.map(({ node }) => node.log()).join("");
    await eventually(() => Promise.resolve(REFUSAL.test(logs())), "the refusal");
    match(logs(), /Aborted a long write/);

    await old.node.stop("SIGKILL");
    old.program = undefined;
    await cluster.restart(old);
    await eventually(async () => await levelOf(old) === FEATURE_LEVEL, "the current level");
    strictEqual(await values(old, "SELECT sum(a) FROM t", "strong"), "[[3]]");
  },
);

Deno.test(
  testUnless(
    NO_RELEASE,
    "A node of 0.7.0 that has missed a load catches up after the upgrade (S6)",
  ),
  async () => {
    using release = await OtherBuild.ofRelease(RELEASE);
    const options = { program: release.program, flags: STEADY_LEADER };
    await using cluster = await TestCluster.start(3, options);
    const { leader, follower, other } = await roles(cluster);
    await other.node.stop("SIGKILL");
    const version = await mustLoad(leader);
    await Promise.all([leader, follower].map(({ node }) => node.stop("SIGKILL")));

    await Promise.all([follower, other].map((member) => {
      member.program = undefined;
      return cluster.restart(member);
    }));
    strictEqual(await settledVersion([follower, other]), version);
    await mustExecute(other, ["INSERT INTO w VALUES(1)"]);
    strictEqual(await levelOf(other), LAST_RELEASE.level);
  },
);
