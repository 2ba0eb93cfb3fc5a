/**
 * Tests which tables a pattern in rqlite's syntax matches, and that matching is always fast.
 */
import { deepStrictEqual, match, ok, strictEqual } from "node:assert/strict";
import { tableFilter, tableFilterError } from "./table_filter.ts";

Deno.test("tableFilter() takes expressions as rqlite does", () => {
  const tables = ["users", "Users", "old_users", "größe"];
  const found = ["^(users|größe)$", "(?i)^users", "users", "[[:upper:]]", "^old\\_"]
    .map((pattern) => tables.filter(tableFilter(pattern)));
  deepStrictEqual(found, [
    ["users", "größe"],
    ["users", "Users"],
    ["users", "old_users"],
    ["Users"],
    ["old_users"],
  ]);
});

Deno.test("tableFilter() does not backtrack on a name that nearly matches", () => {
  const startedMs = performance.now();
  ok(!tableFilter("^(\\w+\\s?)*$")(`${"a".repeat(50)}!`));
  ok(performance.now() - startedMs < 1000);
});

Deno.test("tableFilterError() explains an invalid pattern", () => {
  match(tableFilterError("(") ?? "", /missing closing \)/);
  strictEqual(tableFilterError("a"), undefined);
});
