import { deepStrictEqual, ok, rejects, strictEqual } from "node:assert/strict";
import { OperatingError } from "../../../base/errors/errors.ts";
import { expectInternalErrors } from "../../../base/testing/internal_errors.ts";
import { decodeBody, type ExecuteRequest, type TextBody } from "../../../command/request.ts";
import { Counters } from "../shared/counters.ts";
import { FakeClock } from "../../../base/os/testing/fake_clock.ts";
import { FakeDatabase } from "../testing/fake_database.ts";
import {
  ALL_QUEUES_CAPACITIES,
  QUEUE_BATCH_BYTES_MAX,
  QUEUE_BYTES_MAX,
  QUEUE_RETRY_DELAY_MS,
  QUEUED_REQUEST_BYTES_MAX,
} from "../limits.ts";
import type { WriteQueueSettings } from "./write_queue.ts";
import { WriteQueues } from "./write_queues.ts";
import type { NamedDatabase } from "../../../node/ports/named_databases.ts";

const RETRIES = 20;

interface Setup {
  readonly queue: WriteQueues;
  readonly database: FakeDatabase;
  readonly clock: FakeClock;
  readonly counters: Counters;
  readonly failures: readonly string[];
}

function setUp(settings: Partial<WriteQueueSettings> = {}): Setup {
  const database = new FakeDatabase();
  const clock = new FakeClock();
  clock.advance(1_785_000_000_000);
  const counters = new Counters();
  const failures: string[] = [];
  const queue = new WriteQueues({
    database,
    clock,
    counters,
    onFailure: ({ database, count, error }) => failures.push(`${database} ${count} ${error}`),
    settings: {
      capacity: 8,
      batchSize: 3,
      timeoutMs: 50,
      retriesMax: RETRIES,
      transaction: false,
      ...settings,
    },
  });
  return { queue, database, clock, counters, failures };
}

async function settle(): Promise<void> {
  for (let turn = 0; turn < 50; turn++) await Promise.resolve();
}

function batches(database: FakeDatabase): string[] {
  return database.calls.map(({ argument }) =>
    decodeBody((argument as { body: TextBody }).body.text)
  );
}

const now = { wait: false, timeoutMs: 30_000 };
const WAITING = { wait: true, timeoutMs: 30_000 };

Deno.test("WriteQueue.submit() assigns consecutive sequence numbers, starting from the time in nanoseconds", async () => {
  const { queue } = setUp();
  const first = await queue.submit({ text: '["a"]', ...now });
  const second = await queue.submit({ text: '["a"]', ...now });
  deepStrictEqual(
    [first.sequenceNumber, second.sequenceNumber],
    [1785000000000000001n, 1785000000000000002n],
  );
});

Deno.test("WriteQueue writes a batch when it is full, or else after the delay", async () => {
  const { queue, database, clock, counters } = setUp();
  await queue.submit({ text: ' [ "a", ["b",1] ] ', ...now });
  await queue.submit({ text: '["c"]', ...now });
  await settle();
  deepStrictEqual(batches(database), []);
  await queue.submit({ text: '["d"]', ...now });
  await settle();
  deepStrictEqual(batches(database), ['[ "a", ["b",1] ,"c","d"]']);
  await queue.submit({ text: '["e"]', ...now });
  clock.advance(49);
  await settle();
  strictEqual(database.calls.length, 1);
  clock.advance(1);
  await settle();
  deepStrictEqual(batches(database)[1], '["e"]');
  strictEqual(counters.stats()["queued_executions_ok"], 4);
  deepStrictEqual(queue.stats(), {
    batch_size: 3,
    max_size: 8,
    sequence_number: 1785000000000000004n,
    timeout: "50ms",
  });
});

