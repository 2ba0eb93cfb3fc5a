/**
 * Checks that cluster_rules.ts lists every cluster rule, and that each cited test exists.
 */
import { deepStrictEqual, ok } from "node:assert/strict";
import { CLUSTER_RULES } from "./cluster_rules.ts";

const RULES =
  "S6 S7 M1 M2 M3 M4 M5 M6 M7 E1 E2 E3 E4 E5 E6 E7 E8 E9 V1 V2 V3 V4 X1 X2 X3 T1 N1 N2 N3 N4 N5 F1 F2 F3 F4 F5 F6 F7";
const ROOT = new URL("../../", import.meta.url);

/** Matches test registrations whose name is a string or a template without substitutions. */
const TEST_CALL =
  /(?:Deno\.test\(|testUnless\(\s*\w+,)\s*(?:\{\s*name:\s*)?(?:"((?:[^"\\]|\\.)*)"|`((?:[^`\\$]|\\.)*)`)/g;

function* testNames(folder: URL): Generator<string> {
  for (const { name, isDirectory } of Deno.readDirSync(folder)) {
    if (isDirectory) yield* testNames(new URL(`${name}/`, folder));
    else if (name.endsWith("_test.ts")) {
      const text = Deno.readTextFileSync(new URL(name, folder));
      for (const [, quoted, plain] of text.matchAll(TEST_CALL)) {
        yield (quoted ?? plain ?? "").replaceAll("\\`", "`");
      }
    }
  }
}

Deno.test("Every cluster rule cites tests, and every cited test exists", () => {
  deepStrictEqual(Object.keys(CLUSTER_RULES), RULES.split(" "));
  const names = new Set([
    ...testNames(new URL("src/", ROOT)),
    ...testNames(new URL("tests/", ROOT)),
  ]);
  for (const [rule, { tests }] of Object.entries(CLUSTER_RULES)) {
    ok(tests.length > 0, rule);
    deepStrictEqual(tests.filter((test) => !names.has(test)), [], rule);
  }
});
