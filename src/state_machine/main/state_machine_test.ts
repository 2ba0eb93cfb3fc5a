/**
 * Tests the whole state machine, with its threads, through the node's port. Results reach the right
 * caller, large ones stream in bounded memory, and long queries can be canceled and block no
 * others.
 */
import { deepStrictEqual, match, ok, rejects, strictEqual } from "node:assert/strict";
import { APPLY_BATCH_BYTES_MAX } from "../../base/limits.ts";
import { decodeCommand } from "../../command/command_decoder.ts";
import type { QueryRequest } from "../../command/request.ts";
import type { ApplyEntry } from "../../node/ports/apply.ts";
import type { QueryOutcome } from "../../node/ports/queries.ts";
import { DenoClock } from "../../base/os/deno_clock.ts";
import { TemporaryFolder } from "../../sqlite/testing/fixtures.ts";
import { READERS_EXTRA_MAX, SHORT_READ_CHARACTERS_MAX } from "../shared/limits.ts";
import type { StateMachine } from "./state_machine.ts";
import { startStateMachine } from "./system_host.ts";
import {
  applyOnThread,
  createTestState,
  entry,
  type EntrySettings,
  type ShortStatement,
  testState,
} from "../testing/fixtures.ts";

const ENDLESS =
  "WITH RECURSIVE n(x) AS (SELECT 1 UNION ALL SELECT x+1 FROM n) SELECT max(x) FROM n";
const LARGE =
  "WITH RECURSIVE n(x) AS (SELECT 1 UNION ALL SELECT x+1 FROM n LIMIT 300000) SELECT x, 'some text' AS t FROM n";

/** A started state machine with convenience methods. */
class MachineTest {
  readonly machine: StateMachine;
  readonly failures: unknown[];
  #nextId = 1;

  constructor(machine: StateMachine, failures: unknown[]) {
    this.machine = machine;
    this.failures = failures;
  }

  apply(...batch: readonly (readonly [readonly ShortStatement[], EntrySettings?])[]): ReturnType<
    StateMachine["apply"]
  > {
    return applyOnThread(this.machine, this.entries(...batch));
  }

  entries(
    ...batch: readonly (readonly [readonly ShortStatement[], EntrySettings?])[]
  ): ApplyEntry[] {
    const first = this.machine.applied.index + 1;
    return batch.map(([statements, settings], at) => entry(first + at, statements, settings));
  }

  request(sql: string, options: Partial<QueryRequest> = {}): QueryRequest {
    return {
      id: this.#nextId++,
      body: { kind: "json", text: JSON.stringify([sql]) },
      transaction: false,
      format: 0,
      timeoutMs: 0,
      level: "none",
      freshnessMs: 0,
      freshnessStrict: false,
      linearizableTimeoutMs: 0,
      ...options,
    };
  }

  async text(sql: string, options: Partial<QueryRequest> = {}): Promise<string> {
    return await textOf(
      await this.machine.readers.query(this.request(sql, options), { unified: false }),
    );
  }
}

async function textOf(outcome: QueryOutcome): Promise<string> {
  if (outcome.kind !== "answer") throw new TypeError("a query turned into a write");
  const { results } = outcome;
  return typeof results === "string" ? results : await new Response(results).text();
}

/** Runs a test on a fresh state machine, and closes it. */
async function withMachine(
  work: (test: MachineTest) => Promise<void>,
  options: { readonly readers?: number; readonly mode?: "ram" | "disk" } = {},
): Promise<void> {
  using folder = new TemporaryFolder();
  const path = folder.file("db.sqlite");
  createTestState(path);
  const failures: unknown[] = [];
  const machine = await startStateMachine({
    ...await testState({
      path,
      dataDirectory: folder.path,
      mode: options.mode ?? "ram",
      isSupervised: true,
    }),
    readers: options.readers ?? 1,
    clock: new DenoClock(),
    onFatal: (error) => failures.push(error),
  });
  try {
    await work(new MachineTest(machine, failures));
    deepStrictEqual(failures, []);
  } finally {
    await machine.close();
  }
}

