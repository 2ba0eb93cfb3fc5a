import { deepStrictEqual } from "node:assert/strict";
import { OperatingError } from "../../../base/errors/errors.ts";
import { logIndex } from "../../../base/names/ids.ts";
import { settle } from "../../testing/fakes.ts";
import { AppliedWaiters } from "./applied_waiters.ts";

function waitFor(
  waits: AppliedWaiters,
  index: number,
  deadlineMs: number,
  outcomes: string[],
): void {
  waits.until(logIndex(index), deadlineMs).then(
    () => outcomes.push(`${index} applied`),
    (error) => outcomes.push(`${error.code}: ${error.message}`),
  );
}

Deno.test("AppliedWaiters.advance() resolves only the waits at or below the index", async () => {
  const waits = new AppliedWaiters(() => {});
  const outcomes: string[] = [];
  for (const index of [5, 3, 4]) waitFor(waits, index, 100, outcomes);
  waits.advance(logIndex(2));
  await settle();
  deepStrictEqual(outcomes, []);
  waits.advance(logIndex(4));
  await settle();
  deepStrictEqual(outcomes, ["3 applied", "4 applied"]);
  waits.advance(logIndex(9));
  await settle();
  deepStrictEqual(outcomes.slice(2), ["5 applied"]);
});

Deno.test("AppliedWaiters.expire() rejects each wait at its own deadline, in any order of arrival", async () => {
  const waits = new AppliedWaiters(() => {});
  const outcomes: string[] = [];
  waitFor(waits, 7, 50, outcomes);
  waitFor(waits, 8, 10, outcomes);
  waits.expire(9);
  await settle();
  deepStrictEqual(outcomes, []);
  waits.expire(10);
  await settle();
  deepStrictEqual(outcomes, ["timeout: index 8: timeout waiting for fsm"]);
  waits.advance(logIndex(8));
  await settle();
  deepStrictEqual(outcomes.slice(1), ["7 applied"]);
});

Deno.test("AppliedWaiters.abandon() rejects all waits, once", async () => {
  const waits = new AppliedWaiters(() => {});
  const outcomes: string[] = [];
  for (const index of [1, 2]) waitFor(waits, index, 100, outcomes);
  waits.abandon(new OperatingError("not_ready", "over"));
  waits.advance(logIndex(9));
  await settle();
  deepStrictEqual(outcomes, ["not_ready: over", "not_ready: over"]);
});
