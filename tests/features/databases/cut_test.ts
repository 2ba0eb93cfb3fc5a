/** Transfers, checks and scans of many databases, on state machines with real threads. */
import {
  deepStrictEqual,
  match,
  notStrictEqual,
  ok,
  rejects,
  strictEqual,
} from "node:assert/strict";
import { readdirSync } from "node:fs";
import type { CheckRange, RowCursor } from "../../../src/command/check_plan.ts";
import { TemporaryFolder } from "../../../src/sqlite/testing/fixtures.ts";
import type { StateMachine } from "../../../src/state_machine/main/state_machine.ts";
import {
  applyOnThread,
  changeBytes,
  openNode,
} from "../../../src/state_machine/testing/fixtures.ts";
import { rowsOf } from "../../../src/state_machine/testing/loads.ts";
import { DAMAGES } from "./damaged_files.ts";
import { command, creation, type Draft, write } from "./writer_node.ts";

/** More than one check covers, and than a cut keeps open. */
const IDS = Array.from({ length: 35 }, (_, at) => at + 1);

/** Stores the index of its entry. */
const insert = (id: number): Draft => (index) => write(id, `INSERT INTO t VALUES(${index})`)(index);

class Replica implements AsyncDisposable {
  readonly folder = new TemporaryFolder();
  machine!: StateMachine;

  static async start(ids: readonly number[], sql = ""): Promise<Replica> {
    const replica = new Replica();
    replica.machine = await openNode(replica.folder.path, "disk");
    await replica.apply(write(0, "CREATE TABLE t(a)"));
    for (const id of ids) {
      await replica.apply(creation(`d${id}`), write(id, `CREATE TABLE t(a); ${sql}`));
    }
    return replica;
  }

  get index(): number {
    return this.machine.applied.index;
  }

  apply(...drafts: readonly Draft[]) {
    return applyOnThread(this.machine, drafts.map((draft, at) => draft(this.index + 1 + at)));
  }

  rows(id: number, sql: string) {
    return rowsOf(this.machine.named.fileOf(id).path, sql).flat();
  }

  async restart(generation = 1): Promise<void> {
    await this.machine.close();
    this.machine = await openNode(this.folder.path, "disk", generation);
  }

  /** `meanwhile` is applied while the digest is computed. */
  async digest(range: CheckRange | undefined, meanwhile: readonly Draft[] = []) {
    const { appliedIndex } = await this.apply(
      command({ kind: "compare", plan: { range, verifiedMs: {} } }),
    );
    const digest = this.machine.comparison?.(appliedIndex);
    for (const draft of meanwhile) await this.apply(draft);
    return await digest;
  }

  async pass(sizeBytes: number): Promise<string[]> {
    const contents = [];
    let from: RowCursor | undefined;
    do {
      const digest = await this.digest({ kind: "next", from, sizeBytes });
      ok(digest && contents.push(digest.content) < 200);
      from = digest.next;
    } while (from !== undefined);
    return contents;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.machine.close();
    this.folder[Symbol.dispose]();
  }
}

Deno.test("an export has every database as of one entry, while they are written and dropped (D10)", async () => {
  await using sender = await Replica.start(IDS, "CREATE TABLE large AS SELECT zeroblob(1500000)");
  await using receiver = await Replica.start([1]);
  const [all, first] = [[0, ...IDS], sender.index + 1];
  let isDone = false;
  const exporting = sender.machine.exportState().finally(() => isDone = true);
  const outgoing = () => readdirSync(sender.folder.file("data/state/outgoing"));
  do await sender.apply(...all.map(insert)); while (outgoing().length === 0);
  await sender.apply(
    ...all.slice(0, -1).map(insert),
    command({ kind: "drop_database", id: IDS.length }),
  );
  await sender.machine.releaseGenerations((await sender.machine.snapshot()).generation);
  while (!isDone) await sender.apply(...all.map(insert));
  const { index, path } = await exporting;
  const { generation } = await receiver.machine.stageFile(path);
  deepStrictEqual(outgoing(), []);
  // As after a crash that follows the snapshot record.
  await receiver.restart(generation);
  strictEqual(receiver.index, index);
  for (const id of all) {
    const expected = [];
    for (let at = first + id; at <= index; at += all.length) expected.push(at);
    deepStrictEqual(receiver.rows(id, "SELECT a FROM t"), expected);
  }
});