Deno.test("WriteQueue runs one batch at a time, in order", async () => {
  const { queue, database } = setUp({ batchSize: 1 });
  const first = Promise.withResolvers<{ results: string; raftIndex: number }>();
  database.answer = () => first.promise;
  await queue.submit({ text: '["a"]', ...now });
  await queue.submit({ text: '["b"]', ...now });
  await settle();
  deepStrictEqual(batches(database), ['["a"]']);
  first.resolve({ results: "[]", raftIndex: 1 });
  await settle();
  deepStrictEqual(batches(database), ['["a"]', '["b"]']);
});

Deno.test("WriteQueue gives a request its own entry if it may leave a transaction open or only works alone", async () => {
  for (const alone of ['["BEGIN","b"]', '["b; \\u0073avepoint c"]', '["VACUUM"]']) {
    const { queue, database, clock } = setUp({ batchSize: 4 });
    for (const text of ['["a"]', alone, '["c"]']) await queue.submit({ text, ...now });
    await queue.submit({ text: '[["d", "begin"]]', ...now });
    for (let batch = 0; batch < 3; batch++) {
      clock.advance(50);
      await settle();
    }
    deepStrictEqual(batches(database), ['["a"]', alone, '["c",["d", "begin"]]']);
  }
});

Deno.test("WriteQueue retries each request separately when their batch is aborted (A4)", async () => {
  const { queue, database } = setUp();
  const voided = { results: '[{"error":"statement was ended"}]', raftIndex: 1 };
  const written = { results: "[{}]", raftIndex: 2 };
  database.answer = () => Promise.resolve(database.calls.length === 1 ? voided : written);
  const texts = ['["a"]', '["endless"]', '["b"]'];
  const queued = await Promise.all(texts.map((text) => queue.submit({ text, ...now })));
  for (const each of queued) ok(await queue.written(each, WAITING));
  deepStrictEqual(batches(database), ['["a","endless","b"]', ...texts]);
  // No retry after ordinary statement errors, which do not affect the other requests.
  database.answer = { results: '[{"error":"x"},{"error":"x"},{}]', raftIndex: 3 };
  for (const text of texts) await queue.submit({ text, ...now });
  await settle();
  strictEqual(database.calls.length, 5);
});

Deno.test("WriteQueue passes on its transaction setting, and marks writes as already acknowledged", async () => {
  const { queue, database, clock } = setUp({ transaction: true });
  await queue.submit({ text: '["a"]', ...now });
  clock.advance(50);
  await settle();
  deepStrictEqual(database.calls[0]?.argument, {
    body: { kind: "json", text: '["a"]' },
    isAcknowledged: true,
    transaction: true,
    format: 0,
    timeoutMs: 0,
  });
});

Deno.test("WriteQueue.submit() rejects requests that could never be written", async () => {
  const { queue } = setUp();
  const refused = (text: string, options: typeof now, expected: RegExp): Promise<void> =>
    rejects(queue.submit({ text, ...options }), expected, text);
  await refused("[]", now, /no statements/);
  await refused("null", now, /invalid request/);
  await refused("{}", WAITING, /invalid request/);
  await refused('["a"', now, /invalid JSON body/);
  await refused('["PRAGMA journal_mode=off"]', now, /disallowed pragma/);
  await refused(`["${"x".repeat(QUEUED_REQUEST_BYTES_MAX)}"]`, now, /over 1048576 bytes/);
});

const isOverloaded = (error: unknown): boolean =>
  error instanceof OperatingError && error.code === "overloaded";

Deno.test("WriteQueue.submit() waits for a slot, and numbers requests in the order they get one", async () => {
  const { queue, database } = setUp({ capacity: 2, batchSize: 2 });
  const first = Promise.withResolvers<{ results: string; raftIndex: number }>();
  database.answer = () => first.promise;
  const submitted = ["a", "b", "c", "d", "e", "f"].map((sql) =>
    queue.submit({ text: `["${sql}"]`, ...now })
  );
  await settle();
  deepStrictEqual(batches(database), ['["a","b"]']);
  await rejects(queue.submit({ text: '["g"]', ...now }), isOverloaded);
  first.resolve({ results: "[]", raftIndex: 1 });
  const numbers = (await Promise.all(submitted)).map(({ sequenceNumber }) => sequenceNumber);
  deepStrictEqual(numbers, numbers.toSorted());
  await settle();
  deepStrictEqual(batches(database), ['["a","b"]', '["c","d"]', '["e","f"]']);
});

