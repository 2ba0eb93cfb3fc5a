/** The end of the test runner's output: skips, failures and totals. */
import type { Outcome } from "./job.ts";

const FAILURE_LINE_CHARACTERS_MAX = 400;

/**
 * With `expectedSkips`, a skipped test whose name or reason does not match counts as failed.
 * Each failure is repeated in one line, because a long log is often read only at its end.
 */
export function summarize(
  outcomes: readonly Pick<Outcome, "name" | "passed" | "failed" | "skipped" | "errors">[],
  expectedSkips = /(?:)/,
): { readonly text: string; readonly isPassed: boolean } {
  const details: string[] = [];
  const failures: string[] = [];
  const totals = { passed: 0, failed: 0, skipped: 0 };
  for (const { name, passed, failed, skipped, errors } of outcomes) {
    const unexpected = skipped.filter((test) => !expectedSkips.test(test));
    if (skipped.length > 0) details.unshift(`SKIPPED in ${name}\n  ${skipped.join("\n  ")}\n`);
    if (unexpected.length > 0) failures.push(`${name}: unexpected skip of ${unexpected[0]}`);
    if (failed > 0) {
      details.push(`FAILED ${name}\n${errors}\n`);
      failures.push(`${name}: ${errors.replaceAll(/( => \S+)?\s+/g, " ")}`);
    }
    totals.passed += passed;
    totals.failed += failed + unexpected.length;
    totals.skipped += skipped.length - unexpected.length;
  }
  if (totals.passed + totals.failed === 0) totals.failed = failures.push("No test ran");
  const lines = [
    ...details,
    ...failures.map((line) => line.slice(0, FAILURE_LINE_CHARACTERS_MAX)),
    `${totals.passed} passed, ${totals.failed} failed, ${totals.skipped} skipped`,
  ];
  return { text: `\n${lines.join("\n")}\n`, isPassed: totals.failed === 0 };
}
