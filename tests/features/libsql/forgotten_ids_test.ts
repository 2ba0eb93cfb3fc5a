/** Requests that outlast the two minutes for which a busy database remembers their ids (X3). */
import { deepStrictEqual, match, strictEqual } from "node:assert/strict";
import {
  type Member,
  mustExecute,
  STEADY_LEADER,
  TestCluster,
  values,
} from "../../support/cluster.ts";
import { sleep } from "../../support/process.ts";
import { pipeline, summaryOf, timedKey } from "./libsql_clients.ts";

const PAUSE_SECONDS = 135;

/** Sends spaces at 100 kB a second, and then the text. */
async function upload(url: string, text: string, key: string): Promise<string> {
  async function* chunks() {
    for (let second = 0; second < PAUSE_SECONDS; second++) {
      yield await sleep(1_000).then(() => " ".repeat(100_000));
    }
    yield text;
  }
  const body = ReadableStream.from(chunks()).pipeThrough(new TextEncoderStream());
  const headers = { "idempotency-key": key, "dust-first-attempt": "1" };
  return await (await fetch(url, { method: "POST", headers, body })).text();
}

Deno.test("After its id is forgotten, a request has its true outcome, or an unknown one", async (test) => {
  await using cluster = await TestCluster.start(3, {
    flags: STEADY_LEADER,
    flagsOf: (number) => number === 2 ? ["--http-threads=2"] : [],
  });
  const leader = await cluster.leader();
  const [{ node }] = cluster.others(leader) as [Member];
  await mustExecute(leader, ["CREATE TABLE t(a)", "CREATE TABLE busy(a)"]);
  const insert = (value: string) => `INSERT INTO t VALUES('${value}')`;
  const pipelineOf = (sql: string) =>
    JSON.stringify({ requests: [{ type: "execute", stmt: { sql } }] });

  const committed = await pipeline(node, ["BEGIN", insert("committed")]);
  await pipeline(node, ["COMMIT"], committed);
  const idle = await pipeline(node, ["BEGIN CONCURRENT", insert("idle")]);
  const overtaken = await timedKey(node);
  const uploads = Promise.all([
    upload(`${node.url}/db/execute`, JSON.stringify([insert("execute")]), await timedKey(node)),
    upload(`${node.url}/v2/pipeline`, pipelineOf(insert("pipeline")), await timedKey(node)),
    upload(`${node.url}/v2/pipeline`, pipelineOf(insert("repeated")), overtaken),
  ]);
  for (let second = 0; second < PAUSE_SECONDS; second++) {
    if (second === 10) await pipeline(leader.node, [insert("repeated")], { key: overtaken });
    await pipeline(leader.node, ["INSERT INTO busy VALUES(1)"], { key: await timedKey(node) });
    await sleep(1_000);
  }

  const [executed, piped] = await uploads;
  await test.step("a slow upload is applied", () => {
    match(executed, /"rows_affected":1/);
    match(piped, /"affected_row_count":1/);
  });
  await test.step("a late ROLLBACK succeeds only if there was no COMMIT", async () => {
    deepStrictEqual(summaryOf(await pipeline(node, ["ROLLBACK"], committed)), ["OUTCOME_UNKNOWN"]);
    deepStrictEqual(summaryOf(await pipeline(node, ["ROLLBACK"], idle)), ["ok"]);
  });
  const sql = "SELECT group_concat(a ORDER BY a) FROM t";
  strictEqual(await values(leader, sql, "strong"), '[["committed,execute,pipeline,repeated"]]');
});
