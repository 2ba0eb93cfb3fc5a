import { deepStrictEqual, ok, strictEqual, throws } from "node:assert/strict";
import { type LogIndex, logIndex, nodeId, term } from "../../../base/names/ids.ts";
import { APPLY_BATCH_BYTES_MAX, APPLY_BATCHES_IN_FLIGHT_MAX } from "../../../base/limits.ts";
import { FakeClock } from "../../../base/os/testing/fake_clock.ts";
import type { StorageApply } from "../../../raft/ready.ts";
import type { Entry } from "../../../raft/types.ts";
import { ApplyQueue } from "./apply_queue.ts";
import { APPLY_DELAY_BYTES_MAX, APPLY_DELAY_MS } from "./apply_delay.ts";
import {
  decisionPayload,
  memoryEntry,
  MemoryLog,
  MemoryStateMachine,
  PASSIVE_DECISIONS,
  settle,
} from "../../testing/fakes.ts";

/** The minimum size of a batch that is sent while another is in flight. */
const AHEAD = 16;
const RETRY_MS = 250;

interface Parts {
  readonly queue: ApplyQueue;
  readonly log: MemoryLog;
  readonly stateMachine: MemoryStateMachine;
  readonly clock: FakeClock;
  /** Whether a request waits for committed entries; initially true. */
  readonly awaited: { is: boolean };
  /** The queue's callbacks: `applied N`, `item N`, `missing N`, `readable N`. */
  readonly events: string[];
  /** Appends `[next, to]` to the log, durably, and hands it to the queue as one item. */
  readonly give: (
    to: number,
    kinds?: Readonly<Record<number, Entry["kind"] | Uint8Array>>,
  ) => Promise<void>;
}

function setUp(): Parts {
  const log = new MemoryLog();
  const stateMachine = new MemoryStateMachine(log);
  const clock = new FakeClock();
  const events: string[] = [];
  const awaited = { is: true };
  const queue = new ApplyQueue({
    stateMachine: stateMachine.port,
    log,
    clock,
    listener: {
      isAwaited: () => awaited.is,
      prepareEntry: (entry) => ({
        ...memoryEntry(entry.index, entry.payload === undefined ? {} : { payload: entry.payload }),
        kind: entry.kind,
        format: 0,
        configuration: undefined,
      }),
      onApplied: (_entries, { appliedIndex }) => events.push(`applied ${appliedIndex}`),
      onResult: (index, result) => events.push(`result ${index} ${result}`),
      onItemApplied: (item) => events.push(`item ${item.entries.at(-1)?.index}`),
      onReadable: (index) => events.push(`readable ${index}`),
      onFatal: (error) => events.push(`fatal ${error}`),
    },
  });
  queue.start({
    ...PASSIVE_DECISIONS,
    onMissing: ({ index }) => {
      events.push(`missing ${index}`);
      return "wait";
    },
  });
  const give: Parts["give"] = async (to, kinds = {}) => {
    const item = itemOf(log.lastIndex + 1, to, kinds);
    const hardState = { term: term(1), vote: nodeId(1), commit: logIndex(1) };
    const entries = item.entries.map(({ index, payload }) =>
      memoryEntry(index, payload === undefined ? {} : { payload })
    );
    log.appendNow({ entries, hardState });
    await log.sync();
    queue.add(item);
    queue.advanceCommitted(logIndex(to));
  };
  return { queue, log, stateMachine, clock, awaited, events, give };
}

function itemOf(
  from: number,
  to: number,
  kinds: Readonly<Record<number, Entry["kind"] | Uint8Array>> = {},
): StorageApply {
  const entries: Entry[] = [];
  for (let index = from; index <= to; index++) {
    const kind = kinds[index] ?? "normal";
    const { payload } = memoryEntry(index, kind instanceof Uint8Array ? { payload: kind } : {});
    const size = payload.length;
    const shape = { index: logIndex(index), term: term(1), size, payload };
    entries.push({ ...shape, kind: kind instanceof Uint8Array ? "normal" : kind });
  }
  return { entries };
}

function indexesOf({ entries }: MemoryStateMachine): LogIndex[] {
  return entries.map(({ index }) => index);
}

function upTo(last: number): number[] {
  return Array.from({ length: last - 1 }, (_, place) => 2 + place);
}

