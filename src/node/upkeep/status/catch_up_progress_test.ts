/** What a node says while it catches up. */
import { deepStrictEqual, strictEqual } from "node:assert";
import { logIndex, nodeId } from "../../../base/names/ids.ts";
import { CatchUpProgress } from "./catch_up_progress.ts";

Deno.test("CatchUpProgress names each step, and is silent about a short delay", () => {
  const status = {
    isReady: false,
    leaderId: nodeId(1),
    appliedIndex: logIndex(1),
    commitIndex: logIndex(1),
  };
  const logged: string[] = [];
  const progress = new CatchUpProgress({ status, onProgress: (text) => logged.push(text) });
  for (const nowMs of [0, 1000]) progress.onTick(nowMs);
  strictEqual(progress.text, undefined);
  progress.onSnapshotBytes({ index: 50, receivedBytes: 5e8, sizeBytes: 2e9 });
  for (const nowMs of [2000, 3000]) progress.onTick(nowMs);
  progress.onSnapshotBytes({ index: 50, receivedBytes: 2e9, sizeBytes: 2e9 });
  progress.onTick(100_000);
  Object.assign(status, { appliedIndex: 50, commitIndex: 70 });
  progress.onTick(200_000);
  status.isReady = true;
  progress.onTick(300_000);
  deepStrictEqual(logged, [
    "received 500.0 MB of a snapshot of 2.0 GB",
    "installing a snapshot of 2.0 GB",
    "applied entry 50 of 70",
  ]);
});
