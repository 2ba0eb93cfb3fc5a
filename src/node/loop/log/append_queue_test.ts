import { deepStrictEqual, rejects, strictEqual } from "node:assert/strict";
import { FatalError, OperatingError } from "../../../base/errors/errors.ts";
import { logIndex, nodeId, term } from "../../../base/names/ids.ts";
import { FakeClock } from "../../../base/os/testing/fake_clock.ts";
import type { SyncOptions } from "../../../base/os/files/file_system.ts";
import { AppendQueue, type AppendWork } from "./append_queue.ts";
import { EntryTail } from "./entry_tail.ts";
import type { LogEntry, LogPort } from "../../ports/log.ts";

const HARD_STATE = { term: term(1), vote: nodeId(1), commit: logIndex(0) };

function entry(index: number, termValue = 1): LogEntry {
  return {
    index: logIndex(index),
    term: term(termValue),
    kind: "normal",
    payload: new Uint8Array(1),
  };
}

/** A log that records calls. The test decides when each sync completes. */
class RecordingLog {
  readonly calls: string[] = [];
  readonly syncs: { resolve: () => void; reject: (error: unknown) => void }[] = [];
  fullTimes = 0;

  append(options: { readonly entries: readonly LogEntry[] }): void {
    if (this.fullTimes > 0) {
      this.fullTimes -= 1;
      throw new OperatingError("disk_full", "full");
    }
    this.calls.push(`append ${options.entries.map((each) => `${each.index}/${each.term}`)}`);
  }

  sync({ mayBlock }: SyncOptions): Promise<void> {
    this.calls.push(mayBlock ? "blocking sync" : "sync");
    return new Promise((resolve, reject) => this.syncs.push({ resolve, reject }));
  }
}

function setUp(): {
  log: RecordingLog;
  queue: AppendQueue;
  clock: FakeClock;
  outcomes: string[];
  /** Whether nothing else needs the thread. */
  idle: { is: boolean };
  work: (entries: readonly LogEntry[]) => AppendWork;
  /** Only the commit index changed. */
  lazyWork: () => AppendWork;
} {
  const log = new RecordingLog();
  const clock = new FakeClock();
  const outcomes: string[] = [];
  const idle = { is: false };
  const queue = new AppendQueue({
    onIdleSync: () => {},
    log: log as unknown as LogPort,
    tail: new EntryTail({ from: logIndex(1), sizeBytesMax: 1000 }),
    clock,
    isAlone: () => true,
    isIdle: () => idle.is,
    onFatal: (error) => outcomes.push(`fatal ${error instanceof Error ? error.message : error}`),
  });
  const work = (entries: readonly LogEntry[]): AppendWork => ({
    entries,
    hardState: HARD_STATE,
    mustSync: true,
    onDurable: () => outcomes.push(`durable ${entries.map((each) => each.index)}`),
  });
  const lazyWork = (): AppendWork => ({ ...work([]), mustSync: false });
  return { log, queue, clock, outcomes, idle, work, lazyWork };
}

/** Lets promise reactions run. */
async function settle(): Promise<void> {
  for (let round = 0; round < 20; round++) await Promise.resolve();
}

Deno.test("AppendQueue writes nothing while a sync is in flight, then all queued work at once (D6)", async () => {
  const { log, queue, outcomes, work } = setUp();
  queue.add(work([entry(1)]));
  queue.add(work([entry(2)]));
  queue.add(work([entry(3), entry(4)]));
  await settle();
  deepStrictEqual(log.calls, ["append 1/1", "sync"]);
  log.syncs[0]?.resolve();
  await settle();
  deepStrictEqual(log.calls, ["append 1/1", "sync", "append 2/1,3/1,4/1", "sync"]);
  deepStrictEqual(outcomes, ["durable 1"]);
  log.syncs[1]?.resolve();
  await settle();
  deepStrictEqual(outcomes, ["durable 1", "durable 2", "durable 3,4"]);
});

