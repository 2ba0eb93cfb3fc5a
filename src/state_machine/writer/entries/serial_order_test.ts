/** The limits of the serial order (F6), on a real writer. tests/harnesses/serializable/ checks its results. */
import { ok, rejects, strictEqual } from "node:assert/strict";
import { HeldRowids } from "../../../node/member/lock/held_rowids.ts";
import { WriterSteps } from "../../../node/requests/transaction/writer_steps.ts";
import { TemporaryFolder } from "../../../sqlite/testing/fixtures.ts";
import { entry, EPOCH_MS, TestWriter } from "../../testing/fixtures.ts";
import { runStatement, stepsOn } from "../../testing/transactions.ts";
import { WRITES_MAX } from "./serial_order.ts";

/** Transactions that insert a row and update a shared one, and `writeCount` inserts that overtake them. */
async function overtaken(
  test: TestWriter,
  writeCount: number,
): Promise<[WriterSteps, WriterSteps]> {
  test.run(["CREATE TABLE t(a)", "CREATE TABLE hot AS SELECT 0 AS n"]);
  const rowids = new HeldRowids();
  const begin = async (id: number): Promise<WriterSteps> => {
    const transaction = new WriterSteps({
      ...{ id, stateMachine: stepsOn(test.writer), hasLock: false, rowids, sizeBytesMax: 1e6 },
      ...{ start: { nowMs: EPOCH_MS, seed: [id, 0] }, connection: undefined },
    });
    for (const sql of ["BEGIN", "INSERT INTO t VALUES(1)", "UPDATE hot SET n = n + 1"]) {
      await runStatement(transaction, { sql, positional: [], named: [] });
    }
    return transaction;
  };
  const [first, second] = [await begin(1), await begin(2)];
  test.apply(Array.from({ length: writeCount }, (_, at) => {
    const plain = entry(test.nextIndex + at, ["INSERT INTO t VALUES(2)"]);
    return { ...plain, payload: rowids.addTo(plain.payload) };
  }));
  return [first, second];
}

function place(transaction: WriterSteps, turn: number): Promise<unknown> {
  return transaction.run([], { format: 0, turn });
}

Deno.test("A transaction has a place before as many writes as the leader remembers, and conflicts after one more (F6)", async () => {
  for (const writeCount of [WRITES_MAX, WRITES_MAX + 1]) {
    using folder = new TemporaryFolder();
    using test = new TestWriter(folder.file("db"));
    const [first] = await overtaken(test, writeCount);
    if (writeCount > WRITES_MAX) await rejects(place(first, 1), { code: "conflict" });
    else ok(typeof await place(first, 1) === "object" && first.isOvertaken);
  }
});

Deno.test("A transaction waits for one of its turn that it depends on, whether that is applied or lost (F6)", async () => {
  for (const isApplied of [true, false]) {
    using folder = new TemporaryFolder();
    using test = new TestWriter(folder.file("db"));
    const commit = (transaction: WriterSteps): void =>
      void test.apply([{
        ...entry(test.nextIndex, []),
        payload: transaction.entry() as Uint8Array,
      }]);
    const [first, second] = await overtaken(test, 1);
    await place(first, 1);
    strictEqual(await place(second, 1), "needs_turn");
    if (isApplied) commit(first);
    strictEqual(typeof await place(second, 2), "object");
    commit(second);
    strictEqual(
      test.rows("SELECT group_concat(a, ''), n FROM t, hot"),
      isApplied ? '[["112",2]]' : '[["12",1]]',
    );
  }
});