Deno.test("WriteQueue.submit() waits for a slot when the queue's byte limit is reached, even by few requests", async () => {
  const { queue, database } = setUp({ capacity: 1000, batchSize: 1000, timeoutMs: 0 });
  const first = Promise.withResolvers<{ results: string; raftIndex: number }>();
  database.answer = () => first.promise;
  const text = `["${"x".repeat(QUEUED_REQUEST_BYTES_MAX - 4)}"]`;
  let accepted = 0;
  const submitted = Array.from({ length: 100 }, async () => {
    await queue.submit({ text, ...now });
    accepted++;
  });
  await settle();
  // One batch is being written, and one more request entered while a little space was left.
  const batch = QUEUE_BATCH_BYTES_MAX / QUEUED_REQUEST_BYTES_MAX;
  strictEqual(accepted, batch + QUEUE_BYTES_MAX / QUEUED_REQUEST_BYTES_MAX + 1);
  first.resolve({ results: "[]", raftIndex: 1 });
  await Promise.all(submitted);
  for (let turn = 0; turn < 10; turn++) await settle();
  strictEqual(database.calls.length, Math.floor(100 / batch));
});

Deno.test("WriteQueue.submit() rejects a request when a full queue's worth is already waiting for a slot", async () => {
  const { queue, database } = setUp({ capacity: 1000, batchSize: 1000, timeoutMs: 0 });
  const first = Promise.withResolvers<{ results: string; raftIndex: number }>();
  database.answer = () => first.promise;
  const text = `["${"x".repeat(QUEUED_REQUEST_BYTES_MAX - 4)}"]`;
  const count = 2 * QUEUE_BYTES_MAX / QUEUED_REQUEST_BYTES_MAX;
  const submitted = Array.from({ length: 2 * count }, () => queue.submit({ text, ...now }));
  const settled = Promise.allSettled(submitted);
  await settle();
  first.resolve({ results: "[]", raftIndex: 1 });
  const taken = (await settled).filter(({ status }) => status === "fulfilled").length;
  const batch = QUEUE_BATCH_BYTES_MAX / QUEUED_REQUEST_BYTES_MAX;
  ok(taken >= count && taken <= count + 2 * batch, `${taken} were taken`);
});

Deno.test("WriteQueue.submit() stops waiting for a slot after its timeout", async () => {
  const { queue, database, clock } = setUp({ capacity: 1, batchSize: 100, timeoutMs: 5000 });
  await queue.submit({ text: '["a"]', ...now });
  const late = rejects(queue.submit({ text: '["b"]', wait: false, timeoutMs: 1000 }), isOverloaded);
  clock.advance(1000);
  await late;
  clock.advance(4000);
  await settle();
  deepStrictEqual(batches(database), ['["a"]']);
  await queue.submit({ text: '["c"]', ...now });
  clock.advance(5000);
  await settle();
  deepStrictEqual(batches(database), ['["a"]', '["c"]']);
});

Deno.test("WriteQueue.written() resolves for a flush request when all earlier requests are written", async () => {
  for (const flush of ["[]", "null", " [ ] "]) {
    const { queue, database, clock } = setUp();
    await queue.submit({ text: '["a"]', ...now });
    const outcome = queue.written(await queue.submit({ text: flush, ...WAITING }), {
      timeoutMs: 1000,
    });
    clock.advance(50);
    ok(await outcome);
    deepStrictEqual(batches(database), ['["a"]']);
  }
  const { queue, database, clock } = setUp();
  const alone = queue.written(await queue.submit({ text: "[]", ...WAITING }), { timeoutMs: 1000 });
  clock.advance(50);
  ok(await alone);
  deepStrictEqual(batches(database), []);
});