Deno.test("ApplyQueue applies every entry once and in order, and then reports its item", async () => {
  const { stateMachine, events, give } = setUp();
  stateMachine.hold();
  await give(3);
  await give(20);
  await give(60);
  stateMachine.release();
  await settle();
  deepStrictEqual(indexesOf(stateMachine), upTo(60));
  deepStrictEqual(events.filter((each) => each.startsWith("item")), [
    "item 3",
    "item 20",
    "item 60",
  ]);
  strictEqual(events.at(-1), "item 60");
});

Deno.test("ApplyQueue limits the batches in flight, and does not pipeline small ones", async () => {
  const { queue, stateMachine, give } = setUp();
  stateMachine.hold();
  await give(2);
  await give(1 + AHEAD);
  deepStrictEqual([stateMachine.batches, queue.isBusy], [["2-2"], true]);
  await give(2 + AHEAD);
  deepStrictEqual(stateMachine.batches, ["2-2", `3-${2 + AHEAD}`]);
  await give(200);
  strictEqual(stateMachine.batches.length, APPLY_BATCHES_IN_FLIGHT_MAX);
  stateMachine.release();
  await settle();
  deepStrictEqual([stateMachine.applied.index, queue.isBusy], [200, false]);
});

Deno.test("ApplyQueue delays entries for a limited time while no request waits for them", async () => {
  const { queue, stateMachine, clock, awaited, give } = setUp();
  awaited.is = false;
  await give(2);
  await settle();
  await give(3);
  await give(4);
  deepStrictEqual(stateMachine.batches, ["2-2"], "the first after a pause does not wait");
  clock.advance(APPLY_DELAY_MS);
  await settle();
  await give(5);
  deepStrictEqual(stateMachine.batches, ["2-2", "3-4"]);
  queue.endDelay();
  for (
    const kind of ["normal", new Uint8Array(APPLY_DELAY_BYTES_MAX + 1), "conf_change"] as const
  ) {
    await settle();
    await give(queue.appliedIndex + 1, { [queue.appliedIndex + 1]: kind });
  }
  await settle();
  awaited.is = true;
  await give(9);
  deepStrictEqual(stateMachine.batches.slice(2), ["5-5", "6-6", "7-7", "8-8", "9-9"]);
});

Deno.test("ApplyQueue limits a batch's size, but sends a larger entry alone", async () => {
  const { stateMachine, give } = setUp();
  stateMachine.hold();
  const half = new Uint8Array(APPLY_BATCH_BYTES_MAX / 2 + 1);
  await give(5, { 3: new Uint8Array(APPLY_BATCH_BYTES_MAX + 1), 4: half, 5: half });
  stateMachine.release();
  await settle();
  deepStrictEqual(stateMachine.batches, ["2-2", "3-3", "4-4", "5-5"]);
});

Deno.test("ApplyQueue rejects a gap", async () => {
  const { queue, give } = setUp();
  await give(3);
  throws(() => queue.add(itemOf(5, 6)), /gap/);
  throws(() => queue.add(itemOf(3, 3)), /gap/);
});

Deno.test("ApplyQueue ends a batch after a configuration change, and waits for it (D2)", async () => {
  const { stateMachine, give } = setUp();
  stateMachine.hold();
  await give(60, { 4: "conf_change" });
  deepStrictEqual(stateMachine.batches, ["2-4"]);
  stateMachine.release();
  await settle();
  deepStrictEqual([stateMachine.batches, stateMachine.applied.index], [["2-4", "5-60"], 60]);
});

Deno.test("ApplyQueue stops at a blocked entry until its decision is found, then obeys it (A4)", async () => {
  const { queue, stateMachine, events, give } = setUp();
  stateMachine.blocking.add(4);
  stateMachine.hold();
  await give(5);
  await give(40);
  stateMachine.release();
  await settle();
  deepStrictEqual([stateMachine.applied.index, events.at(-1)], [3, "missing 4"]);
  const { length } = stateMachine.batches;
  await give(50);
  await settle();
  deepStrictEqual([stateMachine.batches.length, stateMachine.decisions], [length, []]);
  queue.pollDecision();
  await settle();
  strictEqual(events.at(-1), "missing 4");
  await give(52, { 51: decisionPayload(4, "run") });
  await settle();
  deepStrictEqual([stateMachine.decisions, stateMachine.applied.index], [["run 4"], 52]);
  deepStrictEqual(indexesOf(stateMachine), upTo(52));
});

