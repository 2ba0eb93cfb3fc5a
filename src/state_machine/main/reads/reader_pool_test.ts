/**
 * Tests reads while the read gate is closed for a WAL checkpoint, and while long queries occupy all
 * threads. The rest of the pool is tested through the state machine (state_machine_test.ts).
 */
import { deepStrictEqual, ok, rejects, strictEqual } from "node:assert/strict";
import process from "node:process";
import type { QueryOutcome } from "../../../node/ports/queries.ts";
import type { Clock } from "../../../base/os/clock.ts";
import { DenoClock } from "../../../base/os/deno_clock.ts";
import { FakeClock } from "../../../base/os/testing/fake_clock.ts";
import {
  TemporaryFolder,
  testLibrary,
  testLibraryLocation,
} from "../../../sqlite/testing/fixtures.ts";
import { SMALLEST_BUDGET } from "../../shared/connections/connection_budget.ts";
import {
  EXPRESS_MS_MAX,
  QUERY_WAIT_MS_MAX,
  READ_GATE_MS_MAX,
  READER_BLOCKED_MS,
  READERS_EXTRA_MAX,
  STREAM_QUEUED_BYTES_MAX,
  STREAM_YIELD_MS,
  STREAM_YIELD_READING_MS,
} from "../../shared/limits.ts";
import { createTestState, keepChangesEntry, TestWriter } from "../../testing/fixtures.ts";
import { ReadGate } from "../../shared/connections/read_gate.ts";
import { ReaderPool } from "./reader_pool.ts";

const THREADS = 1 + READERS_EXTRA_MAX;
const LARGE_ROWS = 40;
const LARGE = rowsOf(LARGE_ROWS);
/** Occupies its thread without using the CPU for as long as its result is not consumed. */
const ENDLESS = rowsOf(Infinity);

/** Takes some seconds. */
const SLOW_ROWS = 5_000_000;
const SLOW =
  `WITH RECURSIVE c(x) AS (SELECT 1 UNION ALL SELECT x+1 FROM c LIMIT ${SLOW_ROWS}) SELECT count(*) FROM c`;

/** A single uninterruptible step of about a third of a second. */
const LONG_STEP = "SELECT length(printf('%090000000d', 1))";

function rowsOf(count: number): string {
  const end = count === Infinity ? "" : ` WHERE x<${count}`;
  return `WITH RECURSIVE c(x) AS (SELECT 1 UNION ALL SELECT x+1 FROM c${end}) SELECT printf('%0100000d', x) FROM c`;
}

function streamOf(outcome: QueryOutcome): ReadableStream<Uint8Array<ArrayBuffer>> {
  ok(outcome.kind === "answer" && typeof outcome.results !== "string");
  return outcome.results as ReadableStream<Uint8Array<ArrayBuffer>>;
}

/** A pool of one reader on a fresh state. */
class TestPool implements AsyncDisposable {
  readonly clock = new DenoClock();
  readonly gate = ReadGate.allocate();
  readonly pool: ReaderPool;
  readonly failures: unknown[] = [];
  readonly #folder = new TemporaryFolder();
  readonly path = this.#folder.file("db.sqlite");
  #ticker: ReturnType<typeof setInterval> | undefined;

  /** `clock` drives the pool's polling of its threads. */
  constructor(clock: Clock = new DenoClock()) {
    const { gate, path } = this;
    createTestState(path);
    const location = testLibraryLocation();
    this.pool = new ReaderPool({
      setup: { library: testLibrary(), location, path, gate, budget: SMALLEST_BUDGET },
      readers: 1,
      clock,
      onFatal: (error) => this.failures.push(error),
    });
  }

  query(
    id: number,
    sql: string,
    file?: { id: number; path: string },
  ): ReturnType<ReaderPool["query"]> {
    return this.pool.query(
      {
        id,
        body: { kind: "sql", text: sql },
        transaction: false,
        format: 0,
        timeoutMs: 0,
        level: "none",
        freshnessMs: 0,
        freshnessStrict: false,
        linearizableTimeoutMs: 0,
      },
      { unified: false },
      file,
    );
  }

