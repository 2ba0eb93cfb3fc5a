import { deepStrictEqual, ok } from "node:assert/strict";
import type { EntriesRange, EntriesResult } from "../log/log_storage.ts";
import { at, entry } from "../testing/test_cluster.ts";
import type { Entry } from "../types.ts";
import { UnappliedChanges } from "./unapplied_changes.ts";

function changeAt(index: number): Entry {
  return { ...entry(index, 1), kind: "conf_change" };
}

function never(): EntriesResult {
  throw new Error("nothing to read");
}

Deno.test("UnappliedChanges tracks appended, applied and overwritten changes without reading storage", () => {
  const changes = new UnappliedChanges({ applied: at(4), lastIndex: at(4) });
  changes.appended([entry(5, 1), changeAt(6), entry(7, 1), changeAt(8)]);
  ok(!changes.mayExistUpTo(at(5), never));
  ok(changes.mayExistUpTo(at(6), never));
  changes.applied(at(6));
  ok(!changes.mayExistUpTo(at(7), never));
  ok(changes.mayExistUpTo(at(8), never));
  changes.appended([entry(8, 2)]);
  ok(!changes.mayExistUpTo(at(8), never));
  changes.appended([changeAt(9)]);
  changes.restored();
  ok(!changes.mayExistUpTo(at(20), never));
});

Deno.test("UnappliedChanges scans the entries stored at startup once, and only up to the commit index", () => {
  const asked: number[] = [];
  let isSlow = false;
  const read = ({ from, to }: EntriesRange): EntriesResult => {
    if (isSlow) return "unavailable";
    asked.push(from);
    const end = Math.min(to, from + 2);
    return Array.from(
      { length: end - from },
      (_, i) => from + i === 7 ? changeAt(7) : entry(from + i, 1),
    );
  };
  const changes = new UnappliedChanges({ applied: at(2), lastIndex: at(9) });
  ok(!changes.mayExistUpTo(at(5), read));
  deepStrictEqual(asked, [3, 5]);
  isSlow = true;
  ok(!changes.mayExistUpTo(at(5), read));
  ok(changes.mayExistUpTo(at(6), read));
  isSlow = false;
  ok(!changes.mayExistUpTo(at(6), read));
  ok(changes.mayExistUpTo(at(9), read));
  deepStrictEqual(asked, [3, 5, 6, 7, 9]);
  changes.applied(at(7));
  ok(!changes.mayExistUpTo(at(9), never));
});

Deno.test("UnappliedChanges does not scan entries overwritten since startup", () => {
  const changes = new UnappliedChanges({ applied: at(2), lastIndex: at(9) });
  changes.appended([entry(3, 2)]);
  ok(!changes.mayExistUpTo(at(3), never));
});
