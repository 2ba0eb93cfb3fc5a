import { deepStrictEqual, strictEqual } from "node:assert/strict";
import { NULL, toCsv, toJson, type Value } from "./values.ts";

const text = (value: string): Value => ({ type: "text", value });

Deno.test("toCsv() lets no text or column name become a formula, and keeps negative numbers", () => {
  const texts = ["=1+1", " +1", "-x", "@a", "\tb", 'a,"b"\n', ""].map(text);
  const rows = [[...texts, NULL, { type: "integer", value: "-5" } as const]];
  strictEqual(
    toCsv({ columns: ["=A1"], rows }),
    `\ufeff"'=A1"\r\n"'=1+1","' +1","'-x","'@a","'\tb","a,""b""\n","",,-5\r\n`,
  );
});

Deno.test("toJson() keeps 64-bit integers, blobs, infinity and columns of the same name", () => {
  const json = toJson({
    columns: ["a", "a", "b", "c"],
    rows: [[
      { type: "integer", value: "9223372036854775807" },
      { type: "blob", base64: "AQ" },
      { type: "float", value: -Infinity },
      NULL,
    ]],
  });
  strictEqual(json, '[\n{"a":9223372036854775807,"a:2":"AQ==","b":-9e999,"c":null}\n]\n');
  deepStrictEqual(JSON.parse(toJson({ columns: ["a"], rows: [] })), []);
});
