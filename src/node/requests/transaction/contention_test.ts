/** Which transactions take the lock, on a simulated clock. */
import { ok, strictEqual } from "node:assert/strict";
import { type Attempt, Contention } from "./contention.ts";

class Clients {
  nowMs = 0;
  readonly contention = new Contention({ monotonicMs: () => this.nowMs });
  #count = 0;

  /** It inserts a new value and updates `row`. */
  attempt({ row, pausedMs }: { readonly row: number; readonly pausedMs: number }): Attempt {
    const statements = [
      `INSERT INTO t VALUES(${++this.#count})`,
      `UPDATE u SET n = 1 WHERE k = ${row}`,
    ];
    return {
      statements: statements.map((sql) => ({ sql, positional: [], named: [] })),
      beganMs: this.nowMs,
      pausedMs,
    };
  }

  commit(other: Parameters<Clients["attempt"]>[0]): void {
    const attempt = this.attempt(other);
    this.contention.onCommit(attempt, { hasLock: this.contention.onBegin(attempt) > 0 });
  }
}

Deno.test("Contention gives a starving transaction the lock for its fourth attempt, however long it pauses", () => {
  for (const [pausedMs, backoffMs] of [[20, 0], [300, 3_000], [5_000, 0]] as const) {
    const clients = new Clients();
    for (let count = 1; count <= 4; count++) {
      const slow = clients.attempt({ row: 1, pausedMs });
      strictEqual(clients.contention.onBegin(slow) > pausedMs, count === 4);
      clients.nowMs += pausedMs;
      clients.contention.onConflict(slow);
      clients.commit({ row: 1, pausedMs: 1 });
      clients.commit({ row: 2, pausedMs });
      clients.nowMs += backoffMs;
    }
  }
});

Deno.test("Contention leaves transactions alone while most commit, and again after a hot phase", () => {
  const clients = new Clients();
  const usual = { row: 1, pausedMs: 5 };
  const patienceMs = (): number => clients.contention.onBegin(clients.attempt(usual));
  const conflictTogether = (length: number): void => {
    const attempts = Array.from({ length }, () => clients.attempt(usual));
    clients.nowMs += 5;
    for (const attempt of attempts) clients.contention.onConflict(attempt);
  };
  for (let round = 0; round < 10; round++) {
    conflictTogether(4);
    strictEqual(patienceMs(), 0);
    for (let count = 0; count < 4; count++) clients.commit(usual);
  }
  conflictTogether(5);
  ok(patienceMs() > 0);
  clients.nowMs += 2_000;
  strictEqual(patienceMs(), 0);
});
