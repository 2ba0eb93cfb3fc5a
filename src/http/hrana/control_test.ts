import { notStrictEqual, ok, strictEqual } from "node:assert/strict";
import { firstWord, isScript, transactionControlOf } from "./control.ts";

Deno.test("firstWord() skips comments and whitespace", () => {
  const cases = {
    "begin": "BEGIN",
    " -- a\n/* b */\t;Commit;": "COMMIT",
    "": "",
    "(SELECT 1)": "",
    "/* open": "",
    "/* a */ 1 /* b */ SELECT": "",
  };
  for (const [sql, word] of Object.entries(cases)) strictEqual(firstWord(sql), word, sql);
});

Deno.test("SQL with many comments or quotes causes no catastrophic backtracking", () => {
  for (const piece of ["/**/", "/*", "--\n", "--", " ", ";", "'", "[", "; ", "/**/;"]) {
    strictEqual(firstWord(`${piece.repeat(100_000)}1`), "", piece);
    notStrictEqual(transactionControlOf(`ROLLBACK ${piece.repeat(100_000)}`), "commit");
    isScript(`CREATE ${piece.repeat(100_000)}; 1`);
  }
});

Deno.test("isScript() counts statements, ignoring quoted text and trigger bodies", () => {
  const scripts = [
    "SELECT 1; SELECT 2",
    "SELECT 'a';;\n/* b */ DROP TABLE t",
    "SELECT 1 AS [it's]; SELECT 'a'",
  ];
  const others = [
    "SELECT 1 AS [a;b]",
    "SELECT 1; -- and; that\n ;",
    "SELECT ';' || \"a;b\", 'it''s; so'",
    "CREATE TEMP TRIGGER IF NOT EXISTS r AFTER INSERT ON t BEGIN SELECT 1; SELECT 2; END;",
  ];
  for (const sql of scripts) ok(isScript(sql), sql);
  for (const sql of others) ok(!isScript(sql), sql);
});

Deno.test("transactionControlOf() distinguishes a statement from a script, and a keyword from quoted text", () => {
  const cases: readonly (readonly [string, ReturnType<typeof transactionControlOf>])[] = [
    ["BEGIN", "begin"],
    ["begin immediate -- until the end; commit\n;", "begin"],
    ["BEGIN; INSERT INTO t VALUES(1)", "open"],
    ["BEGIN; INSERT INTO t VALUES(1); COMMIT", undefined],
    ["SAVEPOINT a", "open"],
    ["SAVEPOINT \"end\"; INSERT INTO t VALUES('release')", "open"],
    ["SAVEPOINT a; RELEASE a", undefined],
    ["END TRANSACTION /* ; */ ;;", "commit"],
    ["COMMIT; BEGIN", undefined],
    ["ROLLBACK", "rollback"],
    ["ROLLBACK TO a", undefined],
    ["ROLLBACK; SELECT 1", undefined],
    ["SELECT 'BEGIN'", undefined],
    ["beginning", undefined],
  ];
  for (const [sql, control] of cases) strictEqual(transactionControlOf(sql), control, sql);
});
