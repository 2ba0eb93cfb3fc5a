import { deepStrictEqual, strictEqual } from "node:assert/strict";
import { packAnswers, unpackAnswers } from "./writer_messages.ts";

Deno.test("packAnswers() puts short answers together, and lets long ones and errors go by themselves", () => {
  const long = "x".repeat(100_000);
  const answers = ["[{}]", undefined, long, { error: "why" }, long, "[]"];
  const packed = packAnswers(answers);
  strictEqual(packed.text, "[{}][]");
  deepStrictEqual(unpackAnswers(packed), answers);
});
