import { ok, strictEqual } from "node:assert/strict";
import { FakeClock } from "../../../base/os/testing/fake_clock.ts";
import {
  LINGER_MS,
  LINGER_MS_MAX,
  LINGER_WRITES_PER_WAIT,
  ProposalBatching,
  type WriteCounts,
} from "./proposal_batching.ts";

function queued(queuedCount: number): WriteCounts {
  return { queuedCount, placedCount: 0 };
}

Deno.test("ProposalBatching never delays a single sequential client", () => {
  const batching = new ProposalBatching(new FakeClock(), () => undefined);
  for (let write = 0; write < 3; write++) {
    ok(!batching.shouldLinger(queued(1)));
    batching.onProposed(1);
  }
});

Deno.test("ProposalBatching makes the first write of a burst wait a limited time for the others", () => {
  const clock = new FakeClock();
  let due = 0;
  const batching = new ProposalBatching(clock, () => due++);
  batching.onProposed(3);
  ok(batching.shouldLinger(queued(1)));
  ok(batching.shouldLinger(queued(2)));
  ok(!batching.shouldLinger(queued(3)));
  batching.onProposed(3);
  clock.advance(10 * LINGER_MS);
  strictEqual(due, 0, "a timer ran on");
  ok(batching.shouldLinger(queued(1)));
  clock.advance(LINGER_MS);
  strictEqual(due, 1);
  ok(!batching.shouldLinger(queued(1)));
  batching.onProposed(1);
  ok(!batching.shouldLinger(queued(1)), "the others are gone");
});

Deno.test("ProposalBatching delays writes behind more in flight, until they are as many or those complete", () => {
  const clock = new FakeClock();
  const batching = new ProposalBatching(clock, () => undefined);
  batching.onProposed(10);
  ok(batching.shouldLinger({ queuedCount: 10, placedCount: 30 }));
  clock.advance(LINGER_MS);
  ok(batching.shouldLinger({ queuedCount: 29, placedCount: 30 }));
  ok(!batching.shouldLinger({ queuedCount: 30, placedCount: 30 }));
  ok(!batching.shouldLinger(queued(1)));
});

Deno.test("ProposalBatching with distant members waits briefly behind few writes, and a bounded time behind many", () => {
  const waitedMs = (placedCount: number): number => {
    const clock = new FakeClock();
    const batching = new ProposalBatching(clock, () => undefined);
    batching.onProposed(1);
    let ms = 0;
    for (; ms < 1000 && batching.shouldLinger({ queuedCount: 1, placedCount }); ms++) {
      clock.advance(1);
    }
    return ms;
  };
  strictEqual(waitedMs(1), 0);
  strictEqual(waitedMs(LINGER_WRITES_PER_WAIT), LINGER_MS);
  strictEqual(waitedMs(LINGER_WRITES_PER_WAIT + 1), 2 * LINGER_MS);
  strictEqual(waitedMs(10_000), LINGER_MS_MAX);
});

Deno.test("ProposalBatching on a single node makes the first write of a burst wait only for the end of the turn", async () => {
  let due = 0;
  const batching = new ProposalBatching(new FakeClock(), () => due++);
  batching.onProposed(3);
  ok(batching.shouldAwaitEndOfTurn(queued(1)));
  ok(batching.shouldAwaitEndOfTurn(queued(2)));
  ok(!batching.shouldAwaitEndOfTurn(queued(3)));
  await Promise.resolve();
  strictEqual(due, 1);
  ok(!batching.shouldAwaitEndOfTurn(queued(1)));
  batching.onProposed(1);
  ok(!batching.shouldAwaitEndOfTurn(queued(1)), "the others are gone");
});