  /**
   * Occupies `count` threads with infinite queries.
   * @returns a promise for each, which settles when the query is stopped.
   */
  async holdThreads(pollClock: FakeClock, count: number): Promise<Promise<unknown>[]> {
    const ends: Promise<unknown>[] = [];
    for (let id = 1; id <= count; id++) {
      ends.push(streamOf(await this.query(id, ENDLESS)).getReader().closed.catch(() => undefined));
      await this.untilBlocked(pollClock, id);
    }
    return ends;
  }

  /**
   * Waits until the pool sees `count` threads as blocked and has requeued the queries behind them.
   */
  async untilBlocked(pollClock: FakeClock, count: number): Promise<void> {
    while (this.pool.readers < count) await this.clock.sleep(5);
    for (let poll = 0; poll < 20; poll++) {
      pollClock.advance(READER_BLOCKED_MS);
      await this.clock.sleep(5);
    }
  }

  /** Makes the pool poll its threads automatically from now on. */
  keepPolling(pollClock: FakeClock): void {
    this.#ticker = setInterval(() => pollClock.advance(READER_BLOCKED_MS), 5);
  }

  /** Like `keepPolling`, but its fast clock stands still while other processes hold the processors. */
  keepPollingByCpuTime(pollClock: FakeClock): void {
    let last = process.cpuUsage();
    this.#ticker = setInterval(() => {
      const { user, system } = process.cpuUsage(last);
      if (user + system < 5_000) return;
      last = process.cpuUsage();
      pollClock.advance(READER_BLOCKED_MS);
    }, 5);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.pool.close();
    clearInterval(this.#ticker);
    this.#folder[Symbol.dispose]();
    deepStrictEqual(this.failures, []);
  }
}

Deno.test("ReaderPool.query() waits at a closed gate once per batch, not once per query", async () => {
  await using test = new TestPool();
  const { clock, gate } = test;
  new ReadGate(gate).close();
  const count = 20;
  const startedMs = clock.monotonicMs();
  await Promise.all(Array.from({ length: count }, (_, at) => test.query(at + 1, "SELECT 1")));
  ok(clock.monotonicMs() - startedMs < count / 2 * READ_GATE_MS_MAX);
});

Deno.test("ReaderPool.query() streams one result when its original thread reaches a requeued query", async () => {
  const pollClock = new FakeClock();
  await using test = new TestPool(pollClock);
  const { pool } = test;
  const ends = await test.holdThreads(pollClock, THREADS - 2);
  const last = test.query(THREADS - 1, ENDLESS);
  const large = test.query(THREADS, LARGE);
  await test.untilBlocked(pollClock, THREADS - 1);
  await test.untilBlocked(pollClock, THREADS);
  pool.cancel(THREADS - 1);
  await last;
  const results = streamOf(await large);
  for (let id = 1; id < THREADS - 1; id++) pool.cancel(id);
  await Promise.all(ends);
  test.keepPolling(pollClock);
  // This query was queued behind it.
  await test.query(THREADS + 1, "SELECT 1");
  const [result] = await new Response(results).json();
  strictEqual(result.values.length, LARGE_ROWS);
});

Deno.test("ReaderPool.query() is not blocked by clients that read large results slowly or not at all", async () => {
  const pollClock = new FakeClock();
  await using test = new TestPool(pollClock);
  const slow: ReadableStream<Uint8Array<ArrayBuffer>>[] = [];
  for (let id = 1; id < THREADS; id++) {
    slow.push(streamOf(await test.query(id, LARGE)));
    await test.untilBlocked(pollClock, id);
  }
  test.keepPolling(pollClock);
  slow.push(streamOf(await test.query(THREADS, LARGE)));
  for (const results of slow) {
    const [result] = await new Response(results).json();
    strictEqual(result.values.length, LARGE_ROWS);
  }
});

