import { deepStrictEqual, strictEqual } from "node:assert/strict";
import { decodeResult, firstPageOf, PAGE_BYTES, type StatementResult } from "./result_records.ts";

function decoded(text: string): StatementResult {
  const { statements } = decodeResult(new TextEncoder().encode(text));
  strictEqual(statements.length, 1);
  return statements[0] as StatementResult;
}

const textOf = (result?: StatementResult) =>
  result?.rowRecords && new TextDecoder().decode(result.rowRecords);

Deno.test("decodeResult() keeps only the rows of a success as bytes", () => {
  for (const end of ["", "\n", "\n\n"]) {
    const result = decoded(`c["é"]\n["数"]\n[2]\nd3 4${end}`);
    deepStrictEqual(
      [result.columns, textOf(result), result.changeCount, result.lastInsertRowid],
      ['["é"]', '["数"]\n[2]\n', 3, "4"],
    );
    strictEqual(textOf(decoded(`c[]\n\nd0 0${end}`)), undefined);
    const failed = decoded(`c[]\n[1]\ne{"message":"no"}${end}`);
    deepStrictEqual([failed.error, textOf(failed)], [{ message: "no" }, undefined]);
  }
});

Deno.test("firstPageOf() ends a page after a row, and gives only the last page the changes", () => {
  const long = `["${"x".repeat(PAGE_BYTES)}"]\n`;
  const [page, rest] = firstPageOf(decoded(`c[]\n[1]\n${long}${long}d3 4`));
  const [last, none] = firstPageOf(rest as StatementResult);
  strictEqual(textOf(page) === `[1]\n${long}` && textOf(last) === long, true);
  deepStrictEqual([page.changeCount, last.changeCount, none], [0, 3, undefined]);
});