Deno.test("query() sees what apply() has applied", async () => {
  await withMachine(async (test) => {
    strictEqual(test.machine.applied.index, 1);
    const outcome = await test.apply(
      [["CREATE TABLE t(a)"]],
      [["INSERT INTO t VALUES(1)"]],
      [["nonsense"]],
      [["INSERT INTO t VALUES(2)"], { format: undefined }],
    );
    deepStrictEqual(outcome.results, [
      "[{}]",
      '[{"last_insert_id":1,"rows_affected":1}]',
      '[{"error":"near \\"nonsense\\": syntax error"}]',
      undefined,
    ]);
    strictEqual(outcome.appliedIndex, 5);
    strictEqual(test.machine.applied.index, 5);
    match(await test.text("SELECT count(*) AS n FROM t"), /\[\[2\]\]/);
    const stats = await test.machine.stats();
    strictEqual(stats.lastWriteIndex, 5);
    ok(stats.sqlitePinned);
  });
});

Deno.test("apply() of consecutive entries returns the same results by mailbox and by message", async () => {
  await withMachine(async (test) => {
    await test.apply([["CREATE TABLE t(id INTEGER PRIMARY KEY, a)"]]);
    const long = "é".repeat(3000);
    for (let id = 1; id <= 40; id++) {
      const inserted = await test.apply([[["INSERT INTO t(a) VALUES(?)", long]]]);
      deepStrictEqual(inserted.results, [`[{"last_insert_id":${id},"rows_affected":1}]`]);
      // Some fit into the mailbox and some do not.
      const column = id % 3 === 0 ? "a" : "id";
      const read = `SELECT ${column} AS x FROM t WHERE id=${id}`;
      const { results: [answer] } = await test.apply([[read], { rows: true }]);
      const value = column === "a" ? `"${long}"` : id;
      ok(typeof answer === "string" && answer.includes(`[[${value}]]`));
      // Two batches in flight, followed by another request.
      const next = test.machine.applied.index + 1;
      const both = [next, next + 1].map((index) =>
        test.machine.apply([entry(index, ["SELECT 1"])])
      );
      if (id % 5 === 0) strictEqual((await test.machine.stats()).mode, "ram");
      const indexes = (await Promise.all(both)).map(({ appliedIndex }) => appliedIndex);
      deepStrictEqual(indexes, [next, next + 1]);
    }
  });
});

Deno.test("apply() keeps batches in order although a large entry is packed in chunks", async () => {
  await withMachine(async (test) => {
    await test.apply([["CREATE TABLE t(a)"]]);
    const value = "z".repeat(3 * APPLY_BATCH_BYTES_MAX);
    const insert = (a: string): ShortStatement => ["INSERT INTO t VALUES(?)", a];
    const batches = test.entries(
      [[insert(value)]],
      [[insert("b")]],
      [[insert(value)]],
      [[
        insert("d"),
      ]],
    );
    for (let at = 0; at < batches.length; at += 2) {
      const outcomes = await Promise.all(
        batches.slice(at, at + 2).map((each) => test.machine.apply([each])),
      );
      deepStrictEqual(outcomes.map(({ appliedIndex }) => appliedIndex), [3 + at, 4 + at]);
    }
    match(
      await test.text(
        "SELECT group_concat(length(a)) AS n, sum(a = printf('%.*c', length(a), 'z')) AS m FROM t",
      ),
      /\["12582912,1,12582912,1",2\]/,
    );
  });
});

Deno.test("A raw request body is parsed by an idle reader, for reads and writes", async () => {
  await withMachine(async (test) => {
    const text = JSON.stringify([["SELECT length(?), ?", "é".repeat(100_000), "ü"]]);
    const answers = await Promise.all(
      Array.from({ length: 4 }, () => {
        const bytes = new TextEncoder().encode(text);
        return test.text("", { body: { kind: "json", text: bytes } });
      }),
    );
    for (const answer of answers) match(answer, /\[\[100000,"ü"\]\]/);
    const bytes = new TextEncoder().encode(text);
    const options = { transaction: false, rows: false, timeoutMs: 0 };
    const body = { kind: "json", text: bytes } as const;
    const payload = await test.machine.readers.encodeExecute({ body, ...options });
    deepStrictEqual(bytes.length, 0, "not copied");
    const command = decodeCommand(payload ?? new Uint8Array());
    ok(command.kind === "execute");
    strictEqual(command.statements[0]?.positional[1], "ü");
  });
});

Deno.test("Concurrent queries each get their own result", async () => {
  await withMachine(async (test) => {
    const answers = await Promise.all(
      Array.from({ length: 500 }, (_, at) => test.text(`SELECT ${at} AS a`)),
    );
    for (const [at, answer] of answers.entries()) match(answer, new RegExp(`\\[\\[${at}\\]\\]`));
  }, { readers: 3 });
});

