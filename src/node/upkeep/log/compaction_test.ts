import { deepStrictEqual, ok, rejects, strictEqual } from "node:assert/strict";
import { OperatingError } from "../../../base/errors/errors.ts";
import { logIndex } from "../../../base/names/ids.ts";
import { FakeClock } from "../../../base/os/testing/fake_clock.ts";
import { Compaction, type CompactionPolicy, TRAILING_LOG_BYTES } from "./compaction.ts";
import {
  memoryEntry,
  MemoryLog,
  MemoryStateMachine,
  QUIET_PEERS,
  settle,
} from "../../testing/fakes.ts";

const INTERVAL_MS = 1_000;
const POLICY = { entriesMin: 10, bytesMin: 0, intervalMs: INTERVAL_MS, trailingEntries: 3 };

interface Parts {
  readonly compaction: Compaction;
  readonly log: MemoryLog;
  readonly stateMachine: MemoryStateMachine;
  readonly clock: FakeClock;
  readonly fatal: unknown[];
}

/** The state machine has applied up to `applied`; its database has 1,000 bytes. */
const UNHINDERED = { peers: QUIET_PEERS, history: undefined, isTrusted: () => true };

function setUp(applied: number, policy: Partial<CompactionPolicy> = {}): Parts {
  const log = new MemoryLog();
  log.entries = Array.from({ length: applied - 1 }, (_, place) => memoryEntry(2 + place));
  log.hardState = { ...log.hardState, commit: log.lastIndex };
  log.sizeBytes = 2_000;
  const stateMachine = new MemoryStateMachine(log, applied);
  const clock = new FakeClock();
  const fatal: unknown[] = [];
  const compaction = new Compaction({
    ...UNHINDERED,
    log,
    stateMachine: stateMachine.port,
    clock,
    policy: { ...POLICY, ...policy },
    runExclusive: (work) => work(),
    onFatal: (error) => fatal.push(error),
  });
  return { compaction, log, stateMachine, clock, fatal };
}

async function pass(clock: FakeClock): Promise<void> {
  clock.advance(INTERVAL_MS);
  await settle();
}

const ALL_STEPS = ["marker 20", "purge 17", "release but 2"];

Deno.test("Compaction.snapshot() writes the snapshot record before deleting the log and old generations", async () => {
  const { compaction, log } = setUp(20);
  ok(await compaction.snapshot({ trailingEntries: 3 }));
  deepStrictEqual([log.calls, log.snapshotPoint.generation], [ALL_STEPS, 2]);
  ok(!(await compaction.snapshot({ trailingEntries: 3 })));
  deepStrictEqual([log.calls, compaction.snapshotCount], [ALL_STEPS, 1]);
});

Deno.test("Compaction.snapshot() joins the one in progress", async () => {
  const { compaction, stateMachine } = setUp(20);
  const both = [
    compaction.snapshot({ trailingEntries: 3 }),
    compaction.snapshot({ trailingEntries: 0 }),
  ];
  deepStrictEqual([await Promise.all(both), stateMachine.snapshotCount], [[true, true], 1]);
});

Deno.test("Compaction deletes nothing if the snapshot record cannot be written", async () => {
  const { log, stateMachine, clock, fatal } = setUp(20);
  const compaction = new Compaction({
    ...UNHINDERED,
    log,
    stateMachine: stateMachine.port,
    clock,
    policy: POLICY,
    runExclusive: () => Promise.reject(new Error("no marker")),
    onFatal: (error) => fatal.push(error),
  });
  await rejects(compaction.snapshot({ trailingEntries: 3 }), /no marker/);
  deepStrictEqual(log.calls, []);
  compaction.onStart();
  await pass(clock);
  strictEqual(fatal.length, 1);
});

Deno.test("Compaction waits for enough entries, and for a log as large as the database", async () => {
  const { compaction, log, stateMachine, clock } = setUp(10);
  compaction.onStart();
  await pass(clock);
  strictEqual(stateMachine.snapshotCount, 0);
  log.entries.push(memoryEntry(11));
  stateMachine.applied = { ...stateMachine.applied, index: logIndex(11) };
  log.sizeBytes = 999;
  await pass(clock);
  strictEqual(stateMachine.snapshotCount, 0);
  log.sizeBytes = 1_000;
  await pass(clock);
  strictEqual(stateMachine.snapshotCount, 1);
});

