/**
 * Interactive transactions (F2) on a real state machine: across a spill, and at feature level 1,
 * which has no write lock.
 */
import { deepStrictEqual, match, ok, rejects, strictEqual } from "node:assert/strict";
import { reasonText } from "../../base/error_reasons.ts";
import { OperatingError } from "../../base/errors.ts";
import { parseRequest } from "../../command/parsing/statement_parser.ts";
import { asNodeParts } from "../../node/testing/exposed_node.ts";
import { CommitOrder } from "../../node/member/lock/commit_order.ts";
import { Contention } from "../../node/requests/transaction/contention.ts";
import { HeldRowids } from "../../node/member/lock/held_rowids.ts";
import { InteractiveTransaction } from "../../node/requests/transaction/interactive_transaction.ts";
import { TransactionCounts } from "../../node/member/lock/transaction_counts.ts";
import { DenoClock } from "../../base/os/deno_clock.ts";
import { DenoEntropy } from "../../base/os/deno_entropy.ts";
import { TemporaryFolder, testLibrary } from "../../sqlite/testing/fixtures.ts";
import type { LiveState } from "./storage/live_state.ts";
import type { StateMachine } from "./state_machine.ts";
import { startStateMachine } from "./system_host.ts";
import { copyState } from "../jobs/files/state_file.ts";
import { applyOnThread, createTestState, entry, testState } from "../testing/fixtures.ts";
import { megabytes } from "../testing/long_writes.ts";

const CONFLICT = { message: reasonText("transaction_conflict") };

/** A state machine with tables `t(a)` and `u(a)`, and a log that applies each proposal at once. */
class Setup implements AsyncDisposable {
  readonly machine: StateMachine;
  #lastId = 0;

  constructor(machine: StateMachine) {
    this.machine = machine;
  }

  static async start(
    folder: TemporaryFolder,
    { live = {}, writer }: { readonly live?: Partial<LiveState>; readonly writer?: Worker } = {},
  ): Promise<Setup> {
    const path = live.path ?? folder.file("db.sqlite");
    createTestState(path);
    const state = await testState({ path, dataDirectory: folder.path, isSupervised: true });
    const setup = new Setup(
      await startStateMachine({
        ...{ ...state, live: { ...state.live, ...live }, writer, readers: 1 },
        clock: new DenoClock(),
        onFatal: (error) => {
          throw error;
        },
      }),
    );
    await setup.write("CREATE TABLE t(a); CREATE TABLE u(a)");
    return setup;
  }

  async write(sql: string): Promise<string> {
    const item = entry(this.machine.applied.index + 1, [sql], { rows: true });
    return String((await applyOnThread(this.machine, [item])).results[0]);
  }

  /** Begins a transaction without the lock. @returns a function that runs one statement in it. */
  begin(): (sql: string) => Promise<string> {
    const { machine } = this;
    const transaction = new InteractiveTransaction(() => ++this.#lastId, {
      // It has no write lock, so any use of that fails.
      ...asNodeParts({
        timeMs: Date.now(),
        term: 1,
        locks: { of: () => ({ commitOrder: new CommitOrder(new HeldRowids(), new DenoClock()) }) },
        featureLevel: 1,
        transactionCounts: new TransactionCounts(),
        throttle: { onWork: () => false },
      }),
      stateMachine: machine,
      clock: new DenoClock(),
      contention: new Contention(new DenoClock()),
      untilLocalRead: () => Promise.resolve(),
      untilWeakRead: () => undefined,
      catchUp: () => Promise.resolve(),
      propose: async (payload, { format }) => {
        const item = { ...entry(machine.applied.index + 1, [], { format }), payload };
        const { results: [results] } = await applyOnThread(machine, [item]);
        if (typeof results === "string") return { results, raftIndex: item.index };
        ok(results !== undefined && "error" in results);
        throw new OperatingError("internal", results.error);
      },
    }, {
      isConcurrent: false,
      beginsItself: false,
      sizeBytesMax: Infinity,
      entropy: new DenoEntropy(),
      onLockExpired: () => {},
    });
    return (sql) =>
      transaction.run({
        body: parseRequest({ kind: "sql", text: sql }),
        describes: false,
        access: sql.startsWith("SELECT") ? "read" : "write",
      }).then(({ statements }) => `[${statements[0]?.rows}]`);
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.machine.close();
  }
}

Deno.test("At feature level 1, transactions interleave without a lock, and only one that read changed data fails (F1, F2)", async () => {
  using folder = new TemporaryFolder();
  await using setup = await Setup.start(folder);
  const [winner, loser, late, apart] = [setup.begin(), setup.begin(), setup.begin(), setup.begin()];
  for (const run of [winner, loser, late]) await run("SELECT count(*) FROM t");
  await apart("INSERT INTO u VALUES('apart')");
  await winner("INSERT INTO t VALUES('winner')");
  await loser("INSERT INTO t VALUES('loser')");
  await winner("COMMIT");
  await rejects(loser("COMMIT"), CONFLICT);
  await rejects(late("INSERT INTO u VALUES('late')"), CONFLICT);
  await rejects(late("COMMIT"), /the transaction has ended/);
  match(await apart("SELECT a FROM t"), /"winner"/);
  await apart("COMMIT");
  match(await setup.write("SELECT t.a, u.a FROM t, u"), /"values":\[\["winner","apart"\]\]/);
});

Deno.test("At feature level 1, a transaction is limited to 1 MiB", async () => {
  using folder = new TemporaryFolder();
  await using setup = await Setup.start(folder);
  const run = setup.begin();
  const insert = `INSERT INTO t VALUES('${"x".repeat(600_000)}')`;
  await run(insert);
  await rejects(run(insert), { code: "too_large", message: /1048576 bytes/ });
  match(await setup.write("SELECT count(*) FROM t"), /"values":\[\[0\]\]/);
});

Deno.test("A transaction that fills memory spills the database and goes on; a read transaction ends (A3, F2)", async () => {
  using folder = new TemporaryFolder();
  Deno.mkdirSync(folder.file("ram"));
  const [from, to] = [folder.file("ram/db.sqlite"), folder.file("db.sqlite")];
  const spillToDisk = (): Promise<Partial<LiveState>> => {
    copyState(testLibrary(), { from, to, isDurable: false });
    return Promise.resolve({ path: to, spillToDisk: undefined });
  };
  const url = new URL("testing/full_writer_worker.ts", import.meta.url);
  const writer = new Worker(url, { type: "module" });
  await using setup = await Setup.start(folder, { live: { path: from, spillToDisk }, writer });
  const [writing, reading] = [setup.begin(), setup.begin()];
  await reading("SELECT count(*) FROM t");
  const seen = await writing("INSERT INTO u VALUES(hex(randomblob(8))) RETURNING a");
  strictEqual((await setup.machine.stats()).path, from);
  await writing(megabytes(60));
  strictEqual((await setup.machine.stats()).path, to);
  await writing("COMMIT");
  const stored = await setup.write("SELECT count(*), (SELECT group_concat(a) FROM u) FROM t");
  deepStrictEqual(JSON.parse(stored)[0].values, [[60, JSON.parse(seen)[0][0].value]]);
  await rejects(reading("SELECT count(*) FROM t"), { code: "conflict", message: /was replaced/ });
});
