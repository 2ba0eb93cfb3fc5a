import { deepStrictEqual, ok, strictEqual, throws } from "node:assert/strict";
import { Buffer } from "node:buffer";
import * as fc from "fast-check";
import { type ErrorCode, OperatingError } from "../../base/errors/errors.ts";
import { assertProperty } from "../../base/testing/property.ts";
import {
  BLOB_PARAMETERS,
  PARAMETERS_MAX,
  REFUSED_BODY_CHECK_LENGTH_MAX,
  STATEMENTS_MAX,
} from "../limits.ts";
import { parseStatements } from "./statement_parser.ts";
import { isHexText, Real, textOfHex, type Value } from "../value.ts";
import { decodeCommand } from "../command_decoder.ts";
import { encodeExecuteBody } from "./execute_body.ts";
import { CommandReader } from "../command_reader.ts";

function parse(text: string): ReturnType<typeof parseStatements> {
  return parseStatements({ kind: "json", text });
}

/** The one positional value of the one statement, written as JSON. */
function parseValue(json: string): Value | undefined {
  return parse(`[["SELECT ?",${json}]]`)[0]?.positional[0];
}

function refused(text: string, message: string, code: ErrorCode = "bad_request"): void {
  throws(() => parse(text), (error) => {
    ok(error instanceof OperatingError);
    deepStrictEqual([error.code, error.message], [code, message], text.slice(0, 80));
    return true;
  });
}

const plain = (sql: string): ReturnType<typeof parse>[number] => ({
  sql,
  positional: [],
  named: [],
});

Deno.test("parseStatements() reads strings and arrays, mixed", () => {
  deepStrictEqual(parse(' [["SELECT * FROM foo"] ,\n"SELECT * FROM bar"\t]\r\n'), [
    plain("SELECT * FROM foo"),
    plain("SELECT * FROM bar"),
  ]);
  deepStrictEqual(parse('[""]'), [plain("")]);
});

Deno.test("parseStatements() takes raw SQL as one statement, the empty one too", () => {
  deepStrictEqual(parseStatements({ kind: "sql", text: '["x"]' }), [plain('["x"]')]);
  deepStrictEqual(parseStatements({ kind: "sql", text: "" }), [plain("")]);
});

Deno.test("parseStatements() merges objects and values, in order", () => {
  deepStrictEqual(parse('[["q", 1, {"a":"x", "b":2}, null, {}, {"a":[1]}]]'), [{
    sql: "q",
    positional: [1, null],
    named: [
      { name: "a", value: "x" },
      { name: "b", value: 2 },
      { name: "a", value: Uint8Array.of(1) },
    ],
  }]);
});

Deno.test("parseStatements() types a number by how it was written", () => {
  const cases: [string, Value][] = [
    ["20", 20],
    ["-5", -5],
    ["0", 0],
    ["-0", 0],
    ["999999999999999", 999999999999999],
    ["1676555296046783000", 1676555296046783000n],
    ["9007199254740991", 9007199254740991],
    ["9007199254740993", 9007199254740993n],
    ["-9007199254740993", -9007199254740993n],
    ["9223372036854775807", 9223372036854775807n],
    ["-9223372036854775808", -9223372036854775808n],
    ["9223372036854775808", new Real(9223372036854775808)],
    ["-9223372036854775809", new Real(-9223372036854775808)],
    ["123456789012345678901234567890", new Real(123456789012345678901234567890)],
    ["1.0", new Real(1)],
    ["-0.0", new Real(-0)],
    ["1e3", new Real(1000)],
    ["1E+3", new Real(1000)],
    ["2.5e-3", new Real(0.0025)],
    ["1e-999", new Real(0)],
    ["true", 1],
    ["false", 0],
    ["null", null],
  ];
  for (const [json, value] of cases) deepStrictEqual(parseValue(json), value, json);
});

Deno.test("a hex literal keeps its text and its bytes in a command", async () => {
  const blank = fc.constantFrom("", "", "", " ", "\n\t", "\u00a0");
  const digits = fc.constantFrom("0-9", "0-9a-f", "0-9A-F", "0-9a-fA-F")
    .chain((set) => fc.stringMatching(new RegExp(`^([${set}]{2})*$`)));
  const parts = fc.tuple(blank, fc.constantFrom("x", "X"), digits, blank);
  await assertProperty(fc.property(parts, ([before, mark, hex, after]) => {
    const text = `${before}${mark}'${hex}'${after}`;
    const command = decodeCommand(encodeParameter(text));
    const value = command.kind === "execute" && command.statements[0]?.positional[0];
    ok(value && isHexText(value));
    strictEqual(textOfHex(value), text);
    deepStrictEqual([...value.blob], [...Buffer.from(hex, "hex")]);
  }));
  for (const pair of ["ab", "AB"]) ok(encodeParameter(`x'${pair.repeat(1000)}'`).length < 1100);
});

