import { match, ok, strictEqual } from "node:assert/strict";
import { fingerprintRemedy, isCompatibleFingerprint, makeFingerprint } from "./fingerprint.ts";

const OURS = makeFingerprint({ engine: "SQLite 3 (pinned a), V8 15", rules: "0a1b" });
const OTHER_ENGINE = makeFingerprint({ engine: "SQLite 3 (system), V8 15", rules: "0a1b" });
const OTHER_RULES = makeFingerprint({ engine: "SQLite 3 (pinned a), V8 15", rules: "ffff" });

Deno.test("isCompatibleFingerprint() can allow a different SQLite build, but never different rules (Q16, S30)", () => {
  for (const allowsOtherSqlite of [false, true]) {
    const options = { ours: OURS, allowsOtherSqlite };
    ok(isCompatibleFingerprint(OURS, options));
    strictEqual(isCompatibleFingerprint(OTHER_ENGINE, options), allowsOtherSqlite);
    ok(!isCompatibleFingerprint(OTHER_RULES, options));
    // A fingerprint without a rules digest.
    ok(!isCompatibleFingerprint("SQLite 3 (pinned a), V8 15", options));
  }
});

Deno.test("fingerprintRemedy() names the flag only where it helps", () => {
  match(fingerprintRemedy(OTHER_ENGINE, OURS), /--allow-unpinned-sqlite$/);
  strictEqual(fingerprintRemedy(OTHER_RULES, OURS), "run the same build of Dust on all nodes");
});
