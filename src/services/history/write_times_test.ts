import { deepStrictEqual } from "node:assert/strict";
import { assertDefined } from "../../base/errors/assert.ts";
import { logIndex, term } from "../../base/names/ids.ts";
import type { SegmentFile } from "./history_file.ts";
import type { Segment } from "./segment.ts";
import { segment } from "./testing/named_files.ts";
import { WriteTimes } from "./write_times.ts";

/** The bounds of the wrong times, in seconds, for entries that are cut into segments of `size`. */
async function boundsOf(seconds: readonly number[], size: number): Promise<readonly string[]> {
  const entries = seconds.map((second, at) => ({
    ...{ index: logIndex(at + 1), term: term(1), kind: "normal" as const },
    ...{ payload: new Uint8Array(), timeMs: second * 1000 },
  }));
  const segments = new Map<SegmentFile, Segment>();
  for (let at = 0; at < entries.length; at += size) {
    const own = entries.slice(at, at + size);
    const file = segment(at + 1, at + own.length, { timeMs: own.at(-1)?.timeMs ?? 0 });
    const head = { build: { version: "", id: null, options: "" }, aborts: [], checks: [] };
    segments.set(file, { ...file, ...head, startMs: entries[at - 1]?.timeMs ?? 0, entries: own });
  }
  const readSegment = (file: SegmentFile): Promise<Segment> =>
    Promise.resolve(assertDefined(segments.get(file), "boundsOf: unknown file"));
  const times = await WriteTimes.of([...segments.keys()], { store: { readSegment }, nowMs: 1e6 });
  return [...segments].flatMap(([file, content]) => [...times.boundsIn(file, content)])
    .map(([index, { earliestMs, latestMs }]) => `${index}: ${earliestMs / 1000}-${latestMs / 1000}`)
    .sort();
}

Deno.test("WriteTimes bounds a wrong time by its neighbors, wherever the segments end", async () => {
  const cases = [
    [[10, 20, 30], []],
    [[10, 25, 20], []],
    [[10, 26, 20], ["2: 10-20"]],
    [[10, 9000, 9001, 40, 50], ["2: 10-40", "3: 10-40"]],
    [[10, 500, 20, 30, 900, 40], ["2: 10-20", "5: 30-40"]],
    [[10, 9000, 9001], ["2: 10-1000", "3: 10-1000"]],
    [[10, 9000, 20, 9000, 40], ["2: 10-20", "4: 20-40"]],
  ] as const;
  for (const [seconds, expected] of cases) {
    for (let size = 1; size <= seconds.length; size++) {
      deepStrictEqual(await boundsOf(seconds, size), expected, `${seconds} by ${size}`);
    }
  }
});