Deno.test("text that only begins like a hex literal stays text", () => {
  for (const text of ["x'", `x'ab'"`, `x'"ab'`, "x'a'", "x'ab' x'ab'", "d'ab'", "x'\\'"]) {
    strictEqual(parseValue(JSON.stringify(text)), text);
  }
  deepStrictEqual(parseValue(String.raw`"x'\u0061b'"`), parseValue(`"x'ab'"`));
});

Deno.test("a command's reader tells each statement's SQL from a similar one before it", () => {
  const reader = new CommandReader();
  const lists = [["SELECT 1", "SELECT 1", "SELECT 2", "SELECT 'é'", "SELECT 'è'"], ["SELECT 'ê'"]];
  for (const list of lists) {
    const body = { kind: "json", text: JSON.stringify(list) } as const;
    const options = { body, transaction: false, rows: false, timeoutMs: 0 };
    reader.open((encodeExecuteBody(options) as Uint8Array).slice());
    for (const sql of list) strictEqual(reader.nextStatement() && reader.sql(), sql);
  }
});

function encodeParameter(value: string) {
  const body = { kind: "json", text: JSON.stringify([["SELECT ?", value]]) } as const;
  return encodeExecuteBody({ body, transaction: false, rows: false, timeoutMs: 0 }) as Uint8Array;
}

Deno.test("parseStatements() keeps other texts, and turns byte arrays into BLOBs", () => {
  const cases: [string, Value][] = [
    [`"x'abc'"`, "x'abc'"],
    [`"x'ab cd'"`, "x'ab cd'"],
    [`"x'zz'"`, "x'zz'"],
    [`"x'ab"`, "x'ab"],
    [`"x'"`, "x'"],
    [`"'"`, "'"],
    [`"x\\"ab\\""`, 'x"ab"'],
    [`"y'ab'"`, "y'ab'"],
    ["[222,173, 190,239]", Uint8Array.of(222, 173, 190, 239)],
    ["[]", new Uint8Array(0)],
    ["[0,255]", Uint8Array.of(0, 255)],
  ];
  for (const [json, value] of cases) deepStrictEqual(parseValue(json), value, json);
});

Deno.test("parseStatements() rejects with rqlite's error texts", () => {
  for (
    const text of ["", "  ", "[", '["a"', '["a', '["a\\"', "nope", '["a",]', "[,]", '["a"]["b"]']
      .concat(
        [
          '["a\nb"]',
          '["\\x"]',
          '[["a",01]]',
          '[["a",1.]]',
          '[["a",1e]]',
          '[["a",-]]',
          '[["a",+1]]',
        ],
        [
          '[["a",.5]]',
          '[["a",nul]]',
          '[["a",{"n" 1}]]',
          '[["a",{"n":1]]',
          '[["a",{n:1}]]',
          "{",
          "[1",
        ],
        ['[["a",[1,]]]', '[["a",{}', '[["a"]', '["a"] junk', '[["a",[{]]'],
      )
  ) refused(text, "invalid JSON body");
  for (
    const text of ["{}", '"x"', "null", "5", "[[]]", "[[1]]", '[[1,"x"]]', "[1]", "[null]"].concat(
      ['[{"a":1}]', '["ok",true]', "[[[[[]]]]]"],
    )
  ) refused(text, "invalid request");
  refused("[]", "no statements");
  refused(" [ ] ", "no statements");
  const types: [string, string][] = [
    ["[7889]", "7889"],
    ["[1.5]", "1.5"],
    ["[1.0]", "1.0"],
    ["[-1]", "-1"],
    ["[256]", "256"],
    ["[1,9223372036854775807]", "9223372036854775807"],
    ['["a"]', "string"],
    ["[true]", "bool"],
    ["[null]", "<nil>"],
    ["[[1]]", "[]interface {}"],
    ["[{}]", "map[string]interface {}"],
    ['{"a":{}}', "map[string]interface {}"],
  ];
  for (const [json, type] of types) refused(`[["q",${json}]]`, `unsupported type ${type}`);
  refused('[["q",1e999]]', "invalid number 1e999");
  refused(`[["q",${"9".repeat(400)}]]`, `invalid number ${"9".repeat(64)}`);
});

Deno.test("parseStatements() does not read a large refused body to its end", () => {
  const rest = `"${"x".repeat(REFUSED_BODY_CHECK_LENGTH_MAX)}"`;
  refused(`[1,${rest}`, "invalid request");
  refused(`[1,"x"`, "invalid JSON body");
});

