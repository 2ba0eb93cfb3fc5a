import { deepStrictEqual, strictEqual } from "node:assert/strict";
import { assertDefined } from "../../../base/errors/assert.ts";
import { logIndex } from "../../../base/names/ids.ts";
import { encodeExecuteBody } from "../../../command/parsing/execute_body.ts";
import { FakeClock } from "../../../base/os/testing/fake_clock.ts";
import type { LongWrite, PendingEntry } from "../../ports/apply.ts";
import type { LogEntry } from "../../ports/log.ts";
import { abortOf, runOf } from "../../loop/apply/decision_rule.ts";
import { SQL_BYTES_MAX } from "../../../command/parsing/short_sql.ts";
import { LongWrites, SLOW_WRITE_MS } from "./long_writes.ts";

interface Setup {
  readonly clock: FakeClock;
  readonly write: LongWrite;
  readonly applyQueue: { longWrite: LongWrite | undefined; pending: PendingEntry | undefined };
  readonly logged: string[];
  readonly writes: LongWrites;
}

/** A node on which the write at index 7 has just started. */
function setUp(statements: readonly unknown[] = ["SELECT 1"]): Setup {
  const clock = new FakeClock();
  const startedMs = clock.monotonicMs();
  const write: LongWrite = {
    index: logIndex(7),
    state: "running",
    startedMs,
    timeoutMs: 0,
    isAbortable: true,
  };
  const applyQueue = { longWrite: write, pending: write, appliedIndex: logIndex(6) };
  const body = { kind: "json", text: JSON.stringify(statements) } as const;
  const encoded = encodeExecuteBody({ body, transaction: false, rows: false, timeoutMs: 0 });
  const payload = assertDefined(encoded, "no statements").slice();
  const logged: string[] = [];
  const writes = new LongWrites({
    applyQueue,
    log: { read: () => Promise.resolve([{ payload } as unknown as LogEntry]) },
    clock,
    maxWriteMs: 300_000,
    nameOf: () => undefined,
    onFatal: reportError,
    onSlow: ({ index }) => logged.push(`slow ${index}`),
    onAborted: ({ index, reason }) => logged.push(`${reason} ${index}`),
  });
  return { clock, write, applyQueue, logged, writes };
}

Deno.test("LongWrites shows the state and the limit of the write", async () => {
  const { clock, write, applyQueue, writes } = setUp();
  clock.advance(1500);
  const shown = { index: 7, sql: "SELECT 1", state: "running", elapsedMs: 1500, limitMs: 300_000 };
  deepStrictEqual(await writes.running(), shown);
  deepStrictEqual(writes.status(), { aborted: 0, running_index: 7, running_time: "1.5s" });
  strictEqual(writes.runningMs, 1500);
  applyQueue.pending = applyQueue.longWrite = { ...write, state: "finished", timeoutMs: 9 };
  deepStrictEqual(await writes.running(), { ...shown, state: "finished", limitMs: 9 });
  applyQueue.pending = undefined;
  deepStrictEqual(await writes.running(), { ...shown, state: "decided", limitMs: undefined });
  applyQueue.longWrite = undefined;
  strictEqual(await writes.running(), undefined);
  applyQueue.pending = { index: write.index, state: "blocked", shortage: undefined };
  strictEqual((await writes.running())?.state, "blocked");
});

Deno.test("LongWrites shows SQL without parameter values, and shortens it between characters", async () => {
  const sqlOf = async (statements: readonly unknown[]): Promise<string | undefined> =>
    (await setUp(statements).writes.running())?.sql;
  strictEqual(await sqlOf([["SELECT ?", "secret"], "SELECT 2"]), "SELECT ?; SELECT 2");
  strictEqual(
    await sqlOf([`-${"é".repeat(SQL_BYTES_MAX)}`]),
    `-${"é".repeat(SQL_BYTES_MAX / 2 - 1)}...`,
  );
  strictEqual(
    await sqlOf(Array(500).fill("SELECT 1")),
    `${"SELECT 1; ".repeat(SQL_BYTES_MAX / 10)}...`,
  );
});

Deno.test("LongWrites logs a slow write once, and logs and counts each abort once", async () => {
  const { clock, logged, writes } = setUp();
  clock.advance(SLOW_WRITE_MS - 1);
  writes.onTick();
  await writes.running();
  strictEqual(logged.length, 0);
  clock.advance(1);
  writes.onTick();
  writes.onTick();
  for (const decision of [runOf(6), abortOf(7, "late"), abortOf(7, "late")]) {
    writes.onDecision(decision);
  }
  await writes.running();
  deepStrictEqual(logged, ["slow 7", "late 7"]);
  strictEqual(writes.abortedCount, 1);
});
