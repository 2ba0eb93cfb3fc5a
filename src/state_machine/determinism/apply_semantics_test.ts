import { deepStrictEqual, match, notStrictEqual, ok, strictEqual } from "node:assert/strict";
import { APPLY_SEMANTICS, applySemanticsDigest } from "./apply_semantics.ts";
import * as limits from "./replicated_limits.ts";
import { FUNCTION_RULES, PRAGMA_RULES } from "../sql/sql_policy.ts";

/** Yields copies of `value`, each with one leaf changed, together with that leaf's path. */
function* changed(value: unknown, path: string): Generator<readonly [string, unknown]> {
  if (value !== null && typeof value === "object" && !Array.isArray(value)) {
    for (const [name, part] of Object.entries(value)) {
      for (const [at, other] of changed(part, `${path}.${name}`)) {
        yield [at, { ...value, [name]: other }];
      }
    }
  } else if (Array.isArray(value)) yield [path, value.slice(1)];
  else yield [path, typeof value === "number" ? value + 1 : `${value}x`];
}

Deno.test("applySemanticsDigest() changes with any limit or policy rule (Q16, S30)", () => {
  const ours = applySemanticsDigest();
  match(ours, /^[0-9a-f]{12}$/);
  const paths: string[] = [];
  for (const [path, meaning] of changed(APPLY_SEMANTICS, "")) {
    paths.push(path);
    notStrictEqual(applySemanticsDigest(meaning as typeof APPLY_SEMANTICS), ours, path);
  }
  ok(paths.length > 300, `Only ${paths.length} leaves`);
  ok(paths.includes(".limits.SQL_LIMITS.expressionDepth"));
});

Deno.test("MEANING covers every replicated limit and the whole policy", () => {
  deepStrictEqual(APPLY_SEMANTICS["limits"], { ...limits });
  for (const [name, size] of [["functions", FUNCTION_RULES.size], ["pragmas", PRAGMA_RULES.size]]) {
    strictEqual(Object.keys(Object(APPLY_SEMANTICS[String(name)])).length, size);
  }
});

Deno.test("applySemanticsDigest() does not depend on the order of properties", () => {
  strictEqual(
    applySemanticsDigest({ a: 1, b: { c: 2, d: 3 } }),
    applySemanticsDigest({ b: { d: 3, c: 2 }, a: 1 }),
  );
});
