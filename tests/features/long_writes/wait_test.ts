/** Clients outwait a long write (A4) that lasts longer than the default `timeout`. */
import { deepStrictEqual, match, ok, strictEqual } from "node:assert/strict";
import { CANCEL_WAIT_MS_MAX } from "../../../src/node/upkeep/runaway/decisions.ts";
import { eventually, execute, type Member, values } from "../../support/cluster.ts";
import { sleep } from "../../support/process.ts";
import { cancel, Scene, untilRunning } from "./scene.ts";

/** More than the 30 s of a call between nodes. tests/harnesses/sim/timeouts_test.ts has the longer waits. */
const WRITE_MS = 33_000;

const INSERT = "INSERT INTO t VALUES('behind')";

async function post({ node }: Member, path: string, body: unknown): Promise<string> {
  const text = typeof body === "string" ? body : JSON.stringify(body);
  return await (await fetch(node.url + path, { method: "POST", body: text })).text();
}

/** One write in each way that a client can send it. */
function writesThrough(member: Member): Promise<string>[] {
  const requests = [{ type: "execute", stmt: { sql: INSERT } }, { type: "close" }];
  return [
    ...["", "?timeout=30s", "?timeout=30m"].flatMap((query) => [
      execute(member, [INSERT], query),
      post(member, `/db/request${query}`, [INSERT]),
      post(member, `/db/load${query}`, INSERT),
    ]),
    post(member, "/db/request?level=linearizable", [INSERT]),
    post(member, "/v2/pipeline", { requests }),
  ];
}

Deno.test("a write of 33 s and the writes behind it return their results, through the leader and a follower", async () => {
  await using scene = await Scene.start(3);
  const { members } = scene.cluster;
  const [leader, follower, other] = await scene.roles();
  const long = execute(follower, [scene.gated], "?timeout=30m");
  const index = await untilRunning(members);
  const behind = [...writesThrough(leader), ...writesThrough(other)];
  const impatient = execute(other, ["INSERT INTO t VALUES('impatient')"], "?timeout=1s");
  await sleep(WRITE_MS - CANCEL_WAIT_MS_MAX);
  // It has waited for its forwarding session and was never sent, so its row is missing below.
  match(await impatient, /^timeout waiting for the leader to respond/);

  // The write has used too little CPU to be aborted, so it finishes despite the cancellation.
  deepStrictEqual(await cancel(other), [202, `{"index":${index},"outcome":"pending"}`]);
  scene.open();
  match(await long, /^{"results":\[{"last_insert_id":2,"rows_affected":1}\]}$/);
  const failures = [...(await Promise.all(behind)).entries()]
    .filter(([, answer]) =>
      answer.includes("error") || !/"(rows_affected|affected_row_count)":1/.test(answer)
    );
  deepStrictEqual(failures, []);
  for (const member of members) {
    const rows = await values(member, "SELECT a, count(*) FROM t GROUP BY a");
    strictEqual(rows, `[["behind",${behind.length}],["first",1],["gated",1]]`);
    const advice = `cancel it with DELETE /running-write?index=${index}`;
    await eventually(() => Promise.resolve(member.node.log().includes(advice)), "the warning");
    strictEqual(member.node.log().split(advice).length, 2);
    ok(!member.node.log().includes("Aborted"));
  }
});
