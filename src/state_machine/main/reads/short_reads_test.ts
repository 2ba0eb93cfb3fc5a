/**
 * Tests which reads run on the main thread and which go to the reader pool, a stub here. Their
 * results are tested through the state machine (state_machine_test.ts).
 */
import { deepStrictEqual, ok, rejects, strictEqual } from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { OperatingError } from "../../../base/errors/errors.ts";
import { logIndex } from "../../../base/names/ids.ts";
import { testUnless } from "../../../base/testing/skip.ts";
import { NO_EXTENSIONS } from "../../../command/extension_list.ts";
import { encodeExecuteBody } from "../../../command/parsing/execute_body.ts";
import type { RequestBody, TextBody } from "../../../command/request.ts";
import type { QueryOutcome } from "../../../node/ports/queries.ts";
import { FakeClock } from "../../../base/os/testing/fake_clock.ts";
import { TemporaryFolder, testLibrary } from "../../../sqlite/testing/fixtures.ts";
import { SMALLEST_BUDGET } from "../../shared/connections/connection_budget.ts";
import {
  LONG_READS_CACHED_MS,
  SHORT_READ_CHARACTERS_MAX,
  SHORT_READ_MEMORY_BYTES,
  SHORT_READ_STEPS,
  UNCACHED_READS_MS,
} from "../../shared/limits.ts";
import { TestWriter } from "../../testing/fixtures.ts";
import { ReadGate } from "../../shared/connections/read_gate.ts";
import { allowsShortReads, ShortReads, type ShortReadsOptions } from "./short_reads.ts";

const ENDLESS =
  "WITH RECURSIVE c(x) AS (SELECT 1 UNION ALL SELECT x+1 FROM c) SELECT count(*) FROM c";
/** Each part references the previous one twice. */
const SLOW_TO_COMPILE = `WITH c0(a) AS (SELECT 1)${
  Array.from({ length: 14 }, (_, at) => `, c${at + 1}(a) AS (SELECT 1 FROM c${at}, c${at} AS d)`)
    .join("")
} SELECT a FROM c14`;
const ELSEWHERE: QueryOutcome = { kind: "answer", results: "elsewhere", index: logIndex(1) };

/** By default advances 0.01 ms on each reading, regardless of the machine's load. */
class SteadyClock extends FakeClock {
  lookMs = 0.01;

  override monotonicMs(): number {
    this.advance(this.lookMs);
    return super.monotonicMs();
  }
}

/** Runs reads on a state with one row in `t`. */
class Bench implements AsyncDisposable {
  readonly clock = new SteadyClock();
  readonly gate = new ReadGate(ReadGate.allocate());
  readonly reads: ShortReads;
  /** SQL that was passed to the pool. */
  readonly left: string[] = [];
  readonly #folder = new TemporaryFolder();
  readonly writer: TestWriter;

  constructor(
    options: Partial<
      { path: string } & Pick<ShortReadsOptions, "isPossible" | "isCachedOnly">
    > = {},
  ) {
    const path = this.#folder.file("db.sqlite");
    this.writer = new TestWriter(path);
    this.writer.run(["CREATE TABLE t(a)", "INSERT INTO t VALUES(1)"]);
    this.reads = new ShortReads({
      live: { library: testLibrary(), path: options.path ?? path },
      isPossible: options.isPossible ?? true,
      isCachedOnly: options.isCachedOnly ?? false,
      gate: this.gate,
      budget: SMALLEST_BUDGET,
      clock: this.clock,
      onFatal: (error) => {
        throw error;
      },
    });
  }

  query(
    text: string,
    options: { readonly unified: boolean; readonly id?: number } = { unified: false },
  ): Promise<QueryOutcome> {
    return this.ask({ kind: "sql", text }, options);
  }

  async ask(
    body: RequestBody,
    options: { readonly unified: boolean; readonly id?: number } = { unified: false },
  ): Promise<QueryOutcome> {
    const outcome = await this.reads.query({
      ...{ id: options.id ?? 1, body, transaction: false, format: 0, timeoutMs: 0, level: "none" },
      ...{ freshnessMs: 0, freshnessStrict: false, linearizableTimeoutMs: 0 },
    }, options);
    if (outcome instanceof Error) throw outcome;
    if (outcome === undefined) this.left.push(String((body as TextBody).text));
    return outcome ?? ELSEWHERE;
  }

