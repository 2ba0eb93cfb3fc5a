/**
 * What a member that was removed leaves behind (rule M4), and in which order: a power cut may undo all names that no
 * sync has made durable, each on its own.
 */
import { deepStrictEqual, ok, rejects } from "node:assert/strict";
import { SimFileSystem, SimulatedCrash } from "../../../tests/sim/sim_file_system.ts";
import { FakeClock } from "../../os/testing/fake_clock.ts";
import type { FileSystem } from "../../os/files/file_system.ts";
import { Logger } from "../../telemetry/logger.ts";
import { markRemoved, setDataAside } from "./data_directory.ts";

Deno.test("setDataAside() takes the mark away once the data is away for good: else the member would be back as who it was", async () => {
  const calls: string[] = [];
  const note = (name: string) => (path: string): Promise<void> => {
    calls.push(`${name} ${path}`);
    return Promise.resolve();
  };
  const fileSystem = {
    exists: () => Promise.resolve({}),
    makeDirectory: () => Promise.resolve(),
    rename: note("rename"),
    remove: note("remove"),
    syncDirectory: note("sync"),
  } as unknown as FileSystem;
  const logger = new Logger({
    level: "ERROR",
    format: "text",
    component: "test",
    sink: () => undefined,
    wallClockMs: () => 0,
  });
  await setDataAside({ fileSystem, path: "/data", clock: new FakeClock(), logger });
  deepStrictEqual(calls, [
    "sync /data",
    "rename /data/log",
    "rename /data/state",
    "sync /data/removed-0",
    "sync /data",
    "remove /data/REMOVED",
    "sync /data",
  ]);
});

Deno.test("markRemoved() makes a mark durable that a process which ended has left", async () => {
  const disk = new SimFileSystem();
  await disk.makeDirectory("/data");
  await disk.syncDirectory("/");
  disk.onOperation = ({ kind }) => kind === "syncDirectory" ? "crash" : undefined;
  await rejects(markRemoved(disk, "/data"), SimulatedCrash);
  const next = disk.afterProcessCrash();
  next.onOperation = () => undefined;
  await markRemoved(next, "/data");
  ok(await next.afterPowerCut(() => 0).exists("/data/REMOVED"));
});