Deno.test("ApplyQueue sends a decided entry again only after later batches in flight have returned (A4)", async () => {
  const { stateMachine, give } = setUp();
  stateMachine.blocking.add(2);
  const answers: (() => void)[] = [];
  const { apply } = stateMachine;
  stateMachine.apply = async (entries) => {
    await new Promise<void>((resolve) => answers.push(resolve));
    return await apply.call(stateMachine, entries);
  };
  await give(2);
  await give(40, { 3: decisionPayload(2, "abort") });
  answers[0]?.();
  await settle();
  deepStrictEqual([stateMachine.decisions, answers.length], [["abort 2"], 2]);
  answers[1]?.();
  await settle();
  strictEqual(answers.length, 3);
  for (let place = 2; place < answers.length; place++) {
    answers[place]?.();
    await settle();
  }
  deepStrictEqual(indexesOf(stateMachine), upTo(40));
});

Deno.test("ApplyQueue retries after a full disk without repeating or losing entries (A3)", async () => {
  const { queue, stateMachine, clock, events, give } = setUp();
  stateMachine.isFull = true;
  stateMachine.hold();
  await give(3);
  await give(40);
  stateMachine.release();
  await settle();
  deepStrictEqual([queue.isDiskFull, events, stateMachine.batches.length], [true, [], 2]);
  clock.advance(RETRY_MS - 1);
  await settle();
  strictEqual(stateMachine.batches.length, 2);
  clock.advance(1);
  await settle();
  deepStrictEqual([queue.isDiskFull, stateMachine.batches.length], [true, 3]);
  stateMachine.isFull = false;
  clock.advance(RETRY_MS);
  await settle();
  deepStrictEqual([queue.isDiskFull, indexesOf(stateMachine)], [false, upTo(40)]);
});

Deno.test("ApplyQueue.drain() waits for batches in flight, and sends none until resumeAt() (S2)", async () => {
  const { queue, stateMachine, events, give } = setUp();
  stateMachine.hold();
  await give(2);
  let isDrained = false;
  const drained = queue.drain().then(() => {
    isDrained = true;
  });
  await give(40);
  await settle();
  ok(!isDrained);
  throws(() => queue.resumeAt(logIndex(9)), /not drained/);
  stateMachine.release();
  await drained;
  await settle();
  deepStrictEqual([stateMachine.batches, queue.appliedIndex], [["2-2"], 2]);
  stateMachine.applied = { ...stateMachine.applied, index: logIndex(30) };
  queue.resumeAt(logIndex(30));
  await settle();
  deepStrictEqual(stateMachine.batches, ["2-2", "31-40"]);
  deepStrictEqual(events.filter((each) => each.startsWith("item")), [
    "item 2",
    "item 30",
    "item 40",
  ]);
});

Deno.test("ApplyQueue reports the part of an item before a blocked entry, so configuration changes take effect (D2)", async () => {
  const { stateMachine, events, give } = setUp();
  stateMachine.blocking.add(5);
  await give(7, { 3: "conf_change" });
  await settle();
  strictEqual(stateMachine.applied.index, 4);
  deepStrictEqual(events.filter((each) => each.startsWith("item")), ["item 3", "item 4"]);
});

Deno.test("ApplyQueue.resumeAt() forgets a blocked entry that the snapshot covers", async () => {
  const { queue, stateMachine, events, give } = setUp();
  stateMachine.blocking.add(3);
  await give(10);
  await settle();
  strictEqual(events.at(-1), "missing 3");
  await queue.drain();
  stateMachine.applied = { ...stateMachine.applied, index: logIndex(8) };
  queue.resumeAt(logIndex(8));
  await settle();
  deepStrictEqual([stateMachine.applied.index, stateMachine.decisions], [10, []]);
});