  /** The single value that a query returns. */
  async value(sql: string): Promise<unknown> {
    const outcome = await this.query(sql);
    ok(outcome.kind === "answer" && typeof outcome.results === "string");
    return JSON.parse(outcome.results)[0].values[0][0];
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.reads.close();
    this.writer[Symbol.dispose]();
    this.#folder[Symbol.dispose]();
  }
}

Deno.test("ShortReads.query() serves the reads of one turn from one snapshot and reports its index", async () => {
  await using bench = new Bench();
  const outcomes = Promise.all([bench.query("SELECT a FROM t"), bench.query("SELECT nope FROM t")]);
  strictEqual(bench.reads.waiting, 2);
  // Written after the reads arrived but before they run, so they are allowed to see it.
  bench.writer.run(["UPDATE t SET a=2"]);
  deepStrictEqual(await outcomes, [
    { kind: "answer", results: '[{"columns":["a"],"types":["integer"],"values":[[2]]}]', index: 3 },
    {
      kind: "answer",
      results: '[{"error":"no such column: nope"}]',
      index: 3,
      error: "no such column: nope",
    },
  ]);
  bench.writer.run(["UPDATE t SET a=3"]);
  strictEqual(await bench.value("SELECT a FROM t"), 3);
  deepStrictEqual([bench.left, bench.reads.waiting], [[], 0]);
});

Deno.test("ShortReads.query() passes slow reads to the pool, and remembers them for a while", async () => {
  await using bench = new Bench();
  const looksOf = async (sql: string): Promise<number> => {
    const beforeMs = bench.clock.wallMs();
    strictEqual(await bench.query(sql), ELSEWHERE);
    return Math.round((bench.clock.wallMs() - beforeMs) * 100);
  };
  ok(await looksOf(ENDLESS) > 50);
  ok(await looksOf(ENDLESS) < 5);
  strictEqual(await bench.value("SELECT a FROM t"), 1);
  bench.clock.advance(LONG_READS_CACHED_MS);
  ok(await looksOf(ENDLESS) > 50);
});

Deno.test("ShortReads.query() runs many fast reads in one turn, up to a limit", async () => {
  await using bench = new Bench();
  const leftOf = async (count: number): Promise<number> => {
    await Promise.all(Array.from({ length: count }, () => bench.query("SELECT a FROM t")));
    return bench.left.splice(0).length;
  };
  strictEqual(await leftOf(200), 0);
  ok(await leftOf(2000) >= 1000);
  bench.clock.lookMs = 0.2;
  ok(await leftOf(200) >= 150);
});

Deno.test("ShortReads.query() passes reads with a large result, high memory use or long SQL to the pool", async () => {
  await using bench = new Bench();
  const texts = [
    "SELECT hex(zeroblob(100000))",
    "SELECT length(printf('%090000000d', 1))",
    `SELECT 1 -- ${"x".repeat(SHORT_READ_CHARACTERS_MAX)}`,
  ];
  for (const text of texts) strictEqual(await bench.query(text), ELSEWHERE);
  deepStrictEqual(bench.left, texts);
  strictEqual(await bench.value("SELECT a FROM t"), 1);
});

Deno.test("ShortReads.query() passes a request with a thousand small statements to the pool", async () => {
  await using bench = new Bench();
  const many = (sql: string): RequestBody => ({
    kind: "json",
    text: JSON.stringify(Array(300).fill(sql)),
  });
  strictEqual(await bench.ask(many("SELECT 1")), ELSEWHERE);
  strictEqual(await bench.ask(many("nonsense")), ELSEWHERE);
  strictEqual(await bench.query("SELECT 2;".repeat(300)), ELSEWHERE);
  strictEqual(await bench.ask(many("SELECT 3"), { unified: true }), ELSEWHERE);
  strictEqual(await bench.query("SELECT 4;".repeat(300), { unified: true }), ELSEWHERE);
});

