/**
 * One state machine that applies a generated log under its own configuration. Its actions between
 * entries (ending a batch, restarting, replacing itself with a copy, checkpointing, reading) are
 * drawn from each entry's number, so they stay the same when other entries are omitted.
 */
import type { Connection } from "../../../src/sqlite/connection.ts";
import { SqliteError } from "../../../src/sqlite/errors.ts";
import { checkpoint } from "../../../src/sqlite/wal.ts";
import { checkDatabase } from "../../../src/state_machine/jobs/files/database_check.ts";
import { BUSY_TIMEOUT_MS } from "../../../src/state_machine/shared/limits.ts";
import type { SqlSession } from "../../../src/state_machine/sql/sql_session.ts";
import { openReader } from "../../../src/state_machine/readers/reader.ts";
import { copyState, createStateFile } from "../../../src/state_machine/jobs/files/state_file.ts";
import {
  applyOnce,
  CLUSTER_ID,
  CONFIGURATION,
} from "../../../src/state_machine/testing/fixtures.ts";
import { firstStep } from "../../../src/state_machine/testing/transactions.ts";
import { FileWriter } from "../../../src/state_machine/writer/file_writer.ts";
import type { BatchOutcome } from "../../../src/state_machine/writer/entries/batch_runner.ts";
import { FEATURE_LEVEL } from "../../../src/command/feature_level.ts";
import { KIND, OFFSET } from "../../../src/command/command_format.ts";
import { FORMAT } from "../../../src/command/request.ts";
import { testLibrary } from "../../../src/sqlite/testing/fixtures.ts";
import type { ApplyEntry, Decision } from "../../../src/node/ports/apply.ts";
import { stream } from "../sim/chance.ts";
import type { Chance } from "../sim/chance.ts";
import { Decisions } from "./decisions.ts";
import type { GeneratedEntry } from "./generated_log.ts";
import { type InteractiveOutcome, runInteractive } from "./interactive.ts";
import { type Manner, placeOf } from "./manners.ts";

/** Low, so that endless writes are cheap. */
const SOFT_LIMIT_STEPS = 100_000;
/** How far the clock advances whenever it is read, in a normal batch and in a slow one. */
const TICK_MS = 0.001;
const SLOW_TICKS_MS = [1, 30, 200];
/** A waiting long write is killed this many times as often as a batch. */
const KILL_WAITING_FACTOR = 3;

/** Thrown to interrupt a batch, as if the process had been killed. */
class Killed extends Error {}

/** Keeps its files in its own folder, which the caller removes. */
export class Replica implements Disposable {
  readonly #manner: Manner;
  readonly #folder: string;
  readonly #seed: number;
  #fileNumber = 0;
  #writer: FileWriter;
  #reader: SqlSession | undefined;
  /** Readings of the clock until the process is killed within a batch; Infinity for never. */
  #killAfter = Infinity;
  /** Whether the process is killed while a long write waits for its decision. */
  #killsWaiting = false;
  #elapsedMs = 0;
  #tickMs = TICK_MS;
  readonly decisions: Decisions;
  /** The actions taken, in order, for failure reports. */
  readonly deeds: string[] = [];