Deno.test("parseStatements() rejects disallowed pragmas, but reports a malformed body first", () => {
  refused('["SELECT 1","PRAGMA journal_mode=DELETE"]', "disallowed pragma", "internal");
  refused('["PRAGMA journal_mode=DELETE",1]', "invalid request");
  throws(
    () => parseStatements({ kind: "sql", text: "PRAGMA wal_checkpoint" }),
    /disallowed pragma/,
  );
});

Deno.test("parseStatements() refuses NUL in SQL and keeps it in values", () => {
  refused('["SELECT 1\\u0000; DROP"]', "SQL must not contain a NUL character");
  throws(() => parseStatements({ kind: "sql", text: "a\0" }), OperatingError);
  strictEqual(parseValue('"a\\u0000b"'), "a\0b");
});

Deno.test("parseStatements() replaces lone surrogates with U+FFFD", () => {
  strictEqual(parseValue('"a\\ud800b\\ud83d\\ude00"'), "a\ufffdb\u{1f600}");
});

Deno.test("parseStatements() validates huge strings like short ones", () => {
  const huge = "x[]\u00e9\u{1f600} ~".repeat(200_000);
  strictEqual(parseValue(`"${huge}"`), huge);
  strictEqual(parseValue(`"${huge}\\n"`), `${huge}\n`);
  for (const character of ["\0", "\x1f", "\n"]) {
    refused(`[["q","${huge}${character}"]]`, "invalid JSON body");
  }
});

Deno.test("parseStatements() bounds statements and parameters", () => {
  const over = `[${'"",'.repeat(STATEMENTS_MAX)}""]`;
  refused(over, `Request too large: over ${STATEMENTS_MAX} statements`, "too_large");
  strictEqual(parse(`[${'"",'.repeat(STATEMENTS_MAX - 1)}""]`).length, STATEMENTS_MAX);
  const tooMany =
    `Request too large: over ${PARAMETERS_MAX} parameters (a blob counts as ${BLOB_PARAMETERS})`;
  const half = `["q"${",0".repeat(PARAMETERS_MAX / 2)}]`;
  strictEqual(parse(`[${half},${half}]`).length, 2);
  refused(
    `[${half},${half},["q",0]]`,
    tooMany,
    "too_large",
  );
  // A request of 32 MB with a blob in every four bytes needed a gigabyte.
  for (const blob of ["[1]", "\"x'00'\""]) {
    const most = `,${blob}`.repeat(PARAMETERS_MAX / BLOB_PARAMETERS);
    strictEqual(parse(`[["q"${most}]]`).length, 1);
    refused(`[["q"${most},0]]`, tooMany, "too_large");
  }
});

Deno.test("parseStatements() survives deep nesting", () => {
  refused("[".repeat(1_000_000), "invalid request");
  refused(`[["q",${"[".repeat(1_000_000)}`, "unsupported type []interface {}");
});

Deno.test("parseStatements() agrees with JSON.parse on any strings and small integers", async () => {
  const text = fc.oneof(
    fc.string({ unit: "binary", maxLength: 40 }),
    fc.string({ unit: "grapheme", minLength: 240, maxLength: 300 }),
    fc.string({ unit: fc.constantFrom('"', "\\", "a", "\n", "'", "{", "]") }),
  ).filter((value) => !value.trim().endsWith("'"));
  const value = fc.oneof(text, fc.maxSafeInteger(), fc.constant(null));
  const sql = text.filter((candidate) => !candidate.includes("\0"));
  await assertProperty(
    fc.property(
      fc.array(fc.tuple(sql, fc.array(value)), { minLength: 1 }),
      fc.nat(3),
      (list, indent) => {
        const body = JSON.stringify(list.map(([first, rest]) => [first, ...rest]), null, indent);
        deepStrictEqual(
          parse(body).map((statement) => [statement.sql, [...statement.positional]]),
          list.map(([first, rest]) => [first, rest.map((each) => Object.is(each, -0) ? 0 : each)]),
        );
      },
    ),
  );
});

Deno.test("parseStatements() accepts no body that JSON.parse refuses", async () => {
  const unit = fc.constantFrom(..."[]{}\",:\\0123456789.eE+-xnulltrefs' \n");
  await assertProperty(
    fc.property(fc.string({ unit, maxLength: 30 }), (middle) => {
      const body = `[["q",${middle}]]`;
      let accepted = true;
      try {
        parse(body);
      } catch (error) {
        ok(error instanceof OperatingError);
        accepted = false;
      }
      if (accepted) JSON.parse(body);
    }),
    { numRuns: 2000 },
  );
});
