/**
 * Tests a full copy-on-write file system, such as btrfs or ZFS, where even overwriting preallocated
 * zeros needs free space.
 */
import { deepStrictEqual, rejects, strictEqual } from "node:assert/strict";
import { SimFileSystem } from "../../tests/harnesses/sim/sim_file_system.ts";
import { logIndex, nodeId, term } from "../base/names/ids.ts";
import type { HardState, LogEntry } from "../node/ports/log.ts";
import { type LogOptions, SegmentedLog } from "./segmented_log.ts";

const IDENTITY = {
  clusterId: new Uint8Array(16).fill(1),
  nodeId: 1,
  incarnation: new Uint8Array(16).fill(2),
};
const HARD_STATE: HardState = { term: term(1), vote: nodeId(0), commit: logIndex(0) };
const DISK_FULL = { code: "disk_full" };

function entry(index: number, sizeBytes: number): LogEntry {
  const payload = new Uint8Array(sizeBytes).fill(index);
  return { index: logIndex(index), term: term(1), kind: "normal", payload };
}

function optionsOf(fileSystem: SimFileSystem): LogOptions {
  return { fileSystem, directory: "/log", segmentSizeBytes: 1024 * 1024 };
}

/** Creates a log that contains entry 1. */
async function newLog(fileSystem: SimFileSystem): Promise<SegmentedLog> {
  const log = await SegmentedLog.create({ ...optionsOf(fileSystem), identity: IDENTITY });
  await log.append({ entries: [entry(1, 100)], hardState: HARD_STATE });
  await log.sync();
  return log;
}

/** Opens the log as a restarted process would. */
async function reopen(fileSystem: SimFileSystem): Promise<SegmentedLog> {
  return await SegmentedLog.open(optionsOf(fileSystem.afterProcessCrash()));
}

Deno.test("the remains of a write that ran out of space are cleared before a shorter write", async () => {
  const fileSystem = new SimFileSystem();
  const log = await newLog(fileSystem);
  fileSystem.overwriteBytes = 3000;
  await rejects(() => log.append({ entries: [entry(2, 5000)], hardState: HARD_STATE }), DISK_FULL);
  await rejects(() => log.append({ entries: [entry(2, 100)], hardState: HARD_STATE }), DISK_FULL);
  fileSystem.overwriteBytes = Infinity;
  await log.append({ entries: [entry(2, 100)], hardState: HARD_STATE });
  await log.sync();
  const again = await reopen(fileSystem);
  strictEqual(again.lastIndex, 2);
  deepStrictEqual(again.findings.filter(({ kind }) => kind !== "leftover_removed"), []);
  await again.close();
});

Deno.test("the remains of a write that ran out of space are cleared before the next segment starts", async () => {
  const fileSystem = new SimFileSystem();
  const log = await newLog(fileSystem);
  const large = [entry(2, 200_000), entry(3, 200_000)];
  // Enough space for the first entry's frame and part of the second.
  fileSystem.overwriteBytes = 300_000;
  await rejects(() => log.append({ entries: large, hardState: HARD_STATE }), DISK_FULL);
  fileSystem.overwriteBytes = 500_000;
  await log.append({ entries: [...large, entry(4, 800_000)], hardState: HARD_STATE });
  // No space for the previous segment's seal.
  fileSystem.overwriteBytes = 0;
  await log.sync();
  const again = await reopen(fileSystem);
  strictEqual(again.lastIndex, 4);
  await again.close();
});

Deno.test("open() needs no free space: a torn tail is cleared before the first write", async () => {
  for (const isTorn of [false, true]) {
    const fileSystem = new SimFileSystem();
    const log = await newLog(fileSystem);
    await log.append({ entries: [entry(2, 5000)], hardState: HARD_STATE });
    // Every other sector.
    let call = 0;
    const disk = isTorn
      ? fileSystem.afterPowerCut((count) => call++ % 2 === 0 ? count - 1 : 0)
      : fileSystem.afterProcessCrash();
    disk.capacityBytes = 0;
    disk.overwriteBytes = 0;
    const full = await SegmentedLog.open(optionsOf(disk));
    const last = isTorn ? 1 : 2;
    strictEqual(full.lastIndex, last);
    const next = { entries: [entry(last + 1, 100)], hardState: HARD_STATE };
    await rejects(() => full.append(next), DISK_FULL);
    disk.overwriteBytes = Infinity;
    await full.append(next);
    await full.sync();
    const again = await reopen(disk);
    strictEqual(again.lastIndex, last + 1);
    await again.close();
  }
});
