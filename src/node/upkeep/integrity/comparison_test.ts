import { deepStrictEqual, ok, strictEqual } from "node:assert/strict";
import { logIndex, nodeId } from "../../../base/names/ids.ts";
import {
  COMPARE_DURATION_FACTOR,
  COMPARE_OWN_MS_MAX,
  Comparison,
  type ComparisonReports,
} from "./comparison.ts";
import type { StateDigest } from "../../ports/integrity.ts";

const TIMES = { intervalMs: 1_000, waitMs: 300 };
const THREE = [1, 2, 3].map(nodeId);

function digest(index: number, content = "a"): StateDigest {
  return { index: logIndex(index), resultChain: "r", content };
}

function end(
  comparison: Comparison,
  nowMs: number,
  expected = THREE,
  awaited = THREE,
): string | undefined {
  const ended: ComparisonReports | undefined = comparison.maybeEnd(nowMs, {
    members: THREE,
    awaited,
    expected,
    isUrgent: (reports) => contentsOf(reports).includes("wrong"),
    isDisputed: (reports) => new Set(contentsOf(reports)).size === reports.size && reports.size > 1,
  });
  if (ended === undefined) return undefined;
  const reports = [...ended.reports].sort().map(([id, { content }]) => `${id}${content}`);
  return `${ended.index}: ${reports.join(" ")}`;
}

function contentsOf(reports: ComparisonReports["reports"]): readonly string[] {
  return [...reports.values()].map(({ content }) => content);
}

function started(index = 10): Comparison {
  const comparison = new Comparison(TIMES);
  comparison.proposed(0);
  comparison.begin(logIndex(index), 0);
  return comparison;
}

Deno.test("Comparison finishes once all members have reported, including before the leader applied the entry (V1)", () => {
  const comparison = new Comparison(TIMES);
  ok(comparison.isDue(0));
  comparison.proposed(0);
  comparison.recordReport(nodeId(2), digest(10));
  comparison.begin(logIndex(10), 0);
  strictEqual(end(comparison, 1), undefined);
  comparison.recordReport(nodeId(1), digest(10));
  comparison.recordReport(nodeId(3), digest(10, "b"));
  strictEqual(end(comparison, 2), "10: 1a 2a 3b");
  strictEqual(end(comparison, 3), undefined, "once");
});

Deno.test("Comparison waits a bounded time for its own digest, and for members after it (V1)", () => {
  const comparison = started();
  strictEqual(end(comparison, COMPARE_OWN_MS_MAX - 1), undefined);
  strictEqual(end(comparison, COMPARE_OWN_MS_MAX), "10: ");
  const next = started();
  next.recordReport(nodeId(1), digest(10));
  next.ownEnded(logIndex(10), 100);
  strictEqual(end(next, 399), undefined);
  strictEqual(end(next, 400), "10: 1a");
  const slow = started();
  slow.ownEnded(logIndex(10), 5_000);
  strictEqual(end(slow, 14_999), undefined, "members may be slower than the leader");
  strictEqual(end(slow, 15_000), "10: ");
  const urgent = started();
  urgent.recordReport(nodeId(1), digest(10, "wrong"));
  urgent.ownEnded(logIndex(10), 5_000);
  strictEqual(end(urgent, 5_299), undefined);
  strictEqual(end(urgent, 5_300), "10: 1wrong");
});

Deno.test("Comparison does not wait for dead members, but uses what they reported (V1)", () => {
  const alive = [1, 2].map(nodeId);
  for (const [reporting, result] of [[[1, 2], "10: 1a 2a"], [[1, 3, 2], "10: 1a 2a 3a"]] as const) {
    const comparison = started();
    for (const id of reporting) {
      strictEqual(end(comparison, 1, alive, alive), undefined);
      comparison.recordReport(nodeId(id), digest(10));
    }
    strictEqual(end(comparison, 1, alive, alive), result);
  }
});

