import { deepStrictEqual, ok, strictEqual, throws } from "node:assert/strict";
import { messageOf } from "../../base/errors/errors.ts";
import { clusterHistories } from "./cluster_history.ts";
import type { HistoryFile } from "./history_file.ts";
import { planRestore, type Target, withoutCopies } from "./restore_plan.ts";
import { A, B, base, C, link, load, segment } from "./testing/named_files.ts";

const LATEST = { kind: "latest" } as const;
const before = (index: number): Target => ({ kind: "before", index });
const at = (timeMs: number): Target => ({ kind: "at", timeMs, nowMs: 50_000 });

/** Three ranges: 3 to 9, 12 to 15 and 20 to 25. */
const FILES = [
  ...[base(3), segment(4, 6), base(6), segment(7, 9), load(10)],
  ...[segment(11, 15), base(12), segment(19, 25), base(20)],
];

/** The cluster, the base and the end of the segments; or the error. */
function plan(files: readonly HistoryFile[], target: Target, cluster = ""): string {
  try {
    const { base, segments } = planRestore(clusterHistories(files), { target, cluster });
    return `${base.clusterId[0]} ${base.index}-${segments.at(-1)?.last ?? base.index}`;
  } catch (error) {
    return messageOf(error).replaceAll("1970-01-01T00:00:", "");
  }
}

Deno.test("planRestore() starts at the last base before the target", () => {
  const cases: [Target, string][] = [
    [LATEST, "a 20-25"],
    [before(4), "a 3-9"],
    [before(6), "a 3-9"],
    [before(7), "a 6-9"],
    [before(10), "a 6-9"],
    [before(26), "a 20-25"],
    [at(3_000), "a 3-9"],
    [at(5_999), "a 3-9"],
    [at(9_999), "a 6-9"],
    [at(12_000), "a 12-15"],
    [at(50_000), "a 20-25"],
  ];
  for (const [target, expected] of cases) strictEqual(plan(FILES, target), expected);
});

Deno.test("planRestore() says why a target is outside, and names the nearest ones", () => {
  deepStrictEqual(
    [before(3), before(11), before(27), at(15_001), at(50_001)].map((target) =>
      plan(FILES, target)
    ),
    [
      "index 3 is before the start of the history; the nearest that works is --before 4",
      "index 11 is in a gap of the history (entry 10 loaded a database file); the nearest that work are --before 10 and --before 13",
      "index 27 is after the end of the history; the nearest that works is --before 26",
      "15.001Z is in a gap of the history (the segments with entries 16 to 18 are missing); the nearest that work are --at 15.000Z and --at 20.000Z",
      "50.001Z is after the end of the history; the nearest that works is --at 25.000Z",
    ],
  );
  strictEqual(
    plan(FILES.slice(0, -1), LATEST),
    "the segments with entries 16 to 18 are missing, and no base copy follows; the latest state that can be restored is --before 16",
  );
  ok(plan([segment(1, 2)], LATEST).startsWith("it has no base copy"));
});

Deno.test("planRestore() accepts every target that it names, whichever file is missing", () => {
  const targets = Array.from({ length: 30 }, (_, n) => [before(n + 1), at(n * 1000 + 1)]).flat();
  let namedCount = 0;
  for (const missing of FILES) {
    const files = FILES.filter((file) => file !== missing);
    for (const target of [LATEST, ...targets]) {
      for (const [, flag, value] of plan(files, target).matchAll(/--(at|before) ([\d.]+)/g)) {
        const named = flag === "at" ? at(Math.round(Number(value) * 1000)) : before(Number(value));
        ok(/^a \d/.test(plan(files, named)), `without ${missing.name}: --${flag} ${value}`);
        namedCount += 1;
      }
    }
  }
  ok(namedCount > 100);
});

Deno.test("planRestore() follows a cluster that began from another's history", () => {
  const second = [base(1, { clusterId: B, timeMs: 30_000 }), link(B, A)];
  const files = [...FILES, ...second, segment(2, 5, { clusterId: B, timeMs: 35_000 })];
  deepStrictEqual([LATEST, at(22_000), before(22), before(2)].map((each) => plan(files, each)), [
    "b 1-5",
    "a 20-25",
    "a 20-25",
    "b 1-5",
  ]);
  strictEqual(
    plan(files, at(27_000)),
    "27.000Z is in a gap of the history (a new cluster began); the nearest that work are --at 25.000Z and --at 30.000Z",
  );
  ok(plan(files, before(5)).startsWith("several clusters have index 5; choose one with --cluster"));
  strictEqual(plan(files, before(5), "aa"), "a 3-9");
  // The first cluster has written since, so it was copied and not replaced.
  ok(plan([...files, segment(26, 31)], LATEST).startsWith("it holds several clusters"));
});

Deno.test("planRestore() never guesses among unrelated clusters", () => {
  const files = [base(1), base(2, { clusterId: C })];
  const list = "aaaaaaaa (last write 01.000Z), cccccccc (last write 02.000Z)";
  ok(plan(files, LATEST).endsWith(`in the file of --auto-restore: ${list}`));
  strictEqual(plan(files, LATEST, "c"), "c 2-2");
  throws(
    () => planRestore(clusterHistories(files), { target: LATEST, cluster: "b" }),
    /--cluster b is not one of its clusters: aaaaaaaa/,
  );
});

Deno.test("withoutCopies() leaves a running cluster its own line, and unrelated clusters", () => {
  const D = "d".repeat(32);
  const ids = (files: readonly HistoryFile[], ownId: string): string =>
    withoutCopies(clusterHistories(files), ownId).map(({ clusterId }) => clusterId[0]).join("");
  const bases = [A, B, C, D].map((clusterId, at) => base(at + 1, { clusterId }));
  deepStrictEqual([A, B, C].map((id) => ids([...bases, link(B, A), link(C, B)], id)), [
    "ad",
    "abd",
    "abcd",
  ]);
  strictEqual(ids([...bases, link(B, A), link(C, A)], B), "abd");
  strictEqual(ids([...bases.slice(0, 2), link(B, A)], D), "ab");
  throws(() => ids([...bases.slice(1), link(B, A)], A), /cluster aaaaaaaa;.*: bbbbbbbb /);
});
