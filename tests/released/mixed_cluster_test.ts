/**
 * A node of release 25382b2 and nodes of this build form one cluster, under either leader, and compute the same results.
 * The release's source comes from the Git history.
 */
import { deepStrictEqual, match, strictEqual } from "node:assert/strict";
import { fileURLToPath } from "node:url";
import { TemporaryFolder } from "../../src/sqlite/testing/fixtures.ts";
import {
  execute,
  type Member,
  STEADY_LEADER,
  TestCluster,
  untilFacts,
} from "../support/cluster.ts";
import { everywhere, handOverTo, replicaFacts } from "../support/diverging.ts";

const RELEASE = "25382b2";
const PROJECT = fileURLToPath(new URL("../..", import.meta.url));
const COMPARED_MS_MAX = 120_000;

/** Errors are part of the results that replicas compare, so several of these fail. */
const STATEMENTS = [
  "CREATE TABLE IF NOT EXISTS t(id INTEGER PRIMARY KEY, a UNIQUE)",
  "INSERT INTO t(a) VALUES(random()), (strftime('%f', 'now') || random()), (sin(random()))",
  "INSERT INTO t SELECT * FROM t",
  "INSERT INTO t(a) VALUES(sqlite_source_id())",
  ["INSERT INTO t(a) VALUES(:name)", { other: 1 }],
  ["INSERT INTO t(a) VALUES(?)", 1, 2],
  "DELETE FROM sqlite_dust_state",
  "ATTACH ':memory:' AS other",
  "COMMIT",
  "BEGIN",
];

const ENDLESS = `WITH RECURSIVE c(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM c)
  INSERT INTO t(a) SELECT count(*) FROM c`;

function git(...args: string[]): Deno.CommandOutput | undefined {
  try {
    return new Deno.Command("git", { args, cwd: PROJECT }).outputSync();
  } catch (error) {
    if (error instanceof Deno.errors.NotFound) return undefined;
    throw error;
  }
}

const hasHistory = git("cat-file", "-e", `${RELEASE}^{commit}`)?.success === true;
const skipped = hasHistory ? "" : " (skipped: the Git history lacks the release)";

Deno.test({
  name: `nodes of ${RELEASE} and of this build form a cluster and stay equal${skipped}`,
  ignore: !hasHistory,
  async fn(): Promise<void> {
    using folder = new TemporaryFolder();
    strictEqual(git("archive", "-o", folder.file("release.tar"), RELEASE)?.code, 0);
    const tar = new Deno.Command("tar", { args: ["xf", "release.tar"], cwd: folder.path });
    strictEqual(tar.outputSync().code, 0);
    Deno.symlinkSync(`${PROJECT}lib`, folder.file("lib"));

    await using cluster = await TestCluster.start(3, {
      program: folder.file("main.ts"),
      flags: STEADY_LEADER,
    });
    const [old, ...upgraded] = cluster.members as [Member, Member, Member];
    for (const member of upgraded) {
      await member.node.stop("SIGTERM");
      member.program = undefined;
      await cluster.restart(member);
    }
    const makeLeader = async (member: Member): Promise<void> => {
      const current = await cluster.leader();
      if (current !== member) await handOverTo(current, member);
    };
    for (const leader of [old, upgraded[0], old]) {
      await makeLeader(leader);
      for (const member of cluster.members) {
        match(await execute(member, STATEMENTS), /"rows_affected":3.*UNIQUE constraint failed/);
      }
      // Followers of this build ask the leader about it meanwhile, by a call that the release lacks.
      match(await execute(leader, [ENDLESS], "?db_timeout=1s"), /execute timeout/);
    }
    const answer = await execute(old, ["INSERT INTO t(a) VALUES('last')"], "?raft_index");
    const lastIndex = JSON.parse(answer).raft_index;
    await makeLeader(upgraded[1]);
    const { state, alarms } = await untilFacts(
      () => replicaFacts(upgraded[1]),
      (facts) => Number(facts["compared_index"]) > lastIndex && facts["compared_members"] === 3,
      COMPARED_MS_MAX,
    );
    deepStrictEqual([state, alarms], ["ok", 0]);
    strictEqual((await everywhere(cluster, "SELECT * FROM t")).size, 1);
  },
});
