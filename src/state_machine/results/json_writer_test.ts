import { deepStrictEqual, strictEqual, throws } from "node:assert/strict";
import * as fc from "fast-check";
import { assertProperty } from "../../base/testing/property.ts";
import { openMemory } from "../../sqlite/testing/fixtures.ts";
import { jsonString } from "./json_text.ts";
import { JsonWriter } from "./json_writer.ts";
import { JSON_BYTES_MAX } from "../shared/determinism/replicated_limits.ts";
import { UnencodableValueError } from "../sql/statement_error.ts";

function written(write: (writer: JsonWriter) => void): string {
  const writer = new JsonWriter();
  write(writer);
  return writer.text();
}

/** The output of a writer method for a blob. */
function writtenBlob(
  content: Uint8Array,
  write: "columnText" | "columnBase64" | "columnByteList",
): string {
  using connection = openMemory();
  using statement = connection.prepare("SELECT ?");
  statement.bindBlob(1, content);
  statement.step();
  return written((writer) => writer[write](statement, 0));
}

Deno.test("jsonString() escapes as Go does, angle brackets and line separators too", () => {
  strictEqual(jsonString('a"b\\c'), '"a\\"b\\\\c"');
  strictEqual(jsonString("\n\r\t\b\f\u0000\u001f"), '"\\n\\r\\t\\b\\f\\u0000\\u001f"');
  strictEqual(jsonString("<a>&"), '"\\u003ca\\u003e\\u0026"');
  strictEqual(jsonString("\u2028\u2029"), '"\\u2028\\u2029"');
  strictEqual(jsonString("grüße 😀"), '"grüße 😀"');
  strictEqual(jsonString("\ud800"), '"\ufffd"');
});

Deno.test("JsonWriter.columnText() matches jsonString() while reading directly from SQLite", async () => {
  using connection = openMemory();
  using statement = connection.prepare("SELECT ?");
  const writer = new JsonWriter();
  await assertProperty(
    fc.property(fc.string({ unit: "binary", maxLength: 200 }), (text) => {
      statement.bindText(1, text);
      statement.step();
      writer.clear();
      writer.columnText(statement, 0);
      statement.reset();
      strictEqual(writer.text(), jsonString(text));
    }),
    { numRuns: 300 },
  );
});

Deno.test("JsonWriter.columnText() turns invalid UTF-8 into U+FFFD and keeps NUL", () => {
  using connection = openMemory();
  using statement = connection.prepare("SELECT CAST(x'61ff00623c' AS TEXT)");
  statement.step();
  strictEqual(
    written((writer) => writer.columnText(statement, 0)),
    '"a\ufffd\\u0000b\\u003c"',
  );
});

Deno.test("JsonWriter.integer() writes every safe integer", async () => {
  await assertProperty(
    fc.property(fc.maxSafeInteger(), (value) => {
      strictEqual(written((writer) => writer.integer(value)), String(value));
    }),
  );
  for (let digits = 0; digits <= 15; digits++) {
    for (const value of [10 ** digits - 1, 10 ** digits, -(10 ** digits) + 1, -(10 ** digits)]) {
      strictEqual(written((writer) => writer.integer(value)), String(value === 0 ? 0 : value));
    }
  }
});

Deno.test("JsonWriter.real() writes shortest forms, and infinities as valid JSON", () => {
  const cases: readonly [number, string][] = [
    [2, "2"],
    [0.1, "0.1"],
    [1e21, "1e+21"],
    [1e20, "100000000000000000000"],
    [1e-7, "1e-7"],
    [0.000001, "0.000001"],
    [-0, "-0"],
    [Infinity, "9.0e+999"],
    [-Infinity, "-9.0e+999"],
    [1.7976931348623157e308, "1.7976931348623157e+308"],
  ];
  for (const [value, expected] of cases) {
    strictEqual(written((writer) => writer.real(value)), expected);
  }
});

Deno.test("JsonWriter grows, truncates and starts over without losing what was written", () => {
  const writer = new JsonWriter();
  const long = "x".repeat(3_000_000);
  writer.raw("[");
  writer.string(long);
  const { size } = writer;
  writer.raw(",unfinished");
  writer.truncate(size);
  writer.byte(0x5d);
  strictEqual(writer.text(), `["${long}"]`);
  deepStrictEqual(writer.take().length, long.length + 4);
  strictEqual(writer.size, 0);
  writer.string("é<");
  strictEqual(writer.text(), '"é\\u003c"');
});

Deno.test("JsonWriter writes long texts in chunks without splitting a character", () => {
  const pieces = ["\u0001", "é", "€", "😀", "<", "a".repeat(40_000)];
  for (let shift = 0; shift < 4; shift++) {
    const text = "\n" + "a".repeat(shift) + pieces.join("").repeat(3) + "é€😀".repeat(20_000);
    const bytes = new TextEncoder().encode(text);
    strictEqual(writtenBlob(bytes, "columnText"), jsonString(text));
    strictEqual(written((writer) => writer.textBytes(bytes)), jsonString(text));
  }
  const invalid = new Uint8Array(200_000).fill(0x80);
  strictEqual(writtenBlob(invalid, "columnText"), `"${"\ufffd".repeat(invalid.length)}"`);
});

Deno.test("JsonWriter writes long blobs in chunks", () => {
  for (const length of [0, 1, 48 * 1024, 200_000]) {
    const content = Uint8Array.from({ length }, (_, at) => at * 7);
    strictEqual(writtenBlob(content, "columnBase64"), `"${content.toBase64()}"`);
    strictEqual(writtenBlob(content, "columnByteList"), `[${content.join(",")}]`);
  }
});

Deno.test("JsonWriter refuses a document that is too large for a JavaScript string", () => {
  const writer = new JsonWriter();
  writer.raw("[");
  throws(() => writer.rawBytes(new Uint8Array(JSON_BYTES_MAX)), UnencodableValueError);
  strictEqual(writer.text(), "[");
});