Deno.test("AppendQueue lets a sync block the thread after eight consecutive idle syncs", async () => {
  const { log, queue, idle, work } = setUp();
  const syncs: string[] = [];
  for (let round = 0; round < 20; round++) {
    idle.is = round !== 10;
    queue.add(work([entry(1)]));
    await settle();
    syncs.push(log.calls.at(-1) ?? "");
    log.syncs.at(-1)?.resolve();
    await settle();
  }
  const blocking = syncs.flatMap((call, at) => call === "blocking sync" ? [at] : []);
  deepStrictEqual([syncs.length, ...blocking], [20, 8, 9, 19]);
});

Deno.test("AppendQueue joins batches so that a later one replaces the entries it overlaps", async () => {
  const { log, queue, work } = setUp();
  queue.add(work([entry(1)]));
  queue.add(work([entry(2), entry(3), entry(4)]));
  queue.add(work([entry(3, 2)]));
  await settle();
  log.syncs[0]?.resolve();
  await settle();
  strictEqual(log.calls[2], "append 2/1,3/2");
});

Deno.test("AppendQueue defers a change of only the commit index to the next write", async () => {
  const { log, queue, outcomes, work, lazyWork } = setUp();
  queue.add(lazyWork());
  await settle();
  deepStrictEqual([log.calls, outcomes], [[], ["durable "]]);
  queue.add(work([entry(1)]));
  queue.add(lazyWork());
  await settle();
  strictEqual(outcomes.length, 1);
  log.syncs[0]?.resolve();
  await settle();
  deepStrictEqual([log.calls.length, outcomes.length], [2, 3]);
});

Deno.test("AppendQueue retries the same entries after a full disk, and reports it meanwhile", async () => {
  const { log, queue, clock, outcomes, work } = setUp();
  log.fullTimes = 1;
  queue.add(work([entry(1)]));
  queue.add(work([entry(2)]));
  await settle();
  deepStrictEqual([queue.isDiskFull, log.calls], [true, []]);
  clock.advance(250);
  await settle();
  deepStrictEqual([queue.isDiskFull, log.calls], [false, ["append 1/1,2/1", "sync"]]);
  log.syncs[0]?.resolve();
  await settle();
  deepStrictEqual(outcomes, ["durable 1", "durable 2"]);
});

Deno.test("AppendQueue acknowledges nothing when a sync fails", async () => {
  const { log, queue, outcomes, work } = setUp();
  queue.add(work([entry(1)]));
  queue.add(work([entry(2)]));
  await settle();
  log.syncs[0]?.reject(new FatalError(74, "sync refused"));
  await settle();
  deepStrictEqual(outcomes, ["fatal sync refused"]);
  strictEqual(log.calls.length, 2);
});

Deno.test("AppendQueue.runExclusive() runs between two writes and passes its error to the caller", async () => {
  const { log, queue, work } = setUp();
  queue.add(work([entry(1)]));
  await settle();
  const order: string[] = [];
  const snapshotPoint = queue.runExclusive(() => {
    order.push(...log.calls);
    return Promise.reject(new Error("no marker"));
  });
  queue.add(work([entry(2)]));
  await settle();
  strictEqual(order.length, 0);
  log.syncs[0]?.resolve();
  await rejects(snapshotPoint, /no marker/);
  await settle();
  deepStrictEqual(order, ["append 1/1", "sync"]);
  strictEqual(log.calls[2], "append 2/1");
});

Deno.test("AppendQueue.stop() drops entries that hit a full disk, and all later ones", async () => {
  const { log, queue, clock, outcomes, work } = setUp();
  log.fullTimes = 2;
  queue.add(work([entry(1)]));
  const snapshotPoint = queue.runExclusive(() => Promise.resolve());
  queue.stop();
  const idle = queue.untilIdle();
  clock.advance(250);
  await rejects(snapshotPoint, { code: "disk_full" });
  await idle;
  queue.add(work([entry(2)]));
  await settle();
  await rejects(queue.runExclusive(() => Promise.resolve()), { code: "disk_full" });
  deepStrictEqual([log.calls, outcomes], [[], []]);
});

Deno.test("AppendQueue.stop() still writes entries that fit", async () => {
  const { log, queue, outcomes, work } = setUp();
  queue.add(work([entry(1)]));
  queue.add(work([entry(2)]));
  await settle();
  queue.stop();
  log.syncs[0]?.resolve();
  await settle();
  log.syncs[1]?.resolve();
  await queue.untilIdle();
  deepStrictEqual(outcomes, ["durable 1", "durable 2"]);
});
