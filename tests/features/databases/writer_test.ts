/** Several databases on one writer. */
import { deepStrictEqual, match, ok, strictEqual, throws } from "node:assert/strict";
import { existsSync } from "node:fs";
import { logIndex } from "../../../src/base/names/ids.ts";
import { fileBytes } from "../../../src/base/os/files/deno_disk_space.ts";
import { statementCosts } from "../../../src/base/telemetry/statement_counters.ts";
import { FEATURE_LEVEL } from "../../../src/command/feature_level.ts";
import { EPOCH_MS, type TestWriterOptions } from "../../../src/state_machine/testing/fixtures.ts";
import { rowsOf } from "../../../src/state_machine/testing/loads.ts";
import { firstStep } from "../../../src/state_machine/testing/transactions.ts";
import { command, creation, write, WriterNode } from "./writer_node.ts";

const INSERT = "INSERT INTO t VALUES(1)";

/** The databases 1 to 3 have a table, and the next entry is 8. */
function nodeWithThree(options?: TestWriterOptions): WriterNode {
  const node = new WriterNode(options);
  for (const id of [1, 2, 3]) node.apply(creation(`d${id}`), write(id, "CREATE TABLE t(a)"));
  return node;
}

/** Each database has one transaction. */
function step(node: WriterNode, id: number, sql: string): string {
  const first = firstStep(id + 1, write(id, sql, { rows: true })(0).payload);
  const outcome = node.databases.runStep({ ...first, isWhole: sql.startsWith("BEGIN") });
  return outcome.kind === "ran"
    ? outcome.results.join()
    : outcome.kind === "ended"
    ? outcome.reason
    : outcome.kind;
}

Deno.test("a transaction stays open while other databases commit, until all open files have one", () => {
  using node = nodeWithThree();
  step(node, 1, `BEGIN; ${INSERT}`);
  node.apply(write(2, INSERT), write(3, INSERT), command({ kind: "barrier" }), creation("d4"));
  match(step(node, 1, "SELECT count(*) FROM t"), /\[\[1\]\]/);
  step(node, 2, `BEGIN; ${INSERT}`);
  node.apply(write(3, INSERT));
  strictEqual(step(node, 1, INSERT), "suspended");
  match(step(node, 2, "SELECT count(*) FROM t"), /\[\[2\]\]/);
});

Deno.test("a transaction keeps its memory limit after an entry of another database (Q6)", () => {
  using node = nodeWithThree({ entryMemoryBytes: 2 ** 20 });
  step(node, 1, `BEGIN; ${INSERT}`);
  node.apply(write(2, INSERT));
  strictEqual(
    step(node, 1, "INSERT INTO t SELECT length(randomblob(15000000))"),
    "it needs too much memory",
  );
});

Deno.test("the memory limit of a transaction in the only database covers all its steps", () => {
  using node = new WriterNode({ entryMemoryBytes: 2 ** 20 });
  step(node, 0, "BEGIN; CREATE TABLE t(a)");
  // The schema stays in memory.
  const outcomes = Array.from(
    { length: 80 },
    (_, at) => step(node, 0, `CREATE VIEW v${at} AS SELECT '${"s".repeat(2e5)}' AS a`),
  );
  ok(outcomes.indexOf("it needs too much memory") > 1, outcomes.join());
});

Deno.test("a long or poison write has its own batch, and its decision outlasts the closing of its file (A4, A4b)", () => {
  using node = nodeWithThree({ poisonIndexes: [11] });
  const long = write(2, "INSERT INTO t SELECT count(*) FROM generate_series(1, 20000000)");
  strictEqual(node.apply(write(1, INSERT), long).answers.length, 1);
  strictEqual(node.apply(long, write(3, INSERT)).answers.length, 1);
  strictEqual(node.apply(write(3, INSERT), write(1, INSERT)).blocked?.index, 11);
  node.databases.setDecision({ index: 11, decision: "abort", reason: "no" });
  for (const id of [2, 3]) step(node, id, "BEGIN");
  deepStrictEqual(node.apply(write(1, INSERT)).answers, ['[{"error":"no"}]']);
});

Deno.test("databases share the time, but no idempotency key (T1, X2)", () => {
  using node = nodeWithThree();
  const retry = { kind: "key", user: "", key: "k", format: 0 } as const;
  const time = (id: number, nowMs: number) =>
    write(id, `SELECT unixepoch() - ${EPOCH_MS / 1000}`, { rows: true, nowMs, retry });
  const setBack = command({ kind: "set_time", nowMs: EPOCH_MS });
  const { answers } = node.apply(
    time(1, EPOCH_MS + 99_000),
    time(2, EPOCH_MS),
    setBack,
    time(3, EPOCH_MS),
  );
  deepStrictEqual(answers.join().match(/\[\[\d+\]\]/g), ["[[99]]", "[[99]]", "[[0]]"]);
});

Deno.test("only a retry may create a name again, and no id returns", () => {
  using node = nodeWithThree();
  const drop = command({ kind: "drop_database", id: 3 });
  const extend = command({ kind: "use_extensions", extensions: "" });
  const { answers } = node.apply(
    creation("d3"),
    creation("d3", "other"),
    drop,
    creation("d3"),
    write(3, INSERT),
    drop,
    extend,
  );
  deepStrictEqual(answers.map((each) => Object(each).code ?? each), [
    "[]",
    "bad_request",
    "[]",
    "[]",
    "bad_request",
    "[]",
    "conflict",
  ]);
  deepStrictEqual([...node.paths.keys()], [1, 2, 4, 0]);
});

