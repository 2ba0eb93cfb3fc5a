/** Named databases in a cluster that release 7558e998 began. */
import { match, rejects, strictEqual } from "node:assert/strict";
import { testUnless } from "../../src/base/testing/skip.ts";
import { hasCommit, OtherBuild } from "../support/builds.ts";
import {
  eventually,
  get,
  type Member,
  mustExecute,
  STEADY_LEADER,
  TestCluster,
} from "../support/cluster.ts";
import { Rollout } from "../support/rolling.ts";
import { Tenants } from "./tenants.ts";

const RELEASE = "7558e998";
const reason = hasCommit(RELEASE) ? undefined : "the Git history lacks the release";

Deno.test(
  testUnless(reason, "databases can be created once a rolling upgrade is complete"),
  async () => {
    using release = await OtherBuild.ofRelease(RELEASE);
    await using cluster = await TestCluster.start(2, {
      program: release.program,
      flags: STEADY_LEADER,
    });
    const [old, upgraded] = cluster.members as [Member, Member];
    const [rollout, api] = [new Rollout(cluster), new Tenants(upgraded.node)];
    await mustExecute(old, ["CREATE TABLE t AS SELECT 'old' a"]);
    await rollout.restartAs(upgraded, undefined);
    for (const path of ["a/create", "default/fork/a"]) {
      await rejects(
        api.manage(path),
        /finish the upgrade first/,
      );
    }
    match(await api.send("POST /d/a/db/execute", ["DELETE FROM t"]), /^404/);
    await rollout.restartAs(old, undefined);
    await eventually(
      async () => await get(upgraded, "/status?key=cluster.feature_level") !== "4",
      "the new level",
    );
    await api.manage("default/fork/a");
    await api.write("a", "INSERT INTO t VALUES('new')");
    strictEqual(await new Tenants(old.node).rows("a"), "old,new");
  },
);
