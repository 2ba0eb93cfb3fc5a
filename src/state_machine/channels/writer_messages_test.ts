import { deepStrictEqual, strictEqual } from "node:assert/strict";
import { packResults, unpackResults } from "./writer_messages.ts";

Deno.test("packResults() concatenates short results, and sends long ones and errors separately", () => {
  const long = "x".repeat(100_000);
  const answers = ["[{}]", undefined, long, { error: "why" }, long, "[]"];
  const packed = packResults(answers);
  strictEqual(packed.text, "[{}][]");
  deepStrictEqual(unpackResults(packed), answers);
});
