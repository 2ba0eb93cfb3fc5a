/**
 * The watchdog of the crash-loop breaker (A4b) distinguishes a hung writer from a slow entry, a
 * wait between entries and a suspended process. An entry recorded as poison does not run after a
 * restart.
 */
import { deepStrictEqual, match, strictEqual } from "node:assert/strict";
import { logIndex } from "../../base/names/ids.ts";
import { CRASH_REASON } from "../../command/command.ts";
import type { Timer } from "../../base/os/clock.ts";
import { DenoClock } from "../../base/os/deno_clock.ts";
import { FakeClock } from "../../base/os/testing/fake_clock.ts";
import { TemporaryFolder } from "../../sqlite/testing/fixtures.ts";
import { firstStep } from "../testing/transactions.ts";
import { Watchdog, WriterHeartbeat } from "./watchdog.ts";
import { WATCHDOG_POLL_MS, WATCHDOG_POLLS_MAX } from "../shared/limits.ts";
import type { StateMachine } from "../main/state_machine.ts";
import { startStateMachine } from "../main/system_host.ts";
import { applyOnThread, createTestState, entry, testState } from "../testing/fixtures.ts";

/** Spends at least 100 ms in one VM step that cannot be interrupted. */
const ONE_LONG_STEP = "INSERT INTO t SELECT length(hex(zeroblob(40000000)))";
const IMPATIENT = { pollMs: 1000, pollsMax: 10 };

/** Makes the ten seconds of `IMPATIENT`, and of an interactive transaction, pass in 50 ms. */
class FastClock extends DenoClock {
  override startTimer(delayMs: number, callback: () => void): Timer {
    return super.startTimer(delayMs / 200, callback);
  }
}

Deno.test("Watchdog reports once when the writer makes no progress in an entry", () => {
  const memory = WriterHeartbeat.allocate();
  const watch = new WriterHeartbeat(memory);
  const clock = new FakeClock();
  const stuck: number[] = [];
  const onHung = (index: number): void => void stuck.push(index);
  const watchdog = new Watchdog({ memory, clock, onHung, timeLimitMs: () => 0 });
  const pass = (looks: number, work: () => void = () => {}): void => {
    for (let look = 0; look < looks; look++) {
      clock.advance(WATCHDOG_POLL_MS);
      work();
    }
  };
  pass(2 * WATCHDOG_POLLS_MAX);
  watch.enter(2 ** 40, 0);
  pass(2 * WATCHDOG_POLLS_MAX, () => watch.beat());
  pass(WATCHDOG_POLLS_MAX - 1);
  watch.enter(0, 0);
  pass(2 * WATCHDOG_POLLS_MAX);
  watch.enter(7, 0);
  pass(WATCHDOG_POLLS_MAX);
  deepStrictEqual(stuck, []);
  pass(2 * WATCHDOG_POLLS_MAX);
  deepStrictEqual(stuck, [7]);
  watchdog.stop();
});

Deno.test("Watchdog allows a step the write's time limit, and at least a minute (A4b)", () => {
  const secondsUntilHung = (timeoutMs: number, timeLimitMs: number): number => {
    const memory = WriterHeartbeat.allocate();
    const clock = new FakeClock();
    let isHung = false;
    const onHung = (): void => void (isHung = true);
    const watchdog = new Watchdog({ memory, clock, onHung, timeLimitMs: () => timeLimitMs });
    new WriterHeartbeat(memory).enter(7, timeoutMs);
    // The first poll sees the heartbeat of the entry's start.
    clock.advance(WATCHDOG_POLL_MS);
    let seconds = 0;
    for (; !isHung && seconds < 1000; seconds++) clock.advance(1000);
    watchdog.stop();
    return seconds;
  };
  strictEqual(secondsUntilHung(0, 300_000), 300);
  strictEqual(secondsUntilHung(600_000, 300_000), 600);
  strictEqual(secondsUntilHung(90_000, 300_000), 90);
  strictEqual(secondsUntilHung(50, 300_000), 60);
  strictEqual(secondsUntilHung(0, 1000), 60);
});