  constructor(options: {
    readonly manner: Manner;
    readonly folder: string;
    readonly seed: number;
    /** The leader's decisions; undefined for the leader. */
    readonly told: readonly Decision[] | undefined;
  }) {
    this.#manner = options.manner;
    this.#folder = options.folder;
    this.#seed = options.seed;
    this.decisions = new Decisions({
      told: options.told,
      arrivalOf: (index) => this.#chance(index, "arrival").pick(this.#manner.arrivals) ?? "after",
      onWaiting: () => {
        if (this.#killsWaiting) throw new Killed("Killed before a decision");
      },
    });
    createStateFile(testLibrary(), {
      path: this.path,
      identity: { clusterId: CLUSTER_ID, configuration: CONFIGURATION },
      foreignKeys: options.seed % 2 === 0,
      softLimitSteps: SOFT_LIMIT_STEPS,
      featureLevel: FEATURE_LEVEL,
    });
    this.#writer = this.#open();
  }

  /** The current path of the database. */
  get path(): string {
    return `${this.#folder}/db${this.#fileNumber}.sqlite`;
  }

  /** The writer's record of the applied state. */
  get record(): FileWriter["record"] {
    return this.#writer.record;
  }

  /** Whether the batch ends after the entry with this number. */
  endsBatch(number: number): boolean {
    return this.#chance(number, "batch").happens(1 / this.#manner.batchSize);
  }

  /** Applies entries as one batch, possibly with a simulated kill partway. @returns the results. */
  apply(entries: readonly ApplyEntry[], number: number): BatchOutcome["answers"] {
    const [first] = entries;
    const speculates = this.#chance(number, "speculation").happens(this.#manner.speculation);
    if (speculates && first?.payload !== undefined) this.#speculate(first.payload);
    const pace = this.#chance(number, "pace");
    this.#tickMs = pace.pick(pace.happens(this.#manner.slowness) ? SLOW_TICKS_MS : [TICK_MS]) ?? 0;
    const chance = this.#chance(number, "kill");
    const { killWithin } = this.#manner;
    if (chance.happens(killWithin)) this.#killAfter = 1 + chance.below(8 * entries.length);
    this.#killsWaiting = chance.happens(KILL_WAITING_FACTOR * killWithin);
    try {
      const answers = this.#applyAll(entries);
      this.#disarm();
      return answers;
    } catch (error) {
      if (!isKill(error)) throw error;
      this.#disarm();
      this.deeds.push(`killed within the batch that ends at entry ${number}`);
      this.#abandon();
      this.decisions.onKilled(this.record.appliedIndex);
      // The log still has the entries; those already committed are not run again.
      const done = this.record.appliedIndex;
      const rest = entries.filter(({ index }) => index > done);
      return rest.length === 0 ? [] : this.#applyAll(rest);
    }
  }

  /** Runs an interactive transaction as the leader. */
  transact(entry: GeneratedEntry): Promise<InteractiveOutcome> {
    this.decisions.onTransaction();
    return runInteractive(this.#writer, entry);
  }

  #disarm(): void {
    this.#killAfter = Infinity;
    this.#killsWaiting = false;
  }

  /** Runs a payload speculatively. Whatever the result, it must leave no effect. */
  #speculate(payload: Uint8Array): void {
    if (payload[OFFSET.kind] !== KIND.execute) return;
    this.decisions.onTransaction();
    this.#writer.runStep(firstStep(1, payload));
    this.#writer.rollback(1);
  }

  /** Performs the actions between two batches. */
  rest(number: number): void {
    const chance = this.#chance(number, "rest");
    const manner = this.#manner;
    if (chance.happens(manner.reads)) this.#read(chance);
    if (chance.happens(manner.checkpoint)) {
      const { connection } = this.#writer;
      // Otherwise it would wait for this replica's own reader.
      connection.setBusyTimeoutMs(0);
      checkpoint(connection, chance.happens(0.5) ? "passive" : "truncate");
      connection.setBusyTimeoutMs(BUSY_TIMEOUT_MS);
    }
    if (chance.happens(manner.restart)) this.#deed(number, "restarted", () => this.#restart());
    if (chance.happens(manner.kill)) this.#deed(number, "killed", () => this.#abandon());
    if (chance.happens(manner.copy)) this.#deed(number, "replaced by a copy", () => this.#copy());
  }

  #chance(number: number, concern: string): Chance {
    return stream(this.#seed, `${this.#manner.name} ${concern}`, number);
  }