Deno.test("ApplyQueue.stop() cancels the decision search and starts no other, as the log is about to close", async () => {
  for (const isParked of [true, false]) {
    const { queue, log, stateMachine, events, give } = setUp();
    stateMachine.blocking.add(3);
    if (!isParked) stateMachine.hold();
    await give(4);
    await settle();
    queue.stop();
    log.read = () => Promise.reject(new Error("The log is closed"));
    stateMachine.release();
    await settle();
    queue.pollDecision();
    queue.advanceCommitted(logIndex(9));
    await settle();
    deepStrictEqual(events.filter((each) => each.startsWith("fatal")), []);
  }
});

Deno.test("ApplyQueue.stop() sends nothing more and leaves no timer", async () => {
  const { queue, stateMachine, clock, events, give } = setUp();
  stateMachine.isFull = true;
  await give(3);
  await settle();
  strictEqual(clock.timerCount, 1);
  queue.stop();
  strictEqual(clock.timerCount, 0);
  stateMachine.isFull = false;
  clock.advance(RETRY_MS);
  await settle();
  deepStrictEqual([events, stateMachine.batches], [[], ["2-3"]]);
});

Deno.test("ApplyQueue.stop() leaves no timer when a batch later reports a full disk", async () => {
  const { queue, stateMachine, clock, give } = setUp();
  stateMachine.isFull = true;
  stateMachine.hold();
  await give(2);
  queue.stop();
  stateMachine.release();
  await settle();
  deepStrictEqual([queue.isDiskFull, clock.timerCount], [true, 0]);
});

Deno.test("ApplyQueue.skipTo() skips the entries that a re-seeded database contains, and applies the rest (V2)", async () => {
  const { queue, stateMachine, events, give } = setUp();
  await give(3);
  await settle();
  queue.hold();
  await give(6, { 5: "conf_change" });
  await give(8);
  await settle();
  deepStrictEqual(indexesOf(stateMachine), [2, 3], "held");
  events.splice(0);
  await queue.drain();
  stateMachine.applied = { ...stateMachine.applied, index: logIndex(10) };
  queue.skipTo(logIndex(10));
  deepStrictEqual(events, ["applied 5", "item 5", "applied 8", "item 6", "item 8"]);
  queue.release();
  await give(9);
  await give(12);
  await settle();
  deepStrictEqual(indexesOf(stateMachine), [2, 3, 11, 12]);
  deepStrictEqual(events.slice(5), [
    "applied 9",
    "item 9",
    "applied 10",
    "item 10",
    "applied 12",
    "item 12",
  ]);
  strictEqual(queue.appliedIndex, 12);
});

Deno.test("ApplyQueue.skipTo() rejects a database that is behind the applied index", async () => {
  const { queue, give } = setUp();
  await give(3);
  await settle();
  throws(() => queue.skipTo(logIndex(3)), /the index is already applied/);
});

Deno.test("ApplyQueue sends the rest again after a batch returns early, once later batches have returned (A4)", async () => {
  const { stateMachine, give } = setUp();
  stateMachine.long.add(4);
  stateMachine.hold();
  await give(5);
  await give(40);
  stateMachine.release();
  await settle();
  deepStrictEqual(
    [stateMachine.batches, stateMachine.longWrite?.index],
    [["2-5", "6-40", "4-40"], 4],
  );
  stateMachine.report({ state: "finished" });
  await give(60, { 60: decisionPayload(4, "run") });
  await settle();
  deepStrictEqual(stateMachine.batches.slice(3), ["5-60"]);
  deepStrictEqual(indexesOf(stateMachine), upTo(60));
});

Deno.test("ApplyQueue follows a long write whose report overtakes the previous batch's result (A4)", async () => {
  const { queue, stateMachine, events, give } = setUp();
  stateMachine.long.add(3);
  const late = Promise.withResolvers<void>();
  const { apply } = stateMachine;
  stateMachine.apply = async (entries) => {
    const outcome = await apply.call(stateMachine, entries);
    await late.promise;
    return outcome;
  };
  await give(2);
  await give(40);
  await settle();
  stateMachine.report({ state: "finished", isAbortable: true });
  await settle();
  // A read must not skip entry 2, and no decision is sought out of order.
  deepStrictEqual([queue.pending, queue.readableIndex, events], [undefined, 1, []]);
  late.resolve();
  await settle();
  deepStrictEqual([queue.pending?.index, queue.readableIndex], [3, 40]);
  await give(41, { 41: decisionPayload(3, "run") });
  await settle();
  deepStrictEqual([stateMachine.decisions, indexesOf(stateMachine)], [["run 3"], upTo(41)]);
});

