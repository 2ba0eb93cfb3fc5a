import { deepStrictEqual, strictEqual } from "node:assert/strict";
import type { ApplyEntry } from "../../node/ports.ts";
import { setLimits } from "../../sqlite/settings.ts";
import { TemporaryFolder, testLibrary } from "../../sqlite/testing/fixtures.ts";
import {
  applyAll,
  createTestState,
  dryRunEntry,
  entry,
  nestedQuery,
  TestWriter,
} from "../testing/fixtures.ts";
import { Writer } from "../writer/writer.ts";

Deno.test("An entry that uses too much memory needs a decision, and is aborted only if no replica can have run it (A4)", () => {
  using folder = new TemporaryFolder();
  const path = folder.file("db.sqlite");
  createTestState(path);
  using writer = new Writer({
    ...{ library: testLibrary(), path, synchronous: "off" },
    ...{ nowMs: () => performance.now(), sleepMs: () => {} },
    entryMemoryBytes: 32 * 1024 * 1024,
  });
  const sort = (index: number, rows: number): ApplyEntry =>
    entry(index, [
      `WITH RECURSIVE c(x) AS (SELECT 1 UNION ALL SELECT x+1 FROM c LIMIT ${rows})
        INSERT INTO t SELECT count(*) FROM (SELECT DISTINCT zeroblob(1000000) || x AS b FROM c)`,
      "INSERT INTO t VALUES(-1)",
    ]);
  const first = writer.record.appliedIndex + 1;
  const done = '{"last_insert_id":1,"rows_affected":1},{"last_insert_id":2,"rows_affected":1}';
  const { answers } = applyAll(writer, [entry(first, ["CREATE TABLE t(a)"]), sort(first + 1, 5)]);
  strictEqual(answers[1], `[${done}]`);
  const outcomes = [40, 100].map((rows, at) => {
    const item = sort(first + 2 + at, rows);
    const blocked = applyAll(writer, [item]).blocked?.index;
    strictEqual(blocked, item.index);
    const outcome = dryRunEntry(writer, item);
    const decision = outcome === "finished" ? "run" : "abort";
    writer.setDecision({ index: item.index, decision, reason: "too much" });
    return [outcome, applyAll(writer, [item]).answers[0]];
  });
  const more = done.replace('id":1', 'id":3').replace('id":2', 'id":4');
  deepStrictEqual(outcomes, [["finished", `[${more}]`], ["oversized", '[{"error":"too much"}]']]);
  deepStrictEqual(writer.connection.query("SELECT a FROM t"), [[5], [-1], [40], [-1]]);
  strictEqual(
    dryRunEntry(writer, sort(first + 4, 100), 256 * 1024 * 1024),
    "finished",
    "all have more",
  );
});

Deno.test("A writer with a sort directory does not use memory for large sorts", () => {
  const sort = `WITH RECURSIVE c(x) AS (SELECT 1 UNION ALL SELECT x+1 FROM c LIMIT 40)
    SELECT count(*) FROM (SELECT DISTINCT zeroblob(1000000) || x FROM c)`;
  for (const isInFolder of [true, false]) {
    using folder = new TemporaryFolder();
    const path = folder.file("db.sqlite");
    createTestState(path);
    using writer = new Writer({
      ...{ library: testLibrary(), path, synchronous: "off" },
      ...{ nowMs: () => performance.now(), sleepMs: () => {} },
      ...(isInFolder ? { sortFolder: folder.path } : {}),
      entryMemoryBytes: 32 * 1024 * 1024,
    });
    const { blocked } = applyAll(writer, [entry(writer.record.appliedIndex + 1, [sort])]);
    strictEqual(blocked === undefined, isInFolder);
  }
});

Deno.test("An entry that nests too deeply for the stack needs a decision instead of crashing every node (A4)", () => {
  using folder = new TemporaryFolder();
  using test = new TestWriter(folder.file("db.sqlite"));
  const count = 1500;
  const names = Array.from({ length: count }, (_, at) => `t${at}`);
  test.run(["CREATE TABLE t(a)", ...names.map((name) => `CREATE TABLE ${name}(a)`)]);
  test.run(
    names.slice(1).map((name, at) =>
      `CREATE TRIGGER r${at} AFTER INSERT ON t${at} BEGIN INSERT INTO ${name} VALUES(new.a); END`
    ),
  );
  const outcomes = [
    `INSERT INTO t ${nestedQuery(450)}`,
    `INSERT INTO t ${nestedQuery(5000)}`,
    `INSERT INTO t${count - 500} VALUES(1)`,
    "INSERT INTO t0 VALUES(1)",
  ].map((sql) => {
    const item = entry(test.nextIndex, [sql]);
    strictEqual(test.apply([item]).blocked?.index, item.index, sql.slice(0, 50));
    const outcome = test.try(item);
    const decision = outcome === "finished" ? "run" : "abort";
    test.writer.setDecision({ index: item.index, decision, reason: "too deep" });
    return [outcome, test.apply([item]).answers[0]];
  });
  const refused = ["oversized", '[{"error":"too deep"}]'];
  const done = (rows: number): string => `[{"last_insert_id":${rows},"rows_affected":${rows}}]`;
  deepStrictEqual(outcomes, [["finished", done(3)], refused, ["finished", done(1)], refused]);
});

Deno.test("A statement whose program exceeds SQLite's limit is aborted without crashing the leader (A4)", () => {
  using folder = new TemporaryFolder();
  using test = new TestWriter(folder.file("db.sqlite"));
  test.run(["CREATE TABLE t(a)"]);
  // SQLite's own limit is at 6 GB.
  setLimits(test.writer.connection, { vdbeOperationCount: 1000 });
  const values = Array.from({ length: 1000 }, () => "(abs(1))").join();
  strictEqual(test.try(entry(test.nextIndex, [`INSERT INTO t VALUES${values}`])), "oversized");
  setLimits(test.writer.connection, { vdbeOperationCount: 1_000_000 });
  strictEqual(test.run(["INSERT INTO t VALUES(1)"]), '[{"last_insert_id":1,"rows_affected":1}]');
});

Deno.test("A value too large for SQLite even to try to allocate is aborted without crashing a node (A4)", () => {
  using folder = new TemporaryFolder();
  using test = new TestWriter(folder.file("db.sqlite"));
  const columns = Array.from({ length: 1900 }, (_, at) => `c${at}`).join();
  test.run([`CREATE VIRTUAL TABLE f USING fts4(${columns})`, "INSERT INTO f(c0) VALUES('a')"]);
  const item = entry(test.nextIndex, [
    `DELETE FROM f WHERE f MATCH '${"a ".repeat(1000)}' AND matchinfo(f, '${"x".repeat(100)}')`,
  ]);
  strictEqual(test.apply([item]).blocked?.index, item.index);
  strictEqual(test.try(item), "oversized");
});
