import { deepStrictEqual, ok, strictEqual } from "node:assert/strict";
import { TemporaryFolder, testLibrary } from "../../../sqlite/testing/fixtures.ts";
import { UNSUPERVISED } from "../../channels/supervisor.ts";
import { createTestState, entry } from "../../testing/fixtures.ts";
import { ApplyBatch, packBatch } from "../../shared/apply_batch.ts";
import type { BatchOutcome } from "./batch_runner.ts";
import { FileWriter, type FileWriterOptions } from "../file_writer.ts";

const MIB = 1024 * 1024;
/** About 40 MB, with only ten different keys. */
const FILL = `CREATE TABLE t AS WITH RECURSIVE c(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM c
  LIMIT 200000) SELECT i, i * 7 % 10 AS k, printf('%200d', i) AS pad FROM c`;
const SORT = "CREATE TABLE sorted AS SELECT i, pad FROM t ORDER BY k";

function open(
  folder: TemporaryFolder,
  options: Partial<FileWriterOptions> = {},
): Disposable & { readonly writer: FileWriter; apply(sql: string): BatchOutcome } {
  const path = folder.file("db.sqlite");
  createTestState(path);
  const clock = { nowMs: () => performance.now(), sleepMs: () => {} };
  const writer = new FileWriter({
    library: testLibrary(),
    path,
    synchronous: "off",
    ...clock,
    ...options,
  });
  const apply = (sql: string): BatchOutcome => {
    const next = entry(writer.record.appliedIndex + 1, [sql], { rows: true });
    return writer.apply(new ApplyBatch(packBatch([next])));
  };
  return { writer, apply, [Symbol.dispose]: () => writer[Symbol.dispose]() };
}

/** Lets a write commit once it has finished, as a leader does, so that its limits apply. */
function leader(): NonNullable<FileWriterOptions["supervisor"]> {
  return { ...UNSUPERVISED, signal: (_, { waitMs }) => waitMs > 0 ? "run" : "none" };
}

Deno.test("Rows with equal keys are sorted alike in memory and in files (Q14)", () => {
  const outcomes = [false, true].map((hasFiles) => {
    using folder = new TemporaryFolder();
    const temporaryFolder = { path: folder.path, isBesideDatabase: true };
    using node = open(folder, hasFiles ? { temporaryFolder } : {});
    node.apply(FILL);
    node.apply(SORT);
    return [
      "SELECT sum(rowid * i % 1000003), count(*) FROM sorted",
      "SELECT k, substr(group_concat(i || pad), -2000), i FROM t GROUP BY k",
      "SELECT sum(n * i % 1000003) FROM (SELECT i, pad, row_number() OVER (ORDER BY k) n FROM t)",
    ].map((sql) => node.apply(sql).answers[0]);
  });
  ok(String(outcomes[0]?.[0]).includes(",200000]]"), String(outcomes[0]?.[0]));
  deepStrictEqual(outcomes[1], outcomes[0]);
});

Deno.test("A sort larger than the memory limit runs with files, and leaves none behind", () => {
  for (const hasFiles of [false, true]) {
    using folder = new TemporaryFolder();
    const files = hasFiles
      ? { temporaryFolder: { path: folder.path, isBesideDatabase: true } }
      : {};
    using node = open(folder, { ...files, entryMemoryBytes: 12 * MIB, supervisor: leader() });
    node.apply(FILL);
    strictEqual(node.apply(SORT).blocked?.shortage, hasFiles ? undefined : "memory");
    strictEqual(node.writer.record.appliedIndex, hasFiles ? 3 : 2);
    ok([...Deno.readDirSync(folder.path)].every(({ name }) => name.startsWith("db.sqlite")));
  }
});

Deno.test("An endless sort is rolled back before its files fill the disk", () => {
  using folder = new TemporaryFolder();
  let free = 40 * MIB;
  const temporaryFolder = {
    path: folder.path,
    isBesideDatabase: false,
    freeBytes: () => free -= MIB,
  };
  using node = open(folder, { temporaryFolder, supervisor: leader() });
  const { blocked } = node.apply(`CREATE TABLE t AS WITH RECURSIVE c(i) AS
    (SELECT 1 UNION ALL SELECT i + 1 FROM c LIMIT 30000000) SELECT i FROM c ORDER BY -i`);
  strictEqual(blocked?.shortage, "disk");
  ok(free > 0);
});

Deno.test("VACUUM needs memory for its copy only if the disk has no space for it", () => {
  using folder = new TemporaryFolder();
  let free = 1024 * MIB;
  const temporaryFolder = { path: folder.path, isBesideDatabase: true, freeBytes: () => free };
  using node = open(folder, { temporaryFolder, entryMemoryBytes: 8 * MIB });
  node.apply(FILL);
  deepStrictEqual(node.apply("VACUUM").blocked, {
    state: "blocked",
    index: 3,
    shortage: undefined,
  });
  free = 70 * MIB;
  strictEqual(node.apply("VACUUM").blocked?.shortage, "memory");
  node.writer.setDecision({ index: 3, decision: "run", reason: "" });
  strictEqual(node.apply("VACUUM").answers.length, 1);
  deepStrictEqual(node.writer.trusted(() => node.writer.connection.query("PRAGMA temp_store")), [[
    1,
  ]]);
});