Deno.test("ReaderPool.query() waits while too many result bytes are buffered, until the largest stream is aborted", async () => {
  const pollClock = new FakeClock();
  await using test = new TestPool(pollClock);
  // Each result fits into the send-ahead buffer, so that no client keeps a thread.
  const rowBytes = Math.ceil(STREAM_QUEUED_BYTES_MAX / 640);
  const bufferedStreams: ReadableStream<Uint8Array>[] = [];
  for (let bytes = 0; bytes < STREAM_QUEUED_BYTES_MAX; bytes += rowBytes) {
    const sizeBytes = rowBytes + (bytes === 0 ? 100_000 : 0);
    const sql = `SELECT printf('%0${sizeBytes}d', 1)`;
    bufferedStreams.push(streamOf(await test.query(bufferedStreams.length + 1, sql)));
  }
  let isAnswered = false;
  const last = test.query(2000, "SELECT 1").then(() => isAnswered = true);
  await test.clock.sleep(50);
  ok(!isAnswered);
  pollClock.advance(STREAM_YIELD_MS);
  pollClock.advance(READER_BLOCKED_MS);
  await last;
  await rejects(new Response(bufferedStreams[0]).bytes(), /other queries are waiting/);
  ok((await new Response(bufferedStreams[1]).bytes()).length > rowBytes);
});

Deno.test("ReaderPool.query() waits longer for a client that is reading the largest stream", async () => {
  const pollClock = new FakeClock();
  await using test = new TestPool(pollClock);
  const largest = streamOf(await test.query(1, ENDLESS));
  await test.untilBlocked(pollClock, 1);
  const sql = "SELECT printf('%0300000d', 1)";
  const count = Math.floor(STREAM_QUEUED_BYTES_MAX / 300_000) - 5;
  for (let id = 2; id < 2 + count; id++) await test.query(id, sql);
  // One batch takes the buffer well past its limit.
  await Promise.all(Array.from({ length: 12 }, (_, at) => test.query(2000 + at, sql)));
  const startedMs = pollClock.monotonicMs();
  const last = test.query(3000, "SELECT 1").then(() => pollClock.monotonicMs() - startedMs);
  await rejects(async () => {
    for await (const _ of largest) {
      await test.clock.sleep(20);
      pollClock.advance(STREAM_YIELD_MS / 2);
      ok(pollClock.monotonicMs() - startedMs < 2 * STREAM_YIELD_READING_MS);
    }
  }, /other queries are waiting/);
  ok(pollClock.monotonicMs() - startedMs >= STREAM_YIELD_READING_MS);
  test.keepPolling(pollClock);
  await last;
});

Deno.test("ReaderPool.query() streams a result once if its query was requeued and then preempted", async () => {
  const pollClock = new FakeClock();
  await using test = new TestPool(pollClock);
  await test.holdThreads(pollClock, THREADS - 1);
  await test.query(100, "SELECT 1");
  // Both go to the express thread, which reaches the second when the first is preempted.
  const slow = rejects(test.query(101, SLOW), { code: "canceled" });
  const large = test.query(102, LARGE);
  await test.clock.sleep(200);
  for (let ms = 0; ms <= EXPRESS_MS_MAX + 2 * READER_BLOCKED_MS; ms += READER_BLOCKED_MS) {
    pollClock.advance(READER_BLOCKED_MS);
  }
  await test.clock.sleep(200);
  for (const id of [101, 1]) test.pool.cancel(id);
  await test.clock.sleep(200);
  test.pool.cancel(2);
  await test.untilBlocked(pollClock, THREADS);
  test.keepPolling(pollClock);
  await slow;
  const [{ values }] = await new Response(streamOf(await large)).json();
  deepStrictEqual(values.map(Number), Array.from({ length: LARGE_ROWS }, (_, at) => at + 1));
});

Deno.test("ReaderPool.query() serves short queries while long ones occupy all other threads, then the long ones", async () => {
  const pollClock = new FakeClock();
  await using test = new TestPool(pollClock);
  await test.holdThreads(pollClock, THREADS - 1);
  // One query with a large result, and one that is CPU-bound.
  const large = test.query(THREADS, LARGE);
  const slow = test.query(THREADS + 1, SLOW);
  test.keepPolling(pollClock);
  for (let id = 1; id < 10; id++) await test.query(THREADS + 1 + id, "SELECT 1");
  ok(test.pool.inFlight === THREADS + 1, `${test.pool.inFlight}`);
  test.pool.cancel(1);
  const [result] = await new Response(streamOf(await large)).json();
  strictEqual(result.values.length, LARGE_ROWS);
  const answer = await slow;
  ok(answer.kind === "answer" && String(answer.results).includes(`[[${SLOW_ROWS}]]`));
});

