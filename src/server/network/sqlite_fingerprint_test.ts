import { deepStrictEqual, match, ok } from "node:assert/strict";
import { describeBuild } from "./sqlite_fingerprint.ts";

const LIBRARY = { compileOptions: ["DQS=3"], versionNumber: 3_099_000 };

Deno.test("describeBuild() covers the SQLite build and the mathematics, but not V8's version (Q16)", () => {
  const build = describeBuild({ ...LIBRARY, isPinned: true });
  match(
    build.fingerprint,
    /^SQLite 3099000 \(pinned [0-9a-f]{12}, options [0-9a-f]{8}\), math [0-9a-f]{8}, Dust \S+$/,
  );
  ok(build.predecessors.includes("a2738fa3c376ae4e"));
});

Deno.test("describeBuild() declares no predecessors for a system SQLite (Q16)", () => {
  const build = describeBuild({ ...LIBRARY, isPinned: false });
  deepStrictEqual(build.predecessors, []);
  match(build.fingerprint, /^SQLite 3099000 \(system,/);
});