interface Place {
  readonly path: string;
  readonly dataDirectory: string;
  readonly failures: unknown[];
}

async function start(
  { path, dataDirectory, failures }: Place,
  watchdog?: { readonly pollMs: number; readonly pollsMax: number },
): Promise<StateMachine> {
  return await startStateMachine({
    ...await testState({ path, dataDirectory, isSupervised: true }),
    readers: 1,
    clock: watchdog === undefined ? new DenoClock() : new FastClock(),
    watchdog,
    onFatal: (error) => failures.push(error),
  });
}

Deno.test("An uninterruptible entry is recorded and stops the process; the next start aborts it without running it (A4b)", async () => {
  using folder = new TemporaryFolder();
  const dataDirectory = folder.path;
  Deno.mkdirSync(`${dataDirectory}/state`);
  const place = { path: folder.file("db.sqlite"), dataDirectory, failures: [] as unknown[] };
  createTestState(place.path);
  const stuck = await start(place, IMPATIENT);
  strictEqual((await applyOnThread(stuck, [entry(2, ["CREATE TABLE t(a)"])])).appliedIndex, 2);
  const entries = [entry(3, ["INSERT INTO t VALUES(1)"]), entry(4, [ONE_LONG_STEP])];
  // The statement eventually returns here, because a test cannot exit its own process.
  await applyOnThread(stuck, entries);
  await stuck.close();
  strictEqual(place.failures.length, 1);
  match(String(place.failures[0]), /Entry 4 hung the writer/);
  const next = await start(place);
  deepStrictEqual(next.crashes.poisonIndexes, [4]);
  await next.close();
});

Deno.test("An uninterruptible interactive transaction leaves no record, which would block all others after a restart", async () => {
  using folder = new TemporaryFolder();
  const dataDirectory = folder.path;
  Deno.mkdirSync(`${dataDirectory}/state`);
  const place = { path: folder.file("db.sqlite"), dataDirectory, failures: [] as unknown[] };
  createTestState(place.path);
  const stuck = await start(place, IMPATIENT);
  await applyOnThread(stuck, [entry(2, ["CREATE TABLE t(a)"])]);
  const { payload = new Uint8Array() } = entry(3, ["BEGIN", ONE_LONG_STEP]);
  await stuck.runStep(firstStep(1, payload));
  await stuck.close();
  match(String(place.failures), /A statement of an interactive transaction hung/);
  const next = await start(place);
  deepStrictEqual(next.crashes.poisonIndexes, []);
  await next.close();
});

Deno.test("A poison entry waits for its decision without running, and returns the abort reason (A4b)", async () => {
  using folder = new TemporaryFolder();
  const dataDirectory = folder.path;
  Deno.mkdirSync(`${dataDirectory}/state`);
  const place = { path: folder.file("db.sqlite"), dataDirectory, failures: [] as unknown[] };
  createTestState(place.path);
  Deno.writeTextFileSync(`${dataDirectory}/state/poison`, "4 unapplied\n6 uncertain\n");
  const machine = await start(place);
  const inserts = [3, 4, 5, 6].map((index) => entry(index, [`INSERT INTO t VALUES(${index})`]));
  const entries = [entry(2, ["CREATE TABLE t(a)"]), ...inserts];
  const blocked = await applyOnThread(machine, entries);
  deepStrictEqual([blocked.appliedIndex, blocked.blocked?.index], [3, 4]);
  machine.decision({ index: logIndex(4), decision: "abort", reason: CRASH_REASON });
  const after = await applyOnThread(machine, entries.slice(2));
  deepStrictEqual(after.results, [
    `[{"error":"${CRASH_REASON}"}]`,
    '[{"last_insert_id":2,"rows_affected":1}]',
  ]);
  // One that may have been acknowledged gets another run instead.
  strictEqual(after.blocked?.index, 6);
  machine.retry(logIndex(6));
  const retried = await applyOnThread(machine, entries.slice(4));
  deepStrictEqual(retried.results, ['[{"last_insert_id":3,"rows_affected":1}]']);
  await machine.close();
  deepStrictEqual(place.failures, []);
});
