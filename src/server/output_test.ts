import { ok, strictEqual } from "node:assert/strict";
import { tell } from "./output.ts";

Deno.test("tell() writes all of a text, however little the stream takes at once", () => {
  const written: number[] = [];
  const writeSync = (bytes: Uint8Array): number => {
    written.push(...bytes.subarray(0, 2));
    return Math.min(2, bytes.length);
  };
  ok(tell({ writeSync }, "Zürich"));
  strictEqual(new TextDecoder().decode(new Uint8Array(written)), "Zürich");
});

Deno.test("tell() does not throw where the stream leads to a full disk or a reader that is gone", () => {
  const writeSync = (): number => {
    throw new Deno.errors.BrokenPipe("Broken pipe");
  };
  ok(!tell({ writeSync }, "Stopping"));
});
