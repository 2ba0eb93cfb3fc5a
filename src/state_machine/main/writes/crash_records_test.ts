import { deepStrictEqual, match, ok } from "node:assert/strict";
import { existsSync } from "node:fs";
import { AssertionError } from "../../../base/errors/assert.ts";
import { FatalError } from "../../../base/errors/errors.ts";
import { logIndex, term } from "../../../base/names/ids.ts";
import { Connection } from "../../../sqlite/connection.ts";
import { ResultCode, SqliteError } from "../../../sqlite/errors.ts";
import { TemporaryFolder, testLibrary } from "../../../sqlite/testing/fixtures.ts";
import { sqliteFailed } from "../../shared/files/thread_errors.ts";
import { CrashRecords } from "./crash_records.ts";
import { ProgressFile, ProgressWriter } from "../../channels/progress_file.ts";
import { entry, testLogger } from "../../testing/fixtures.ts";
import { writerFailure } from "../../writer/writer_failure.ts";

const LAST_INDEX = 20;

/** A data directory in which entries up to 4 are applied. */
class Directory extends TemporaryFolder {
  readonly lines: string[] = [];

  static async make(): Promise<Directory> {
    const directory = new Directory();
    Deno.mkdirSync(directory.file("state"));
    (await directory.open({ lastIndex: 4 }))[Symbol.dispose]();
    return directory;
  }

  open({ lastIndex = LAST_INDEX, abortIndex = 0 } = {}): Promise<CrashRecords> {
    const logger = testLogger(this.lines);
    return CrashRecords.open({ dataDirectory: this.path, lastIndex, abortIndex, logger });
  }

  /** One process, which dies while it runs the entries. */
  async crashIn(first: number, last = first, end = (_: CrashRecords) => {}): Promise<void> {
    using records = await this.open();
    using progress = new ProgressWriter(this.path);
    progress.note(first - 1, { first, last, isLarge: false });
    end(records);
  }

  async poison(): Promise<string[]> {
    using records = await this.open();
    return records.poisonIndexes.map((index) => `${index} ${records.poisonState(index)}`);
  }

  /** Simulates a reboot: the unsynced file has older content from another boot. */
  reboot(): void {
    using file = new ProgressFile(this.path, { create: false });
    const notes = file.read();
    ok(notes !== undefined);
    file.reset(0, { ...notes, bootId: notes.bootId + 1 });
  }
}

function exit(): void {
  dispatchEvent(new Event("unload"));
}

Deno.test("CrashRecords narrows a batch to the entry that crashes two processes alone", async () => {
  using directory = await Directory.make();
  await directory.crashIn(5, 9);
  await directory.crashIn(7, 7, (records) => {
    const suspects = [4, 5, 9, 10].map((index) => records.isSuspect(logIndex(index)));
    deepStrictEqual(suspects, [false, true, true, false]);
  });
  deepStrictEqual(await directory.poison(), []);
  await directory.crashIn(7);
  deepStrictEqual(await directory.poison(), ["7 unapplied"]);
  directory.reboot();
  deepStrictEqual(await directory.poison(), ["7 unapplied"], "the promise survives a power cut");
  (await directory.open().then(async (records) => (await records.forget(logIndex(7)), records)))
    [Symbol.dispose]();
  deepStrictEqual(await directory.poison(), []);
});

Deno.test("CrashRecords blames no entry when crashes occur in different ones", async () => {
  using directory = await Directory.make();
  for (const index of [5, 6, 7, 8]) await directory.crashIn(index);
  deepStrictEqual(await directory.poison(), []);
});

Deno.test("CrashRecords counts only the crashes since the entry was last applied", async () => {
  using directory = await Directory.make();
  const applyUpTo = async (index: number) => {
    using records = await directory.open();
    records.onApplied(index);
  };
  await directory.crashIn(7);
  await applyUpTo(7);
  await directory.crashIn(7);
  deepStrictEqual(await directory.poison(), []);
  await applyUpTo(6);
  await directory.crashIn(7);
  deepStrictEqual((await directory.poison()).length, 1);
});

Deno.test("CrashRecords counts an exit only when the writer blames the entry", async () => {
  using directory = await Directory.make();
  for (let count = 0; count < 3; count++) await directory.crashIn(5, 5, exit);
  deepStrictEqual(await directory.poison(), []);
  for (let count = 0; count < 2; count++) {
    await directory.crashIn(5, 5, (records) => {
      records.onWriterFailed();
      exit();
    });
  }
  deepStrictEqual(await directory.poison(), ["5 unapplied"]);
});

