import { ok } from "node:assert";
import { deepStrictEqual, strictEqual } from "node:assert/strict";
import { FakeClock } from "../../../base/os/testing/fake_clock.ts";
import { type AppliedReply, packResults, readPlainReply } from "../../channels/writer_messages.ts";
import { PendingWrite } from "./pending_write.ts";
import type { LongWriteReport } from "../../channels/supervisor.ts";

const NOW = { waitMs: 0 };

function finished(index: number, elapsedMs = 0): LongWriteReport {
  return { index, timeoutMs: 0, elapsedMs, state: "finished", isAbortable: false };
}

/** The reply to a batch that has committed a long write at `index`. */
function committed(index: number): AppliedReply {
  const reply = readPlainReply({ kind: "apply", id: 1 }, `[${index},1,"","",0,[]]\n`);
  ok(reply.kind === "applied");
  return { ...reply, answers: packResults(["[]"]), wasLong: true };
}

Deno.test("PendingWrite keeps the next long write when its report overtakes the reply for the last (A4)", () => {
  const pending = new PendingWrite(new FakeClock());
  pending.onReport(finished(7));
  pending.onReport(finished(8));
  pending.onDecision({ index: 8, decision: "run", reason: "" });
  pending.onReply(committed(7));
  deepStrictEqual([pending.longWrite?.index, pending.signal.receive(8, NOW)], [8, "run"]);
  pending.onReply(committed(8));
  deepStrictEqual([pending.longWrite, pending.signal.receive(8, NOW)], [undefined, "none"]);
});

Deno.test("PendingWrite counts a write's time from its first start (A4)", () => {
  const clock = new FakeClock();
  const pending = new PendingWrite(clock);
  clock.advance(1000);
  const startedMs = clock.monotonicMs() - 300;
  pending.onReport(finished(7, 300));
  clock.advance(1000);
  pending.onReport(finished(7, 10));
  strictEqual(pending.longWrite?.startedMs, startedMs);
});
