import { deepStrictEqual, match } from "node:assert/strict";
import { refusalReason } from "../base/errors/error_reasons.ts";
import { type BuildClaim, buildRefusal } from "./fingerprint.ts";

function build(sqlite: string, predecessors: readonly string[] = [], math = "01"): BuildClaim {
  const fingerprint = `SQLite 3 (${sqlite}, options 00), math ${math}, Dust 1`;
  return {
    name: "n",
    featureLevel: 8,
    build: { fingerprint, predecessors },
  };
}

/** Whether each of the two accepts the other. */
function accepts(
  one: BuildClaim,
  other: BuildClaim,
  { allowsOtherSqlite = false } = {},
): boolean[] {
  return [
    buildRefusal(other, { ...one, allowsOtherSqlite }) === undefined,
    buildRefusal(one, { ...other, allowsOtherSqlite }) === undefined,
  ];
}

const RELEASE = build("pinned aa");
const SECOND = build("pinned bb", ["aa00"]);
const THIRD = build("pinned cc", ["aa00", "bb00"]);

Deno.test("buildRefusal() accepts a declared successor from both sides, and other mathematics (Q16)", () => {
  for (const other of [RELEASE, SECOND, THIRD, build("pinned bb", [], "02")]) {
    deepStrictEqual(accepts(SECOND, other), [true, true]);
  }
  deepStrictEqual(accepts(build("system"), build("system")), [true, true]);
});

Deno.test("buildRefusal() refuses a system SQLite or an unrelated build, unless that is allowed (Q16)", () => {
  // The last one has the same predecessor, which does not relate the two.
  for (const other of [build("system"), build("pinned dd"), build("pinned dd", ["aa00"])]) {
    deepStrictEqual(accepts(SECOND, other), [false, false]);
    deepStrictEqual(accepts(SECOND, other, { allowsOtherSqlite: true }), [true, true]);
  }
  const refusal = buildRefusal(build("system"), { ...SECOND, allowsOtherSqlite: false }) ??
    "";
  match(refusal, /\(system,.*\(pinned bb,.*--allow-unpinned-sqlite$/);
  deepStrictEqual([refusal, "connection refused"].map((text) => refusalReason(text, 1)), [
    "build",
    undefined,
  ]);
});

Deno.test("buildRefusal() refuses a release before 0.8, whatever the flags (F1)", () => {
  const refusal = buildRefusal(
    { ...SECOND, name: "old", featureLevel: 7 },
    { ...SECOND, allowsOtherSqlite: true },
  );
  match(refusal ?? "", /^old runs a release of Dust before 0\.8.*stop all nodes/);
  deepStrictEqual(refusalReason(refusal ?? "", 1), "build");
});