Deno.test("the WAL of a file that is closed after each write stays small", () => {
  using node = nodeWithThree();
  for (let count = 0; count < 60; count++) {
    node.apply(write(1 + count % 3, "INSERT INTO t VALUES(randomblob(50000))"));
  }
  ok(fileBytes(`${node.paths.get(1)}-wal`) <= 256 * 1024);
});

Deno.test("a file that lacks an entry, or has those of another log, is set aside (D9, V3)", async () => {
  using node = nodeWithThree();
  const restore = node.remember(`${node.paths.get(1)}`);
  node.apply(write(1, INSERT));
  await node.snapshot();
  node.apply(write(2, INSERT));
  node.restart(restore);
  for (const id of [1, 2]) node.apply(write(id, "DELETE FROM t"));
  deepStrictEqual(node.databases.capture()?.databases.map(({ outage }) => outage?.cause), [
    "its last entry is 3, and should be 8",
    "its entries up to 9 are not those of this log",
    undefined,
  ]);
  deepStrictEqual([1, 2, 3].map((id) => existsSync(`${node.paths.get(id)}.damaged`)), [
    true,
    true,
    false,
  ]);
});

Deno.test("apply waits at the entry of a missing database, and refuses a copy that lacks a passed entry (V3)", async () => {
  using node = nodeWithThree();
  await node.snapshot();
  const [own, path] = [`${node.paths.get(2)}`, `${node.folder}/copy`];
  node.restart(() => Deno.renameSync(own, path));
  const { answers, awaitedDatabase } = node.apply(write(1, INSERT), write(2, INSERT));
  deepStrictEqual([answers.length, awaitedDatabase], [1, 2]);
  node.databases.repair(2, { kind: "release" });
  const passed = node.apply(write(2, INSERT), write(3, INSERT)).answers;
  deepStrictEqual(passed.map((answer) => Object(answer).code), ["outcome_unknown", undefined]);
  node.databases.repair(2, { kind: "hold" });
  const copy = { path, fileIndex: 4, index: logIndex(5), entryChain: "" };
  deepStrictEqual(
    [node.databases.repair(2, { kind: "install", ...copy }).isDone, existsSync(own)],
    [false, false],
  );
});

Deno.test("a node does not start without its catalog (D9)", async () => {
  using node = nodeWithThree();
  await node.snapshot();
  const catalog = `${node.folder}/catalog-7`;
  const altered = Deno.readTextFileSync(catalog).replace('"d1"', '"d9"');
  throws(
    () => node.restart(() => Deno.writeTextFileSync(catalog, altered)),
    /catalog-7 is corrupt/,
  );
  throws(() => node.restart(() => Deno.removeSync(catalog)), /catalog of databases .* is missing/);
});

Deno.test("a forwarded write does not run again after the restore of a damaged database (X1, V3)", () => {
  using node = nodeWithThree();
  const open = (bootNonce: bigint) =>
    command({ kind: "open_session", nodeId: 1, bootNonce, seenIndex: node.databases.appliedIndex });
  const forwarded = (bootNonce: bigint) =>
    write(1, INSERT, {
      retry: {
        kind: "session",
        nodeId: 1,
        bootNonce,
        sequence: 1,
        lowestOutstanding: 1,
        format: 0,
      },
    });
  const rows = () => rowsOf(`${node.paths.get(1)}`, "SELECT a FROM t");
  node.apply(open(1n), forwarded(1n));
  deepStrictEqual(rows(), [[1]]);
  node.apply(
    command({ kind: "create_database", name: "d1", nonce: "new", foreignKeys: false, replaces: 1 }),
    write(1, "CREATE TABLE t(a)"),
  );
  match(JSON.stringify(node.apply(forwarded(1n)).answers), /session_refused/);
  deepStrictEqual(rows(), []);
  node.apply(open(2n), forwarded(2n));
  deepStrictEqual(rows(), [[1]]);
});

Deno.test("a restored database refuses a request id from before it (X3)", () => {
  using node = nodeWithThree();
  const nowMs = EPOCH_MS + 3_600_000;
  const keyed = (sinceMs: number) =>
    write(1, INSERT, { nowMs, retry: { kind: "request", id: `${sinceMs}`, sinceMs, format: 0 } });
  node.apply(
    command({ kind: "raise_level", level: FEATURE_LEVEL }),
    keyed(nowMs - 30_000),
    command({ kind: "create_database", name: "d1", nonce: "new", foreignKeys: false, replaces: 1 }),
    write(1, "CREATE TABLE t(a)"),
  );
  match(JSON.stringify(node.apply(keyed(nowMs - 30_000)).answers), /too old to tell/);
  node.apply(keyed(nowMs - 2_000));
  deepStrictEqual(rowsOf(`${node.paths.get(1)}`, "SELECT a FROM t"), [[1]]);
});

Deno.test("a dropped database leaves the table of statement costs", () => {
  using node = nodeWithThree();
  ok(statementCosts(2).list(2).length > 0);
  node.apply(command({ kind: "drop_database", id: 2 }));
  deepStrictEqual([statementCosts(2).list(2), statementCosts(3).list(3).length > 0], [[], true]);
});