Deno.test("ReaderPool.query() returns a preempted query's result from its second thread, though the first stops later", async () => {
  const pollClock = new FakeClock();
  await using test = new TestPool(pollClock);
  await test.holdThreads(pollClock, THREADS - 1);
  const long = test.query(THREADS, LONG_STEP);
  const short = test.query(THREADS + 1, "SELECT 1");
  await test.untilBlocked(pollClock, THREADS);
  for (let poll = 0; poll < 4; poll++) pollClock.advance(READER_BLOCKED_MS);
  // The query was preempted but is still in its uninterruptible step.
  test.pool.cancel(1);
  test.keepPolling(pollClock);
  const answer = await long;
  ok(
    answer.kind === "answer" && String(answer.results).includes("[[90000000]]"),
    JSON.stringify(answer),
  );
  await short;
});

Deno.test("ReaderPool.query() serves a short query in time behind a hundred long ones", async () => {
  const pollClock = new FakeClock();
  await using test = new TestPool(pollClock);
  await test.holdThreads(pollClock, THREADS - 1);
  const reports = Array.from({ length: 100 }, (_, at) => test.query(THREADS + at, SLOW));
  const refused = Promise.allSettled(reports);
  test.keepPollingByCpuTime(pollClock);
  await test.query(THREADS + reports.length, "SELECT 1");
  for (let id = 1; id < THREADS + reports.length; id++) test.pool.cancel(id);
  await refused;
});

Deno.test("ReaderPool.query() rejects a long query when all threads stay occupied for too long", async () => {
  const pollClock = new FakeClock();
  await using test = new TestPool(pollClock);
  await test.holdThreads(pollClock, THREADS - 1);
  const refused = rejects(test.query(THREADS, LARGE), { code: "overloaded" });
  await test.untilBlocked(pollClock, THREADS);
  pollClock.advance(QUERY_WAIT_MS_MAX);
  pollClock.advance(READER_BLOCKED_MS);
  await refused;
  test.keepPolling(pollClock);
});

Deno.test("ReaderPool.changes() does not block later queries while it reads an entry with many change events", async () => {
  await using test = new TestPool();
  {
    using writer = TestWriter.reopen(test.path);
    writer.run(["CREATE TABLE t(a, b, c)"]);
    writer.apply([keepChangesEntry(writer.nextIndex)]);
    writer.run([`WITH RECURSIVE c(x) AS (SELECT 1 UNION ALL SELECT x+1 FROM c WHERE x<190000)
      INSERT INTO t SELECT x, 'abc', x*0.5 FROM c`]);
  }
  await test.query(1, "SELECT 1");
  const ended: string[] = [];
  const request = { afterIndex: 0, countMax: 1, tableFilter: "", rowIdsOnly: false };
  const changes = test.pool.changes(request).then(async (outcome) => {
    ended.push("changes");
    await streamOf(outcome).cancel();
  });
  await test.query(2, "SELECT 1");
  ended.push("query");
  await changes;
  deepStrictEqual(ended, ["query", "changes"]);
});

Deno.test("ReaderPool serves a database while another occupies every thread, and a third has a long query", async () => {
  const pollClock = new FakeClock();
  await using bench = new TestPool(pollClock);
  const endless = "SELECT count(*) FROM generate_series(1, 1e15)";
  const held = await bench.holdThreads(pollClock, THREADS - 1);
  const slow = Promise.allSettled([
    ...Array.from({ length: 10 }, (_, at) => bench.query(100 + at, endless)),
    bench.query(200, endless, { id: 1, path: bench.path }),
  ]);
  let answer: unknown;
  const answered = bench.query(300, "SELECT 7", { id: 2, path: bench.path }).then((outcome) =>
    answer = outcome
  );
  // Ten turns on the express thread would take 4 s on this clock. It is slow, so that threads can start.
  for (let poll = 0; poll < 80 && answer === undefined; poll++) {
    pollClock.advance(READER_BLOCKED_MS);
    await bench.clock.sleep(200);
  }
  const seen = JSON.stringify(answer);
  bench.keepPolling(pollClock);
  await Promise.allSettled([answered, slow, ...held, bench.pool.close()]);
  ok(seen?.includes("[[7]]"), seen);
});
