/** Faults of the history that would take a real node minutes or exact timing, on the fake clock. */
import { deepStrictEqual, match, ok, strictEqual } from "node:assert/strict";
import { setImmediate } from "node:timers/promises";
import { generateX25519Identity, identityToRecipient } from "age-encryption";
import { DAY_MS, ModelCluster } from "./model_cluster.ts";

function countOf({ storage }: ModelCluster, part: string): number {
  return [...storage.files.keys()].filter((name) => name.includes(part)).length;
}

Deno.test("other recipients get a base, even after a leader that failed to store its own", async () => {
  const [first, second] = [await generateX25519Identity(), await generateX25519Identity()];
  const cluster = new ModelCluster();
  const leadWith = async (...keys: string[]): Promise<void> => {
    await cluster.start(0, { recipients: await Promise.all(keys.map(identityToRecipient)) });
    cluster.write();
    while (cluster.leader.health().lagMs > 0) await cluster.pass(1);
  };
  const assertOpens = async (key: string, baseCount: number): Promise<void> => {
    // The cipher runs in real time.
    const untilMs = performance.now() + 30_000;
    while (countOf(cluster, "_rekey") > 0 && performance.now() < untilMs) await cluster.pass(1);
    const { nowMs } = cluster;
    const state = await cluster.replay((await cluster.planner())(nowMs), nowMs, [key]);
    deepStrictEqual(
      [state, countOf(cluster, "_base_"), countOf(cluster, "_rekey")],
      [cluster.stateAt(nowMs), baseCount, 0],
    );
  };
  await leadWith();
  await leadWith(first);
  await assertOpens(first, 2);
  await leadWith(first, second);
  await assertOpens(second, 3);
  await leadWith(second, first);
  await assertOpens(second, 3);
  cluster.storage.faultOf = (name) => name.includes("_base_") ? "refused" : undefined;
  await leadWith(first);
  await cluster.leader.close(0);
  cluster.storage.faultOf = () => undefined;
  await leadWith(first, second);
  await assertOpens(second, 4);
});

Deno.test("a storage that never responds is reported, and confirms nothing", async () => {
  const cluster = new ModelCluster();
  await cluster.start(0);
  await cluster.pass(1_000);
  const { promise: back, resolve } = Promise.withResolvers<void>();
  cluster.storage.delay = () => back;
  cluster.write();
  const confirming = cluster.leader.confirm(cluster.writes[0]?.index ?? 0);
  await cluster.pass(16_000);
  match(cluster.leader.health().lastError, /has not succeeded within 15s/);
  match(await confirming ?? "", /has not succeeded/);
  resolve();
  await cluster.pass(1_000);
  strictEqual(cluster.leader.health().lastError, "");
});

Deno.test("an idle cluster finds within an hour that its bucket was emptied", async () => {
  const cluster = new ModelCluster();
  await cluster.start(0, { isBucket: true });
  cluster.write();
  await cluster.pass(10_000);
  cluster.storage.files.clear();
  await cluster.pass(100_000);
  strictEqual(countOf(cluster, "_base_"), 0);
  cluster.clock.advance(3_500_000);
  await cluster.pass(1_000);
  match(cluster.leader.health().lastError, /missing/);
  strictEqual(countOf(cluster, "_base_"), 1);
});

Deno.test("a jump of the cluster's time by a year expires the history only day by day", async () => {
  const cluster = new ModelCluster();
  await cluster.start(0);
  const oldestAfter = async (...days: number[]): Promise<number> => {
    for (const count of days) {
      cluster.clock.advance(count * DAY_MS);
      cluster.write();
      await cluster.pass(3_000);
    }
    return cluster.leader.health().oldestMs;
  };
  const oldestMs = await oldestAfter(0, 2, 2);
  strictEqual(await oldestAfter(365, 2), oldestMs);
  ok(await oldestAfter(3, 3) > oldestMs + 365 * DAY_MS);
});

Deno.test("a segment follows the copy of its fork, but does not wait beyond the interval", async () => {
  const cluster = new ModelCluster();
  await cluster.start(0);
  await cluster.pass(1_000);
  const lastKinds = (): string =>
    [...cluster.storage.files.keys()].slice(-2).map((name) => name.split("_")[3]).join();
  const settle = async (): Promise<void> => {
    for (let turn = 0; turn < 50; turn++) await setImmediate();
  };
  const copied = Promise.withResolvers<void>();
  await cluster.fork(copied.promise);
  await cluster.pass(250);
  await settle();
  copied.resolve();
  await settle();
  await cluster.pass(250);
  await settle();
  strictEqual(lastKinds(), "database,log");
  await cluster.fork(new Promise(() => {}));
  await cluster.pass(500);
  await settle();
  strictEqual(lastKinds(), "log,log");
});
