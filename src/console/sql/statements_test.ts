import { deepStrictEqual, strictEqual } from "node:assert/strict";
import { quoteName } from "../../base/quote_name.ts";
import { quoteText, splitStatements } from "./statements.ts";

function split(text: string): string[] {
  return splitStatements(text).map(({ sql }) => sql);
}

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
    ["SELECT 1 -- one; two\n; /* ;\n; */ SELECT 2", ["SELECT 1", "SELECT 2"]],
    [`${trigger}; SELECT 1`, [trigger, "SELECT 1"]],
    [`explain query plan ${trigger}; SELECT 1`, [`explain query plan ${trigger}`, "SELECT 1"]],
    ["CREATE TABLE trigger_like(a); SELECT 1", ["CREATE TABLE trigger_like(a)", "SELECT 1"]],
    ["SELECT 'never closed; SELECT 2", ["SELECT 'never closed; SELECT 2"]],
    ["BEGIN; END; SELECT 1", ["BEGIN", "END", "SELECT 1"]],
  ];
  for (const [text, statements] of cases) deepStrictEqual(split(text), statements, text);
});

Deno.test("splitStatements() handles large texts", () => {
  const large = `'${"a;''".repeat(1_000_000)}'`;
  deepStrictEqual(split(`SELECT ${large}; SELECT 2`), [`SELECT ${large}`, "SELECT 2"]);
});

Deno.test("quoteName() and quoteText() keep quotes and NUL inside", () => {
  strictEqual(quoteName('a"b'), '"a""b"');
  strictEqual(quoteText("a'\0b"), "'a''' || char(0) || 'b'");
});