Deno.test("Compaction waits only for the entry count if the operator has set it (N4)", async () => {
  const { compaction, stateMachine, log, clock } = setUp(20, { entriesSuffice: true });
  log.sizeBytes = 999;
  compaction.onStart();
  await pass(clock);
  strictEqual(stateMachine.snapshotCount, 1);
  const early = setUp(10, { entriesSuffice: true });
  early.compaction.onStart();
  await pass(early.clock);
  strictEqual(early.stateMachine.snapshotCount, 0);
});

Deno.test("Compaction counts the log's growth since the last snapshot, and the whole log after a restart", async () => {
  const { compaction, log, stateMachine, clock } = setUp(20);
  compaction.onStart();
  await pass(clock);
  strictEqual(stateMachine.snapshotCount, 1);
  for (let index = 21; index <= 40; index++) log.entries.push(memoryEntry(index));
  stateMachine.applied = { ...stateMachine.applied, index: logIndex(40) };
  log.sizeBytes = 2_999;
  await pass(clock);
  strictEqual(stateMachine.snapshotCount, 1);
  log.sizeBytes = 3_000;
  await pass(clock);
  strictEqual(stateMachine.snapshotCount, 2);
});

Deno.test("Compaction is triggered by size alone if the policy has a size limit", async () => {
  const { compaction, stateMachine, clock } = setUp(3, { bytesMin: 1_500 });
  compaction.onStart();
  await pass(clock);
  strictEqual(stateMachine.snapshotCount, 1);
});

Deno.test("Compaction keeps fewer trailing entries if they are large, unless a count was requested", async () => {
  const { compaction, log, clock } = setUp(21, { trailingEntries: 15 });
  // 20 entries, of which two and a half fit.
  log.sizeBytes = 8 * TRAILING_LOG_BYTES;
  compaction.onStart();
  await pass(clock);
  deepStrictEqual(log.calls.slice(0, 2), ["marker 21", "purge 19"]);
  const byHand = setUp(21);
  byHand.log.sizeBytes = 8 * TRAILING_LOG_BYTES;
  await byHand.compaction.snapshot({ trailingEntries: 15 });
  deepStrictEqual(byHand.log.calls.slice(0, 2), ["marker 21", "purge 6"]);
});

Deno.test("Compaction retries at the next interval after a full disk", async () => {
  const { compaction, stateMachine, clock, fatal } = setUp(20);
  const { snapshot } = stateMachine;
  stateMachine.snapshot = () => Promise.reject(new OperatingError("disk_full", "full"));
  compaction.onStart();
  await pass(clock);
  strictEqual(compaction.snapshotCount, 0);
  stateMachine.snapshot = snapshot;
  await pass(clock);
  deepStrictEqual([compaction.snapshotCount, fatal], [1, []]);
});

Deno.test("Compaction.onStop() waits for a snapshot that is being recorded, and starts no other", async () => {
  const { compaction, log, clock } = setUp(20);
  const purged = Promise.withResolvers<void>();
  const { purge } = log;
  log.purge = async (index) => {
    await purged.promise;
    await purge.call(log, index);
  };
  const running = compaction.snapshot({ trailingEntries: 3 });
  await settle();
  let isStopped = false;
  const stopped = compaction.onStop().then(() => {
    isStopped = true;
  });
  await settle();
  ok(!isStopped);
  await rejects(compaction.snapshot({ trailingEntries: 3 }), { code: "not_ready" });
  purged.resolve();
  await stopped;
  deepStrictEqual([await running, log.calls, clock.timerCount], [true, ALL_STEPS, 0]);
});

Deno.test("Compaction.onStop() abandons a database copy, which then has no effect", async () => {
  const { compaction, log, stateMachine } = setUp(20);
  const copied = Promise.withResolvers<void>();
  const { snapshot } = stateMachine;
  stateMachine.snapshot = async () => {
    await copied.promise;
    return await snapshot.call(stateMachine);
  };
  const refused = rejects(compaction.snapshot({ trailingEntries: 3 }), { code: "not_ready" });
  await settle();
  await compaction.onStop();
  await refused;
  copied.resolve();
  await settle();
  deepStrictEqual(log.calls, []);
});

