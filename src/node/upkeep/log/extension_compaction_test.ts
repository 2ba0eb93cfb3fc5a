import { strictEqual } from "node:assert/strict";
import { ExtensionCompaction } from "./extension_compaction.ts";

Deno.test("ExtensionCompaction compacts the log while it needs old extensions, one attempt at a time", async () => {
  const node = { needsOldExtensions: false, isReady: false };
  let [dropped, removed] = [0, 0];
  const dropLog = (): Promise<void> => Promise.resolve(void dropped++);
  const removeOld = (): void => void removed++;
  const past = new ExtensionCompaction({
    status: node,
    dropLog,
    removeOld,
    onFatal: () => undefined,
  });
  const counts: number[] = [];
  for (const nowMs of [0, 100, 110, 1_000, 1_100, 2_100]) {
    node.needsOldExtensions = nowMs >= 100 && nowMs < 2_000;
    past.onTick(nowMs);
    past.onTick(nowMs);
    await Promise.resolve();
    counts.push(dropped);
  }
  strictEqual(counts.join(), "0,1,1,1,2,2");
  strictEqual(removed, 0);
  node.isReady = true;
  for (const nowMs of [2_200, 2_300]) past.onTick(nowMs);
  strictEqual(removed, 1);
});
