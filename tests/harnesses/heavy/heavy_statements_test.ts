/**
 * Heavy statements that exceed a limit are rolled back. The abort must not affect the checkpoint or
 * the writes that follow.
 */
import { doesNotMatch, match, ok, strictEqual } from "node:assert/strict";
import { testSeed } from "../../../src/base/testing/seed.ts";
import { TestCluster, values } from "../../support/cluster.ts";
import { assertAlive, documents, runCampaign, write } from "./campaign.ts";

for (const [nodes, flags] of [[1, []], [1, ["--on-disk"]], [3, []], [3, ["--on-disk"]]] as const) {
  const where = `${nodes} node(s) ${flags.length > 0 ? "on disk" : "in memory"}`;
  Deno.test(`an aborted FTS5 insert and a rebuild of 100,000 texts leave ${where} alive`, async () => {
    await using cluster = await TestCluster.start(nodes, { flags });
    const leader = await cluster.leader();
    doesNotMatch(
      await write(leader, ["CREATE TABLE b(x)", "CREATE VIRTUAL TABLE f USING fts5(x)"]),
      /error/,
    );
    const answer = await write(leader, [
      "INSERT INTO b VALUES(zeroblob(15000000))",
      'INSERT INTO f VALUES(replace(hex(zeroblob(2000000)),"00","a "))',
    ], "?db_timeout=100ms");
    // On a fast machine it finishes within its timeout.
    match(
      answer,
      /^{"results":\[({"error":"execute timeout","error_v2":{[^{}]*}}|{"last_insert_id".*})\]/,
    );
    const rows = answer.includes("error") ? "[[0,0]]" : "[[1,1]]";
    const counts = "SELECT (SELECT count(*) FROM b), count(*) FROM f";
    await assertAlive(cluster, counts);
    strictEqual(await values(leader, counts), rows);

    const longer = "UPDATE doc SET body = body || ' ' || body || ' ' || body || ' ' || body";
    doesNotMatch(await write(leader, [...documents(100_000), longer]), /error/);
    doesNotMatch(await write(leader, ["INSERT INTO b VALUES(1)"]), /error/);
    doesNotMatch(await write(leader, ["INSERT INTO search(search) VALUES('rebuild')"]), /error/);
    const found = "SELECT count(*) FROM search('word42')";
    await assertAlive(cluster, found);
    strictEqual(await values(leader, found), "[[20]]");
  });
}

Deno.test("ordinary heavy statements under random timeouts stop no node", async () => {
  const { aborted } = await runCampaign({
    seed: testSeed(),
    rounds: 20,
    nodes: 1,
    isOnDisk: false,
  });
  ok(aborted > 0, "no statement was aborted");
});
