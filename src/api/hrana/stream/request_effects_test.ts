import { ok, strictEqual } from "node:assert/strict";
import { readRequests, type StreamRequest } from "../protocol/request.ts";
import { beginsTransactionFirst, effectsOf } from "./request_effects.ts";

function read(requests: readonly unknown[]): readonly StreamRequest[] {
  return readRequests({ requests }) as readonly StreamRequest[];
}

function mayCommit(requests: readonly unknown[]): boolean {
  return effectsOf(read(requests), { isInTransaction: true }).mayCommit;
}

function execute(sql: string): unknown {
  return { type: "execute", stmt: { sql } };
}

function batch(...steps: readonly unknown[]): unknown {
  return { type: "batch", batch: { steps } };
}

Deno.test("effectsOf() finds every SQL text that may end a transaction, so that its loss is never reported as SQLITE_BUSY", () => {
  const ending = [
    execute("/* now */ commit"),
    execute("RELEASE s"),
    execute("ROLLBACK TO s; COMMIT"),
    { type: "sequence", sql: "INSERT INTO t VALUES(1); END" },
    { type: "execute", stmt: { sql_id: 1 } },
    batch({ stmt: { sql: "SELECT 1" } }, { stmt: { sql: "COMMIT" } }),
  ];
  const harmless = [execute("SELECT CASE WHEN 1 THEN 'commit' END"), { type: "get_autocommit" }];
  ok(!mayCommit(harmless));
  ok(!mayCommit([execute("ROLLBACK TO s"), execute("ROLLBACK;"), { type: "get_autocommit" }]));
  ok(!mayCommit([execute("INSERT INTO t VALUES(1)"), execute("ROLLBACK"), { type: "close" }]));
  ok(mayCommit([execute("ROLLBACK"), execute("INSERT INTO t VALUES(1)")]));
  ok(mayCommit([{ type: "sequence", sql: "ROLLBACK; INSERT INTO t VALUES(1)" }]));
  ok(
    mayCommit([
      { type: "store_sql", sql_id: 1, sql: "COMMIT" },
      { type: "execute", stmt: { sql_id: 1 } },
    ]),
  );
  for (const request of ending) {
    ok(mayCommit([...harmless, request]), JSON.stringify(request));
  }
});

Deno.test("beginsTransactionFirst() holds only if no statement can run before an unconditional BEGIN", () => {
  const store = { type: "store_sql", sql_id: 1, sql: "DELETE FROM t" };
  const begin = { stmt: { sql: "BEGIN IMMEDIATE" } };
  const cases: readonly (readonly [readonly unknown[], boolean])[] = [
    [[execute("BEGIN"), execute("DELETE FROM t")], true],
    [[store, batch(begin, { stmt: { sql_id: 1 } })], true],
    [[execute("DELETE FROM t"), execute("BEGIN")], false],
    [[store, batch({ stmt: { sql_id: 1 } }, begin)], false],
    [[batch({ ...begin, condition: { type: "is_autocommit" } })], false],
    [[], false],
  ];
  for (const [requests, expected] of cases) {
    strictEqual(beginsTransactionFirst(read(requests)), expected, JSON.stringify(requests));
  }
});
