/**
 * Tests how statement boundaries are detected in line-by-line input.
 */
import { deepStrictEqual, ok } from "node:assert/strict";
import { ShellStatement } from "./shell_statement.ts";

/** Splits `script` into the texts that would run. An incomplete one comes last, after a "?". */
function split(script: string): string[] {
  const lines = script.split("\n");
  const texts: string[] = [];
  let statement = new ShellStatement();
  for (const [at, line] of lines.entries()) {
    statement.add(line);
    if (!statement.isDone(lines[at + 1])) continue;
    if (!statement.isEmpty) texts.push(statement.text);
    statement = new ShellStatement();
  }
  return statement.text === "" ? texts : [...texts, `?${statement.text}`];
}

Deno.test("isDone() treats a line without a semicolon as a statement unless the next line continues it", () => {
  deepStrictEqual(split("SELECT 1\nselect 2\n\nSELECT 3"), ["SELECT 1", "select 2", "SELECT 3"]);
  for (const rest of ["WHERE a = 1", "\n  -- some\nWHERE a", "WITHOUT x", "(1)", "VALUES (1)"]) {
    deepStrictEqual(split(`DELETE FROM t\n${rest};\nSELECT 1`), [
      `DELETE FROM t\n${rest};`,
      "SELECT 1",
    ]);
  }
  deepStrictEqual(split("SELECT 1\n.mode csv"), ["SELECT 1", ".mode csv"]);
  deepStrictEqual(split("SELECT 1\n/* a */ /**/SELECT 2"), ["SELECT 1", "/* a */ /**/SELECT 2"]);
  const one = "DELETE FROM t\n/* a */ WHERE a IN (/* b */ SELECT 1)";
  deepStrictEqual(split(one), [one]);
});

Deno.test("isDone() ignores the contents of strings, quoted identifiers and comments", () => {
  for (
    const text of [
      "/*\nDROP TABLE t;\n*/ SELECT 1;",
      "SELECT 'it''s;\nDROP TABLE t;\n-- no comment';",
      'SELECT "a;\nDROP TABLE t;";',
      "SELECT [a;\nDROP TABLE t;], `b;\nDROP TABLE t;`;",
      "SELECT 1 -- it's; one\n+ 1;",
    ]
  ) {
    deepStrictEqual(split(`${text}\nSELECT 2`), [text, "SELECT 2"]);
  }
  deepStrictEqual(split("-- DROP TABLE t;\n/* DROP TABLE t; */"), []);
  deepStrictEqual(split("DELETE FROM t /* not all\nSELECT 1;"), [
    "?DELETE FROM t /* not all\nSELECT 1;",
  ]);
});

Deno.test("isDone() does not split a trigger body into statements", () => {
  for (const begin of ["CREATE TRIGGER", "create\ttemp trigger", "CREATE /* a */ TRIGGER"]) {
    const body = "DELETE FROM u;\n  SELECT CASE 1 WHEN 1 THEN 2 END;";
    const trigger = `${begin} x AFTER INSERT ON t\nBEGIN\n  ${body}\nEND`;
    deepStrictEqual(split(`${trigger};\nSELECT 1;`), [`${trigger};`, "SELECT 1;"]);
    deepStrictEqual(split(`${trigger}\nSELECT 1;`), [trigger, "SELECT 1;"]);
    deepStrictEqual(split(`\ufeff${trigger}`), [trigger]);
  }
  const oneLine = "CREATE TRIGGER x AFTER INSERT ON t BEGIN DELETE FROM u; END";
  deepStrictEqual(split(`${oneLine}\n${oneLine};`), [oneLine, `${oneLine};`]);
});

Deno.test("hasTerminator reports a terminated statement, which a resend would run twice", () => {
  const statement = new ShellStatement();
  statement.add("SELECT (");
  ok(!statement.hasTerminator);
  statement.add("1); SELECT (");
  ok(statement.hasTerminator);
});

Deno.test("isDone() keeps EXPLAIN and WITH together with the statement on the next line", () => {
  for (
    const prefix of [
      "EXPLAIN",
      "explain query plan",
      "WITH u AS (SELECT 1)",
      "EXPLAIN WITH u AS (SELECT 1)",
    ]
  ) {
    const text = `SELECT 1; ${prefix}\nDELETE FROM t WHERE a IN u`;
    deepStrictEqual(split(`${text}\nSELECT 2`), [text, "SELECT 2"]);
  }
  const read = "WITH u AS (SELECT 1) SELECT count(*)";
  deepStrictEqual(split(`${read}\nDELETE FROM t`), [read, "DELETE FROM t"]);
});

Deno.test("mayWrite is false for queries only", () => {
  const mayWrite = (text: string): boolean => {
    const statement = new ShellStatement();
    for (const line of text.split("\n")) statement.add(line);
    return statement.mayWrite;
  };
  const reads = [
    "select replace(a, 'delete', '') FROM t",
    "/* DELETE */ VALUES (1)",
    "SELECT 1;; SELECT 2",
    "EXPLAIN QUERY PLAN DELETE FROM t",
    "EXPLAIN WITH u AS (SELECT 1) DELETE FROM t",
    "WITH RECURSIVE u(a) AS (SELECT replace(')', 1, 2)), v AS (VALUES (1))\nSELECT * FROM u",
  ];
  deepStrictEqual(reads.filter(mayWrite), []);
  const writes = [
    "UPDATE t SET a = (SELECT 1)",
    "-- SELECT\nDELETE FROM t",
    "INSERT INTO t SELECT * FROM u",
    "REPLACE INTO t VALUES (1)",
    "CREATE TABLE u AS SELECT * FROM t",
    "PRAGMA user_version = 1",
    "WITH u AS (SELECT 1)",
    "WITH u AS (SELECT (1)) DELETE FROM t",
    'WITH "select" AS (SELECT 1) INSERT INTO t SELECT 1',
    "SELECT 1; DELETE FROM t",
    "EXPLAIN SELECT 1; DELETE FROM t",
    "BEGIN; DELETE FROM t; SELECT 1",
  ];
  deepStrictEqual(writes.filter((text) => !mayWrite(text)), []);
});
