/** Tests the checks of subscribers on streams known to be valid or invalid. */
import { match, strictEqual } from "node:assert/strict";
import { LiveCount, TableCopy } from "./subscription_checker.ts";

Deno.test("TableCopy finds writes that are repeated, reordered or missing", () => {
  const update = (index: number, from: number, to: number) => ({
    index,
    events: [{ op: "UPDATE", old_row_id: 1, new_row_id: 1, before: { v: from }, after: { v: to } }],
  });
  const heartbeat = (index: number) => ({ index, events: [] });
  const insert = { index: 8, events: [{ op: "INSERT", new_row_id: 2, after: { v: 0 } }] };
  const [first, second] = [update(6, 10, 11), update(7, 11, 12)];
  for (
    const [lines, expected] of [
      [[heartbeat(5), first, second, insert, heartbeat(8), update(9, 12, 13)], /^$/],
      [[first, first], /index 6 follows 6/],
      [[first, heartbeat(5)], /index 5 follows 6/],
      [[second], /meets \[10\]/],
      [[first, second, heartbeat(9)], /at index 8, row 2 is missing in the copy/],
    ] as const
  ) {
    const anomalies: string[] = [];
    const copy = new TableCopy(
      { index: 5, rows: [[1, 10]] },
      { onAnomaly: (anomaly) => anomalies.push(anomaly), onCompared: () => {} },
    );
    copy.expect({ index: 8, rows: [[1, 12], [2, 0]] });
    for (const line of lines) copy.apply(line);
    match(anomalies.join(), expected);
  }
});

Deno.test("LiveCount finds results that go back in time", () => {
  for (
    const [index, count, isValid] of [
      [5, 2, true],
      [6, 2, true],
      [6, 3, true],
      [4, 2, false],
      [6, 1, false],
      [5, 3, false],
    ] as const
  ) {
    const anomalies: string[] = [];
    const live = new LiveCount((anomaly) => anomalies.push(anomaly));
    live.apply({ index: 5, rows: [[2]] });
    live.apply({ index, rows: [[count]] });
    strictEqual(anomalies.length === 0, isValid, `count ${count} at index ${index}`);
    strictEqual(live.differenceFrom({ index: 9, rows: [[3]] }) === undefined, count === 3);
  }
});
