/** A link is not stalled (E7) because its member restarts. tests/harnesses/sim/sickness.ts has the rest. */
import { strictEqual } from "node:assert";
import { LinkMeter } from "./link_meter.ts";

Deno.test("The silence of a bulk stream does not add up over several processes", () => {
  const meter = new LinkMeter();
  const rest = { logWaitMs: 0, databaseWaitMs: 0, passedIndex: 0, isFit: true };
  for (const startedMs of [0, 2000, 4000]) {
    for (let sentMs = 200; sentMs <= 1000; sentMs += 200) {
      const nowMs = startedMs + sentMs;
      const report = { ...rest, sentMs, wallMs: nowMs, isLinkStalled: false, isLinkLossy: false };
      meter.record(report, { nowMs, bulkBytes: 0, pauseMs: 0 });
    }
  }
  strictEqual(meter.stalledMs, 800);
});