Deno.test("Comparison waits for a dead member whose report could break a tie (V1)", () => {
  const alive = [1, 2].map(nodeId);
  for (const [returns, result] of [[true, "10: 1a 2b 3a"], [false, "10: 1a 2b"]] as const) {
    const comparison = started();
    comparison.recordReport(nodeId(1), digest(10));
    comparison.recordReport(nodeId(2), digest(10, "b"));
    comparison.ownEnded(logIndex(10), 0);
    strictEqual(end(comparison, 299, alive, alive), undefined);
    if (returns) comparison.recordReport(nodeId(3), digest(10));
    strictEqual(end(comparison, returns ? 299 : 300, alive, alive), result);
  }
});

Deno.test("Comparison ignores reports for another entry, from non-members, and outdated ones (V1)", () => {
  const comparison = started();
  comparison.recordReport(nodeId(1), digest(10));
  comparison.recordReport(nodeId(1), digest(9, "old"));
  comparison.recordReport(nodeId(2), digest(9));
  comparison.recordReport(nodeId(9), digest(10));
  comparison.ownEnded(logIndex(10), 0);
  strictEqual(end(comparison, 300), "10: 1a");
});

Deno.test("Comparison waits for a previously diverged member unless the other reports are urgent (V1, V2)", () => {
  const expected = [1, 2].map(nodeId);
  const comparison = started();
  for (const id of expected) comparison.recordReport(id, digest(10));
  comparison.ownEnded(logIndex(10), 0);
  strictEqual(end(comparison, 299, expected), undefined);
  // The member was re-seeded and has diverged again.
  comparison.recordReport(nodeId(3), digest(10, "b"));
  strictEqual(end(comparison, 299, expected), "10: 1a 2a 3b");
  const silent = started();
  for (const id of expected) silent.recordReport(id, digest(10));
  silent.ownEnded(logIndex(10), 0);
  strictEqual(end(silent, 300, expected), "10: 1a 2a");
  const urgent = started();
  urgent.recordReport(nodeId(1), digest(10));
  strictEqual(end(urgent, 1, expected), undefined);
  urgent.recordReport(nodeId(2), digest(10, "wrong"));
  strictEqual(end(urgent, 1, expected), "10: 1a 2wrong");
});

Deno.test("Comparison is due every interval, and pauses ten times as long as its digest took", () => {
  const comparison = started();
  ok(!comparison.isDue(5_000), "one at a time");
  comparison.ownEnded(logIndex(10), 50);
  end(comparison, 1_000);
  deepStrictEqual([comparison.isDue(999), comparison.isDue(1_000)], [false, true]);
  const slow = started();
  slow.ownEnded(logIndex(10), 400);
  end(slow, 2_000);
  const dueMs = 400 + COMPARE_DURATION_FACTOR * 400;
  deepStrictEqual([slow.isDue(dueMs - 1), slow.isDue(dueMs)], [false, true]);
});

Deno.test("Comparison shortens the pause after a slow digest to detect divergence within a minute (V1)", () => {
  for (const [tookMs, dueMs] of [[8_000, 52_000], [20_000, 100_000]] as const) {
    const comparison = started();
    comparison.ownEnded(logIndex(10), tookMs);
    end(comparison, 3 * tookMs);
    deepStrictEqual([comparison.isDue(dueMs - 1), comparison.isDue(dueMs)], [false, true]);
  }
});

Deno.test("Comparison is abandoned on a leadership change, and the next one starts from scratch (V1)", () => {
  const comparison = started();
  for (const id of THREE) comparison.recordReport(id, digest(10));
  comparison.abandon();
  strictEqual(end(comparison, 1), undefined);
  ok(comparison.isDue(1));
  comparison.begin(logIndex(10), 1);
  comparison.ownEnded(logIndex(10), 1);
  strictEqual(end(comparison, 301), "10: ", "it has no reports");
});
