/** Keeps the suites within CI's time limit, where a test's cases multiply with its settings. */

export const RUNS_ALL_COMBINATIONS = Deno.env.get("TEST_ALL_COMBINATIONS") === "1";

/** Pairs each case with one setting, taking the settings in turn, or else with every setting. */
export function combinations<Case, Setting>(
  cases: readonly Case[],
  settings: readonly Setting[],
): (readonly [Case, Setting])[] {
  return cases.flatMap((each, place) =>
    settings
      .filter((_, turn) => RUNS_ALL_COMBINATIONS || turn === place % settings.length)
      .map((setting) => [each, setting] as const)
  );
}