  #deed(number: number, name: string, act: () => void): void {
    this.deeds.push(`${name} behind entry ${number}`);
    act();
  }

  #applyAll(entries: readonly ApplyEntry[]): BatchOutcome["answers"] {
    const answers: BatchOutcome["answers"][number][] = [];
    while (answers.length < entries.length) {
      const rest = entries.slice(answers.length);
      const decision = this.decisions.known(rest.map(({ index }) => index));
      if (decision !== undefined) this.#writer.setDecision(decision);
      const outcome = applyOnce(this.#writer, rest);
      answers.push(...outcome.answers);
      if (outcome.isDiskFull) throw new Error("Disk full: nothing can be said");
      if (outcome.blocked !== undefined) this.decisions.onBlocked(outcome.blocked);
    }
    return answers;
  }

  #open(): FileWriter {
    const { startMs, statementsCachedMax } = this.#manner;
    const { synchronous } = placeOf(this.#manner, this.#seed);
    return new FileWriter({
      library: testLibrary(),
      path: this.path,
      synchronous,
      nowMs: () => this.#now(startMs),
      sleepMs: () => {},
      supervisor: this.decisions,
      statementsCachedMax,
    });
  }

  /** Called around each statement, and regularly within a long one. */
  #now(startMs: number): number {
    if (--this.#killAfter <= 0) throw new Killed("Killed within a batch");
    return startMs + (this.#elapsedMs += this.#tickMs);
  }

  #restart(): void {
    this.#closeReader();
    this.#writer[Symbol.dispose]();
    this.#writer = this.#open();
  }

  /** Simulates `kill -9`: a new instance opens the files as they are, even in mid-batch. */
  #abandon(): void {
    this.#closeReader();
    const from = this.path;
    this.#fileNumber++;
    Deno.copyFileSync(from, this.path);
    if (exists(`${from}-wal`)) Deno.copyFileSync(`${from}-wal`, `${this.path}-wal`);
    this.#writer[Symbol.dispose]();
    removeDatabase(from);
    this.#writer = this.#open();
  }

  /** Simulates taking and installing a snapshot: a copy, then a live file copied from it. */
  #copy(): void {
    this.#closeReader();
    const from = this.path;
    const snapshot = `${this.#folder}/snapshot${this.#fileNumber}.sqlite`;
    const library = testLibrary();
    const isDurable = placeOf(this.#manner, this.#seed).synchronous !== "off";
    copyState(library, { from, to: snapshot, isDurable });
    // A real node would exit if this threw.
    checkDatabase(library, { path: snapshot });
    this.#writer[Symbol.dispose]();
    removeDatabase(from);
    this.#fileNumber++;
    copyState(library, { from: snapshot, to: this.path, isDurable: false });
    removeDatabase(snapshot);
    this.#writer = this.#open();
  }

  /** Runs queries in a read transaction that stays open across several batches. */
  #read(chance: Chance): void {
    if (this.#reader !== undefined) return this.#closeReader();
    this.#reader = openReader(testLibrary(), { path: this.path });
    const { connection } = this.#reader;
    this.#reader.trusted(() => {
      connection.exec("BEGIN");
      for (const table of ["t0", "t1", "log", "v1", "f5", "rt"]) {
        if (chance.happens(0.7)) queryAnything(connection, table);
      }
    });
  }

  #closeReader(): void {
    this.#reader?.connection.close();
    this.#reader = undefined;
  }

  [Symbol.dispose](): void {
    this.#closeReader();
    this.#writer[Symbol.dispose]();
  }
}

/** The result format that a configuration requests. */
export function formatOf(manner: Manner): number | undefined {
  switch (manner.answers) {
    case "plain":
      return 0;
    case "timed":
      return FORMAT.timings;
    case "unwaited":
      return undefined;
  }
}

/** Runs a query and ignores its rows. Depending on the log, the table may not exist. */
function queryAnything(connection: Connection, table: string): void {
  try {
    connection.query(`SELECT *, random(), datetime('now') FROM ${table} ORDER BY random()`);
  } catch (error) {
    if (!(error instanceof SqliteError) || error.class !== "result") throw error;
  }
}

function isKill(error: unknown): boolean {
  return error instanceof Killed ||
    (error instanceof Error && error.cause !== undefined && isKill(error.cause));
}

function exists(path: string): boolean {
  try {
    Deno.statSync(path);
    return true;
  } catch (error) {
    if (error instanceof Deno.errors.NotFound) return false;
    throw error;
  }
}

function removeDatabase(path: string): void {
  for (const suffix of ["", "-wal", "-shm", "-journal"]) {
    if (exists(`${path}${suffix}`)) Deno.removeSync(`${path}${suffix}`);
  }
}