Deno.test("WriteQueue.written() times out without canceling the write", async () => {
  const { queue, database, clock } = setUp();
  database.answer = () => clock.sleep(5000).then(() => ({ results: "[{}]", raftIndex: 1 }));
  const queued = await queue.submit({ text: '["a"]', ...WAITING });
  const outcome = queue.written(queued, { timeoutMs: 1000 });
  clock.advance(1000);
  ok(!await outcome);
  clock.advance(4000);
  ok(await queue.written(queued, WAITING));
  deepStrictEqual(batches(database), ['["a"]']);
});

Deno.test("WriteQueue writes at once for a client that waits, and batches what arrives meanwhile", async () => {
  const { queue, database } = setUp();
  const first = Promise.withResolvers();
  database.answer = () => first.promise.then(() => ({ results: "[{},{}]", raftIndex: 1 }));
  await queue.submit({ text: '["a"]', ...now });
  await queue.submit({ text: '["b"]', ...WAITING });
  await queue.submit({ text: '["c"]', ...WAITING });
  await queue.submit({ text: '["d"]', ...now });
  deepStrictEqual(batches(database), ['["a","b"]']);
  first.resolve(undefined);
  await settle();
  await queue.submit({ text: '["e"]', ...now });
  await settle();
  deepStrictEqual(batches(database), ['["a","b"]', '["c","d"]']);
});

Deno.test("WriteQueue retries after errors that guarantee nothing was written", async () => {
  const { queue, database, clock } = setUp({ batchSize: 1 });
  database.answer = new OperatingError("not_leader", "leader not found");
  const outcome = queue.written(await queue.submit({ text: '["a"]', ...WAITING }), {
    timeoutMs: 90_000,
  });
  await settle();
  clock.advance(QUEUE_RETRY_DELAY_MS);
  await settle();
  strictEqual(database.calls.length, 2);
  database.answer = { results: "[]", raftIndex: 1 };
  clock.advance(QUEUE_RETRY_DELAY_MS);
  ok(await outcome);
  strictEqual(database.calls.length, 3);
});

Deno.test("WriteQueue fails a batch that is rejected repeatedly, and refuses requests while the leader is full", async () => {
  const { queue, database, clock, counters, failures } = setUp({ batchSize: 1 });
  database.answer = new OperatingError("disk_full", "no room");
  const queued = await queue.submit({ text: '["a"]', ...WAITING });
  const outcome = rejects(queue.written(queued, { timeoutMs: 1e9 }), /no room/);
  await settle();
  await rejects(queue.submit({ text: '["b"]', ...now }), { code: "disk_full" });
  for (let attempt = 0; attempt <= RETRIES; attempt++) {
    await settle();
    clock.advance(QUEUE_RETRY_DELAY_MS);
  }
  await outcome;
  strictEqual(database.calls.length, RETRIES + 1);
  strictEqual(counters.stats()["queued_executions_failed"], 1);
  deepStrictEqual(failures, ["default 1 no room"]);
  await queue.submit({ text: '["c"]', ...now });
});

Deno.test("WriteQueue reports the requests with SQL errors, and all that a transaction rolls back with them", async () => {
  for (
    const [transaction, results, count] of [
      [false, '[{},{"error":"x"},{"error":"y"},{}]', 1],
      [true, '[{},{"error":"x"}]', 3],
    ] as const
  ) {
    const { queue, database, counters, failures } = setUp({ transaction });
    database.answer = { results, raftIndex: 1 };
    for (const text of ['["a",""]', '["b","c"]', '["d"]']) await queue.submit({ text, ...now });
    await settle();
    deepStrictEqual(failures, [`default ${count} x`]);
    const { queued_executions_ok, queued_executions_failed } = counters.stats();
    deepStrictEqual([queued_executions_ok, queued_executions_failed], [3 - count, count]);
  }
});