Deno.test("CrashRecords allows no abort of an entry that was applied before, unless the operator orders it", async () => {
  using directory = await Directory.make();
  for (const index of [9, 6, 6]) await directory.crashIn(index);
  deepStrictEqual(await directory.poison(), ["6 uncertain"]);
  for (const abortIndex of [0, 7, 6]) {
    using records = await directory.open({ abortIndex });
    const allowed = [6, 7].map((index) => records.mayAbort(logIndex(index)));
    deepStrictEqual(allowed, [abortIndex === 6, false]);
  }
});

Deno.test("CrashRecords treats the whole log as possibly applied after a power cut", async () => {
  for (
    const [index, state] of [[LAST_INDEX, "uncertain"], [LAST_INDEX + 1, "unapplied"]] as const
  ) {
    using directory = await Directory.make();
    {
      using records = await directory.open();
      for (const led of [2, 3]) await records.onLeading(term(led));
    }
    await directory.crashIn(5, 5, (records) => deepStrictEqual(records.ledTerms, [2, 3]));
    directory.reboot();
    await directory.crashIn(index, index, (records) => deepStrictEqual(records.ledTerms, []));
    await directory.crashIn(index);
    deepStrictEqual(await directory.poison(), [`${index} ${state}`]);
  }
});

Deno.test("CrashRecords reads the records of release 25382b2", async () => {
  using directory = await Directory.make();
  Deno.writeTextFileSync(directory.file("state/stuck"), "12");
  Deno.writeTextFileSync(directory.file("state/heavy"), "8 1\n14 2\n");
  await directory.poison();
  ok(!existsSync(directory.file("state/stuck")) && !existsSync(directory.file("state/heavy")));
  deepStrictEqual(await directory.poison(), ["12 uncertain", "14 uncertain"]);
});

Deno.test("CrashRecords logs the start of a poison entry's SQL on one line", async () => {
  using directory = await Directory.make();
  await directory.crashIn(5, 5, (records) => records.onWriterHung(5));
  using records = await directory.open();
  records.onBlocked(entry(5, ["DELETE\nFROM t", `SELECT '${"x".repeat(10_000)}'`]));
  records.onAborted(logIndex(5));
  const line = directory.lines.at(-1) ?? "";
  match(line, /^[^\n]*Aborted a write.*index=5.*DELETE.*FROM t; SELECT 'x+\.\.\.[^\n]*\n?$/);
  ok(line.length < 700);
});

Deno.test("writerFailure() blames the entry for bugs, and the machine for disk errors", () => {
  using connection = Connection.open(testLibrary(), { path: ":memory:", mode: "readwrite" });
  const writer = { connection, trusted: <Result>(work: () => Result): Result => work() };
  const sqlite = (code: number): Error => sqliteFailed("apply", new SqliteError(code, "text"));
  const judge = (error: Error): boolean[] => {
    const failure = writerFailure(error, { writer, nowMs: () => 0 });
    return [failure.isEntryAtFault, failure.error.kind === "fatal" && failure.error.isStateDamaged];
  };
  const { INTERNAL, NOMEM, CORRUPT, IOERR_WRITE, CANTOPEN } = ResultCode;
  for (const error of [new AssertionError("bug"), ...[INTERNAL, NOMEM, CORRUPT].map(sqlite)]) {
    deepStrictEqual(judge(error), [true, false], error.message);
    ok(!writerFailure(error, undefined).isEntryAtFault);
  }
  const machine = [new Error("I/O error (os error 5)"), new FatalError(65, "unknown format")];
  for (const error of [...machine, ...[IOERR_WRITE, CANTOPEN].map(sqlite)]) {
    deepStrictEqual(judge(error), [false, false], error.message);
  }
  connection.exec(`CREATE TABLE t(a, b); CREATE INDEX i ON t(a); INSERT INTO t VALUES(1, 2);
    PRAGMA writable_schema=ON; UPDATE sqlite_schema SET sql='CREATE INDEX i ON t(b)' WHERE name='i';
    PRAGMA writable_schema=RESET`);
  deepStrictEqual(judge(sqlite(CORRUPT)), [false, true], "the integrity check fails");
});
