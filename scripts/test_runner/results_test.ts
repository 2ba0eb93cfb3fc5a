import { deepStrictEqual, throws } from "node:assert/strict";
import { TemporaryFolder } from "../../src/sqlite/testing/fixtures.ts";
import { Results } from "./results.ts";

const NAMES = ["passes", "fails", "interrupted"];

function outcome(name: string, failed: number) {
  return { name, passed: 1, failed, skipped: [], seconds: 1, cpuSeconds: 1, errors: "" };
}

Deno.test("Results continues a run, and hides neither a failure nor a job that has not run", () => {
  using folder = new TemporaryFolder();
  const open = (options = {}) =>
    new Results(folder.file("results.json"), {
      resumes: false,
      repeatsFailed: false,
      revision: "new",
      ...options,
    });
  const due = (results: Results) => NAMES.filter((name) => results.isDue(name));
  const failed = (results: Results) =>
    results.outcomes(NAMES).filter((each) => each.failed > 0).map(({ name }) => name);
  throws(() => open({ resumes: true }), /No run to continue/);
  const first = open({ revision: "old" });
  first.add(outcome("passes", 0));
  first.add(outcome("fails", 1));
  deepStrictEqual(failed(first), ["fails", "the suite"]);
  deepStrictEqual(due(open({ repeatsFailed: true })), ["fails"]);
  deepStrictEqual(due(open({ resumes: true, repeatsFailed: true })), ["fails", "interrupted"]);

  const resumed = open({ resumes: true });
  deepStrictEqual(due(resumed), ["interrupted"]);
  resumed.add(outcome("interrupted", 0));
  deepStrictEqual(failed(resumed), ["fails"]);

  const repeated = open({ repeatsFailed: true });
  repeated.add(outcome("fails", 0));
  deepStrictEqual(failed(repeated), []);
  deepStrictEqual(repeated.notes(NAMES), [
    "PASSED ON A RETRY: fails, which had failed at old",
    "1 of the outcomes are from old",
  ]);

  deepStrictEqual(due(open()), NAMES);
  deepStrictEqual(due(open({ resumes: true })), NAMES);
});
