/** Long writes (A4) through the state machine's port, with the real writer thread. */
import { deepStrictEqual, ok, strictEqual } from "node:assert/strict";
import { logIndex } from "../../base/names/ids.ts";
import type { Decision, LongWrite } from "../../node/ports/apply.ts";
import { DenoClock } from "../../base/os/deno_clock.ts";
import { TemporaryFolder, testLibrary } from "../../sqlite/testing/fixtures.ts";
import type { LiveState } from "./storage/live_state.ts";
import { findOutOfMemoryIndex } from "./writes/crash_records.ts";
import type { StateMachine } from "./state_machine.ts";
import { startStateMachine } from "./system_host.ts";
import { copyState } from "../jobs/files/state_file.ts";
import {
  applyOnThread,
  contentOf,
  createTestState,
  entry,
  testState,
} from "../testing/fixtures.ts";
import { counting, ENDLESS_WRITE, megabytes } from "../testing/long_writes.ts";

const LONG = counting(1_500_000);
const UNAPPLIED = {
  appliedIndex: 2,
  results: [],
  awaitedFile: undefined,
  blocked: undefined,
  diskFull: false,
};
const ONE_ROW = '[{"last_insert_id":1,"rows_affected":1}]';
const TIMED_OUT = '[{"error":"execute timeout"}]';

/** Starts a state machine whose entry 2 has created `t(a)`. */
async function start(
  folder: TemporaryFolder,
  { live = {}, writer }: { readonly live?: Partial<LiveState>; readonly writer?: Worker } = {},
): Promise<StateMachine> {
  const path = live.path ?? folder.file("db.sqlite");
  createTestState(path);
  const state = await testState({ path, dataDirectory: folder.path, isSupervised: true });
  const machine = await startStateMachine({
    ...state,
    live: { ...state.live, ...live },
    writer,
    readers: 1,
    clock: new DenoClock(),
    onFatal: (error) => {
      throw error;
    },
  });
  await applyOnThread(machine, [entry(2, ["CREATE TABLE t(a)"])]);
  machine.pending.onLongWrite(() => {});
  return machine;
}

async function withMachine(
  work: (machine: StateMachine, folder: TemporaryFolder) => Promise<void>,
): Promise<void> {
  using folder = new TemporaryFolder();
  const machine = await start(folder);
  try {
    await work(machine, folder);
  } finally {
    await machine.close();
  }
}

/** The next report that satisfies `isWanted`. */
function reported(
  machine: StateMachine,
  isWanted: (long: LongWrite) => boolean,
): Promise<LongWrite> {
  return new Promise((resolve) =>
    machine.pending.onLongWrite(() => {
      const long = machine.pending.longWrite;
      if (long !== undefined && isWanted(long)) resolve(long);
    })
  );
}

const isFinished = ({ state }: LongWrite): boolean => state === "finished";
const isAbortable = (long: LongWrite): boolean => long.isAbortable;

function run(index: number): Decision {
  return { index, decision: "run", reason: "" };
}

function abort(index: number): Decision {
  return { index, decision: "abort", reason: "execute timeout" };
}

async function rowCount(machine: StateMachine): Promise<number> {
  const outcome = await machine.readers.query(
    {
      id: 1,
      body: { kind: "sql", text: "SELECT count(*) FROM t" },
      transaction: false,
      format: 0,
      timeoutMs: 0,
      level: "none",
      freshnessMs: 0,
      freshnessStrict: false,
      linearizableTimeoutMs: 0,
    },
    { unified: false },
  );
  ok(outcome.kind === "answer" && typeof outcome.results === "string");
  return JSON.parse(outcome.results)[0].values[0][0];
}

Deno.test("A long write is reported, is invisible to reads that go on meanwhile, and commits on its decision (A4)", async () => {
  await withMachine(async (machine) => {
    const applied = machine.apply([entry(3, [LONG], { timeoutMs: 9000 })]);
    const { index, timeoutMs } = await reported(machine, isFinished);
    deepStrictEqual([index, timeoutMs], [3, 9000]);
    machine.decision(run(4));
    strictEqual(await rowCount(machine), 0);
    strictEqual(machine.applied.index, 2);
    machine.decision(run(3));
    deepStrictEqual((await applied).results, [ONE_ROW]);
    strictEqual(machine.pending.longWrite, undefined);
    strictEqual(await rowCount(machine), 1);
  });
});

Deno.test("An abort stops an endless write; later batches are returned unapplied (A4)", async () => {
  await withMachine(async (machine) => {
    const entries = [entry(3, [ENDLESS_WRITE]), entry(4, ["INSERT INTO t VALUES(2)"])];
    const outcomes = Promise.all(entries.map((item) => machine.apply([item])));
    await reported(machine, isAbortable);
    machine.decision(abort(3));
    deepStrictEqual(await outcomes, [UNAPPLIED, UNAPPLIED]);
    strictEqual(machine.pending.longWrite, undefined);
    deepStrictEqual((await applyOnThread(machine, entries)).results, [TIMED_OUT, ONE_ROW]);
  });
});