Deno.test("ShortReads.query() never returns a result that was affected by the deadline", async () => {
  await using bench = new Bench();
  // SQLite reports zero columns for a view that it cannot compile.
  bench.writer.run([`CREATE VIEW v AS ${SLOW_TO_COMPILE}`]);
  strictEqual(await bench.query("PRAGMA table_list"), ELSEWHERE);
  bench.writer.run(["DROP VIEW v"]);
  bench.clock.advance(LONG_READS_CACHED_MS);
  strictEqual((await bench.query("PRAGMA table_list")).kind, "answer");
});

Deno.test("ShortReads.query() never returns a result that was affected by the memory limit", async () => {
  await using bench = new Bench();
  bench.clock.lookMs = 0;
  bench.writer.run([
    "CREATE VIRTUAL TABLE f USING fts4(a)",
    "WITH c(i) AS (SELECT 1 UNION ALL SELECT i+1 FROM c LIMIT 3000) INSERT INTO f SELECT 'aa bb cc aa w'||i FROM c",
  ]);
  const seen = new Set<unknown>();
  for (let leftBytes = 0; leftBytes < 200_000; leftBytes += 1_000) {
    const ballast = `length(randomblob(${SHORT_READ_MEMORY_BYTES - leftBytes}))`;
    const outcome = await bench.query(`SELECT ${ballast}, (SELECT * FROM pragma_quick_check('f'))`);
    ok(outcome.kind === "answer" && typeof outcome.results === "string");
    seen.add(outcome === ELSEWHERE ? "elsewhere" : JSON.parse(outcome.results)[0].values[0][1]);
  }
  deepStrictEqual(seen, new Set(["elsewhere", "ok"]));
});

Deno.test("ShortReads.query() returns if the deadline passes while an internal statement runs", async () => {
  await using bench = new Bench();
  strictEqual(await bench.value("PRAGMA foreign_keys"), 0);
  bench.clock.lookMs = 0.9;
  const text = JSON.stringify([...Array(5).fill("nonsense"), "PRAGMA foreign_keys"]);
  // The pragma runs an internal statement, whose steps add up until it reaches a clock check.
  for (let run = 0; run < SHORT_READ_STEPS && bench.left.length === 0; run++) {
    await bench.ask({ kind: "json", text });
  }
  deepStrictEqual(bench.left, [text]);
});

Deno.test("ShortReads.query() passes a scan of a few large values to the pool", async () => {
  await using bench = new Bench();
  bench.clock.lookMs = 0.2;
  bench.writer.run([
    "CREATE TABLE documents(body, size)",
    ...Array(20).fill("INSERT INTO documents VALUES (hex(zeroblob(100000)), 2)"),
  ]);
  strictEqual(await bench.value("SELECT size FROM documents WHERE rowid = 7"), 2);
  strictEqual(await bench.query("SELECT 1 FROM documents WHERE body LIKE '%x%'"), ELSEWHERE);
  strictEqual(await bench.query("SELECT sum(size) FROM documents"), ELSEWHERE);
});

Deno.test("ShortReads.query() uses the pool for a while if the schema is slow to load after a change", async () => {
  await using bench = new Bench();
  bench.writer.run(Array.from({ length: 2000 }, (_, at) => `CREATE TABLE t${at}(a, b, c)`));
  strictEqual(await bench.value("SELECT a FROM t"), 1);
  for (const name of ["first", "second"]) {
    bench.writer.run([`CREATE TABLE ${name}(a)`]);
    bench.clock.lookMs = 1;
    strictEqual(await bench.query("SELECT a FROM t"), ELSEWHERE);
    bench.clock.lookMs = 0.01;
    strictEqual(await bench.query("SELECT a FROM t"), ELSEWHERE);
    bench.clock.advance(LONG_READS_CACHED_MS);
    strictEqual(await bench.value("SELECT a FROM t"), 1);
  }
});

