import { ok, strictEqual } from "node:assert/strict";
import { FakeClock } from "../../os/testing/fake_clock.ts";
import {
  GATHER_MS,
  GATHER_MS_MAX,
  GATHER_WRITES_PER_WAIT,
  Gathering,
  type WriteCounts,
} from "./proposal_batching.ts";

function queued(queuedCount: number): WriteCounts {
  return { queuedCount, placedCount: 0 };
}

Deno.test("Gathering never delays a single sequential client", () => {
  const gathering = new Gathering(new FakeClock(), () => undefined);
  for (let write = 0; write < 3; write++) {
    ok(!gathering.isBetterLater(queued(1)));
    gathering.onProposed(1);
  }
});

Deno.test("Gathering makes the first write of a burst wait a limited time for the others", () => {
  const clock = new FakeClock();
  let due = 0;
  const gathering = new Gathering(clock, () => due++);
  gathering.onProposed(3);
  ok(gathering.isBetterLater(queued(1)));
  ok(gathering.isBetterLater(queued(2)));
  ok(!gathering.isBetterLater(queued(3)));
  gathering.onProposed(3);
  clock.advance(10 * GATHER_MS);
  strictEqual(due, 0, "a timer ran on");
  ok(gathering.isBetterLater(queued(1)));
  clock.advance(GATHER_MS);
  strictEqual(due, 1);
  ok(!gathering.isBetterLater(queued(1)));
  gathering.onProposed(1);
  ok(!gathering.isBetterLater(queued(1)), "the others are gone");
});

Deno.test("Gathering delays writes behind more in flight, until they are as many or those complete", () => {
  const clock = new FakeClock();
  const gathering = new Gathering(clock, () => undefined);
  gathering.onProposed(10);
  ok(gathering.isBetterLater({ queuedCount: 10, placedCount: 30 }));
  clock.advance(GATHER_MS);
  ok(gathering.isBetterLater({ queuedCount: 29, placedCount: 30 }));
  ok(!gathering.isBetterLater({ queuedCount: 30, placedCount: 30 }));
  ok(!gathering.isBetterLater(queued(1)));
});

Deno.test("Gathering with distant members waits briefly behind few writes, and a bounded time behind many", () => {
  const waitedMs = (placedCount: number): number => {
    const clock = new FakeClock();
    const gathering = new Gathering(clock, () => undefined);
    gathering.onProposed(1);
    let ms = 0;
    for (; ms < 1000 && gathering.isBetterLater({ queuedCount: 1, placedCount }); ms++) {
      clock.advance(1);
    }
    return ms;
  };
  strictEqual(waitedMs(1), 0);
  strictEqual(waitedMs(GATHER_WRITES_PER_WAIT), GATHER_MS);
  strictEqual(waitedMs(GATHER_WRITES_PER_WAIT + 1), 2 * GATHER_MS);
  strictEqual(waitedMs(10_000), GATHER_MS_MAX);
});

Deno.test("Gathering on a single node makes the first write of a burst wait only for the end of the turn", async () => {
  let due = 0;
  const gathering = new Gathering(new FakeClock(), () => due++);
  gathering.onProposed(3);
  ok(gathering.isTurnAwaited(queued(1)));
  ok(gathering.isTurnAwaited(queued(2)));
  ok(!gathering.isTurnAwaited(queued(3)));
  await Promise.resolve();
  strictEqual(due, 1);
  ok(!gathering.isTurnAwaited(queued(1)));
  gathering.onProposed(1);
  ok(!gathering.isTurnAwaited(queued(1)), "the others are gone");
});
