import { deepStrictEqual, strictEqual } from "node:assert/strict";
import { Buffer } from "node:buffer";
import { decodeText } from "./file_text.ts";

const TEXT = "é,名\n\ufffd,😀\n";

Deno.test("decodeText() reads UTF-8 and UTF-16, with and without a byte order mark", () => {
  for (const saved of [TEXT, `\ufeff${TEXT}`]) {
    const utf16 = (): Buffer => Buffer.from(saved, "utf16le");
    for (const bytes of [Buffer.from(saved), utf16(), utf16().swap16()]) {
      deepStrictEqual(decodeText(bytes), { text: TEXT });
    }
  }
});

Deno.test("decodeText() reports invalid bytes with their encoding and line", () => {
  for (
    const [bytes, title] of [
      [Buffer.from("a\nZoë\n", "latin1"), "UTF-8"],
      [Buffer.from("\ufeffa\n\ud800b\n", "utf16le"), "UTF-16"],
      [Buffer.from("a\nb", "utf16le").subarray(0, -1), "UTF-16"],
    ] as const
  ) strictEqual(decodeText(bytes).fault, `is not ${title} text (line 2); save it as UTF-8`);
});
