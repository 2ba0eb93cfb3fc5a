/**
 * Fixtures for tests of long writes (A4): a writer whose clocks and decisions the test controls.
 * Product code does not import this file.
 */
import { entryChainText } from "../../base/checksums/entry_chain.ts";
import { createFunction } from "../../sqlite/hooks/functions.ts";
import { TemporaryFolder } from "../../sqlite/testing/fixtures.ts";
import type { LongWriteReport, Signal, Supervisor } from "../channels/supervisor.ts";
import { contentOf, TestWriter, type TestWriterOptions } from "./fixtures.ts";

/** VM steps per row of `counting`. A test in write_monitor_test.ts checks it. */
export const ROW_STEPS = 17;

/** Inserts one row into `t` after about `steps` VM steps. */
export function counting(steps: number): string {
  const limit = steps === Infinity ? -1 : Math.round(steps / ROW_STEPS);
  return `INSERT INTO t WITH RECURSIVE n(x) AS (SELECT 1 UNION ALL SELECT x+1 FROM n LIMIT ${limit})
    SELECT max(x) FROM n`;
}

export const ENDLESS_WRITE: string = counting(Infinity);

/** Inserts `count` rows of a megabyte into `t`, in enough steps for a check after each. */
export function megabytes(count: number): string {
  return `WITH RECURSIVE n(x) AS (SELECT 1 UNION ALL SELECT x+1 FROM n LIMIT ${count * 500})
    INSERT INTO t SELECT zeroblob(1000000) FROM n WHERE x % 500 = 0`;
}

/** Plays the main thread. By default it lets every write finish, and then commit. */
export class TestSupervisor implements Supervisor {
  readonly reports: LongWriteReport[] = [];
  /** The signal after the latest report. */
  respond: (report: LongWriteReport) => Signal = ({ state }) =>
    state === "finished" ? "run" : "none";
  cpuTimeMs = 0;
  memoryLimitBytes = 0;

  report(report: LongWriteReport): void {
    this.reports.push(report);
  }

  signal(index: number): Signal {
    const report = this.reports.at(-1);
    return report?.index === index ? this.respond(report) : "none";
  }

  memoryBytes(): number {
    return this.memoryLimitBytes;
  }

  cpuMs(): number {
    return this.cpuTimeMs;
  }

  /** The reports since the last call, as words: `running`, `abortable` or `finished`. */
  take(): string[] {
    return this.reports.splice(0).map(({ state, isAbortable }) =>
      state === "running" && isAbortable ? "abortable" : state
    );
  }
}

/** Stops a write as soon as the leader may abort it. */
export function stopIfAbortable({ state, isAbortable }: LongWriteReport): Signal {
  return isAbortable ? "stop" : state === "finished" ? "run" : "none";
}

/**
 * A supervised writer on a new database with a table `t(a)`. Its clocks advance only by the SQL
 * function `spend(elapsedMs, cpuMs)`. The function `note(text)` appends to `notes`, which no
 * rollback undoes, and so shows how often a statement ran.
 */
export class SupervisedWriter extends TestWriter {
  readonly supervisor: TestSupervisor;
  readonly path: string;
  readonly notes: string[] = [];
  readonly #folder: TemporaryFolder;

  constructor(options: TestWriterOptions = {}) {
    const folder = new TemporaryFolder();
    const path = folder.file("db.sqlite");
    const supervisor = new TestSupervisor();
    let nowMs = 0;
    super(path, { supervisor, nowMs: () => nowMs, ...options });
    this.#folder = folder;
    this.path = path;
    this.supervisor = supervisor;
    const { connection } = this.writer;
    const flags = { innocuous: true, deterministic: false };
    createFunction(connection, { name: "spend", argumentCount: 2, ...flags }, (args) => {
      nowMs += args.real(0);
      supervisor.cpuTimeMs += args.real(1);
      return 0;
    });
    createFunction(connection, { name: "note", argumentCount: 1, ...flags }, (args) => {
      this.notes.push(args.text(0));
      return 0;
    });
    this.run(["CREATE TABLE t(a)"]);
  }

  /** The result chain and the content. Equal on replicas that agree. */
  get state(): string {
    return `${entryChainText(this.writer.record.resultChain)}\n${contentOf(this.path)}`;
  }

  override [Symbol.dispose](): void {
    super[Symbol.dispose]();
    this.#folder[Symbol.dispose]();
  }
}