Deno.test("WriteQueue loses only the requests that a quota refuses, not their whole batch", async () => {
  const { queue, database, failures } = setUp({ batchSize: 2 });
  const message = "Cannot accept write: 2 bytes exceed this database's max_db_size of 1";
  database.answer = () =>
    batches(database).at(-1)?.includes("INSERT")
      ? Promise.reject(new OperatingError("disk_full", message))
      : Promise.resolve({ results: "[{}]", raftIndex: 1 });
  await queue.submit({ text: '["INSERT"]', ...now });
  ok(await queue.written(await queue.submit({ text: '["DELETE"]', ...WAITING }), WAITING));
  deepStrictEqual(failures, [`default 1 ${message}`]);
});

Deno.test("WriteQueue does not retry a write with an unknown outcome, and continues with the next batch", async () => {
  const { queue, database } = setUp({ batchSize: 1 });
  database.answer = new OperatingError("outcome_unknown", "leadership lost");
  const queued = await queue.submit({ text: '["a"]', ...WAITING });
  await rejects(queue.written(queued, { timeoutMs: 1000 }), /leadership lost/);
  database.answer = { results: "[]", raftIndex: 1 };
  ok(await queue.written(await queue.submit({ text: '["b"]', ...WAITING }), { timeoutMs: 1000 }));
  deepStrictEqual(batches(database), ['["a"]', '["b"]']);
});

Deno.test("WriteQueue reports a bug, fails that batch and writes the next", async () => {
  const { queue, database } = setUp({ batchSize: 1 });
  using bugs = expectInternalErrors();
  const [answer, bug] = [database.answer, new Error("bug")];
  database.answer = bug;
  const failed = await queue.submit({ text: '["a"]', ...now });
  await rejects(failed.done.promise, { code: "server_error" });
  database.answer = answer;
  await (await queue.submit({ text: '["b"]', ...now })).done.promise;
  deepStrictEqual(bugs.errors, [bug]);
});

Deno.test("WriteQueue.flush writes a partial batch at once, and counts what it could not", async () => {
  const { queue, database, clock, failures } = setUp({ batchSize: 100, timeoutMs: 60_000 });
  await queue.submit({ text: '["a"]', ...now });
  strictEqual(await queue.flush(1000), 0);
  strictEqual(database.calls.length, 1);
  database.answer = new OperatingError("not_leader", "No leader");
  await queue.submit({ text: '["b"]', ...now });
  await queue.submit({ text: '["c"]', ...now });
  const flushed = queue.flush(1000);
  await settle();
  clock.advance(1000);
  strictEqual(await flushed, 2);
  deepStrictEqual(failures, ["default 2 the node is stopping; their outcome is unknown"]);
});

Deno.test("WriteQueue batches only requests with the same credentials, because the leader checks them per entry", async () => {
  const { queue, database, clock } = setUp({ batchSize: 4 });
  for (const [text, credentials] of [["a", "x"], ["b", "x"], ["c", undefined], ["d", "x"]]) {
    await queue.submit({ text: `["${text}"]`, ...now, credentials });
  }
  for (let batch = 0; batch < 3; batch++) {
    clock.advance(50);
    await settle();
  }
  const sent = database.calls.map(({ argument }) => (argument as ExecuteRequest).credentials);
  deepStrictEqual(batches(database), ['["a","b"]', '["c"]', '["d"]']);
  deepStrictEqual(sent, ["x", undefined, "x"]);
});

Deno.test("WriteQueues writes to one database while the full queue of another is retried, and limits their total", async () => {
  const { queue, database } = setUp({ batchSize: 1, capacity: 1 });
  const submit = (id: number) =>
    queue.submit({ text: '["a"]', ...now, database: { id } as NamedDatabase });
  const { answer } = database;
  const refuse = () => Promise.reject(new OperatingError("overloaded", "busy"));
  database.answer = refuse;
  await submit(1);
  await submit(1);
  database.answer = answer;
  ok(await queue.written(await submit(2), now));
  strictEqual(Object(queue.stats()).sequence_number, 0n);
  database.answer = refuse;
  for (let id = 2; id < ALL_QUEUES_CAPACITIES; id++) await submit(id);
  await rejects(submit(99), { code: "overloaded" });
});
