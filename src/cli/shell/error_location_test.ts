import { strictEqual } from "node:assert/strict";
import { findErrorOffset } from "./error_location.ts";

Deno.test("findErrorOffset() finds a string with doubled quotes, and one that never closes", async () => {
  const message = `near "'it''s'": syntax error`;
  strictEqual(await findErrorOffset({ sql: "SELECT 1 a 'it''s'", message }, undefined), 11);
  const open = `'${"a".repeat(100)}`;
  const unclosed = { sql: `SELECT ${open}`, message: `unrecognized token: "${open}"` };
  strictEqual(await findErrorOffset(unclosed, undefined), 7);
});

Deno.test("findErrorOffset() runs in linear time", async () => {
  const message = `no such column: ${".".repeat(1e6)}\na`;
  strictEqual(await findErrorOffset({ sql: "SELECT 1", message }, undefined), undefined);
});
