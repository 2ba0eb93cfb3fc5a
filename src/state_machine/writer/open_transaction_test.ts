/** An interactive transaction (F2) on a real writer, driven as the node drives it. */
import { deepStrictEqual, match, ok, rejects, strictEqual } from "node:assert/strict";
import { reasonText } from "../../base/errors/error_reasons.ts";
import type { Value } from "../../command/value.ts";
import { FORMAT } from "../../command/request.ts";
import {
  WriterSteps,
  type WriterStepsOptions,
} from "../../node/requests/transaction/writer_steps.ts";
import { TemporaryFolder } from "../../sqlite/testing/fixtures.ts";
import {
  applyOnThread,
  contentOf,
  entry,
  keepChangesEntry,
  openNode,
  type ShortStatement,
  TestWriter,
} from "../testing/fixtures.ts";
import { ENDLESS_WRITE, SupervisedWriter } from "../testing/long_writes.ts";
import { runStatement, stepsOn } from "../testing/transactions.ts";

const START = { nowMs: Date.UTC(2025, 5, 1), seed: [1, 2] as const };
const CONFLICT = { code: "conflict", message: reasonText("transaction_conflict") };
/** A cluster at feature level 1 has no write lock. */
const UNLOCKED = { hasLock: false };

let lastId = 0;

/** A client's transaction: its statements run on one writer, and its entry applies on any. */
class Transaction {
  readonly #writes: WriterSteps;
  /** Set once a statement has ended the transaction. */
  end: { readonly entry: Uint8Array | undefined } | undefined;

  constructor(options: Pick<WriterStepsOptions, "stateMachine">) {
    const defaults = { hasLock: true, start: START, connection: undefined, sizeBytesMax: 1e6 };
    this.#writes = new WriterSteps({ id: ++lastId, ...defaults, ...options });
  }

  static async begin(
    { writer }: TestWriter,
    options: Partial<WriterStepsOptions> = {},
  ): Promise<Transaction> {
    const stateMachine = stepsOn(writer);
    const transaction = new Transaction({ stateMachine, ...options });
    await transaction.run("BEGIN");
    return transaction;
  }

