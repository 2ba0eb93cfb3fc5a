/**
 * Tries one planted bug: lets the fuzzer loose on a copy of the code that has it.
 */
import { type PlantedBug, type PlantedRun, runPlanted } from "../sim/planted/planted_bug.ts";

/** What the fuzzer needs. */
const COPIED = [
  "src",
  "scripts/compile.ts",
  "tests/diverge",
  "tests/support/campaign_options.ts",
  "tests/support/cluster.ts",
  "tests/support/diverging.ts",
  "tests/support/process.ts",
  "tests/sim/chance.ts",
  "tests/sim/sim_entropy.ts",
  "tests/sim/planted/planted_bug.ts",
  "deno.json",
];

/** What came of a trial. */
export interface TrialOutcome {
  readonly outcome: "caught" | "missed" | "broken";
  /** Statements that it took, or that were tried. */
  readonly statementCount: number;
  /** What was noticed, or why the fuzzer itself broke. */
  readonly reason: string;
}

/** Tries `bug` with so many statements, from a seed on; `more` goes to the fuzzer as it is. */
export async function trial(
  bug: PlantedBug,
  options: {
    readonly statementCount: number;
    readonly seed: number;
    readonly more?: readonly string[];
  },
): Promise<TrialOutcome> {
  const { statementCount, seed, more = [] } = options;
  const args = ["tests/diverge/main.ts", "--statements", String(statementCount)].concat(
    ["--seed", String(seed), "--quiet"],
    more.length > 0 ? more : ["--tries", "0"],
  );
  return judge(await runPlanted(bug, { copied: COPIED, args }));
}

function judge({ code, text, errors }: PlantedRun): TrialOutcome {
  // The last line; those before it tell how far it has come.
  const done = [...text.matchAll(/^\d+ seeds, (\d+) statements .* (\d+) divergences$/gm)].at(-1);
  if (done === undefined) {
    const reason = errors.trim().split("\n").slice(-3).join(" ");
    return { outcome: "broken", statementCount: 0, reason };
  }
  const isCaught = code === 1 && done[2] !== "0";
  const from = text.indexOf("Seed ");
  return {
    outcome: isCaught ? "caught" : "missed",
    statementCount: Number(done[1]),
    reason: from < 0 ? "" : text.slice(from).trim(),
  };
}
