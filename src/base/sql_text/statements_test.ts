/** state_machine/sql/statement_boundaries_test.ts compares the boundaries with SQLite's own. */
import { deepStrictEqual, ok, strictEqual } from "node:assert/strict";
import {
  findStatement,
  firstKeyword,
  firstTokens,
  isBlank,
  isScript,
  mainKeyword,
} from "./statements.ts";

Deno.test("firstKeyword() and isBlank() read any text as released apply versions do (F3)", () => {
  const cases = {
    "begin": "BEGIN",
    "\ufeff -- a\n/* b */\t;\x01Commit;": "COMMIT",
    "select1": "SELECT",
    "abcdefghijklmnopq": "ABCDEFGHIJKLMNOP",
    "": "",
    "(SELECT 1)": "",
    "\u00a0SELECT": "",
    "/* open": "",
    "/* a */ 1 /* b */ SELECT": "",
  };
  for (const [sql, word] of Object.entries(cases)) strictEqual(firstKeyword(sql), word, sql);
  for (const sql of ["", "; \v\x1a", "/*", "-- a", "\ufeff"]) ok(isBlank(sql), sql);
  for (const sql of ["/", "-", "\u00a0", "\x7f", "'"]) ok(!isBlank(sql), sql);
});

Deno.test("mainKeyword() skips a WITH clause", () => {
  const cases = {
    "/* a */ update t SET a=(1)": "UPDATE",
    "WITH RECURSIVE a(x) AS (SELECT (1), ')'), b AS MATERIALIZED (VALUES(1))insert": "INSERT",
    "WITH replace AS (SELECT 1) /* ) */ SELECT (1) x": "SELECT",
    "WITH a AS (": "WITH",
  };
  for (const [sql, word] of Object.entries(cases)) strictEqual(mainKeyword(sql), word, sql);
});

Deno.test("firstTokens() stops at the count or at a semicolon", () => {
  const keys = (sql: string): string[] => firstTokens(sql, 2).map(({ key }) => key);
  deepStrictEqual(["; a /**/ b c", "a; b", ""].map(keys), [["A", "B"], ["A"], []]);
});

Deno.test("isScript() counts statements, ignoring quoted text and trigger bodies", () => {
  const trigger = "CREATE TEMP TRIGGER r AFTER INSERT ON t BEGIN SELECT 1; SELECT 2; END;";
  const scripts = [
    "SELECT 1; SELECT 2",
    "SELECT 'a';;\n/* b */ DROP TABLE t",
    "SELECT 1 AS [it's]; SELECT 'a'",
    "CREATE TABLE t(trigger); DROP TABLE u",
    `${trigger} DROP TABLE t`,
  ];
  const others = [
    "SELECT 1 AS [a;b]",
    "SELECT 1; -- and; that\n ;",
    "; SELECT ';' || \"a;b\", 'it''s; so'",
    trigger,
    `EXPLAIN ${trigger}`,
  ];
  for (const sql of scripts) ok(isScript(sql), sql);
  for (const sql of others) ok(!isScript(sql), sql);
});

Deno.test("findStatement() looks only at first keywords, in linear time", () => {
  const front = "UPDATE t SET vacuum = 'a; vacuum'; ".repeat(100_000);
  strictEqual(findStatement(front, new Set(["VACUUM"])), undefined);
  strictEqual(findStatement(`${front}vacuum`, new Set(["VACUUM"])), front.length);
});