Deno.test("A malformed body fails its own request", async () => {
  await withMachine(async (test) => {
    const broken = test.request("", { body: { kind: "json", text: "[" } });
    const [failed, fine] = await Promise.allSettled([
      test.machine.readers.query(broken, { unified: false }),
      test.text("SELECT 1 AS a"),
    ]);
    strictEqual(failed.status, "rejected");
    if (failed.status === "rejected") match(String(failed.reason), /invalid JSON body/);
    strictEqual(fine.status, "fulfilled");
  });
});

Deno.test("query() on /db/request returns the command for a write and the result for a read", async () => {
  await withMachine(async (test) => {
    const read = await test.machine.readers.query(test.request("SELECT 1 AS a"), { unified: true });
    strictEqual(read.kind, "answer");
    const request = test.request("INSERT INTO t VALUES(?)", {
      body: { kind: "json", text: '["SELECT 1", ["INSERT INTO t VALUES(?)", 7]]' },
      transaction: true,
      timeoutMs: 5000,
    });
    const write = await test.machine.readers.query(request, { unified: true });
    ok(write.kind === "write");
    const command = decodeCommand(write.payload);
    ok(command.kind === "execute");
    deepStrictEqual(command.options, { transaction: true, rows: true, timeoutMs: 5000 });
    deepStrictEqual(command.statements.map(({ sql }) => sql), [
      "SELECT 1",
      "INSERT INTO t VALUES(?)",
    ]);
  });
});

Deno.test("encodeExecute() parses execute bodies on another thread", async () => {
  await withMachine(async (test) => {
    const options = { transaction: false, rows: false, timeoutMs: 0 };
    const body = { kind: "json", text: '[["INSERT INTO t VALUES(?)", 1.0]]' } as const;
    const payload = await test.machine.readers.encodeExecute({ body, ...options });
    ok(payload !== undefined);
    strictEqual(decodeCommand(payload).kind, "execute");
    strictEqual(
      await test.machine.readers.encodeExecute({ body: { kind: "sql", text: "" }, ...options }),
      undefined,
    );
    await rejects(
      test.machine.readers.encodeExecute({ body: { kind: "json", text: "{}" }, ...options }),
      { code: "bad_request", message: "invalid request" },
    );
  });
});

Deno.test("A large result is streamed completely and in order", async () => {
  await withMachine(async (test) => {
    const outcome = await test.machine.readers.query(test.request(LARGE), { unified: false });
    ok(outcome.kind === "answer" && typeof outcome.results !== "string");
    const [result] = JSON.parse(await textOf(outcome));
    strictEqual(result.values.length, 300_000);
    deepStrictEqual(result.values[299_999], [300_000, "some text"]);
    match(await test.text("SELECT 1 AS a"), /\[\[1\]\]/);
  });
});

Deno.test("A statement that fails mid-stream after another large one gives valid JSON with the error", async () => {
  await withMachine(async (test) => {
    const failing =
      `SELECT x, CASE x WHEN 200000 THEN abs(-9223372036854775808) END AS t FROM (${LARGE})`;
    const body = { kind: "json", text: JSON.stringify([LARGE, failing, "SELECT 1 AS a"]) } as const;
    const [whole, broken, last] = JSON.parse(await test.text("", { body }));
    strictEqual(whole.values.length, 300_000);
    strictEqual(broken.error, "integer overflow");
    deepStrictEqual(broken.values.at(-1), [199_999, null]);
    deepStrictEqual(last.values, [[1]]);
  });
});

