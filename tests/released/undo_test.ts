/** This build undoes a write of each release that kept a history, and replays the later ones by their own rules. */
import { match, strictEqual } from "node:assert/strict";
import { FEATURE_LEVEL } from "../../src/command/feature_level.ts";
import { TemporaryFolder } from "../../src/sqlite/testing/fixtures.ts";
import { Tenants } from "../features/databases/tenants.ts";
import { hasCommit, OtherBuild } from "../support/builds.ts";
import { eventually, execute, mustExecute, values } from "../support/cluster.ts";
import { startNode } from "../support/process.ts";
import { testUnless } from "../../src/base/testing/skip.ts";
import { hasLevel, releases, WITHOUT_HISTORY } from "./releases.ts";

const MISTAKE = 'DELETE FROM t WHERE "gone_at" IS NOT NULL';
/** Writes that fail since 0.8. Earlier releases stored a blob, a NULL and half of a transaction. */
const LAX_INSERT = ["INSERT INTO t VALUES(3, ?, :n)", "x'41'", { m: 3 }];
const LAX_BLOCK = [
  "BEGIN",
  "INSERT INTO t VALUES(4, 'eve', -1)",
  "INSERT INTO t VALUES(5, 'joe', last_insert_rowid())",
  "COMMIT",
];
const ROWS = "SELECT id, quote(name), n FROM t ORDER BY id";

for (const release of releases().filter((each) => !WITHOUT_HISTORY.includes(each))) {
  const reason = hasCommit(release) ? undefined : "the Git history lacks the release";
  const title = `a write of ${release} is undone after the upgrade, even if it would now fail`;
  Deno.test(testUnless(reason, title), async () => {
    using history = new TemporaryFolder();
    const flags = ["--history", history.path];
    const { program } = await OtherBuild.ofRelease(release);
    await using old = await startNode({ flags, program });
    await mustExecute({ node: old }, [
      "CREATE TABLE t(id INTEGER PRIMARY KEY, name TEXT, n CHECK(n >= 0))",
      "INSERT INTO t VALUES(1, 'ann', 1), (2, 'bob', 2)",
    ]);
    const isLax = !await hasLevel(old, 8);
    const mistake = isLax ? MISTAKE : "DELETE FROM t";
    const { raft_index } = JSON.parse(await execute({ node: old }, [mistake], "?raft_index"));
    await mustExecute({ node: old }, [
      isLax ? LAX_INSERT : "INSERT INTO t VALUES(3, x'41', NULL), (5, 'joe', 3)",
    ]);
    await execute({ node: old }, LAX_BLOCK);
    const later = `[3,"X'41'",null],[5,"'joe'",3]`;
    strictEqual(await values({ node: old }, ROWS), `[${later}]`);
    await old.stop("SIGTERM");

    await using node = await startNode({ flags, dataDirectory: old.dataDirectory });
    await eventually(() => hasLevel(node, FEATURE_LEVEL), "the rules of this build");
    await new Tenants(node, {}).dust(`undo ${raft_index} --from ${history.path} --yes`);
    strictEqual(await values({ node }, ROWS), `[[1,"'ann'",1],[2,"'bob'",2],${later}]`);
    match(await execute({ node }, [MISTAKE]), /no such column/);
  });
}
