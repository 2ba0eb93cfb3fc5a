/** REGEXP and the `regexp_` functions. */
import { ok, strictEqual, throws } from "node:assert/strict";
import * as fc from "fast-check";
import { RE2JS } from "re2js";
import { assertProperty } from "../../../base/testing/property.ts";
import { setProgressHandler } from "../../hooks/progress_handler.ts";
import { type FlatQuery, testInMemory } from "../../testing/fixtures.ts";

function value(query: FlatQuery, sql: string, ...values: readonly string[]): unknown {
  return query(`SELECT ${sql}`, ...values)[0];
}

/** Only what cannot be empty is repeated: engines differ in how they leave an empty loop. */
const PATTERNS = fc.letrec<Record<"atom" | "repeated" | "sequence" | "choice", string>>((tie) => ({
  atom: fc.oneof(
    { maxDepth: 3 },
    fc.constantFrom(..."a b c é . [ab] [^a] [a-c] [[:upper:]] \\d \\S \\pL [\\d.] \\.".split(" ")),
    fc.tuple(fc.constantFrom("(", "(?:", "(?i:"), tie("choice")).map(([a, b]) => `${a}${b})`),
  ),
  repeated: fc.tuple(
    tie("atom"),
    fc.constantFrom("", ..."* + ? *? +? ?? {2} {0,2} {2,} {1,3}?".split(" ")),
  )
    .map((parts) => parts.join("")),
  sequence: fc.tuple(
    fc.constantFrom("", "", "", "^"),
    fc.array(tie("repeated"), { maxLength: 2 }),
    tie("atom"),
    fc.array(tie("repeated"), { maxLength: 1 }),
    fc.constantFrom("", "", "", "$"),
  ).map((parts) => parts.flat().join("")),
  choice: fc.array(tie("sequence"), { minLength: 1, maxLength: 3 }).map((list) => list.join("|")),
})).choice;

testInMemory("Random patterns find the same matches and groups as RE2", async (_, query) => {
  const texts = fc.string({ unit: fc.constantFrom(..."aaabbcAÉé1. "), maxLength: 14 });
  await assertProperty(
    fc.property(PATTERNS, texts, (pattern, text) => {
      const other = RE2JS.compile(pattern);
      const replacement = other.groupCount() > 0 ? "<$0:$1>" : "<$0>";
      const matcher = other.matcher(text);
      const first = matcher.find() ? matcher.group() : null;
      strictEqual(value(query, "regexp_substr(?, ?)", text, pattern), first);
      strictEqual(value(query, "? REGEXP ?", text, pattern), first === null ? 0 : 1);
      strictEqual(
        value(query, "regexp_replace(?, ?, ?)", text, pattern, replacement),
        other.matcher(text).replaceAll(replacement.replace("$0", "$$&")),
      );
    }),
    { numRuns: 1000 },
  );
});

testInMemory(
  "REGEXP has the results of SQLite's shell, and the functions those of sqlean",
  (_, query) => {
    for (
      const [sql, expected] of [
        ["NULL REGEXP 'a'", null],
        ["'a' REGEXP NULL", null],
        ["'a\nb' REGEXP 'a.b'", 1],
        ["'a\n' REGEXP 'a$'", 0],
        ["'é' REGEXP '\\w'", 0],
        ["'é' REGEXP '^\\u00e9$'", 1],
        ["123 REGEXP '^\\d{3}$'", 1],
        ["'a{b]-' REGEXP 'a{b[]][x-]'", 1],
        ["regexp_like(NULL, 'a')", 0],
        ["regexp_like('a\nb', 'a.b')", 0],
        ["regexp_like('a\nb', '(?s)a.b')", 1],
        ["regexp_like('a\n', 'a$')", 1],
        ["regexp_like('a\nb', '(?m)^b')", 1],
        ["regexp_like('ÖL', '(?i)^[ö]l\\z')", 1],
        ["regexp_substr('die Öl-Tür', '\\b\\p{Lu}\\w+\\b')", "Öl"],
        ["regexp_substr('abc', 'x')", null],
        ["regexp_replace('a 2021', '(?<n>\\d\\d)(\\d+)', '${2}0\\1$$\\n')", "a 21020$\n"],
        ["regexp_replace('baaac', 'a*', 'X')", "XbXXcX"],
        ["regexp_replace('ab', '|a', 'X')", "XXXbX"],
        ["regexp_replace('ab', '(x)?b', '[$1]')", "a[]"],
        ["regexp_replace('ab', 'b', NULL)", "ab"],
        ["regexp_replace(7, 'b', 'c')", 7],
      ] as const
    ) strictEqual(value(query, sql), expected, sql);
  },
);

testInMemory("A bad pattern or replacement is an error that names the cause", (_, query) => {
  for (
    const [pattern, message] of [
      ["(a", /^invalid regular expression: missing \) \(offset 2\)$/],
      ["a)", /unmatched \)/],
      ["[a", /missing \]/],
      ["[z-a]", /out of order/],
      ["*a", /nothing to repeat/],
      ["a**", /nothing to repeat/],
      ["a\\", /\\ at the end/],
      ["\\q", /unknown \\ escape/],
      ["\\p{Greek}", /unknown Unicode category/],
      ["(a)\\1", /backreferences are not supported/],
      ["a(?=b)", /lookahead and lookbehind are not supported/],
      ["a{1001}", /over 1000/],
      ["(a{1000}){1000}", /too large/],
      ["(".repeat(100_000), /nested too deeply/],
    ] as const
  ) throws(() => value(query, "'a' REGEXP ?", pattern), { message }, pattern.slice(0, 20));
  throws(() => value(query, "regexp_like('a', NULL)"), /missing regexp pattern/);
  throws(() => value(query, "regexp_replace('a', 'a', '$1')"), /invalid replacement/);
  throws(() => value(query, "zeroblob(2000000) REGEXP '(a?){999}'"), /text is too long/);
});

testInMemory(
  "Ten times the text takes ten times the steps, and a match can be interrupted",
  (db, query) => {
    let [calls, callsMax] = [0, Infinity];
    setProgressHandler(db, 100, () => ++calls < callsMax);
    for (const pattern of ["(a+)+b", "(a|aa)*b", "(.*a){12}b", "(a*)*b", "a*b|a"]) {
      const [small = 0, large = 0] = [5_000, 50_000].map((size) => {
        calls = 0;
        strictEqual(
          typeof value(query, "regexp_replace(?, ?, '')", "a".repeat(size), pattern),
          "string",
        );
        return calls;
      });
      ok(small > 10 && large < 12 * small, `${pattern}: ${small}, ${large}`);
    }
    [calls, callsMax] = [0, 3];
    throws(() => value(query, "? REGEXP '(.*a){12}b'", "a".repeat(50_000)), {
      class: "interrupted",
    });
    ok(calls < 5);
  },
);

testInMemory("An empty group can be repeated", (_, query) => {
  strictEqual(value(query, "regexp_replace('ab', ?, '-')", "(?:){2}b"), "a-");
});
