import { deepStrictEqual } from "node:assert/strict";
import { CRASH_REASON } from "../../../command/command.ts";
import { encodeCommand } from "../../../command/command_encoder.ts";
import type { LogEntry } from "../../ports/log.ts";
import { memoryEntry } from "../../testing/fakes.ts";
import { DecisionScan } from "./decision_scan.ts";

/** A decision about an index, where no reason means `run`; or a configuration change. */
type Step = readonly [index: number, reason?: string] | "change";

/** The steps are the entries from index 10. */
function entriesOf(steps: readonly Step[]): LogEntry[] {
  return steps.map((step, at) => {
    if (step === "change") return { ...memoryEntry(10 + at), kind: "conf_change" };
    const [index, reason = ""] = step;
    const decision = reason === "" ? "run" : "abort";
    const payload = encodeCommand({ kind: "decision", index, decision, reason });
    return memoryEntry(10 + at, { payload });
  });
}

Deno.test("DecisionScan takes the first decision, unless a crash overrides a run", () => {
  const cases: [Step[], string | undefined][] = [
    [[[5, "timeout"], [5]], "timeout"],
    [[[5], [5, "timeout"]], undefined],
    [[[5], [5, CRASH_REASON]], CRASH_REASON],
    [[[5, "timeout"], [5, CRASH_REASON]], "timeout"],
    [["change", [5, "timeout"]], undefined],
    [["change", [5, CRASH_REASON]], CRASH_REASON],
    [[[5, "timeout"], "change"], "timeout"],
  ];
  for (const [steps, reason] of cases) {
    const scan = new DecisionScan();
    scan.add(entriesOf(steps));
    const expected = reason === undefined ? [] : [{ index: 5, reason }];
    deepStrictEqual(scan.take({ first: 1, last: 9 }), expected, JSON.stringify(steps));
  }
});

Deno.test("DecisionScan gives each abort once, in index order, to the segment of its write", () => {
  const scan = new DecisionScan();
  const entries = entriesOf([[8, "c"], [6, "b"], [4, "a"], [2, "earlier"]]);
  const take = (first: number, last: number): string[] =>
    scan.take({ first, last }).map(({ reason }) => reason);
  scan.add(entries);
  deepStrictEqual(take(4, 6), ["a", "b"]);
  scan.add(entries);
  deepStrictEqual([take(1, 20), scan.index], [["c"], 13]);
});
