import { deepStrictEqual, strictEqual, throws } from "node:assert/strict";
import { parseJson, pipelineText } from "./request.ts";

Deno.test("a negative zero survives parsing and encoding, and other values stay as they are", () => {
  const again = (value: string): unknown =>
    JSON.parse(
      pipelineText({ baton: undefined, requests: parseJson(`{"value" : ${value} }`, "body") }),
    ).requests.value;
  for (const zero of ["-0", "-0.0", "-0.00E+0"]) strictEqual(again(zero), "-0");
  const text = '{"value":-0}';
  deepStrictEqual(["0", "-0.01", JSON.stringify(text)].map(again), [0, -0.01, text]);
});

Deno.test("pipelineText() refuses nesting that overflows the stack", () => {
  const args = parseJson(`${'{"0":'.repeat(20_000)}0${"}".repeat(20_000)}`, "body");
  throws(() => pipelineText({ baton: undefined, requests: args }), { code: "bad_request" });
});
