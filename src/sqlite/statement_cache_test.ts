import { deepStrictEqual, notStrictEqual, ok, strictEqual, throws } from "node:assert/strict";
import { AssertionError } from "../base/errors/assert.ts";
import { CACHED_SQL_LENGTH_MAX, CACHED_STATEMENTS_BYTES_MAX } from "./limits.ts";
import { readCounter } from "./settings.ts";
import { StatementStatus } from "./statement.ts";
import { StatementCache } from "./statement_cache.ts";
import { openMemory } from "./testing/fixtures.ts";

Deno.test("StatementCache returns the same statement again, without its bindings", () => {
  using db = openMemory();
  const cache = new StatementCache(db, 10);
  const first = cache.prepare("SELECT ?1");
  deepStrictEqual(first.statement?.all("bound"), [["bound"]]);
  const second = cache.prepare("SELECT ?1");
  strictEqual(second.statement, first.statement);
  deepStrictEqual(second.statement?.all(), [[null]]);
  ok(first.isCached && second.isCached);
});

Deno.test("StatementCache is bounded, keeps what is used, and finalizes the rest", () => {
  using db = openMemory();
  const cache = new StatementCache(db, 8);
  const hot = cache.prepare("SELECT 'hot'").statement;
  const cold = cache.prepare("SELECT 'cold'").statement;
  for (let n = 0; n < 100; n++) {
    cache.prepare(`SELECT ${n}`);
    strictEqual(cache.prepare("SELECT 'hot'").statement, hot);
    ok(cache.count <= 8);
  }
  throws(() => cold?.step(), AssertionError);
});

Deno.test("StatementCache caches tails and empty statements, but not long or invalid SQL", () => {
  using db = openMemory();
  const cache = new StatementCache(db, 10);
  const two = cache.prepare("SELECT 'ü'; SELECT 2");
  strictEqual(two.tail, 12);
  deepStrictEqual(cache.prepare("SELECT 'ü'; SELECT 2").tail, 12);
  strictEqual(cache.prepare("-- nothing").statement, undefined);
  strictEqual(cache.count, 2);
  const long = cache.prepare(`SELECT '${"x".repeat(CACHED_SQL_LENGTH_MAX)}'`);
  ok(!long.isCached);
  long.statement?.finalize();
  throws(() => cache.prepare("nonsense"), /syntax error/);
  strictEqual(cache.count, 2);
});

Deno.test("StatementCache does not cache short SQL that compiles to a large statement", () => {
  using db = openMemory();
  const cache = new StatementCache(db, 10);
  const sql = `WITH c("${"x".repeat(8000)}") AS (SELECT 1) SELECT ${"*, ".repeat(1999)}* FROM c`;
  const { statement, isCached } = cache.prepare(sql);
  ok(!isCached);
  ok((statement?.status(StatementStatus.MEMORY_USED) ?? 0) > 16_000_000);
  strictEqual(cache.count, 0);
  ok(cache.prepare("SELECT * FROM sqlite_schema JOIN sqlite_schema AS s USING (name)").isCached);
});

Deno.test("StatementCache limits the total memory of statements that differ in inline values", () => {
  using db = openMemory();
  const cache = new StatementCache(db, 256);
  for (let start = 0; start < 256; start++) {
    const values = Array.from({ length: 1900 }, (_, at) => start * 10_000 + at);
    cache.prepare(`SELECT 1 WHERE 1 IN (${values.join()})`);
    ok(readCounter(db, "statementUsedSize") <= CACHED_STATEMENTS_BYTES_MAX);
  }
  ok(cache.count > 2);
});

Deno.test("StatementCache.release() transfers a statement to the caller", () => {
  using db = openMemory();
  const cache = new StatementCache(db, 10);
  const { statement } = cache.prepare("SELECT 1");
  cache.release("SELECT 1");
  strictEqual(cache.count, 0);
  deepStrictEqual(statement?.all(), [[1]]);
});

Deno.test("StatementCache.forget() finalizes a statement, so it is compiled again", () => {
  using db = openMemory();
  const cache = new StatementCache(db, 10);
  const { statement } = cache.prepare("SELECT 1");
  cache.forget("SELECT 1");
  cache.forget("SELECT 2");
  strictEqual(cache.count, 0);
  throws(() => statement?.step(), AssertionError);
  notStrictEqual(cache.prepare("SELECT 1").statement, statement);
});

Deno.test("StatementCache never hands out a statement that is running", () => {
  using db = openMemory();
  const cache = new StatementCache(db, 10);
  const running = cache.prepare("SELECT 1 UNION SELECT 2");
  ok(running.statement?.step());
  const other = cache.prepare("SELECT 1 UNION SELECT 2");
  notStrictEqual(other.statement, running.statement);
  ok(!other.isCached);
  deepStrictEqual(running.statement?.row(), [1]);
});

Deno.test("A statement in the StatementCache survives a change of schema", () => {
  using db = openMemory();
  db.exec("CREATE TABLE t(a)");
  const cache = new StatementCache(db, 10);
  cache.prepare("SELECT * FROM t");
  db.exec("ALTER TABLE t ADD COLUMN b; INSERT INTO t VALUES (1, 2)");
  deepStrictEqual(cache.prepare("SELECT * FROM t").statement?.all(), [[1, 2]]);
  strictEqual(cache.count, 1);
});