Deno.test("a snapshot deletes old catalogs and drop markers even during a copy (D9)", async () => {
  await using replica = await Replica.start([1, 2]);
  await replica.machine.snapshot();
  await replica.apply(command({ kind: "drop_database", id: 2 }));
  await replica.machine.named.untilRemoved();
  await replica.apply(insert(1));
  const { generation, index } = await replica.machine.snapshot();
  const records = () =>
    readdirSync(replica.folder.file("data/state/databases"))
      .filter((name) => /catalog|dropped/.test(name));
  match(records().join(), /dropped/);
  await Promise.all([
    replica.machine.exportState(),
    replica.machine.releaseGenerations(generation),
  ]);
  deepStrictEqual(records(), [`catalog-${index}`]);
  await replica.restart();
  deepStrictEqual(replica.rows(1, "SELECT a FROM t"), [index]);
  deepStrictEqual(replica.machine.named.faults(), []);
});

Deno.test("a node that is behind its files makes no export and no digest (D10)", async () => {
  await using replica = await Replica.start([1]);
  await replica.machine.snapshot();
  await replica.digest(undefined, [insert(1)]);
  await replica.restart();
  await rejects(replica.machine.exportState(), /still replaying/);
  strictEqual(await replica.digest(undefined), undefined);
  await replica.apply(insert(1));
  strictEqual((await replica.machine.exportState()).index, replica.index);
});

Deno.test("a node that is behind its default database gives the history no result chain (D9, S3)", async () => {
  await using replica = await Replica.start([1]);
  await replica.machine.snapshot();
  await replica.apply(insert(0), insert(0));
  const { resultChain } = replica.machine.applied;
  ok(resultChain !== undefined);
  await replica.restart();
  for (let left = 2; left > 0; left--) {
    strictEqual(replica.machine.applied.resultChain, undefined);
    await replica.apply(insert(0));
  }
  strictEqual(replica.machine.applied.resultChain, resultChain);
});

Deno.test("an export does not wait for the decision on a long write (D10)", async () => {
  await using replica = await Replica.start([1]);
  const { machine, index } = replica;
  machine.pending.onLongWrite(() => {});
  const long = write(1, "INSERT INTO t SELECT count(*) FROM generate_series(1, 20000000)");
  const undecided = machine.apply([long(index + 1)]);
  strictEqual((await machine.exportState()).index, index);
  strictEqual((await undecided).appliedIndex, index);
  await replica.apply(long);
  deepStrictEqual(replica.rows(1, "SELECT a FROM t"), [20_000_000]);
});

Deno.test("each kind of check finds one wrong row in any database (V1)", async () => {
  const rows = "INSERT INTO t SELECT zeroblob(10000) FROM generate_series(1, 40)";
  await using good = await Replica.start(IDS, rows);
  await using bad = await Replica.start(IDS, rows);
  const differing = async (check: (replica: Replica) => Promise<unknown[]>) => {
    const [left, right] = [await check(good), await check(bad)];
    return left.filter((digest, at) => digest === undefined || digest !== right[at]).length;
  };
  const once = (range?: CheckRange) =>
    differing(async (replica) => [(await replica.digest(range))?.content]);
  const writes = IDS.toReversed().map(insert);
  const [during, idle] = [await good.digest(undefined, writes), await bad.digest(undefined)];
  ok(during);
  deepStrictEqual(during, idle);
  await bad.apply(...writes);
  deepStrictEqual(bad.machine.takeWrittenDatabases(), IDS.slice(0, 32).reverse());
  for (const [id, rowid] of [[1, 1], [2, 40], [32, 20], [33, 1], [35, 40]] as const) {
    const set = (value: string) =>
      bad.rows(id, `UPDATE t SET a = ${value}(10000) WHERE rowid = ${rowid}`);
    await set("randomblob");
    for (const sizeBytes of [1.3e6, 1e9]) {
      strictEqual(await differing((replica) => replica.pass(sizeBytes)), 1);
    }
    strictEqual(await once({ kind: "recent", databases: [3, id], sizeBytes: 1e8 }), 1);
    if (id === 33) strictEqual(await once(), 1);
    await set("zeroblob");
  }
  strictEqual(await differing((replica) => replica.pass(1e9)), 0);
});

