/** A single node whose clock is a year ahead for a moment: replicated time (T1) has no median then. */
import { ok, strictEqual } from "node:assert/strict";
import { fileURLToPath } from "node:url";
import { mustExecute, TestCluster, untilFacts, values } from "../support/cluster.ts";

const program = fileURLToPath(new URL("../support/faulty_main.ts", import.meta.url));

/** Less than the interval between two warnings. */
const WARNING_MS_MAX = 30_000;

Deno.test("a single node warns that its time is ahead, also after a restart, and POST /time resets it (T1)", async () => {
  await using cluster = await TestCluster.start(1, { program });
  const member = await cluster.leader();
  const whileAhead = async (work: () => Promise<unknown>): Promise<void> => {
    await Deno.writeTextFile(`${member.dataDirectory}.ahead`, "");
    await work();
    await Deno.remove(`${member.dataDirectory}.ahead`);
  };
  const daysAhead = async (): Promise<string> => {
    await mustExecute(member, ["REPLACE INTO t(rowid, day) VALUES(1, julianday('now'))"]);
    return await values(member, "SELECT CAST(round(day - julianday('now')) AS INT) FROM t");
  };
  const warning = /WARN .*ahead of the .*POST \/time.* aheadMs=3153\d{7}\n/;
  const untilWarned = (): Promise<string> =>
    untilFacts(
      () => Promise.resolve(member.node.log()),
      (log) => warning.test(log),
      WARNING_MS_MAX,
    );
  const restart = async (): Promise<void> => {
    await member.node.stop("SIGKILL");
    await cluster.restart(member);
  };
  await mustExecute(member, ["CREATE TABLE t(day)"]);

  await whileAhead(() => values(member, "SELECT 1", "strong"));
  strictEqual(await daysAhead(), "[[0]]", "no write has seen the wrong time");

  await whileAhead(daysAhead);
  strictEqual(await daysAhead(), "[[365]]");
  await untilWarned();
  await restart();
  await untilWarned();

  const response = await fetch(`${member.node.url}/time`, { method: "POST" });
  strictEqual(response.status, 200, await response.text());
  strictEqual(await daysAhead(), "[[0]]");
  await restart();
  strictEqual(await daysAhead(), "[[0]]");
  ok(!warning.test(member.node.log()), member.node.log());
});