  async run(sql: string, ...positional: Value[]): Promise<string> {
    const { result, end } = await runStatement(this.#writes, { sql, positional, named: [] });
    this.end = end;
    return result;
  }

  rollback(): void {
    this.#writes.close();
  }

  /** Runs COMMIT. @returns the transaction's log entry. */
  async commit(): Promise<Uint8Array> {
    const result = await this.run("COMMIT");
    ok(this.end?.entry !== undefined, result);
    return this.end.entry;
  }
}

/** Applies a transaction's entry. @returns its results, or its error. */
function apply(writer: TestWriter, payload: Uint8Array): unknown {
  return writer.apply([{ ...entry(writer.nextIndex, []), payload }]).answers[0];
}

function open(folder: TemporaryFolder, name: string, ...schema: readonly string[]): TestWriter {
  const writer = new TestWriter(folder.file(name), { foreignKeys: true });
  writer.run([
    "CREATE TABLE t(a INTEGER PRIMARY KEY, b UNIQUE, r DEFAULT (random()), at DEFAULT CURRENT_TIMESTAMP)",
  ]);
  writer.run(["CREATE TABLE child(p REFERENCES t DEFERRABLE INITIALLY DEFERRED)", ...schema]);
  return writer;
}

Deno.test("A transaction's writes are visible only to itself, and the commit makes the same writes (F2)", async () => {
  using folder = new TemporaryFolder();
  using writer = open(folder, "a");
  using replica = open(folder, "b");
  const before = contentOf(folder.file("a"));
  const transaction = await Transaction.begin(writer);
  // A query stays out of the entry, so it must not use up the entry's random numbers.
  await transaction.run("SELECT random()");
  const seen = await transaction.run("INSERT INTO t(b) VALUES(?) RETURNING a, b, r, at", "x");
  match(seen, /"values":\[\[1,"x",-?\d+,"2025-06-01 00:00:00"\]\]/);
  match(await transaction.run("SELECT count(*) FROM t"), /"values":\[\[1\]\]/);
  strictEqual(contentOf(folder.file("a")), before);
  const payload = await transaction.commit();
  strictEqual(contentOf(folder.file("a")), before, "only the entry may commit");
  deepStrictEqual([apply(writer, payload), apply(replica, payload)], ["[]", "[]"]);
  ok(seen.includes(`"values":${writer.rows("SELECT a, b, r, at FROM t")}`));
  replica.rows("SELECT a, b, r, at FROM t");
  strictEqual(contentOf(folder.file("a")), contentOf(folder.file("b")));
  deepStrictEqual(writer.writer.record, replica.writer.record);
});

Deno.test("Each write of a transaction runs once before the commit and once in its entry, and a query only once (F2)", async () => {
  using writer = new SupervisedWriter();
  const transaction = await Transaction.begin(writer);
  await transaction.run("INSERT INTO t VALUES(note('a'))");
  await transaction.run("SELECT note('query')");
  await transaction.run("INSERT INTO t VALUES(note('b'))");
  strictEqual(apply(writer, await transaction.commit()), "[]");
  deepStrictEqual(writer.notes, ["a", "query", "b", "a", "b"]);
});

const OTHER_WORK: Readonly<Record<string, (writer: TestWriter) => unknown>> = {
  "a batch without writes": (writer) =>
    writer.apply([{ ...entry(writer.nextIndex, []), payload: new Uint8Array() }]),
  "a sync": ({ writer }) => writer.sync(),
  "another transaction": async (writer) =>
    await (await Transaction.begin(writer)).run("INSERT INTO t VALUES('other')"),
};

for (const [name, work] of Object.entries(OTHER_WORK)) {
  Deno.test(`A transaction that is suspended by ${name} is replayed with the same results (F2)`, async () => {
    using writer = new SupervisedWriter();
    const transaction = await Transaction.begin(writer);
    const seen = await transaction.run("INSERT INTO t VALUES(random() + note('a')) RETURNING a");
    await work(writer);
    ok(!contentOf(writer.path).includes("\nt: "), "the other work has committed the transaction");
    await transaction.run("INSERT INTO t VALUES(note('b'))");
    deepStrictEqual(writer.notes, ["a", "a", "b"]);
    await work(writer);
    strictEqual(apply(writer, await transaction.commit()), "[]");
    ok(seen.includes(writer.rows("SELECT a FROM t WHERE rowid = 1")));
    strictEqual(writer.rows("SELECT count(*) FROM t"), "[[2]]");
  });
}

Deno.test("A write that bypasses the lock fails the transaction, before its commit or in its entry (F2)", async () => {
  using folder = new TemporaryFolder();
  using writer = open(folder, "a", "CREATE TABLE other(a)");
  const early = await Transaction.begin(writer);
  await early.run("SELECT max(a) FROM t");
  writer.run(["INSERT INTO t(b) VALUES('first')"]);
  await rejects(early.run("INSERT INTO other VALUES(1)"), CONFLICT);

  // The query is not in the entry, so only the precondition can detect the change.
  const late = await Transaction.begin(writer);
  await late.run("SELECT max(a) FROM t");
  await late.run("INSERT INTO other VALUES(2)");
  const payload = await late.commit();
  writer.run(["INSERT INTO t(b) VALUES('second')"]);
  match(JSON.stringify(apply(writer, payload)), /"error":"precondition failed/);
  strictEqual(writer.rows("SELECT count(*) FROM other"), "[[0]]");
});

Deno.test("Without the lock, a commit takes effect only if nothing that the transaction read has changed (F2)", async () => {
  using folder = new TemporaryFolder();
  using writer = open(folder, "a", "CREATE TABLE other(a)");
  const stale = await Transaction.begin(writer, UNLOCKED);
  await stale.run("SELECT max(a) FROM t");
  const late = await Transaction.begin(writer, UNLOCKED);
  await late.run("SELECT max(a) FROM t");
  await late.run("INSERT INTO other VALUES(1)");
  const lateEntry = await late.commit();
  const apart = await Transaction.begin(writer, UNLOCKED);
  await apart.run("INSERT INTO other VALUES(2)");
  writer.run(["INSERT INTO t(b) VALUES('new')"]);
  await rejects(stale.run("INSERT INTO other VALUES(3)"), CONFLICT);
  strictEqual(Object(apply(writer, lateEntry)).error, reasonText("transaction_conflict"));
  strictEqual(writer.rows("SELECT count(*) FROM other"), "[[0]]");
  await apart.run("UPDATE other SET a=a+1");
  strictEqual(apply(writer, await apart.commit()), "[]");
  strictEqual(writer.rows("SELECT * FROM other"), "[[3]]");
});

Deno.test("A transaction does not depend on counters left by an earlier entry", async () => {
  using folder = new TemporaryFolder();
  using writer = open(folder, "a");
  const transaction = await Transaction.begin(writer, UNLOCKED);
  for (const sql of ["CREATE TABLE made(a)", "INSERT INTO made VALUES(1)", "DELETE FROM made"]) {
    await transaction.run(sql);
  }
  const payload = await transaction.commit();
  writer.run(["INSERT INTO t(a) VALUES(7),(8)"]);
  strictEqual(apply(writer, payload), "[]");
});

Deno.test("Failed statements leave a transaction open, OR ROLLBACK ends it, and foreign keys are checked at commit", async () => {
  using folder = new TemporaryFolder();
  using writer = open(folder, "a");
  writer.run(["INSERT INTO t(a,b) VALUES(1,'taken')"]);
  const failed = await Transaction.begin(writer);
  match(await failed.run("INSERT INTO t(b) VALUES('taken')"), /^\{"error":"UNIQUE constraint/);
  match(await failed.run("INSERT INTO t(a,b) VALUES(2,'free')"), /"rows_affected":1/);
  strictEqual(apply(writer, await failed.commit()), "[]");
  strictEqual(writer.rows("SELECT a, b FROM t ORDER BY a"), '[[1,"taken"],[2,"free"]]');

  const finished = await Transaction.begin(writer);
  await finished.run("INSERT INTO t(a,b) VALUES(3,'gone')");
  match(await finished.run("INSERT OR ROLLBACK INTO t(b) VALUES('taken')"), /^\{"error":"UNIQUE/);
  ok(finished.end !== undefined);
  if (finished.end.entry !== undefined) strictEqual(apply(writer, finished.end.entry), "[]");

  const orphan = await Transaction.begin(writer);
  match(await orphan.run("INSERT INTO child VALUES(99)"), /"rows_affected":1/);
  match(await orphan.run("COMMIT"), /FOREIGN KEY constraint failed/);
  strictEqual(orphan.end, undefined);
  await orphan.run("INSERT INTO t(a) VALUES(99)");
  strictEqual(apply(writer, await orphan.commit()), "[]");
  strictEqual(writer.rows("SELECT a FROM t JOIN child ON a = p"), "[[99]]");
  strictEqual(writer.rows("SELECT count(*) FROM t"), "[[3]]");
});

Deno.test("A transaction that only reads has no entry, and the rollback of another id leaves it open", async () => {
  using writer = new SupervisedWriter();
  const earlier = await Transaction.begin(writer);
  const transaction = await Transaction.begin(writer);
  await transaction.run("SELECT count(*) FROM t");
  earlier.rollback();
  ok(writer.writer.isInTransaction);
  await transaction.run("COMMIT");
  deepStrictEqual([transaction.end, writer.writer.isInTransaction], [{ entry: undefined }, false]);
});

Deno.test("A transaction that is too expensive or too large is rejected, and the writer continues", async () => {
  using folder = new TemporaryFolder();
  using writer = open(folder, "a");
  const greedy = await Transaction.begin(writer);
  const huge = `SELECT ${Array(8).fill("hex(zeroblob(30000000))").join()}`;
  await rejects(greedy.run(huge), /it needs too much memory/);
  const vacuum = await Transaction.begin(writer);
  match(await vacuum.run("VACUUM").catch(String), /cannot VACUUM from within a transaction/);
  const large = await Transaction.begin(writer, { sizeBytesMax: 1000 });
  await large.run("SELECT length(?)", new Uint8Array(2000));
  await large.run("INSERT INTO t(b) VALUES(?)", new Uint8Array(600));
  await rejects(large.run("INSERT INTO t(b) VALUES(?)", new Uint8Array(601)), {
    code: "too_large",
    message: /1000 bytes/,
  });
  strictEqual(
    writer.run(["INSERT INTO t(b) VALUES(1)"]),
    '[{"last_insert_id":1,"rows_affected":1}]',
  );
});

Deno.test("A rollback stops a transaction's endless statement on the writer thread (F2)", async () => {
  using folder = new TemporaryFolder();
  const stateMachine = await openNode(folder.path, "disk");
  try {
    await applyOnThread(stateMachine, [entry(2, ["CREATE TABLE t(a)"])]);
    const transaction = new Transaction({ stateMachine });
    await transaction.run("BEGIN");
    await transaction.run("INSERT INTO t VALUES(1)");
    const endless = transaction.run(ENDLESS_WRITE);
    setTimeout(() => transaction.rollback(), 50);
    await rejects(endless, { code: "canceled" });
    const { results } = await applyOnThread(stateMachine, [entry(3, ["INSERT INTO t VALUES(2)"])]);
    deepStrictEqual(results, ['[{"last_insert_id":1,"rows_affected":1}]']);
  } finally {
    await stateMachine.close();
  }
});

Deno.test("Results in Hrana format have types, and only their own statement's counters", () => {
  using folder = new TemporaryFolder();
  using writer = open(folder, "a");
  const run = (...statements: readonly ShortStatement[]): unknown =>
    JSON.parse(writer.run(statements, { rows: true, format: FORMAT.hrana | FORMAT.errorCodes }));
  const nothing = { cols: [], rows: [], affected_row_count: 0, last_insert_rowid: null };
  deepStrictEqual(
    run(["INSERT INTO t(b) VALUES(?)", "x'41'"], "UPDATE t SET b=b", "CREATE TABLE u(a)"),
    [
      { ...nothing, affected_row_count: 1, last_insert_rowid: "1" },
      { ...nothing, affected_row_count: 1, last_insert_rowid: "1" },
      nothing,
    ],
  );
  deepStrictEqual(run("CREATE TABLE v(a)"), [nothing]);
  deepStrictEqual(run("SELECT b, 9223372036854775807 AS big, 1.5, x'00ff', NULL FROM t"), [{
    ...nothing,
    cols: [
      ...["b", "big", "1.5", "x'00ff'", "NULL"].map((name) => ({ name, decltype: null })),
    ],
    rows: [[
      { type: "text", value: "x'41'" },
      { type: "integer", value: "9223372036854775807" },
      { type: "float", value: 1.5 },
      { type: "blob", base64: "AP8" },
      { type: "null" },
    ]],
  }]);
});

Deno.test("A transaction whose change events ran out of memory does not affect the next one", async () => {
  using folder = new TemporaryFolder();
  using writer = new TestWriter(folder.file("a"), { entryMemoryBytes: 12 * 1024 * 1024 });
  writer.apply([keepChangesEntry(writer.nextIndex)]);
  writer.run(["CREATE TABLE t(a)", "INSERT INTO t VALUES(1)"]);
  const large = await Transaction.begin(writer);
  await rejects(large.run("INSERT INTO t VALUES(zeroblob(10000000))"), /it needs too much memory/);
  const next = await Transaction.begin(writer);
  match(await next.run("INSERT INTO t VALUES(2)"), /"rows_affected":1/);
});