Deno.test("Column names too long for a string fail only their own statement", async () => {
  await withMachine(async (test) => {
    const text = `SELECT *, *, * FROM (SELECT 1 AS "${"<".repeat(30_000_000)}")`;
    match(
      await test.text("", { body: { kind: "sql", text } }),
      /^\[\{"error":"result is too large/,
    );
    await test.apply([["CREATE TABLE t(a)", "INSERT INTO t VALUES(1)"]]);
    // It runs once, although it returns no row.
    await test.apply([[
      "CREATE TRIGGER c BEFORE UPDATE ON t BEGIN INSERT INTO t VALUES(2); SELECT RAISE(IGNORE); END",
    ]]);
    await test.apply([[`UPDATE t SET a=3 RETURNING a AS "${"<".repeat(50_000_000)}"`]]);
    match(await test.text("SELECT count(*) AS n FROM t"), /\[\[2\]\]/);
  });
});

Deno.test("An unread stream waits without blocking others, and closing it frees the thread", async () => {
  await withMachine(async (test) => {
    const outcome = await test.machine.readers.query(test.request(LARGE), { unified: false });
    ok(outcome.kind === "answer" && typeof outcome.results !== "string");
    match(await test.text("SELECT 1 AS a"), /\[\[1\]\]/);
    await outcome.results.cancel();
    match(await test.text("SELECT 2 AS a"), /\[\[2\]\]/);
  });
});

Deno.test("A query stops at its deadline with rqlite's error, and the thread survives", async () => {
  await withMachine(async (test) => {
    strictEqual(await test.text(ENDLESS, { timeoutMs: 100 }), '[{"error":"query timeout"}]');
    match(await test.text("SELECT 1 AS a"), /\[\[1\]\]/);
  });
});

Deno.test("A streamed result that is cut off by its deadline is valid JSON with the error", async () => {
  await withMachine(async (test) => {
    const endless = "WITH RECURSIVE n(x) AS (SELECT 1 UNION ALL SELECT x+1 FROM n) SELECT x FROM n";
    // Too long for the main thread. This starts a reader, so that the deadline covers only the
    // query.
    match(await test.text("SELECT 1 AS a".padEnd(SHORT_READ_CHARACTERS_MAX + 1)), /\[\[1\]\]/);
    const [result] = JSON.parse(await test.text(endless, { timeoutMs: 1_000 }));
    strictEqual(result.error, "query timeout");
    ok(result.values.length > 1000);
  });
});

Deno.test("A canceled query stops, whether running or waiting; unknown ids are ignored", async () => {
  await withMachine(async (test) => {
    const running = test.request(ENDLESS);
    const query = test.machine.readers.query(running, { unified: false });
    const outcome = rejects(query, { code: "canceled" });
    match(await test.text("SELECT 1 AS a"), /\[\[1\]\]/);
    test.machine.readers.cancelQuery(running.id);
    test.machine.readers.cancelQuery(123_456);
    await outcome;
    const waiting = test.request("SELECT 2");
    const second = rejects(test.machine.readers.query(waiting, { unified: false }), {
      code: "canceled",
    });
    test.machine.readers.cancelQuery(waiting.id);
    await second;
    match(await test.text("SELECT 3 AS a"), /\[\[3\]\]/);
  });
});

Deno.test("Long queries block no others: queries behind them move to other threads", async () => {
  await withMachine(async (test) => {
    const long = [1, 2, 3].map(() => test.request(ENDLESS));
    const finished = long.map((request) =>
      rejects(test.machine.readers.query(request, { unified: false }), { code: "canceled" })
    );
    const answers = await Promise.all([4, 5, 6, 7].map((at) => test.text(`SELECT ${at} AS a`)));
    deepStrictEqual(answers.map((text) => /\[\[(\d)\]\]/.exec(text)?.[1]), ["4", "5", "6", "7"]);
    ok((await test.machine.stats()).readers > 1);
    for (const { id } of long) test.machine.readers.cancelQuery(id);
    await Promise.all(finished);
    strictEqual((await test.machine.stats()).queriesInFlight, 0);
  });
});

Deno.test("A deadline is enforced behind a long query when no other thread is free", async () => {
  await withMachine(async (test) => {
    const long = Array.from({ length: 1 + READERS_EXTRA_MAX }, () => test.request(ENDLESS));
    const finished = long.map((request) =>
      rejects(test.machine.readers.query(request, { unified: false }), { code: "canceled" })
    );
    const late = test.machine.readers.query(test.request("SELECT 1", { timeoutMs: 1 }), {
      unified: false,
    });
    const limit = setTimeout(
      () => long.forEach(({ id }) => test.machine.readers.cancelQuery(id)),
      20_000,
    );
    await rejects(late, { code: "timeout" });
    strictEqual((await test.machine.stats()).queriesInFlight, long.length);
    clearTimeout(limit);
    for (const { id } of long) test.machine.readers.cancelQuery(id);
    await Promise.all(finished);
  });
});

Deno.test("A large write is parsed while long queries occupy all threads", async () => {
  await withMachine(async (test) => {
    const long = Array.from({ length: 2 + READERS_EXTRA_MAX }, () => test.request(ENDLESS));
    const finished = Promise.allSettled(
      long.map((request) => test.machine.readers.query(request, { unified: false })),
    );
    while ((await test.machine.stats()).readers < 1 + READERS_EXTRA_MAX);
    const limit = setTimeout(
      () => long.forEach(({ id }) => test.machine.readers.cancelQuery(id)),
      20_000,
    );
    const text = new TextEncoder().encode(JSON.stringify(["x".repeat(100_000)]));
    const options = { transaction: false, rows: false, timeoutMs: 0 };
    await test.machine.readers.encodeExecute({ body: { kind: "json", text }, ...options });
    strictEqual((await test.machine.stats()).queriesInFlight, long.length);
    clearTimeout(limit);
    for (const { id } of long) test.machine.readers.cancelQuery(id);
    await finished;
  });
});

Deno.test("Large writes still waiting to be parsed when the state machine closes may be retried", async () => {
  const codes: unknown[] = [];
  await withMachine(({ machine }) => {
    for (let count = 0; count < 3; count++) {
      const text = new TextEncoder().encode(JSON.stringify(["x".repeat(100_000)]));
      const options = { transaction: false, rows: false, timeoutMs: 0 };
      machine.readers.encodeExecute({ body: { kind: "json", text }, ...options })
        .then(() => codes.push("parsed"), ({ code }) => codes.push(code));
    }
    return Promise.resolve();
  });
  deepStrictEqual(codes, ["not_ready", "not_ready", "not_ready"]);
});

Deno.test("A stream continues when the blocked thread also reaches its query", async () => {
  await withMachine(async (test) => {
    const long = test.request(ENDLESS);
    const finished = rejects(test.machine.readers.query(long, { unified: false }), {
      code: "canceled",
    });
    // It is assigned to the same thread and then withdrawn, so another thread streams it.
    const outcome = await test.machine.readers.query(test.request(LARGE), { unified: false });
    test.machine.readers.cancelQuery(long.id);
    await finished;
    match(await test.text("SELECT 1 AS a"), /\[\[1\]\]/);
    const [result] = JSON.parse(await textOf(outcome));
    strictEqual(result.values.length, 300_000);
  });
});

Deno.test("holdCommit() lets an entry run, but nothing of it is visible before releaseCommit() (D1)", async () => {
  await withMachine(async (test) => {
    await test.apply([["CREATE TABLE t(a)"]]);
    const results: unknown[] = [];
    const large = "INSERT INTO t VALUES(2) RETURNING hex(zeroblob(9000))";
    for (const sql of ["INSERT INTO t VALUES(1)", large, "VACUUM"]) {
      const before = await test.text("SELECT count(*) FROM t");
      let isDone = false;
      test.machine.pending.holdCommit();
      const applied = test.apply([[sql], { rows: sql === large }]).finally(() => isDone = true);
      await new Promise((resolve) => setTimeout(resolve, 500));
      const whileHeld = [isDone, await test.text("SELECT count(*) FROM t")];
      results.push(test.machine.pending.releaseCommit());
      deepStrictEqual(whileHeld, [false, before]);
      strictEqual((await applied).results.length, 1);
    }
    deepStrictEqual(results, ['[{"last_insert_id":1,"rows_affected":1}]', undefined, undefined]);
    match(await test.text("SELECT count(*) FROM t"), /\[\[2\]\]/);
  });
});

// Last, because the dead writer keeps its lock, which a later file with the same inode would share.
Deno.test("A writer that fails reports it, and no request appears to succeed (Q11)", async () => {
  using folder = new TemporaryFolder();
  const path = folder.file("db.sqlite");
  createTestState(path);
  const failed = Promise.withResolvers<unknown>();
  const machine = await startStateMachine({
    ...await testState({ path, dataDirectory: folder.path }),
    readers: 1,
    clock: new DenoClock(),
    onFatal: failed.resolve,
  });
  const item = entry(2, ["SELECT 1"]);
  const payload = item.payload.slice();
  payload[0] = 77;
  let isAnswered = false;
  machine.apply([{ ...item, payload }]).then(() => {
    isAnswered = true;
  }, failed.reject);
  match(String(await failed.promise), /FatalError: Cannot apply entry 2/);
  ok(!isAnswered);
  await machine.abandon();
});
