/** An interactive transaction (F2) on a real state machine, across a spill. */
import { deepStrictEqual, rejects, strictEqual } from "node:assert/strict";
import { parseRequest } from "../../command/parsing/statement_parser.ts";
import { asNodeParts } from "../../node/testing/exposed_node.ts";
import { Contention } from "../../node/requests/transaction/contention.ts";
import { beginPlainly } from "../../node/testing/plain_transaction.ts";
import {
  InteractiveTransaction,
  type TransactionHost,
} from "../../node/requests/transaction/interactive_transaction.ts";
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
import { DatabaseLocks } from "../../node/member/lock/database_locks.ts";
import { DEFAULT_DATABASE } from "../../command/database_id.ts";
import { Activities } from "../../node/requests/activities.ts";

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

  /** Begins a transaction. @returns a function that runs one statement in it. */
  async begin(): Promise<(sql: string) => Promise<string>> {
    const { machine } = this;
    const locks = new DatabaseLocks({
      clock: new DenoClock(),
      isLeading: () => true,
      isStalled: () => false,
      isDrained: () => true,
    });
    const host: TransactionHost = {
      ...asNodeParts({
        timeMs: Date.now(),
        term: 1,
        maxWriteMs: 60_000,
        locks,
        lock: locks.of(DEFAULT_DATABASE).lock,
        assertWritable: () => {},
        transactionCounts: new TransactionCounts(),
        interruptions: { onTransaction: () => {}, onWrite: () => {} },
        throttle: { onWork: () => false },
        commit: async (payload: Uint8Array, { format }: { readonly format: number }) => {
          const item = { ...entry(machine.applied.index + 1, [], { format }), payload };
          const { results: [results] } = await applyOnThread(machine, [item]);
          return { results, raftIndex: item.index };
        },
      }),
      stateMachine: machine,
      activities: new Activities(() => new DenoClock()),
      clock: new DenoClock(),
      contention: new Contention(new DenoClock()),
      untilLocalRead: () => Promise.resolve(),
      untilWeakRead: () => undefined,
      catchUp: () => Promise.resolve(),
      leadingTerm: () => 1,
      lookUp: () => Promise.reject(new Error("No request is repeated")),
    };
    const transaction = await beginPlainly(
      {
        timeMs: 0,
        newTransaction: (options) =>
          new InteractiveTransaction(() => ++this.#lastId, host, options),
      },
      { sizeBytesMax: Infinity, entropy: new DenoEntropy() },
    );
    return (sql) =>
      transaction.run(parseRequest({ kind: "sql", text: sql }))
        .then(({ statements }) => `[${statements[0]?.rows}]`);
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.machine.close();
  }
}

Deno.test("A transaction that fills memory spills the database and goes on; a read transaction ends (A3, F2)", async () => {
  using folder = new TemporaryFolder();
  Deno.mkdirSync(folder.file("ram"));
  const [from, to] = [folder.file("ram/db.sqlite"), folder.file("db.sqlite")];
  const spillToDisk = (): Promise<Partial<LiveState>> => {
    copyState(testLibrary(), { from, to, isDurable: false });
    return Promise.resolve({ path: to, spillToDisk: undefined });
  };
  const url = new URL("../testing/full_writer_worker.ts", import.meta.url);
  const writer = new Worker(url, { type: "module" });
  await using setup = await Setup.start(folder, { live: { path: from, spillToDisk }, writer });
  const [writing, reading] = [await setup.begin(), await setup.begin()];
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
