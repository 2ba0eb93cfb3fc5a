/**
 * Rolling upgrades between this build and changed copies of it, with real processes: feature levels
 * (F1), which builds may share a cluster (Q16), and builds that compute different results (V1).
 * tests/released/rolling_upgrade_test.ts upgrades from the last release.
 */
import { doesNotMatch, match, ok, rejects, strictEqual } from "node:assert/strict";
import { FEATURE_LEVEL } from "../../../src/command/feature_level.ts";
import { OtherBuild } from "../../support/builds.ts";
import {
  eventually,
  execute,
  get,
  type Member,
  mustExecute,
  STEADY_LEADER,
  TestCluster,
  values,
} from "../../support/cluster.ts";
import { QUARANTINED, RENEWED, tryHandOver } from "../../support/diverging.ts";
import { sleep, startNode } from "../../support/process.ts";
import { Rollout, WriteLoad } from "../../support/rolling.ts";

const NEW_ID = "0123456789abcdef";

/** Long enough for the leader's next check of its members. */
const LOOKS_MS = 2_000;

async function levelOf(member: Member, part: "build" | "cluster"): Promise<number> {
  return Number(await get(member, `/status?key=${part}.feature_level`));
}

function untilLevel(cluster: TestCluster, wanted: number): Promise<void> {
  return eventually(async () => {
    const levels = await Promise.all(cluster.members.map((each) => levelOf(each, "cluster")));
    return levels.every((level) => level === wanted);
  }, `all to know level ${wanted}`);
}

function untilLogged(log: () => string, text: string): Promise<void> {
  return eventually(() => Promise.resolve(log().includes(text)), `the log line "${text}"`);
}

Deno.test("the feature level rises when the last member is upgraded, after which older builds are refused (F1)", async () => {
  const old = FEATURE_LEVEL;
  using newer = OtherBuild.copy().withSqliteId(NEW_ID, { isSuccessor: true })
    .edit("src/command/feature_level.ts", `FEATURE_LEVEL = ${old};`, `FEATURE_LEVEL = ${old + 1};`);
  await using cluster = await TestCluster.start(3);
  const rollout = new Rollout(cluster);
  const [first, second, third] = cluster.members as [Member, Member, Member];
  await untilLevel(cluster, old);
  await mustExecute(first, ["CREATE TABLE t(a)", "INSERT INTO t VALUES(1)"]);
  for (const member of [first, second]) {
    await rollout.restartAs(member, newer.program);
    strictEqual(await levelOf(member, "build"), old + 1);
    match(await get(member, "/status?key=build.fingerprint"), /\(pinned 0123456789ab,/);
  }
  await sleep(LOOKS_MS);
  strictEqual(await levelOf(first, "cluster"), old);
  // A downgrade is still possible.
  await rollout.restartAs(first, undefined);
  await rollout.restartAs(first, newer.program);
  await rollout.restartAs(third, newer.program);
  await untilLevel(cluster, old + 1);
  match(await execute(third, ["INSERT INTO t VALUES(2)"]), /"rows_affected":1/);
  await rollout.untilComplete();
  doesNotMatch(rollout.log, /Replicas differ|has build fingerprint/);
  const known = `feature level ${old + 1}, and this build knows ${old}; start`;
  const refusedJoin = await cluster.add("n4").then(() => "", String);
  match(refusedJoin, new RegExp(`ended with status 1\\n[^]*Cannot join: the cluster has ${known}`));
  const refusedStart = await rollout.restartAs(first, undefined).then(() => "", String);
  match(refusedStart, new RegExp(`ended with status 65\\n[^]*the cluster has ${known}`));
  await rollout.restartAs(first, newer.program);
  await eventually(
    async () => await values(first, "SELECT count(*) FROM t", "none") === "[[2]]",
    "its rows",
  );
});

Deno.test("an unrelated build of SQLite is refused unless both sides allow it, and its log does not advise a recovery (Q16)", async () => {
  using unrelated = OtherBuild.copy().withSqliteId(NEW_ID, { isSuccessor: false });
  const { program } = unrelated;
  const ALLOW = ["--allow-unpinned-sqlite"];
  await using cluster = await TestCluster.start(2);
  const [first, second] = cluster.members as [Member, Member];
  await rejects(
    startNode({ program, nodeId: "n3", flags: ["--join", first.node.raftAddress] }),
    /Cannot join: n3 has build fingerprint .*0123456789ab.*--allow-unpinned-sqlite/,
  );
  await second.node.stop("SIGTERM");
  const { name: nodeId, dataDirectory, node: at } = second;
  const flags = [...second.flags, ...ALLOW];
  second.node = await startNode({ program, nodeId, dataDirectory, at, flags, isNotAwaited: true });
  for (const { node } of cluster.members) {
    await untilLogged(node.log, "refuse each other's builds");
    doesNotMatch(node.log(), /dust recover/);
  }
  await first.node.stop("SIGTERM");
  await cluster.restart(first, ALLOW);
  match(
    await execute(first, ["CREATE TABLE t(a)", "INSERT INTO t VALUES(1)"]),
    /"rows_affected":1/,
  );
});

Deno.test("replicas end equal after a rolling upgrade under load to a build whose sin() differs (V1)", async () => {
  using newer = OtherBuild.copy().withSqliteId(NEW_ID, { isSuccessor: true }).edit(
    "src/state_machine/shared/determinism/deterministic_functions.ts",
    "sin: Math.sin,",
    "sin: (x) => Math.sin(x) + 1e-9,",
  );
  await using cluster = await TestCluster.start(3, { flags: STEADY_LEADER });
  const rollout = new Rollout(cluster);
  const leader = await cluster.leader();
  const [first, second] = cluster.others(leader) as [Member, Member];
  await mustExecute(leader, ["CREATE TABLE w(id INTEGER PRIMARY KEY, value)"]);
  await using load = new WriteLoad(cluster, "sin(?1)");
  await rollout.restartAs(first, newer.program);
  // The old build has the majority, so the upgraded node is re-seeded, and then diverges again.
  await untilLogged(first.node.log, RENEWED);
  // As leader it is outvoted too, and gives up the leadership.
  const logged = first.node.log().length;
  await eventually(async () => {
    if (first.node.log().includes(QUARANTINED, logged)) return true;
    // With the backlog from its re-seed, it may pass the leadership on before any check (E7).
    const current = await cluster.leader();
    if (current !== first) await tryHandOver(current, first);
    return false;
  }, "the quarantine of the new leader");
  await untilLogged(() => first.node.log().slice(logged), RENEWED);
  // From here on all three differ, because each changes its results at another log index.
  for (const member of [second, leader]) {
    await load.untilProgress();
    await rollout.restartAs(member, newer.program);
  }
  await rollout.untilComplete();
  await load.verify("Different sin()");
  const { log } = rollout;
  match(log, /Replicas differ from the majority .*cause="probably different builds.*0123456789ab/);
  match(log, /during an upgrade the leader's database counts/);
  for (const { node } of cluster.members) ok(node.log().includes("Rolling upgrade complete"));
  doesNotMatch(log, /No healthy replica|no healthy majority/);
});