Deno.test("a scan names the database whose index is corrupt", async () => {
  await using replica = await Replica.start(
    [1, 2],
    "CREATE INDEX i ON t(a); INSERT INTO t VALUES('original')",
  );
  const { machine } = replica;
  strictEqual((await machine.scan())?.isComplete, true);
  notStrictEqual(machine.verifiedAgeMs, undefined);
  const path = machine.named.fileOf(2).path;
  replica.rows(2, "PRAGMA wal_checkpoint(TRUNCATE)");
  await changeBytes(path, "original", "replaced");
  strictEqual((await machine.scan())?.isComplete, false);
  match(
    `${machine.named.faults().map(({ name, cause }) => [name, cause])}`,
    /^d2,.*missing from index i$/,
  );
  // Without a copy, the database stays in service, and the operator can repair it.
  ok(machine.named.refusal(2));
  machine.named.setNoCopy(2, { hasNoCopy: true });
  strictEqual(machine.named.refusal(2), undefined);
  await replica.apply(write(2, "REINDEX"));
  strictEqual((await machine.scan())?.isComplete, true);
  deepStrictEqual(machine.named.faults(), []);
});

for (const range of [undefined, { kind: "next", sizeBytes: 1e6 } as const]) {
  Deno.test(`a check of ${range ? "a range" : "all rows"} blames a damaged database, and not the replica (V1, V3)`, async () => {
    await using replica = await Replica.start([1, 2], "INSERT INTO t VALUES(1)");
    await replica.machine.snapshot();
    await replica.machine.close();
    DAMAGES.page(replica.machine.named.fileOf(1).path);
    replica.machine = await openNode(replica.folder.path, "disk");
    strictEqual(await replica.digest(range), undefined);
    deepStrictEqual(replica.machine.named.faults().map(({ name }) => name), ["d1"]);
    const plan = { range, omitted: [1], verifiedMs: {} };
    const { appliedIndex } = await replica.apply(command({ kind: "compare", plan }));
    ok(await replica.machine.comparison?.(appliedIndex));
  });
}

Deno.test("of the databases that a snapshot lacks, the receiver keeps those that it has in full (V3, D10)", async () => {
  await using sender = await Replica.start([1, 2, 3], "INSERT INTO t VALUES(1)");
  await using receiver = await Replica.start([1, 2, 3], "INSERT INTO t VALUES(1)");
  await sender.apply(insert(2));
  for (const id of [1, 2]) DAMAGES.missing(sender.machine.named.fileOf(id).path);
  const { generation } = await receiver.machine.stageFile(
    (await sender.machine.exportState()).path,
  );
  await receiver.machine.activateGeneration(generation);
  deepStrictEqual(receiver.machine.named.faults().map(({ name }) => name), ["d2"]);
  for (const id of [1, 3]) deepStrictEqual(receiver.rows(id, "SELECT a FROM t"), [1]);
});

Deno.test("the outcomes of batches keep their order when the writer's replies arrive together", async () => {
  await using replica = await Replica.start([1]);
  const compare = command({ kind: "compare", plan: { verifiedMs: {} } });
  // The node then abstains, and the writer gets the next batch at once.
  replica.machine.named.failRequest(1, "damaged");
  for (let round = 0; round < 40; round++) {
    await replica.machine.apply([compare(replica.index + 1)]);
    const [first, order] = [replica.index + 1, [] as number[]];
    const outcomes = [];
    for (const [at, draft] of [insert(0), round % 2 ? compare : insert(0)].entries()) {
      outcomes.push(
        replica.machine.apply([draft(first + at)]).then(({ appliedIndex }) =>
          order.push(appliedIndex)
        ),
      );
      for (let turn = 0; turn < 50; turn++) await Promise.resolve();
    }
    // A busy main thread finds both replies waiting.
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 10);
    await Promise.all(outcomes);
    deepStrictEqual(order, [first, first + 1]);
  }
});
