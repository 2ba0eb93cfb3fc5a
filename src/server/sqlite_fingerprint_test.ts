import { match, ok } from "node:assert/strict";
import { testLibrary } from "../sqlite/testing/fixtures.ts";
import { sqliteFingerprint } from "./sqlite_fingerprint.ts";

Deno.test("sqliteFingerprint() covers the SQLite build, V8, and Dust's limits and policy (Q16)", () => {
  const line = sqliteFingerprint(testLibrary());
  match(line, /^SQLite \d+ \((?:pinned [0-9a-f]{12}|system), options [0-9a-f]{8}\), V8 /);
  ok(line.includes(`V8 ${Deno.version.v8}`));
  ok(line.endsWith(`; rules 01ffc6b24c3d`), line);
});
