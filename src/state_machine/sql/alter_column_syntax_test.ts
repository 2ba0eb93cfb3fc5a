import { deepStrictEqual, strictEqual } from "node:assert/strict";
import { findColumn, parseAlterColumn } from "./alter_column_syntax.ts";

const ALTER = "ALTER TABLE t ALTER COLUMN a TO a";

Deno.test("parseAlterColumn() reads malformed SQL as apply version 2 does (F3)", () => {
  const cases = {
    [`'a''b' "c"""'d'`]: ["'A''B'", '"C"""', "'D'"],
    "[a][b;]": ["[A]", "[B;]"],
    "'a''b": ["'A'", "'", "B"],
    "[a; b": ["[", "A"],
    "1.as x'a''b' $c(;) ||": ["1", ".", "AS", "X", "'A''B'", "$C", "(", "|", "|"],
    "\u00a0\vb\u00a0c /*": ["B\u00a0C"],
  };
  for (const [text, words] of Object.entries(cases)) {
    deepStrictEqual(parseAlterColumn(`${ALTER} ${text}`)?.alter.definition.words, words, text);
  }
});

Deno.test("a quoted text of many megabytes does not overflow the stack", () => {
  for (const quoted of [`'${"a".repeat(12e6)}'`, `"${'""'.repeat(6e6)}"`]) {
    const definition = `a DEFAULT ${quoted}`;
    strictEqual(parseAlterColumn(`${ALTER} DEFAULT ${quoted}`)?.alter.definition.text, definition);
    strictEqual(findColumn(`CREATE TABLE t(${definition}, b)`, 1).text, "b");
  }
});

Deno.test("parseAlterColumn() runs in linear time over brackets that never close", () => {
  const sql = `${ALTER} (${"[".repeat(1e6)})`;
  strictEqual(parseAlterColumn(sql)?.length, sql.length);
});
