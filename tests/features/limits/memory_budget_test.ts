/** Uploads on nodes that the kernel kills if they take more than 512 MiB. */
import { match, ok, strictEqual } from "node:assert/strict";
import { testUnless } from "../../../src/base/testing/skip.ts";
import { type Member, values } from "../../support/cluster.ts";
import { findMissingMemoryGroups } from "../../support/memory_group.ts";
import { SmallCluster } from "./memory_load.ts";

const missing = findMissingMemoryGroups();

/** Each has its own cluster, because stored blobs leave less room for more in memory mode. */
const CASES = [
  { mode: "on disk", flags: ["--on-disk"], role: "leader" },
  { mode: "in memory", flags: [], role: "follower" },
];

for (const { mode, flags, role } of CASES) {
  Deno.test(testUnless(missing, `No upload kills a small ${role} ${mode}`), async (test) => {
    await using small = await SmallCluster.start(flags);
    const leader = await small.cluster.leader();
    const member = role === "leader" ? leader : small.cluster.others(leader)[0] as Member;

    await test.step("blobs of 24 MB, one after another", async () => {
      for (let round = 0; round < 8; round++) await small.run("blob", member, 24e6);
      const sql = "SELECT count(*), max(length(a)) FROM t";
      const stored = `[[${small.counts.get("blob")?.done},24000000]]`;
      strictEqual(await values(member, sql, "strong"), stored);
    });

    await test.step("24 clients that read those blobs, and 8 that sort 100 MB", async () => {
      for (const [name, length, bytes] of [["stored", 24, 0], ["sort", 8, 100e6]] as const) {
        const runs = Array.from({ length }, () => small.run(name, member, bytes));
        ok((await Promise.all(runs)).includes(true), `${name}: all were refused`);
      }
    });

    await test.step("32 clients with 2 MB each", async () => {
      const runs = Array.from({ length: 32 }, () => small.run("blob", member, 2.1e6));
      ok((await Promise.all(runs)).includes(true), "all were refused");
    });

    await test.step("a body that can never fit gets 413 at once", async () => {
      const body = new Uint8Array(33 * 2 ** 20);
      const response = await fetch(`${leader.node.url}/db/execute`, { method: "POST", body });
      strictEqual(response.status, 413);
      match(await response.text(), /this node's memory/);
    });

    await test.step("all kinds of uploads and results at once", () => small.runMixed(20_000));
    await small.assertEqual();
  });
}
