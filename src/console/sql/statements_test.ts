import { deepStrictEqual, strictEqual } from "node:assert/strict";
import { quoteText } from "../../base/formats/sql_literals.ts";
import { quoteName } from "../../base/names/quote_name.ts";
import { splitStatements } from "./statements.ts";

function split(text: string): string[] {
  return splitStatements(text).map(({ sql }) => sql);
}

Deno.test("splitStatements() drops the comments and semicolons around each statement", () => {
  const trigger =
    "CREATE TEMP TRIGGER t AFTER INSERT ON a BEGIN SELECT CASE 1 WHEN 1 THEN 2 END; " +
    "DELETE FROM a; END";
  const cases: readonly (readonly [string, readonly string[]])[] = [
    ["", []],
    [" ; ;; -- nothing; at all", []],
    ["SELECT 1", ["SELECT 1"]],
    ["SELECT 1;\nSELECT 2;\n", ["SELECT 1", "SELECT 2"]],
    ["SELECT 1 -- one; two\n; /* ;\n; */ SELECT 2", ["SELECT 1", "SELECT 2"]],
    [`${trigger}; SELECT 1`, [trigger, "SELECT 1"]],
    ["SELECT 'never closed; SELECT 2", ["SELECT 'never closed; SELECT 2"]],
    ["BEGIN; END; SELECT 1", ["BEGIN", "END", "SELECT 1"]],
  ];
  for (const [text, statements] of cases) deepStrictEqual(split(text), statements, text);
});

Deno.test("splitStatements() gives the first tokens in upper case", () => {
  const heads = splitStatements(
    "explain /**/ query plan SELECT 1; rollback transaction to a; end;",
  );
  deepStrictEqual(heads.map(({ head }) => head), [
    "EXPLAIN QUERY PLAN",
    "ROLLBACK TRANSACTION TO",
    "END",
  ]);
});

Deno.test("quoteName() and quoteText() keep quotes and NUL inside", () => {
  strictEqual(quoteName('a"b'), '"a""b"');
  strictEqual(quoteText("a'b"), "'a''b'");
  strictEqual(quoteText("a'\0b"), "CAST(x'61270062' AS TEXT)");
});
