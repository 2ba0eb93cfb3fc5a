import { deepStrictEqual, strictEqual } from "node:assert/strict";
import { packAnswers, unpackAnswers } from "./writer_messages.ts";

Deno.test("packAnswers() concatenates short results, and sends long ones and errors separately", () => {
  const long = "x".repeat(100_000);
  const answers = ["[{}]", undefined, long, { error: "why" }, long, "[]"];
  const packed = packAnswers(answers);
  strictEqual(packed.text, "[{}][]");
  deepStrictEqual(unpackAnswers(packed), answers);
});
