import { deepStrictEqual, match, strictEqual } from "node:assert/strict";
import { logIndex } from "../../../base/names/ids.ts";
import type { Blocked, LongWrite } from "../../ports/apply.ts";
import { abortOf, decide, runOf } from "./decision_rule.ts";

const index = logIndex(7);
const RUNNING: LongWrite = {
  index,
  state: "running",
  startedMs: 1_000,
  timeoutMs: 0,
  isAbortable: true,
};
const INPUTS = { nowMs: 1_000, maxWriteMs: 60_000, isCanceled: false };
const LATE_AND_CANCELED = { ...INPUTS, nowMs: 1e9, isCanceled: true };

Deno.test("decide() runs a write that has finished, even a late or canceled one (A4)", () => {
  deepStrictEqual(decide({ ...RUNNING, state: "finished" }, LATE_AND_CANCELED), runOf(index));
});

Deno.test("decide() never aborts a write that another replica may have committed (A4)", () => {
  strictEqual(decide({ ...RUNNING, isAbortable: false }, LATE_AND_CANCELED), undefined);
});

Deno.test("decide() aborts a write without a db_timeout at --max-write-time, and names the flag (A4)", () => {
  strictEqual(decide(RUNNING, { ...INPUTS, nowMs: 60_999 }), undefined);
  const decision = decide(RUNNING, { ...INPUTS, nowMs: 61_000 });
  strictEqual(decision?.decision, "abort");
  match(decision.reason, /longer than 1m.* \(--max-write-time\)/);
});

Deno.test("decide() aborts at db_timeout, whether that is below or above --max-write-time (A4)", () => {
  for (const timeoutMs of [500, 600_000]) {
    const at = (nowMs: number): unknown => decide({ ...RUNNING, timeoutMs }, { ...INPUTS, nowMs });
    strictEqual(at(999 + timeoutMs), undefined);
    deepStrictEqual(at(1_000 + timeoutMs), abortOf(index, "execute timeout"));
  }
});

Deno.test("decide() aborts a canceled write before its time is up (A4)", () => {
  deepStrictEqual(
    decide(RUNNING, { ...INPUTS, isCanceled: true }),
    abortOf(index, "statement aborted: an operator canceled it"),
  );
});

Deno.test("decide() runs a blocked entry, unless the leader lacks memory or disk for it (A4)", () => {
  const blocked: Blocked = { index, state: "blocked", shortage: undefined };
  deepStrictEqual(decide(blocked, INPUTS), runOf(index));
  for (const shortage of ["memory", "disk"] as const) {
    const decision = decide({ ...blocked, shortage }, INPUTS);
    strictEqual(decision?.decision, "abort");
    match(decision.reason, new RegExp(shortage));
  }
});
