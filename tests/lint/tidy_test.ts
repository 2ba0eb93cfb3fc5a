/**
 * Checks every file against the project rules that the formatter, linter and compiler do not cover.
 * A finding fails the test unless tidy_exceptions.ts allows it, and so does an exception without a
 * finding. tidy_rules_test.ts shows that each rule can fail.
 */
import { deepStrictEqual, ok } from "node:assert/strict";
import { fileURLToPath } from "node:url";
import { checkAssertions } from "./tidy_assertions.ts";
import {
  checkBitOperators,
  checkCallbacks,
  checkCatches,
  checkClock,
  checkConsole,
  checkDatabaseFiles,
  checkLeftovers,
  checkMachine,
  checkPurity,
  checkTestHabits,
  checkTypes,
} from "./tidy_bans.ts";
import { EXCEPTIONS } from "./tidy_exceptions.ts";
import {
  checkCircles,
  checkExports,
  checkFolders,
  checkPackages,
  checkRaftCore,
  checkThreads,
} from "./tidy_imports.ts";
import { checkLayers } from "./tidy_layers.ts";
import { checkPromises } from "./tidy_promises.ts";
import { checkFileNames, checkHeaders } from "./tidy_shape.ts";
import { describeFinding, type Finding, loadSources, type Rule } from "./tidy_source.ts";

const RULES: readonly (readonly [string, Rule])[] = [
  ["folders import one way", checkFolders],
  ["layers import downward", checkLayers],
  ["no file imports itself in a circle", checkCircles],
  ["only the event loop touches the Raft core", checkRaftCore],
  ["lasting threads load little", checkThreads],
  ["packages stay where the machine is", checkPackages],
  ["no default exports and no re-exports", checkExports],
  ["every file has a header", checkHeaders],
  ["file names say what is inside", checkFileNames],
  ["raft and command are pure", checkPurity],
  ["Deno only where the machine is", checkMachine],
  ["clock, chance and timers only where the machine is", checkClock],
  ["no way around the compiler", checkTypes],
  ["no empty catch", checkCatches],
  ["no console", checkConsole],
  ["every callback ends with its thread", checkCallbacks],
  ["no bit operators on offsets", checkBitOperators],
  ["only SQLite opens SQLite's files", checkDatabaseFiles],
  ["nothing left over", checkLeftovers],
  ["every test asserts something", checkAssertions],
  ["tests have fixed seeds, reasons for skips and checked set-up", checkTestHabits],
  ["no promise is dropped", checkPromises],
];

const ROOT = fileURLToPath(new URL("../..", import.meta.url)).replace(/\/$/, "");

/** Allowed names in the project root, besides hidden files. The last five are not committed. */
const ROOT_NAMES = new Set([
  ...["CHANGELOG.md", "LICENSE", "README.md", "deno.json", "deno.lock", "main.ts", "package.json"],
  ...["clients", "docs", "proto", "scripts", "src", "tests"],
  ...["dist", "dust", "dust-data", "lib", "node_modules"],
]);

const sources = loadSources(ROOT);

/** Returns, as lines, the findings that the exceptions do not cover. */
function judge(findings: readonly Finding[]): string[] {
  const complaints: string[] = [];
  const groups = Map.groupBy(findings, ({ rule, path }) => `${rule} ${path}`);
  for (const [key, group] of groups) {
    const allowed = EXCEPTIONS.find(({ rule, path }) => `${rule} ${path}` === key)?.count ?? 0;
    if (group.length > allowed) complaints.push(...group.map(describeFinding));
  }
  return complaints.sort();
}

const found: Finding[] = [];

for (const [name, rule] of RULES) {
  Deno.test(`tidy: ${name}`, () => {
    const findings = rule(sources);
    found.push(...findings);
    deepStrictEqual(judge(findings), []);
  });
}

Deno.test("tidy: no exception is larger than necessary", () => {
  const stale = EXCEPTIONS.filter(({ rule, path, count }) =>
    found.filter((finding) => finding.rule === rule && finding.path === path).length < count
  );
  deepStrictEqual(stale.map(({ rule, path }) => `${path} ${rule}`), []);
});

Deno.test("tidy: the whole project is checked", () => {
  ok(sources.length > 100);
  for (
    const path of [
      "main.ts",
      "src/base/errors/assert.ts",
      "tests/lint/tidy_test.ts",
      "scripts/test_runner/main.ts",
    ]
  ) {
    ok(sources.some((source) => source.path === path), path);
  }
});

// A measurement once left 170 MB there.
Deno.test("tidy: the project root has no stray files", () => {
  const names = [...Deno.readDirSync(ROOT)].map(({ name }) => name);
  ok(names.includes("README.md"));
  deepStrictEqual(names.filter((name) => !name.startsWith(".") && !ROOT_NAMES.has(name)), []);
});
