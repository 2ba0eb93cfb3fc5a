/**
 * Tests when automatic backups are taken: on the leader, after writes, and soon after a failure.
 */
import { deepStrictEqual, match, ok, strictEqual } from "node:assert/strict";
import type { Clock } from "../../base/os/clock.ts";
import { DenoClock } from "../../base/os/deno_clock.ts";
import { FakeClock } from "../../base/os/testing/fake_clock.ts";
import { Logger } from "../../base/telemetry/logger.ts";
import { AutoBackup } from "./auto_backup.ts";
import type { BackupStorage } from "./storage.ts";

const SETTINGS = {
  intervalMs: 3_600_000,
  compress: true,
  vacuum: false,
  recipients: [],
  timestamp: true,
  storage: { type: "file", folder: "/backups", name: "db" },
} as const;

function open(
  { clock, save, list, lines = [], ...more }: {
    readonly clock: Clock;
    readonly save: BackupStorage["save"];
    readonly list?: BackupStorage["list"];
    readonly lines?: string[];
    readonly intervalMs?: number;
  },
): AutoBackup {
  const read = (): Promise<never> => Promise.reject(new Error("timestamped backups read nothing"));
  return new AutoBackup({
    settings: { ...SETTINGS, ...more },
    storage: { place: "/backups/db", save, read, list: list ?? read, remove: read },
    clock,
    logger: new Logger({
      level: "ERROR",
      format: "text",
      component: "test",
      sink: (line) => void lines.push(line),
      wallClockMs: () => 0,
    }),
  });
}

Deno.test("AutoBackup.run() saves changes while this node is the leader, and retries after a minute", async () => {
  const clock = new FakeClock();
  const saved: string[] = [];
  let canceled = 0;
  const lines: string[] = [];
  let index: number | undefined;
  let failure: string | undefined = "no room";
  const autoBackup = open({
    clock,
    lines,
    save: async (content, { name }) => {
      await content.cancel();
      if (failure !== undefined) throw new Error(failure);
      saved.push(name);
      return 5;
    },
  });
  const stop = new AbortController();
  const source = {
    clusterId: "c1",
    nowMs: () => clock.wallMs(),
    writtenIndex: () => Promise.resolve(index),
    backup: () => {
      const content = new ReadableStream<Uint8Array>({ cancel: () => void canceled++ });
      return Promise.resolve({ content, sizeBytes: 5, stateIndex: 1 + (index ?? 0) });
    },
  };
  const running = autoBackup.run(source, stop.signal);
  const pass = async (durationMs: number): Promise<void> => {
    clock.advance(durationMs);
    await new Promise((resolve) => setTimeout(resolve));
  };
  const hour = SETTINGS.intervalMs;
  await pass(hour);
  // An empty database must not replace the backup of a lost cluster.
  index = 0;
  await pass(hour);
  strictEqual(lines.length, 0);
  index = 7;
  await pass(hour);
  match(lines.join(), /Automatic backup failed; will retry place=\/backups\/db reason="no room"/);
  strictEqual(autoBackup.status().last_error, "no room");
  ok(autoBackup.metricsText().includes("\ndust_auto_backup_failing 1\n"));
  failure = undefined;
  await pass(60_000);
  await pass(hour);
  index = 9;
  await pass(hour);
  strictEqual(canceled, 3);
  deepStrictEqual(saved, ["19700101030100_db", "19700101050100_db"]);
  deepStrictEqual([autoBackup.status().last_error, autoBackup.status().last_upload_bytes], ["", 5]);
  ok(autoBackup.metricsText().includes("\ndust_auto_backup_failing 0\n"));
  match(autoBackup.metricsText(), /outcome="saved"} 2\n.*outcome="failed"} 1\n/);
  stop.abort();
  await pass(hour);
  await running;
});

Deno.test("AutoBackup.run() supports an interval of a month, which exceeds the timer limit", async () => {
  const autoBackup = open({
    clock: new DenoClock(),
    save: () => Promise.reject(new Error("too early")),
    intervalMs: 720 * SETTINGS.intervalMs,
  });
  const stop = new AbortController();
  const source = {
    clusterId: "c1",
    nowMs: () => 0,
    writtenIndex: () => Promise.resolve(1),
    backup: () => Promise.reject(new Error("too early")),
  };
  const running = autoBackup.run(source, stop.signal);
  stop.abort();
  await running;
  strictEqual(autoBackup.status().last_error, "");
});

