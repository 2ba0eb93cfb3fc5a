/**
 * Tests that a scan runs for a tenth of the time and yields to the writer.
 */
import { ok, strictEqual } from "node:assert/strict";
import { SCAN_PAUSE_FACTOR, SCAN_SLICE_MS } from "../../shared/limits.ts";
import { ReadGate } from "../../shared/connections/read_gate.ts";
import { SCAN_POLL_MS, ScanThrottle } from "./scan_throttle.ts";

/** A throttle whose clock advances only when it waits. `onWait` is called before each wait. */
function makeThrottle(onWait: (nowMs: number) => void): {
  readonly throttle: ScanThrottle;
  readonly gate: ReadGate;
  readonly time: { nowMs: number };
} {
  const gate = new ReadGate(ReadGate.allocate());
  const time = { nowMs: 0 };
  const waitMs = (durationMs: number): void => {
    onWait(time.nowMs);
    time.nowMs += durationMs;
  };
  const throttle = new ScanThrottle({
    gate,
    pauseFactor: SCAN_PAUSE_FACTOR,
    isStopped: () => false,
    nowMs: () => time.nowMs,
    waitMs,
  });
  return { throttle, gate, time };
}

Deno.test("ScanThrottle pauses after a slice for a multiple of the slice's duration", () => {
  const { throttle, time } = makeThrottle(() => undefined);
  time.nowMs = SCAN_SLICE_MS - 1;
  ok(throttle.shouldContinue());
  strictEqual(time.nowMs, SCAN_SLICE_MS - 1);
  time.nowMs = 1000;
  ok(throttle.shouldContinue());
  strictEqual(time.nowMs, 1000 + 1000 * SCAN_PAUSE_FACTOR);
});

Deno.test("ScanThrottle postpones its pauses while it holds the WAL, and then makes up for them", () => {
  const { throttle, gate, time } = makeThrottle(() => undefined);
  gate.isWalHeld = true;
  for (const nowMs of [1000, 2000]) {
    time.nowMs = nowMs;
    ok(throttle.shouldContinue());
    strictEqual(time.nowMs, nowMs);
  }
  throttle.pause();
  strictEqual(time.nowMs, 2000 + 2000 * SCAN_PAUSE_FACTOR);
});

Deno.test("ScanThrottle ends a pause early when reads are waiting for a WAL checkpoint (D3)", () => {
  const { throttle, gate, time } = makeThrottle((nowMs) => {
    if (nowMs >= 1100) gate.close();
  });
  time.nowMs = 1000;
  ok(!throttle.shouldContinue());
  ok(time.nowMs <= 1100 + SCAN_POLL_MS, `it rested until ${time.nowMs}`);
});
