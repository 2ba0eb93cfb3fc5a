/**
 * The first keyword is found at any position, and the text before it is scanned only once.
 */
import { ok, strictEqual } from "node:assert/strict";
import { firstKeywordOf } from "./sql_keyword.ts";
import { TestWriter } from "../testing/fixtures.ts";
import { TemporaryFolder } from "../../sqlite/testing/fixtures.ts";
import { firstKeyword } from "../../base/sql_text/statements.ts";

Deno.test("firstKeywordOf() agrees with firstKeyword() after whitespace and comments of any length", () => {
  for (const length of [0, 1, 1000, 1008, 1015, 1022, 1024, 5000]) {
    for (
      const front of [" ".repeat(length), `/*${"é".repeat(length)}*/`, `--${"/".repeat(length)}\n;`]
    ) {
      for (const rest of ["select 1", "WITH", "", "'x'", "replace into t values (1); SELECT 2"]) {
        const sql = front + rest;
        strictEqual(firstKeywordOf(new TextEncoder().encode(sql)), firstKeyword(sql), sql);
      }
    }
  }
});

Deno.test("A long leading comment is not rescanned for each column name", () => {
  using folder = new TemporaryFolder();
  using writer = new TestWriter(folder.file("state"));
  const names = Array(1000).fill("rootpage").join(",");
  const startedMs = performance.now();
  writer.run([
    `/*${"*".repeat(3_000_000)}*/ SELECT ${names} FROM sqlite_schema`,
    "SELECT rootpage FROM sqlite_schema;".repeat(20_000),
  ]);
  ok(performance.now() - startedMs < 10_000);
});
