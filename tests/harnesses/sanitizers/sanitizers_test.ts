/** Dust's C and its patches, under AddressSanitizer and UndefinedBehaviorSanitizer. */
import { doesNotMatch, ok } from "node:assert/strict";
import { testSeed } from "../../../src/base/testing/seed.ts";
import { testUnless } from "../../../src/base/testing/skip.ts";
import type { ParserCounts } from "./parser_fuzzer.ts";
import { findSanitizerRuntime, runSanitized } from "./sanitized_library.ts";

const CASES = 10_000 * Number(Deno.env.get("TEST_RUNS") ?? 1);

/** The tests that reach Dust's C, except those that exhaust the stack, which takes minutes here. */
const TESTS = [
  ...["added_sql", "upstream_fixes_test.ts", "statement_rollback_test.ts", "alter_table_test.ts"]
    .map((name) => `src/sqlite/build/${name}`),
  ...["backup", "connection", "memory_limit", "page_checksums", "settings", "statement"]
    .map((name) => `src/sqlite/${name}_test.ts`),
  "src/state_machine/jobs/integrity/state_digest_test.ts",
  "src/state_machine/jobs/load/file_rewrite_test.ts",
  "src/state_machine/main/state_machine_transaction_test.ts",
  "src/state_machine/sql/connection_settings_test.ts",
  "src/state_machine/sql/setting_isolation_test.ts",
  "src/state_machine/system_tables/cdc_store_test.ts",
];

const runtime = findSanitizerRuntime();

/** Registers a test that runs Deno with `args`, and gets its output. */
function testSanitized(name: string, args: string[], check: (output: string) => void): void {
  Deno.test(testUnless(runtime ? undefined : "needs GCC's libasan", name), async () => {
    ok(runtime !== undefined);
    const { isSuccess, output } = await runSanitized(runtime, args);
    ok(isSuccess, `deno ${args.join(" ")}\n${output}`);
    check(output);
  });
}

testSanitized(
  "The tests of Dust's C pass under the sanitizers",
  ["test", "-A", "--no-check", ...TESTS],
  (output) => doesNotMatch(output, /needs the pinned SQLite/),
);

testSanitized(
  "Mutated regular expressions and vectors cause no finding of a sanitizer",
  ["run", "-A", "tests/harnesses/sanitizers/parser_fuzzer.ts", `${testSeed()}`, `${CASES}`],
  (output) => {
    const counts: ParserCounts = JSON.parse(output);
    for (const [parser, outcomes] of Object.entries(counts)) {
      ok(Math.min(...outcomes) > CASES / 10, `${parser} accepted and refused ${outcomes}`);
    }
  },
);
