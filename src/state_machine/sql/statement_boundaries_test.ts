/** Compares the statement boundaries of sql_text/, which may not load SQLite, with SQLite's own. */
import { Buffer } from "node:buffer";
import { deepStrictEqual, strictEqual } from "node:assert/strict";
import * as fc from "fast-check";
import { assertProperty } from "../../base/testing/property.ts";
import { nextStatement, skipBlank, statementEnd } from "../../base/sql_text/statements.ts";
import { allTokensOf } from "../../base/sql_text/tokenizer.ts";
import { cString } from "../../sqlite/library.ts";
import { SqlText } from "../../sqlite/sql_text.ts";
import { openMemory, testLibraryLocation } from "../../sqlite/testing/fixtures.ts";

const SEED = 1;

const HAZARDS = [...";;'\"`[]()*/-\n é😀", "--", "/*", "*/", "END", "; END;", "CREATE TRIGGER "];

function joined(part: fc.Arbitrary<string>, maxLength: number): fc.Arbitrary<string> {
  return fc.array(part, { maxLength, size: "max" }).map((parts) => parts.join(""));
}

const content = joined(fc.constantFrom(...HAZARDS), 5);

function quoted(quote: string): fc.Arbitrary<string> {
  return content.map((text) => quote + text.replaceAll(quote, quote + quote) + quote);
}

const gap = fc.oneof(
  fc.constantFrom(" ", "\n", "\t\v", "\f\r", " \ufeff"),
  content.map((text) => `--${text.replaceAll("\n", "")}\n`),
  content.map((text) => `/*${text.replaceAll("*/", "* /")}*/`),
);
const name = fc.oneof(
  fc.constantFrom("end", "trigger", "begin", "explain", "temp", "virtual", "x", "é$"),
  quoted('"'),
  quoted("`"),
  content.map((text) => `[${text.replaceAll("]", "")}]`),
);
const value = fc.oneof(
  quoted("'"),
  fc.constantFrom("1.e-3", "0x1f", "x'3b'", "1- -1", "4/2", "CASE 1 WHEN 1 THEN 2 END"),
);
const parameter = fc.constantFrom("?", "?2", ":end", "$a::b", "@a(;)", "$a(')", "$a(--)");

/** Fills in a template: each space becomes a gap, and each word in `holes` a value of its own. */
function statement(template: string): fc.Arbitrary<string> {
  const holes: Record<string, fc.Arbitrary<string>> = { name, value, parameter };
  const words = template.split(" ").map((word) =>
    holes[word] ?? fc.constantFrom(word, word.toLowerCase())
  );
  return fc.tuple(...words.flatMap((word) => [gap, word])).map((parts) => parts.join(""));
}

const TRIGGER = "TRIGGER name AFTER INSERT ON t BEGIN SELECT value ; SELECT value AS name ; END";
const TEMPLATES = [
  "SELECT value AS name , parameter",
  "INSERT INTO t VALUES ( value )",
  "CREATE TABLE name ( name DEFAULT ( value ) )",
  "CREATE TEMP VIEW name AS SELECT value",
  "CREATE VIRTUAL TABLE name USING fts4 ( name ; ( value ; ) , END ; )",
  "CREATE VIRTUAL TABLE name USING dbstat",
  `CREATE ${TRIGGER}`,
  `CREATE TEMPORARY ${TRIGGER}`,
  `EXPLAIN QUERY PLAN CREATE TEMP ${TRIGGER}`,
  "EXPLAIN SELECT value",
  "BEGIN",
  "END TRANSACTION",
  "SAVEPOINT name",
];

Deno.test("statements end where sqlite3_prepare() leaves its tail", async () => {
  using connection = openMemory();
  connection.exec("CREATE TABLE t(a)");
  const terminated = fc.tuple(
    fc.oneof(...TEMPLATES.map(statement)),
    gap,
    fc.constantFrom(";", ";;"),
  );
  const script = joined(terminated.map((parts) => parts.join("")), 4);
  const last = fc.oneof(gap, ...TEMPLATES.map(statement));
  const property = fc.property(script, last, (front, back) => {
    const sql = front + back;
    const text = new SqlText(sql);
    let from = 0;
    for (let at = skipBlank(sql); at < sql.length; at = nextStatement(sql, at)) {
      const { statement, tail } = connection.prepareNext(text, from);
      statement?.finalize();
      strictEqual(Buffer.byteLength(sql.slice(0, statementEnd(sql, at))), tail);
      from = tail;
    }
    strictEqual(connection.prepareNext(text, from).statement, undefined);
  });
  await assertProperty(property, { seed: SEED, numRuns: 2_000 });
});

Deno.test("any text, valid or not, is complete exactly if sqlite3_complete() says so", async () => {
  // The same file, so the process still has one copy of the library (Q10).
  const library = Deno.dlopen(testLibraryLocation().path, {
    sqlite3_complete: { parameters: ["buffer"], result: "i32" },
  });
  // Not here, because complete.c reads them differently from the parser: byte order marks, Tcl's
  // parameters, virtual tables, and other words than QUERY PLAN between EXPLAIN and CREATE.
  const words = [
    " CREATE ",
    " TEMP ",
    " trigger ",
    " end ",
    " EXPLAIN CREATE ",
    "a",
    " 1.5 ",
    "x'",
  ];
  const piece = fc.oneof(fc.constantFrom(...HAZARDS), fc.constantFrom(...words, ";", "; END;"));
  const outcomes = new Set<boolean>();
  const property = fc.property(joined(piece, 12), (sql) => {
    const expected = library.symbols.sqlite3_complete(cString(sql)) === 1;
    strictEqual(isComplete(sql), expected);
    outcomes.add(expected);
  });
  try {
    await assertProperty(property, { seed: SEED, numRuns: 20_000 });
  } finally {
    library.close();
  }
  deepStrictEqual(outcomes, new Set([false, true]));
});

/** Whether a statement has ended, and only whitespace and closed comments follow. */
function isComplete(sql: string): boolean {
  let at = 0;
  for (let end = statementEnd(sql, 0); end !== undefined; end = statementEnd(sql, at)) at = end;
  const rest = [...allTokensOf(`${sql.slice(at)};`)];
  return at > 0 && rest.pop()?.text === ";" &&
    rest.every(({ kind }) => kind === "space" || kind === "comment");
}