Deno.test("A long write after small ones, which use the mailbox, gets its decision (A4)", async () => {
  await withMachine(async (machine) => {
    const next = (sql: string): ReturnType<typeof entry> => entry(machine.applied.index + 1, [sql]);
    for (let round = 0; round < 4; round++) {
      for (let count = 0; count < 10; count++) await applyOnThread(machine, [next("SELECT 1")]);
      const item = next(LONG);
      const applied = machine.apply([item]);
      await reported(machine, isFinished);
      const isAborted = round % 2 === 0;
      machine.decision(isAborted ? abort(item.index) : run(item.index));
      strictEqual((await applied).results.length, isAborted ? 0 : 1);
      strictEqual(machine.pending.longWrite, undefined);
      if (isAborted) deepStrictEqual((await machine.apply([item])).results, [TIMED_OUT]);
    }
    strictEqual(await rowCount(machine), 2);
  });
});

Deno.test("interruptLongWrite() rolls a long write back, and does not affect its next run (A4)", async () => {
  await withMachine(async (machine) => {
    const item = entry(3, [LONG]);
    const applied = machine.apply([item]);
    await reported(machine, isFinished);
    machine.pending.interruptLongWrite();
    deepStrictEqual(await applied, UNAPPLIED);
    strictEqual(await rowCount(machine), 0);
    machine.pending.interruptLongWrite();
    deepStrictEqual((await applyOnThread(machine, [item])).results, [ONE_ROW]);
  });
});

for (const when of ["before", "after"] as const) {
  Deno.test(`close() rolls back a write ${when} it is reported as long (A4)`, async () => {
    using folder = new TemporaryFolder();
    const machine = await start(folder);
    const before = contentOf(folder.file("db.sqlite"));
    const applied = machine.apply([entry(3, ["INSERT INTO t VALUES(1)", ENDLESS_WRITE])]);
    if (when === "after") await reported(machine, isAbortable);
    await machine.close();
    deepStrictEqual(await applied, UNAPPLIED);
    strictEqual(contentOf(folder.file("db.sqlite")), before);
  });
}

Deno.test("A crash during a decided write, which has no memory limit, counts as a lack of memory (A4b)", async () => {
  await withMachine(async (machine, folder) => {
    machine.decision(run(3));
    const applied = machine.apply([entry(3, [ENDLESS_WRITE])]);
    await reported(machine, () => true);
    // What the next process would find if this one were killed now.
    strictEqual(findOutOfMemoryIndex(folder.path), 3);
    machine.pending.interruptLongWrite();
    deepStrictEqual(await applied, UNAPPLIED);
  });
});

Deno.test("A long write may use no more memory than the smallest member has (A4)", async () => {
  await withMachine(async (machine) => {
    // Values of 360 MB in all, which is above the least limit of a long write.
    const values = [0, 1, 2].map((more) => `hex(zeroblob(${40_000_000 + more}))`);
    const item = entry(3, [`INSERT INTO t SELECT length(max(${values.join()}))`]);
    machine.pending.setLongWriteLimits({ othersMemoryBytes: 512 * 1024 ** 2, timeMs: 60_000 });
    const { blocked } = await applyOnThread(machine, [item]);
    deepStrictEqual(blocked, { state: "blocked", index: logIndex(3), shortage: "memory" });
    machine.pending.setLongWriteLimits({ othersMemoryBytes: 2 * 1024 ** 3, timeMs: 60_000 });
    deepStrictEqual((await applyOnThread(machine, [item])).results, [ONE_ROW]);
  });
});

for (const decided of ["on disk", "before the spill"] as const) {
  Deno.test(`A long write that fills memory spills the database, and obeys a decision made ${decided} (A3, A4)`, async () => {
    using folder = new TemporaryFolder();
    Deno.mkdirSync(folder.file("ram"));
    const [from, to] = [folder.file("ram/db.sqlite"), folder.file("db.sqlite")];
    const spillToDisk = (): Promise<Partial<LiveState>> => {
      copyState(testLibrary(), { from, to, isDurable: false });
      return Promise.resolve({ path: to, spillToDisk: undefined });
    };
    const url = new URL("../testing/full_writer_worker.ts", import.meta.url);
    const writer = new Worker(url, { type: "module" });
    const machine = await start(folder, { live: { path: from, spillToDisk }, writer });
    try {
      const item = entry(3, [megabytes(60)]);
      deepStrictEqual(await machine.apply([item]), { ...UNAPPLIED, mustDrain: true });
      strictEqual(machine.pending.longWrite, undefined);
      const isAborted = decided === "before the spill";
      if (isAborted) machine.decision(abort(3));
      const { results } = await applyOnThread(machine, [item]);
      deepStrictEqual(results, [isAborted ? TIMED_OUT : ONE_ROW.replaceAll("1", "60")]);
      strictEqual((await machine.stats()).path, to);
      strictEqual(await rowCount(machine), isAborted ? 0 : 60);
    } finally {
      await machine.close();
    }
  });
}
