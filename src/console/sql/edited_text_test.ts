import { strictEqual } from "node:assert/strict";
import { withLineEndingsOf, withLineFeeds } from "./edited_text.ts";

Deno.test("withLineEndingsOf() keeps the ending of each line, and gives a new line the usual one", () => {
  const many = Array.from({ length: 600 }, (_, at) => `${at}${at % 2 ? "\n" : "\r\n"}`).join("");
  const cases = [
    ["a\nb", "a\nb\nc", "a\nb\nc"],
    ["a\r\nb", "a!\nb\nc\n", "a!\r\nb\r\nc\r\n"],
    ["a\rb", "a\n\nb", "a\r\rb"],
    ["a\r\nb\nc\rd\r\n", "A\nb\nc\nD\n", "A\r\nb\nc\rD\r\n"],
    ["a\r\nb\nc\rd\r\n", "new\na\nc\nd\n", "new\r\na\r\nc\rd\r\n"],
    ["a\r\nb\nc\r\n", "a\nB\nnew\nc\n", "a\r\nB\nnew\r\nc\r\n"],
    ["a\r\n", "", ""],
    [many, withLineFeeds(many).replace(/\d+/g, "x$&"), many.replace(/\d+/g, "x$&")],
  ] as const;
  for (const [original, edited, expected] of cases) {
    strictEqual(withLineEndingsOf(original, edited), expected);
    strictEqual(withLineEndingsOf(original, withLineFeeds(original)), original);
  }
});
