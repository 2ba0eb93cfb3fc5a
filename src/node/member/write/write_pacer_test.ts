/** The leader slows costly writes while a majority lags. */
import { ok, strictEqual } from "node:assert";
import { logIndex } from "../../../base/names/ids.ts";
import { FakeClock } from "../../../base/os/testing/fake_clock.ts";
import { settle } from "../../testing/fakes.ts";
import { APPLY_LAG_MS_MAX, WritePacer } from "./write_pacer.ts";

function setUp() {
  const clock = new FakeClock();
  const majority = { index: 0 };
  const pacer = new WritePacer((index) => index <= majority.index);
  const apply = (index: number, costMs: number) =>
    pacer.onApplied({ appliedIndex: logIndex(index), costMs }, clock);
  const isReleasedAfter = async (hold: Promise<void> | undefined, durationMs: number) => {
    ok(hold);
    clock.advance(durationMs);
    pacer.poll(clock.monotonicMs());
    return await Promise.race([hold.then(() => true), settle().then(() => false)]);
  };
  strictEqual(apply(1, 500), undefined);
  clock.advance(APPLY_LAG_MS_MAX + 1);
  return { majority, apply, isReleasedAfter };
}

Deno.test("A costly write waits until a majority has caught up, and a cheap one does not", async () => {
  const { majority, apply, isReleasedAfter } = setUp();
  const hold = apply(2, 500);
  strictEqual(apply(3, 1), undefined);
  ok(!await isReleasedAfter(hold, 1000));
  majority.index = 1;
  ok(!await isReleasedAfter(hold, 50));
  majority.index = 2;
  ok(await isReleasedAfter(hold, 50));
  strictEqual(apply(4, 500), undefined);
});

Deno.test("A majority that is stuck delays a result only in proportion to its cost", async () => {
  const { apply, isReleasedAfter } = setUp();
  const [small, huge] = [apply(2, 20), apply(3, 60_000)];
  ok(await isReleasedAfter(small, 200));
  ok(!await isReleasedAfter(huge, 3000));
  ok(await isReleasedAfter(huge, 1000));
});
