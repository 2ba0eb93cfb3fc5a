import { deepStrictEqual, strictEqual } from "node:assert/strict";
import { parseExactly, quoteName, showValue, splitStatements } from "./sql_text.js";

Deno.test("splitStatements() splits at semicolons, except inside strings, names, comments and triggers", () => {
  const trigger =
    "CREATE TEMP TRIGGER t AFTER INSERT ON a BEGIN SELECT CASE 1 WHEN 1 THEN 2 END; " +
    "DELETE FROM a; END";
  const cases: readonly (readonly [string, readonly string[]])[] = [
    ["", []],
    [" ; ;; -- nothing; at all", []],
    ["SELECT 1", ["SELECT 1"]],
    ["SELECT 1;\nSELECT 2;\n", ["SELECT 1", "SELECT 2"]],
    ["SELECT 'a;''b;'; SELECT 2", ["SELECT 'a;''b;'", "SELECT 2"]],
    ['SELECT ";", `;`, [;]; SELECT 2', ['SELECT ";", `;`, [;]', "SELECT 2"]],
    ["SELECT 1 -- one; two\n; /* ;\n; */ SELECT 2", [
      "SELECT 1 -- one; two",
      "/* ;\n; */ SELECT 2",
    ]],
    [`${trigger}; SELECT 1`, [trigger, "SELECT 1"]],
    [`explain query plan ${trigger}; SELECT 1`, [`explain query plan ${trigger}`, "SELECT 1"]],
    ["CREATE TABLE trigger_like(a); SELECT 1", ["CREATE TABLE trigger_like(a)", "SELECT 1"]],
    ["SELECT 'never closed; SELECT 2", ["SELECT 'never closed; SELECT 2"]],
    ["BEGIN; END; SELECT 1", ["BEGIN", "END", "SELECT 1"]],
  ];
  for (const [text, statements] of cases) deepStrictEqual(splitStatements(text), statements, text);
});

Deno.test("splitStatements() handles large texts", () => {
  const large = `'${"a;''".repeat(1_000_000)}'`;
  deepStrictEqual(splitStatements(`SELECT ${large}; SELECT 2`), [`SELECT ${large}`, "SELECT 2"]);
});

Deno.test("parseExactly() keeps the source text of numbers that JavaScript would round", () => {
  deepStrictEqual(parseExactly('[1,-9223372036854775808,9.0e+999,0.1,"2",null,true]'), [
    1,
    "-9223372036854775808",
    "9.0e+999",
    "0.1",
    "2",
    null,
    true,
  ]);
});

Deno.test("showValue() distinguishes NULL, blobs and numbers from text", () => {
  deepStrictEqual(showValue(null, "text"), { text: "NULL", kind: "null" });
  deepStrictEqual(showValue("NULL", "text"), { text: "NULL", kind: "text" });
  deepStrictEqual(showValue("9223372036854775807", "integer").kind, "number");
  deepStrictEqual(showValue([0, 255], "blob"), { text: "x'00ff'", kind: "blob" });
  const long = showValue(new Array(1000).fill(1), "blob").text;
  strictEqual(long, `x'${"01".repeat(32)}…' (1000 bytes)`);
});

Deno.test("quoteName() quotes any name", () => {
  strictEqual(quoteName('a "b"; c'), '"a ""b""; c"');
});
