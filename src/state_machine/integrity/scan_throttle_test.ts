/**
 * Tests that a scan runs for a tenth of the time and yields to the writer.
 */
import { ok, strictEqual } from "node:assert/strict";
import { SCAN_REST_FACTOR, SCAN_SLICE_MS, WAL_GATE_RETRY_MS } from "../limits.ts";
import { ReadGate } from "../reader/read_gate.ts";
import { ScanPace } from "./scan_throttle.ts";

/** A throttle whose clock advances only when it waits. `onWait` is called before each wait. */
function makePace(onWait: (nowMs: number) => void): {
  readonly pace: ScanPace;
  readonly gate: ReadGate;
  readonly time: { nowMs: number };
} {
  const gate = new ReadGate(ReadGate.allocate());
  const time = { nowMs: 0 };
  const waitMs = (durationMs: number): void => {
    onWait(time.nowMs);
    time.nowMs += durationMs;
  };
  const pace = new ScanPace({ gate, isStopped: () => false, nowMs: () => time.nowMs, waitMs });
  return { pace, gate, time };
}

Deno.test("ScanPace pauses after a slice for a multiple of the slice's duration", () => {
  const { pace, time } = makePace(() => undefined);
  time.nowMs = SCAN_SLICE_MS - 1;
  ok(pace.mayGoOn());
  strictEqual(time.nowMs, SCAN_SLICE_MS - 1);
  time.nowMs = 1000;
  ok(pace.mayGoOn());
  strictEqual(time.nowMs, 1000 + 1000 * SCAN_REST_FACTOR);
  pace.isHurried = true;
  time.nowMs += 1000;
  ok(pace.mayGoOn());
  strictEqual(time.nowMs, 2000 + 1000 * SCAN_REST_FACTOR);
});

Deno.test("ScanPace ends a pause early when reads are waiting for a WAL checkpoint (D3)", () => {
  const { pace, gate, time } = makePace((nowMs) => {
    if (nowMs >= 1100) gate.close();
  });
  time.nowMs = 1000;
  ok(!pace.mayGoOn());
  ok(time.nowMs <= 1100 + 2 * WAL_GATE_RETRY_MS, `it rested until ${time.nowMs}`);
});