Deno.test("ApplyQueue.readableIndex passes only an abortable write, and never its decision (A4)", async () => {
  const { queue, stateMachine, events, give } = setUp();
  stateMachine.long.add(2);
  await give(4);
  await settle();
  deepStrictEqual([queue.readableIndex, events.at(-1)], [1, "missing 2"]);
  stateMachine.report({ isAbortable: true });
  await settle();
  deepStrictEqual([queue.readableIndex, events.at(-2)], [4, "readable 4"]);
  await give(5);
  await settle();
  strictEqual(queue.readableIndex, 5);
  await give(8, { 6: decisionPayload(2, "run") });
  await settle();
  // The write is still running here, but another replica may have committed it by now.
  stateMachine.report({});
  await give(9);
  await settle();
  deepStrictEqual([queue.appliedIndex, queue.readableIndex, queue.isStalled], [1, 5, true]);
  stateMachine.report({ state: "finished" });
  await settle();
  deepStrictEqual([queue.readableIndex, queue.isStalled], [9, false]);
});

Deno.test("ApplyQueue.readableIndex does not pass a blocked entry (A4)", async () => {
  const { queue, stateMachine, give } = setUp();
  stateMachine.blocking.add(3);
  await give(5);
  await settle();
  deepStrictEqual([queue.pending?.index, queue.readableIndex], [3, 2]);
});

Deno.test("ApplyQueue.drain() and stop() roll back a long write, whenever it is reported (A4)", async () => {
  for (const end of ["drain", "stop"] as const) {
    for (const isReported of [true, false]) {
      const { queue, stateMachine, give } = setUp();
      stateMachine.long.add(2);
      if (!isReported) stateMachine.hold();
      await give(3);
      await settle();
      const ended = queue[end]();
      stateMachine.release();
      await settle();
      deepStrictEqual(
        [queue.isBusy, queue.pending, queue.longWrite],
        [false, undefined, undefined],
      );
      deepStrictEqual([stateMachine.batches, stateMachine.entries], [["2-3"], []]);
      await ended;
    }
  }
});

/** Makes the state machine stop before the entry at `index`, as before one that loads a file. */
function stopAtLoad(stateMachine: MemoryStateMachine, index: number): void {
  const apply = stateMachine.apply.bind(stateMachine);
  stateMachine.apply = async (entries) => {
    const at = entries.findIndex((entry) => entry.index === index);
    if (at < 0) return await apply(entries);
    return { ...await apply(entries.slice(0, at)), awaitedFile: "file" };
  };
}

Deno.test("ApplyQueue stops before a load's entry, and continues after the switch (S6)", async () => {
  const { queue, stateMachine, events, give } = setUp();
  stopAtLoad(stateMachine, 4);
  await give(5);
  await settle();
  await give(6);
  await settle();
  deepStrictEqual([queue.awaitedLoad?.entry.index, queue.awaitedLoad?.name], [4, "file"]);
  deepStrictEqual([queue.appliedIndex, queue.isStalled], [3, true]);
  ok(!events.includes("item 5"));
  stateMachine.applied = { ...stateMachine.applied, index: logIndex(4) };
  queue.finishLoad("[]");
  await settle();
  deepStrictEqual(indexesOf(stateMachine), [2, 3, 5, 6]);
  deepStrictEqual([queue.awaitedLoad, queue.isStalled], [undefined, false]);
  ok(events.includes("applied 4") && events.includes("item 6"), events.join());
});

Deno.test("ApplyQueue forgets a load that a copy of the leader's database covers (S6)", async () => {
  const { queue, stateMachine, give } = setUp();
  stopAtLoad(stateMachine, 3);
  await give(6);
  await settle();
  strictEqual(queue.awaitedLoad?.entry.index, 3);
  await queue.drain();
  stateMachine.applied = { ...stateMachine.applied, index: logIndex(4) };
  queue.skipTo(logIndex(4));
  await settle();
  strictEqual(queue.awaitedLoad, undefined);
  deepStrictEqual(indexesOf(stateMachine), [2, 5, 6]);
});
