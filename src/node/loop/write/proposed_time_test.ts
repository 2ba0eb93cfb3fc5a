import { strictEqual } from "node:assert/strict";
import { nodeId } from "../../../base/names/ids.ts";
import { ProposedTime } from "./proposed_time.ts";

const DAY_MS = 86_400_000;
const [B, C] = [nodeId(2), nodeId(3)];

/** A leader's clock that can jump; monotonic time starts at 1000. */
class Clocks {
  wallMs = 10 * DAY_MS;
  monotonicMs = 1000;

  pass(ms: number): void {
    this.wallMs += ms;
    this.monotonicMs += ms;
  }

  at(offsetMs: number): { wallMs: number; monotonicMs: number } {
    return { wallMs: this.wallMs + offsetMs, monotonicMs: this.monotonicMs };
  }
}

Deno.test("ProposedTime follows a single node's clock, and keeps advancing when that jumps back", () => {
  const time = new ProposedTime();
  const clocks = new Clocks();
  const alone = { others: [], stateMs: 0 };
  strictEqual(time.next(clocks, alone), clocks.wallMs);
  clocks.pass(500);
  const before = time.next(clocks, alone);
  strictEqual(before, clocks.wallMs);
  clocks.wallMs -= 10_000;
  clocks.pass(1000);
  strictEqual(time.next(clocks, alone), before + 500, "half speed while it is ahead");
  clocks.pass(30_000);
  strictEqual(time.next(clocks, alone), clocks.wallMs);
});

Deno.test("ProposedTime is the lower median, so one wrong clock has no effect (T1)", () => {
  for (const offsetMs of [365 * DAY_MS, -365 * DAY_MS]) {
    const time = new ProposedTime();
    const clocks = new Clocks();
    const truth = clocks.wallMs;
    time.recordClock(B, { wallMs: truth + 7, monotonicMs: clocks.monotonicMs });
    time.recordClock(C, { wallMs: truth + 9, monotonicMs: clocks.monotonicMs });
    const proposed = time.next(clocks.at(offsetMs), { others: [B, C], stateMs: 0 });
    strictEqual(proposed - truth, offsetMs > 0 ? 9 : 7);
  }
});

Deno.test("ProposedTime takes the earlier of two clocks, and extrapolates an old report", () => {
  const time = new ProposedTime();
  const clocks = new Clocks();
  time.recordClock(B, clocks.at(-50));
  clocks.pass(5000);
  const cluster = { others: [B, C], stateMs: 0 };
  strictEqual(time.next(clocks, cluster), clocks.wallMs - 50);
  time.reset();
  strictEqual(time.next(clocks, cluster), clocks.wallMs);
});

Deno.test("ProposedTime ignores non-voters", () => {
  const time = new ProposedTime();
  const clocks = new Clocks();
  time.recordClock(B, clocks.at(-DAY_MS));
  strictEqual(time.next(clocks, { others: [C], stateMs: 0 }), clocks.wallMs);
});

Deno.test("ProposedTime starts at the database's time, reports its lead, and waits for the clocks", () => {
  const time = new ProposedTime();
  const clocks = new Clocks();
  const cluster = { others: [], stateMs: clocks.wallMs + DAY_MS };
  strictEqual(time.aheadMs(clocks, cluster), DAY_MS);
  strictEqual(time.next(clocks, cluster), cluster.stateMs);
  clocks.pass(1000);
  strictEqual(time.next(clocks, cluster), cluster.stateMs + 500);
  strictEqual(time.aheadMs(clocks, { others: [], stateMs: 0 }), 0);
});

Deno.test("ProposedTime finds an agreement only among the recent clocks of a majority (T1)", () => {
  const time = new ProposedTime();
  const clocks = new Clocks();
  strictEqual(time.agreedMs(clocks, []), clocks.wallMs);
  strictEqual(time.agreedMs(clocks, [B, C]), undefined, "no reports");
  time.recordClock(B, clocks.at(DAY_MS));
  strictEqual(time.agreedMs(clocks, [B, C]), undefined, "one against one");
  time.recordClock(C, clocks.at(-DAY_MS));
  strictEqual(time.agreedMs(clocks, [B, C]), undefined, "three different times");
  time.recordClock(B, clocks.at(-DAY_MS + 100));
  strictEqual(time.agreedMs(clocks, [B, C]), clocks.wallMs - DAY_MS + 100);
  clocks.pass(3_001);
  strictEqual(time.agreedMs(clocks, [B, C]), undefined, "old reports");
});

Deno.test("ProposedTime does not bring back a time that another leader has reset (T1)", () => {
  const time = new ProposedTime();
  const clocks = new Clocks();
  time.next(clocks.at(DAY_MS), { others: [], stateMs: 0 });
  time.reset();
  strictEqual(time.next(clocks, { others: [], stateMs: clocks.wallMs }), clocks.wallMs);
});
