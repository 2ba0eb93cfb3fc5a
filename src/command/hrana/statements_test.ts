import { deepStrictEqual, throws } from "node:assert/strict";
import { BLOB_PARAMETERS, PARAMETERS_MAX } from "../limits.ts";
import { Real } from "../value.ts";
import { readStatements } from "./statements.ts";

function statementsOf(text: string): unknown {
  return readStatements(JSON.parse(text));
}

Deno.test("statementsOf() keeps the value types that the client declares", () => {
  const args = [
    { type: "null" },
    { type: "integer", value: "1" },
    { type: "integer", value: "-9223372036854775808" },
    { type: "float", value: 1 },
    { type: "text", value: "x'41'\0" },
    { type: "blob", base64: "AP8=" },
    { type: "blob", base64: "AP8" },
  ];
  const named_args = [":a", "@b", "$c", "d"].map((name) => ({ name, value: args[0] }));
  const text = JSON.stringify([
    { sql: "A", args, named_args, want_rows: true },
    { sql: "B", args: null },
  ]);
  deepStrictEqual(statementsOf(text), [
    {
      sql: "A",
      positional: [
        ...[null, 1, -9223372036854775808n, new Real(1), "x'41'\0"],
        ...[Uint8Array.of(0, 255), Uint8Array.of(0, 255)],
      ],
      named: ["a", "b", "c", "d"].map((name) => ({ name, value: null })),
    },
    { sql: "B", positional: [], named: [] },
  ]);
});

Deno.test("statementsOf() rejects malformed statements with a one-sentence error", () => {
  const value = (each: unknown): string => JSON.stringify([{ sql: "A", args: [each] }]);
  const cases: readonly (readonly [string, RegExp])[] = [
    ["[null]", /a statement needs sql/],
    ['[{"sql":"a\\u0000"}]', /NUL/],
    ['[{"sql":"A","args":{}}]', /args must be an array/],
    ['[{"sql":"A","named_args":[{}]}]', /needs a name/],
    [value(null), /type of a value must be null, integer/],
    [value({ type: "integer", value: 1 }), /needs a string/],
    [value({ type: "integer", value: "9223372036854775808" }), /64 bits/],
    [value({ type: "float", value: "1" }), /needs a number/],
    [value({ type: "text" }), /needs a string/],
    [value({ type: "blob", base64: "?" }), /needs base64/],
  ];
  for (const [text, message] of cases) {
    throws(() => statementsOf(text), { code: "bad_request", message }, text);
  }
});

Deno.test("statementsOf() rejects too many blobs before allocating any", () => {
  const blobs = '{"type":"blob"},'.repeat(PARAMETERS_MAX / BLOB_PARAMETERS);
  const text = `[{"sql":"A","args":[${blobs}{"type":"null"}]}]`;
  throws(() => statementsOf(text), { code: "too_large", message: /counts as 8/ });
});