Deno.test("AutoBackup.run() discards a backup if leadership is lost, since the new leader may have saved a newer one", async () => {
  const clock = new FakeClock();
  const outcomes: string[] = [];
  const autoBackup = open({
    clock,
    save: async (content) => {
      try {
        await new Response(content).bytes();
        outcomes.push("saved");
        return 1;
      } catch (error) {
        outcomes.push(String(error));
        throw error;
      }
    },
  });
  let index: number | undefined = 1;
  const stop = new AbortController();
  const source = {
    clusterId: "c1",
    nowMs: () => clock.wallMs(),
    writtenIndex: () => Promise.resolve(index),
    backup: () => {
      index = undefined;
      return Promise.resolve({ content: new Blob(["x"]).stream(), sizeBytes: 1, stateIndex: 1 });
    },
  };
  const running = autoBackup.run(source, stop.signal);
  clock.advance(SETTINGS.intervalMs);
  await new Promise((resolve) => setTimeout(resolve, 20));
  deepStrictEqual(
    [outcomes, autoBackup.status().last_error],
    [["OperatingError: leader not found"], ""],
  );
  stop.abort();
  clock.advance(SETTINGS.intervalMs);
  await running;
});

Deno.test("AutoBackup.run() continues if the written index is temporarily unavailable", async () => {
  const clock = new FakeClock();
  const autoBackup = open({ clock, save: () => Promise.reject(new Error("never reached")) });
  const stop = new AbortController();
  const source = {
    clusterId: "c1",
    nowMs: () => clock.wallMs(),
    writtenIndex: () => Promise.reject(new Error("too busy")),
    backup: () => Promise.reject(new Error("never reached")),
  };
  const running = autoBackup.run(source, stop.signal);
  clock.advance(SETTINGS.intervalMs);
  await new Promise((resolve) => setTimeout(resolve, 20));
  strictEqual(autoBackup.status().last_error, "too busy");
  stop.abort();
  clock.advance(SETTINGS.intervalMs);
  await running;
});

Deno.test("AutoBackup.status() clears the last error once another node takes the backups", async () => {
  const clock = new FakeClock();
  const autoBackup = open({ clock, save: () => Promise.reject(new Error("no room")) });
  const stop = new AbortController();
  let index: number | undefined = 1;
  const source = {
    clusterId: "c1",
    nowMs: () => clock.wallMs(),
    writtenIndex: () => Promise.resolve(index),
    backup: () =>
      Promise.resolve({ content: new Blob(["x"]).stream(), sizeBytes: 1, stateIndex: 1 }),
  };
  const running = autoBackup.run(source, stop.signal);
  const errors: unknown[] = [];
  for (let pass = 1; pass <= 2; pass++) {
    clock.advance(SETTINGS.intervalMs);
    await new Promise((resolve) => setTimeout(resolve, 20));
    errors.push(autoBackup.status().last_error);
    index = undefined;
  }
  deepStrictEqual(errors, ["no room", ""]);
  stop.abort();
  clock.advance(SETTINGS.intervalMs);
  await running;
});

Deno.test("AutoBackup.run() replaces the deleted backup of an idle cluster", async () => {
  const [clock, stop] = [new FakeClock(), new AbortController()];
  const names: string[] = [];
  const running = open({
    clock,
    save: (_content, { name }) => Promise.resolve(names.push(name)),
    list: () => Promise.resolve(names),
  }).run({
    clusterId: "c1",
    nowMs: () => clock.wallMs(),
    writtenIndex: () => Promise.resolve(1),
    backup: () => Promise.resolve({ content: new Blob([]).stream(), sizeBytes: 0, stateIndex: 1 }),
  }, stop.signal);
  for (let hour = 1; hour <= 5; hour++) {
    if (hour === 3) names.length = 0;
    if (hour === 5) stop.abort();
    clock.advance(SETTINGS.intervalMs);
    await new Promise((resolve) => setTimeout(resolve));
  }
  await running;
  deepStrictEqual(names, ["19700101030000_db"]);
});
