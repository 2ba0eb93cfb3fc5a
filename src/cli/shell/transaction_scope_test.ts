import { deepStrictEqual } from "node:assert/strict";
import { controlOf } from "./transaction_scope.ts";

Deno.test("controlOf() finds a savepoint's name in linear time", () => {
  const cases = [
    'RELEASE "B c" ;',
    "RELEASE/**/[b c];",
    `RELEASE 'b c' ${"/* ".repeat(1e6)}`,
    `RELEASE ${"a".repeat(1e6)} \`b c\``,
    `RELEASE ${"[".repeat(1e6)}] "b c"`,
  ];
  for (const sql of cases) deepStrictEqual(controlOf(sql), { kind: "release", name: "b c" });
  deepStrictEqual(controlOf("ROLLBACK TO S; -- t"), { kind: "rollback to", name: "s" });
});
