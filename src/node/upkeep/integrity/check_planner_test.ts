/** The order of the ranges of the consistency check (V1), and what counts as verified. */
import { deepStrictEqual, ok, strictEqual } from "node:assert";
import { logIndex, nodeId } from "../../../base/names/ids.ts";
import type { CheckPlan } from "../../../command/check_plan.ts";
import type { CompareCommand } from "../../../command/command.ts";
import { decodeCommand } from "../../../command/command_decoder.ts";
import { encodeCommand } from "../../../command/command_encoder.ts";
import { CheckPlanner, RANGE_BYTES } from "./check_planner.ts";
import { Comparison, RANGE_CPU_FACTOR } from "./comparison.ts";

const [A, B, C] = [nodeId(1), nodeId(2), nodeId(3)];
const all = [A, B, C];
const RANGED = { isWhole: false };
const MIDDLE = { table: "t", after: ["5"] };

function check(planner: CheckPlanner, nowMs: number): CheckPlan {
  const sent = encodeCommand({ kind: "compare", plan: planner.next(nowMs, RANGED) });
  const { plan } = decodeCommand(sent) as CompareCommand;
  ok(plan);
  planner.onApplied(plan, nowMs);
  return plan;
}

Deno.test("A member is verified as of the start of a pass in which it missed no range", () => {
  const planner = new CheckPlanner(100, () => []);
  check(planner, 10);
  ok(planner.onAgreed([A, B], { next: MIDDLE, all }));
  strictEqual(planner.verifiedMs(A), undefined);
  const second = check(planner, 20);
  deepStrictEqual(second.range, { kind: "next", from: MIDDLE, sizeBytes: RANGE_BYTES });
  deepStrictEqual(check(planner, 30), second, "a range without agreement is repeated");
  const nextLeader = new CheckPlanner(100, () => []);
  nextLeader.onApplied(second, 30);
  deepStrictEqual(check(nextLeader, 40), second);
  ok(!nextLeader.onAgreed(all, { next: undefined, all }));
  planner.onApplied(check(nextLeader, 50), 50);
  deepStrictEqual(all.map((id) => planner.verifiedMs(id)), [10, 10, undefined]);
});

Deno.test("Written tables come first once per interval, but never keep a pass from advancing", () => {
  const planner = new CheckPlanner(100, () => ["hot"]);
  const kinds = [10, 20, 30, 40, 200, 400, 600].map((nowMs) => {
    const { range } = check(planner, nowMs);
    planner.onAgreed(all, { next: range?.kind === "next" ? MIDDLE : undefined, all });
    return range?.kind === "recent" ? range.tables?.join() : range?.kind;
  });
  deepStrictEqual(kinds, ["next", "hot", "next", "next", "hot", "next", "hot"]);
  strictEqual(planner.verifiedMs(A), undefined);
});

Deno.test("Ranges follow each other as closely as their CPU budget allows", () => {
  const comparison = new Comparison({ intervalMs: 20_000, waitMs: 1000 });
  comparison.proposed(0);
  comparison.begin(logIndex(5), 0);
  comparison.ownEnded(logIndex(5), 100, 100);
  const never = () => false;
  comparison.maybeEnd(100, {
    members: [],
    awaited: [],
    expected: [],
    isUrgent: never,
    isDisputed: never,
  });
  ok(!comparison.isDue(19_999));
  comparison.skipInterval();
  deepStrictEqual([5000, 100 + 100 * RANGE_CPU_FACTOR].map((ms) => comparison.isDue(ms)), [
    false,
    true,
  ]);
});
