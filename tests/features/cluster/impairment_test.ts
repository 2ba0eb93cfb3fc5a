/** Real nodes that keep running with a sick disk or network (E7). tests/benchmarks/impairments.ts times them. */
import { match, notStrictEqual, ok, strictEqual } from "node:assert/strict";
import { testUnless } from "../../../src/base/testing/skip.ts";
import { type Impairment, IMPAIRMENTS } from "../../../src/node/member/health/impairment.ts";
import { LoopDisk, reasonAgainstLoopDisk } from "../../harnesses/crash/loop_disk.ts";
import { delayDisk, reasonAgainstStrace } from "../../harnesses/crash/tracer.ts";
import { Tenants } from "../databases/tenants.ts";
import {
  eventually,
  execute,
  get,
  type Member,
  mustExecute,
  TestCluster,
  values,
} from "../../support/cluster.ts";
import { SICK_LINKS } from "../../support/link_proxy.ts";
import { isReady, sleep } from "../../support/process.ts";
import { ProxiedCluster } from "../../support/proxied_cluster.ts";
import { STEADY_TABLE, SteadyWrites } from "../../support/steady_writes.ts";
import { handOverTo } from "../../support/diverging.ts";

const NO_STRACE = await reasonAgainstStrace();
const NO_LOOP_DISK = await reasonAgainstLoopDisk();

function untilCause(member: Member, cause: string): Promise<void> {
  const isFound = async () =>
    await get(member, "/status?key=store.impairment.cause") === `"${cause}"`;
  return eventually(isFound, `the cause "${cause}" on ${member.name}`);
}

async function assertOvercome(cluster: TestCluster, { victim, cause, impair }: {
  readonly victim: Member;
  readonly cause: Impairment;
  readonly impair: () => Promise<AsyncDisposable> | Disposable;
}): Promise<void> {
  const [healthy] = cluster.others(victim) as [Member];
  const { isStall, text } = IMPAIRMENTS[cause];
  await using writes = new SteadyWrites(healthy);
  {
    await using _fault = await impair();
    const inFlight = execute(victim, ["INSERT INTO steady VALUES('at the victim')"]).catch(String);
    await untilCause(victim, cause);
    await eventually(async () => await cluster.leader(healthy) !== victim, "another leader");
    const count = writes.timesMs.length;
    await eventually(() => Promise.resolve(writes.timesMs.length > count + 20), "more writes");
    match(await inFlight, /"rows_affected":1|stalled|leadership lost/);
    ok(victim.node.log().includes(text), victim.node.log());
    if (isStall) {
      strictEqual(await isReady(victim.node.url), false);
      for (const path of ["/readyz", "/nodes?health&timeout=1s"]) {
        ok((await get(victim, path)).includes(text), path);
      }
      ok((await get(victim, "/metrics")).includes(`dust_impaired{cause="${cause}"} 1`));
      const isCutOff = cause === "network_stalled";
      match(await values(victim, "SELECT 7"), isCutOff ? /stalled/ : /^\[\[7]]$/);
      match(
        await execute(victim, ["INSERT INTO steady VALUES(1)"]),
        isCutOff ? /stalled/ : /"rows_affected":1/,
      );
      notStrictEqual(await cluster.leader(healthy), victim);
    }
  }
  await untilCause(victim, "");
  await eventually(() => isReady(victim.node.url), "readiness");
}

Deno.test({
  ...testUnless(
    NO_STRACE,
    "a leader with a stalled or slow disk is replaced, says why, and recovers (E7)",
  ),
  fn: async () => {
    await using cluster = await TestCluster.start(3, { flags: ["--on-disk"] });
    await mustExecute(await cluster.leader(), [STEADY_TABLE]);
    for (const cause of ["log_stalled", "database_stalled", "log_slow"] as const) {
      const victim = await cluster.leader();
      await assertOvercome(cluster, {
        victim,
        cause,
        impair: () => delayDisk(victim.node.pid, cause),
      });
    }
  },
});

Deno.test("a leader that loses packets, or all large ones, is replaced, says why, and recovers (E7)", async () => {
  await using cluster = await ProxiedCluster.start(3);
  await mustExecute(await cluster.leader(), [STEADY_TABLE]);
  for (const cause of ["network_stalled", "network_lossy"] as const) {
    const victim = await cluster.leader();
    const impair = (): Disposable => {
      for (const { name: to } of cluster.members) {
        cluster.network.setLink({ from: victim.name, to }, SICK_LINKS[cause]);
      }
      return { [Symbol.dispose]: () => void cluster.network.heal() };
    };
    await assertOvercome(cluster, { victim, cause, impair });
  }
  // On a follower, only a large forwarded write meets the wrong MTU.
  const leader = await cluster.leader();
  const [follower] = cluster.others(leader) as [Member];
  cluster.network.setLink({ from: follower.name, to: leader.name }, SICK_LINKS.network_stalled);
  const large = ["INSERT INTO steady VALUES(?)", "x".repeat(2_000)];
  match(await execute(follower, [large]), /leadership lost|stalled/);
  await untilCause(follower, "network_stalled");
});

Deno.test({
  ...testUnless(
    NO_LOOP_DISK,
    "a node on a frozen file system keeps answering, as a follower and as the leader (E7)",
  ),
  fn: async () => {
    await using disk = await LoopDisk.make(400);
    await using cluster = await TestCluster.start(2, { flags: ["--on-disk"] });
    const first = await cluster.leader();
    await Deno.symlink(disk.path, `${first.dataDirectory}/../n3`);
    const victim = await cluster.add("n3");
    await mustExecute(first, [STEADY_TABLE]);
    const fault = { victim, cause: "log_stalled", impair: () => disk.freeze() } as const;
    await assertOvercome(cluster, fault);
    await handOverTo(await cluster.leader(), victim);
    await assertOvercome(cluster, fault);
  },
});

Deno.test({
  ...testUnless(
    NO_LOOP_DISK,
    "a leader that opens named databases on a frozen file system keeps answering, and hands over (E7)",
  ),
  fn: async () => {
    await using disk = await LoopDisk.make(400);
    await using cluster = await TestCluster.start(2, { flags: ["--on-disk"] });
    const first = await cluster.leader();
    await Deno.symlink(disk.path, `${first.dataDirectory}/../n3`);
    const victim = await cluster.add("n3");
    await mustExecute(first, [STEADY_TABLE]);
    await handOverTo(first, victim);
    const api = new Tenants(victim.node, {});
    await api.create("open");
    // No write has opened these.
    for (const name of ["a", "b", "c"]) await api.manage(`${name}/create`);
    const read = (name: string) => api.send(`GET /d/${name}/db/query?level=none&q=SELECT+7`);
    await Promise.all([read("open"), read("default")]);
    let reads: Promise<unknown> | undefined;
    const impair = async (): Promise<AsyncDisposable> => {
      await using stack = new AsyncDisposableStack();
      stack.use(await disk.freeze());
      const opening = ["a", "b", "c"].map(read);
      await sleep(200);
      reads = Promise.all([...opening, read("open"), read("default")]);
      await sleep(200);
      await (await fetch(`${victim.node.url}/readyz?noleader`, {
        signal: AbortSignal.timeout(20_000),
      })).text();
      return stack.move();
    };
    await assertOvercome(cluster, { victim, cause: "log_stalled", impair });
    await reads;
    match(await read("a"), /^200.*\[\[7]]/);
  },
});