Deno.test("ShortReads.cancel() cancels only the given queued read, which then does not reach the pool", async () => {
  await using bench = new Bench();
  const canceled = rejects(bench.query(ENDLESS, { unified: false, id: 7 }), /context canceled/);
  const value = bench.value("SELECT a FROM t");
  bench.reads.cancel(8);
  bench.reads.cancel(7);
  await canceled;
  strictEqual(await value, 1);
  deepStrictEqual(bench.left, []);
});

Deno.test("ShortReads.query() encodes a write request as a command and rejects an invalid request", async () => {
  await using bench = new Bench();
  const text = "INSERT INTO t VALUES(5)";
  const command = { transaction: false, rows: true, timeoutMs: 0 };
  deepStrictEqual(await bench.query(text, { unified: true }), {
    kind: "write",
    payload: encodeExecuteBody({ body: { kind: "sql", text }, ...command }),
  });
  strictEqual((await bench.query("SELECT a FROM t", { unified: true })).kind, "answer");
  // It is not yet known whether this is a read or a write.
  strictEqual(await bench.query(SLOW_TO_COMPILE, { unified: true }), ELSEWHERE);
  await rejects(bench.ask({ kind: "json", text: "[1" }), OperatingError);
  deepStrictEqual(bench.left, [SLOW_TO_COMPILE]);
});

Deno.test("ShortReads.query() runs nothing while the gate is closed (D3) or after close", async () => {
  await using bench = new Bench();
  bench.gate.close();
  strictEqual(await bench.query("SELECT 1"), ELSEWHERE);
  bench.gate.open();
  strictEqual(await bench.value("SELECT 1"), 1);
  const last = bench.query("SELECT 2");
  await bench.reads.close();
  strictEqual(await last, ELSEWHERE);
});

Deno.test("ShortReads.query() runs nothing where short reads are not possible", async () => {
  await using bench = new Bench({ isPossible: false });
  strictEqual(await bench.query("SELECT 1"), ELSEWHERE);
});

Deno.test("allowsShortReads() needs the pinned SQLite, and no extensions", () => {
  strictEqual(allowsShortReads({ isPinned: true }, NO_EXTENSIONS), true);
  strictEqual(allowsShortReads({ isPinned: false }, NO_EXTENSIONS), false);
  strictEqual(allowsShortReads({ isPinned: true }, "vec0.so"), false);
});

Deno.test("ShortReads.query() leaves a corrupt file to the reader threads, which report it", async () => {
  using folder = new TemporaryFolder();
  const path = folder.file("db.sqlite");
  Deno.writeTextFileSync(path, "no database ".repeat(1000));
  await using bench = new Bench({ path });
  strictEqual(await bench.query("SELECT 1"), ELSEWHERE);
});

const FILE_SYSTEM = spawnSync("sh", ["-c", 'stat -f -c %T "${TMPDIR:-/tmp}"']).stdout.toString();

Deno.test(
  testUnless(
    /ext|xfs|btrfs/.test(FILE_SYSTEM) ? undefined : "this file system does not tell what is cached",
    "On disk, a short read sees each commit, and leaves pages that are not cached to the pool",
  ),
  async () => {
    await using bench = new Bench({ isCachedOnly: true });
    for (let value = 2; value < 5; value++) {
      bench.writer.run([`UPDATE t SET a = ${value}`]);
      strictEqual(await bench.value("SELECT a FROM t"), value);
    }
    bench.writer.run(["CREATE TABLE u AS SELECT zeroblob(3000) FROM generate_series(1, 3000)"]);
    strictEqual(await bench.value("SELECT a FROM t"), 4);
    const { connection } = bench.writer.writer;
    for (const file of [connection.path, `${connection.path}-wal`]) {
      const evict = [`of=${file}`, "oflag=nocache", "conv=notrunc,fdatasync", "count=0"];
      strictEqual(spawnSync("dd", evict).status, 0);
    }
    const sql = "SELECT count(*) FROM u WHERE rowid IN (1, 700, 1400, 2100, 2800)";
    strictEqual(await bench.query(sql), ELSEWHERE);
    for (const file of [connection.path, `${connection.path}-wal`]) spawnSync("cksum", [file]);
    bench.clock.advance(UNCACHED_READS_MS);
    strictEqual(await bench.value(sql), 5);
  },
);
