/**
 * Tries one planted bug: lets the simulator or the explorer loose on a copy of the code that has it.
 */
import { type PlantedBug, type PlantedRun, runPlanted } from "./planted_bug.ts";

/** A bug may make a run go round in circles, where no simulated time passes. */
const TRIAL_MS_MAX = 40 * 60_000;

/** What simulator and explorer need. */
const COPIED = [
  "src",
  "tests/support/campaign_options.ts",
  "tests/sim",
  "tests/explore",
  "deno.json",
];

/** Which harness, and how long it may search: seeds of the simulator, states of the explorer. */
export type Search =
  | { readonly harness: "sim"; readonly seeds: number }
  | { readonly harness: "explore"; readonly states: number; readonly options: readonly string[] };

/** What came of a trial. */
export interface TrialOutcome {
  readonly outcome: "caught" | "missed" | "broken";
  /** Seeds or states that it took, or that were tried. */
  readonly amount: number;
  /** What was noticed, or why the harness itself broke. */
  readonly reason: string;
}

/** Tries `bug`. */
export async function trial(bug: PlantedBug, search: Search): Promise<TrialOutcome> {
  const args = search.harness === "sim"
    ? ["tests/sim/main.ts", "--seeds", String(search.seeds), "--lines", "1"]
    : ["tests/explore/main.ts", "--states", String(search.states), ...search.options];
  const signal = AbortSignal.timeout(TRIAL_MS_MAX);
  return judge(await runPlanted(bug, { copied: COPIED, args, signal }));
}

function judge({ code, text, errors }: PlantedRun): TrialOutcome {
  const done = /^(\d+) (?:seeds|distinct states),.* (\d+) (?:failed|violations)$/m.exec(text);
  if (done === null) {
    const reason = errors.trim().split("\n").slice(-3).join(" ");
    return { outcome: "broken", amount: 0, reason };
  }
  const reason = /^(?:Seed \d+ failed|Violation): (.*)$/m.exec(text)?.[1] ?? "";
  const isCaught = code === 1 && done[2] === "1";
  return { outcome: isCaught ? "caught" : "missed", amount: Number(done[1]), reason };
}
