/** libSQL clients keep working while a cluster has nodes of release 25382b2 and of this build. */
import { deepStrictEqual, doesNotMatch, match, strictEqual } from "node:assert/strict";
import { FEATURE_LEVEL } from "../../src/command/feature_level.ts";
import { hasCommit, OtherBuild } from "../support/builds.ts";
import {
  eventually,
  execute,
  get,
  type Member,
  STEADY_LEADER,
  TestCluster,
  values,
} from "../support/cluster.ts";
import { handOverTo } from "../support/diverging.ts";
import { enforcement } from "../support/foreign_keys.ts";
import { foundCluster } from "../support/founding.ts";
import { HranaStream } from "../support/hrana_stream.ts";
import { Rollout } from "../support/rolling.ts";

const RELEASE = "25382b2";
const hasHistory = hasCommit(RELEASE);
const skipped = hasHistory ? "" : " (skipped: the Git history lacks the release)";

const NONE = { shared: false, streams: false };
const ALL = { shared: true, streams: true };

async function makeLeader(cluster: TestCluster, member: Member): Promise<void> {
  const current = await cluster.leader();
  if (current !== member) await handOverTo(current, member);
}

/** The request that `batch()` of libSQL's clients sends: each step runs if the last succeeded. */
function batch(...statements: readonly string[]): object {
  const steps: object[] = ["BEGIN IMMEDIATE", ...statements, "COMMIT"].map((sql, place) => ({
    stmt: { sql },
    ...(place === 0 ? {} : { condition: { type: "ok", step: place - 1 } }),
  }));
  const condition = { type: "not", cond: { type: "ok", step: steps.length - 1 } };
  return { type: "batch", batch: { steps: [...steps, { stmt: { sql: "ROLLBACK" }, condition }] } };
}

/** Commits and rolls back transactions and batches through each member, and checks all replicas. */
async function useEveryMember({ members }: TestCluster): Promise<void> {
  for (const member of members) {
    const stream = new HranaStream(member.node);
    await stream.run("CREATE TABLE IF NOT EXISTS t(id INTEGER PRIMARY KEY, a)", "DELETE FROM t");
    for (const [id, begin] of [[1, "BEGIN"], [2, "BEGIN IMMEDIATE"]] as const) {
      strictEqual(await stream.run(begin, "SELECT count(*) FROM t"), `${id - 1}`);
      const random = await stream.run(`INSERT INTO t VALUES(${id}, random()) RETURNING a`);
      strictEqual(await stream.run("SELECT count(*) FROM t"), `${id}`);
      strictEqual(await values(member, "SELECT count(*) FROM t"), `[[${id - 1}]]`);
      await stream.run("COMMIT");
      strictEqual(await stream.run(`SELECT a FROM t WHERE id = ${id}`), random);
    }
    await stream.run("BEGIN", "INSERT INTO t VALUES(3, 0)");
    await stream.run("ROLLBACK");
    const good = batch("INSERT INTO t VALUES(4, random())", "INSERT INTO t VALUES(5, 0)");
    doesNotMatch(await stream.send([good]), /"message"/);
    const bad = batch("INSERT INTO t VALUES(6, 0)", "INSERT INTO t VALUES(1, 0)");
    match(await stream.send([bad, { type: "close" }]), /UNIQUE constraint failed/);
    const rows = await values(member, "SELECT * FROM t");
    for (const each of members) {
      strictEqual(await values(each, "SELECT id FROM t"), "[[1],[2],[4],[5]]");
      strictEqual(await values(each, "SELECT * FROM t"), rows);
    }
  }
}

Deno.test({
  name: `transactions and batches work at each stage of an upgrade from ${RELEASE}${skipped}`,
  ignore: !hasHistory,
  async fn(): Promise<void> {
    using release = await OtherBuild.ofRelease(RELEASE);
    const { program } = release;
    await using cluster = await TestCluster.start(3, { program, flags: STEADY_LEADER });
    const [first, second, last] = cluster.members as [Member, Member, Member];
    const rollout = new Rollout(cluster);
    await useEveryMember(cluster);
    for (const upgraded of [first, second]) {
      await rollout.restartAs(upgraded, undefined);
      for (const leader of [last, upgraded]) {
        await makeLeader(cluster, leader);
        await useEveryMember(cluster);
      }
    }
    await rollout.restartAs(last, undefined);
    await useEveryMember(cluster);
    for (const member of cluster.members) {
      const level = (): Promise<string> => get(member, "/status?key=cluster.feature_level");
      await eventually(async () => await level() === `${FEATURE_LEVEL}`, "the new feature level");
    }
    await useEveryMember(cluster);
    for (const member of cluster.members) deepStrictEqual(await enforcement(member), NONE);

    await last.node.stop("SIGTERM");
    await cluster.restart(last, ["-fk"]);
    await makeLeader(cluster, last);
    for (const member of cluster.members) deepStrictEqual(await enforcement(member), ALL);
    doesNotMatch(rollout.log, /Replicas (differ|have the same data)/);
  },
});

Deno.test({
  name: `a cluster is founded together with ${RELEASE}, and -fk works in it${skipped}`,
  ignore: !hasHistory,
  async fn(): Promise<void> {
    using release = await OtherBuild.ofRelease(RELEASE);
    await using cluster = await foundCluster([undefined, release.program]);
    const [proposer, old] = cluster.members as [Member, Member];
    strictEqual(await get(proposer, "/status?key=cluster.feature_level"), "1");
    for (const member of cluster.members) deepStrictEqual(await enforcement(member), NONE);

    await proposer.node.stop("SIGTERM");
    await cluster.restart(proposer, ["-fk"]);
    await makeLeader(cluster, proposer);
    match(await execute(old, ["INSERT INTO child VALUES(1)"]), /FOREIGN KEY constraint failed/);
    strictEqual(await values(old, "PRAGMA foreign_keys"), "[[1]]");
    strictEqual(await values(old, "SELECT count(*) FROM child WHERE parent = 1"), "[[0]]");
  },
});
