import { deepStrictEqual, strictEqual } from "node:assert/strict";
import { Buffer } from "node:buffer";
import * as fc from "fast-check";
import { assertProperty } from "../../../base/testing/property.ts";
import { RowSplitter } from "./row_splitter.ts";

Deno.test("RowSplitter separates rows from other records, wherever the chunks end", async () => {
  const text = fc.string({ unit: fc.constantFrom(..."abcd[,é数😀") });
  const line = fc.tuple(fc.constantFrom("[", "[", "[", "c[", "d"), text).map((all) => all.join(""));
  const sizes = fc.array(fc.integer({ min: 1, max: 40 }), { minLength: 1 });
  await assertProperty(
    fc.property(fc.array(fc.oneof(line, fc.constant(""))), sizes, (lines, sizes) => {
      const [splitter, bytes] = [
        new RowSplitter(),
        Buffer.from(lines.map((each) => `${each}\n`).join("")),
      ];
      const parts = [];
      for (let at = 0, turn = 0; at < bytes.length; turn++) {
        parts.push(...splitter.split(bytes.subarray(at, at += sizes[turn % sizes.length] ?? 1)));
      }
      const isRow = (each: string) => each.startsWith("[");
      strictEqual(
        Buffer.concat(parts.map((part) => "count" in part ? part.bytes : part)).toString(),
        lines.map((each) => each + (isRow(each) ? "," : "\n")).join(""),
      );
      const [runs, rows] = [parts.filter((part) => "count" in part), lines.filter(isRow)];
      const expected = rows.map((row) => `${row},`).join("");
      strictEqual(Buffer.concat(runs.map((run) => run.bytes)).toString(), expected);
      const sum = (key: "count" | "characters") => runs.reduce((all, run) => all + run[key], 0);
      deepStrictEqual([sum("count"), sum("characters")], [rows.length, expected.length]);
    }),
  );
});