Deno.test("Compaction.finish() copies the database only if a write was applied since the last snapshot (D7)", async () => {
  const { compaction, log, stateMachine } = setUp(20);
  const write = log.entries;
  log.entries = write.map(({ index }) => memoryEntry(index, { payload: new Uint8Array(0) }));
  log.entries.push(memoryEntry(21));
  await compaction.onStop();
  await compaction.finish();
  deepStrictEqual([stateMachine.snapshotCount, log.calls], [0, []]);
  log.entries = write;
  await compaction.finish();
  deepStrictEqual([stateMachine.snapshotCount, log.calls], [1, ["marker 20", "purge 17"]]);
});

Deno.test("Compaction.finish() records the copy that stop() abandoned, and makes no second one", async () => {
  const { compaction, log, stateMachine } = setUp(20);
  const copied = Promise.withResolvers<void>();
  const { snapshot } = stateMachine;
  stateMachine.snapshot = async () => {
    await copied.promise;
    return await snapshot.call(stateMachine);
  };
  const refused = rejects(compaction.snapshot({ trailingEntries: 3 }), { code: "not_ready" });
  await settle();
  await compaction.onStop();
  await refused;
  const finished = compaction.finish();
  await settle();
  copied.resolve();
  await finished;
  deepStrictEqual([stateMachine.snapshotCount, log.calls], [1, ["marker 20", "purge 17"]]);
});

Deno.test("Compaction.onStop() also ends a check that waits for a busy writer", async () => {
  const { compaction, stateMachine, clock, fatal } = setUp(20);
  const busy = Promise.withResolvers<void>();
  stateMachine.statsGate = busy.promise;
  compaction.onStart();
  await pass(clock);
  await compaction.onStop();
  busy.resolve();
  await settle();
  deepStrictEqual([stateMachine.snapshotCount, clock.timerCount, fatal], [0, 0, []]);
});

Deno.test("Compaction.dropApplied() starts a segment, and deletes the earlier ones once they are applied", async () => {
  const { compaction, log, stateMachine, clock } = setUp(20);
  const { applied } = stateMachine;
  // The last entries written are not applied yet.
  stateMachine.applied = { ...applied, index: logIndex(18) };
  const dropped = compaction.dropApplied();
  await settle();
  deepStrictEqual(log.calls, ["marker 1"]);
  stateMachine.applied = applied;
  clock.advance(INTERVAL_MS);
  await dropped;
  deepStrictEqual(log.calls, ["marker 1", "marker 20", "purge 20", "release but 2", "purge 20"]);
  // There is nothing new to snapshot, but the log before the snapshot may be corrupt.
  await compaction.dropApplied();
  deepStrictEqual(log.calls.slice(5), ["marker 20", "purge 20"]);
});

Deno.test("Compaction.dropApplied() waits only a limited time for stalled apply", async () => {
  const { compaction, log, stateMachine, clock } = setUp(20);
  stateMachine.applied = { ...stateMachine.applied, index: logIndex(18) };
  const dropped = compaction.dropApplied();
  for (let poll = 0; poll < 100; poll++) await pass(clock);
  await dropped;
  deepStrictEqual(log.calls.slice(0, 3), ["marker 1", "marker 18", "purge 18"]);
});

Deno.test("Compaction.dropApplied() continues when a full disk has no space for a new segment", async () => {
  const { log, stateMachine, clock, fatal } = setUp(20);
  const compaction = new Compaction({
    ...UNHINDERED,
    log,
    stateMachine: stateMachine.port,
    clock,
    policy: POLICY,
    runExclusive: () => Promise.reject(new OperatingError("disk_full", "full")),
    onFatal: (error) => fatal.push(error),
  });
  await compaction.dropApplied();
  deepStrictEqual([log.calls, fatal], [["purge 1"], []]);
});

Deno.test("Compaction takes a snapshot after few entries that cost several copies to apply", async () => {
  const { compaction, log, stateMachine, clock } = setUp(3);
  log.sizeBytes = 10;
  let replayMs = 39_000;
  Object.assign(stateMachine.port, { costs: { copyMs: 10_000, replayMs: () => replayMs } });
  compaction.onStart();
  await pass(clock);
  strictEqual(stateMachine.snapshotCount, 0);
  replayMs = 40_000;
  await pass(clock);
  strictEqual(stateMachine.snapshotCount, 1);
});
