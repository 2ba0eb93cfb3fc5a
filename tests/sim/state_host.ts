/**
 * Code shared by the two simulated state machines, the model (model_state_machine.ts) and real
 * SQLite (sqlite_state_machine.ts): their interface to the process, the writer thread as a queue in
 * simulated time, and generations, which are whole files on the simulated disk as atomic snapshot
 * install (S2) requires.
 */
import { OperatingError } from "../../src/base/errors.ts";
import type { LogIndex } from "../../src/base/ids.ts";
import type { SwitchPort } from "../../src/node/log/database_switch.ts";
import type {
  ApplyEntry,
  ApplyPort,
  Decision,
  IntegrityPort,
  QueryOutcome,
  QueryPort,
  ReadSnapshot,
  SnapshotOutcome,
  SnapshotPort,
} from "../../src/node/ports.ts";
import { NO_CRASHES, NO_EXTENSIONS } from "../../src/node/testing/fakes.ts";
import type { StepOutcome, TransactionStep } from "../../src/node/transaction/step.ts";
import { type FileSystem, joinPath } from "../../src/os/files/file_system.ts";
import type { Chance } from "./chance.ts";
import type { Counters } from "./counters.ts";
import type { ModelState } from "./model_state.ts";

/** The state immediately after an entry. It has no digest in the middle of a SQLite batch. */
export type AppliedHere = Pick<ModelState, "index" | "term" | "chain" | "configuration"> & {
  readonly digest: number | undefined;
};

/** Whether the write at `index` ran or was aborted. */
export interface Outcome {
  readonly index: number;
  readonly isAborted: boolean;
}

/** What a state machine needs from its process. */
export interface StateHost {
  readonly fileSystem: FileSystem;
  readonly directory: string;
  /** A real folder, for real SQLite. @throws when the run has none. */
  realFolder(): string;
  readonly mode: "ram" | "disk";
  readonly chance: Chance;
  /** The maximum time to apply a batch. */
  applyMs(): number;
  /** Runs `work` after a simulated delay, unless the process dies first. */
  later(delayMs: number, work: () => void): void;
  readonly pollWriter: ApplyPort["pollWriter"];
  readonly nowMs: number;
  /** The node's clock. */
  monotonicMs(): number;
  /** Whether the process is Dust 0.1.0 (upgrades.ts). */
  readonly isOld: boolean;
  /** Whether the faults have ended. */
  readonly isCalm: boolean;
  /** Called for each applied entry, in order. */
  onApplied(entry: ApplyEntry, state: AppliedHere): void;
  /** Called when an entry's decision arrives. */
  onDecision(decision: Decision): void;
  /** The state was replaced by a snapshot. */
  onInstalled(state: ModelState): void;
  /** Called when an entry that may need a decision is known to end. */
  onFinished(index: LogIndex): void;
  /** Called when an entry that may need a decision is applied. */
  onOutcome(outcome: Outcome): void;
  count(counter: keyof Counters): void;
  /** Memory that outlives the process. */
  keepInMemory(state: ModelState): void;
}

/** A state machine as the simulation sees it. */
export interface SimStateMachine
  extends
    ApplyPort,
    QueryPort,
    Pick<SnapshotPort, "durableIndex" | "snapshot" | "close">,
    SwitchPort,
    Pick<IntegrityPort, "comparison"> {
  /** The state as reads see it. */
  readonly state: ModelState;
  /** The whole state, encoded for sending or storing. */
  content(): Uint8Array;
  /** Stages a received state as a new generation: atomic snapshot install (S2). */
  stageContent(bytes: Uint8Array): Promise<SnapshotOutcome>;
  /** Called when the process has died. */
  abandon(): void;
}

/** The members of the ports that the simulation does not exercise. */
export abstract class UnsimulatedMembers {
  readonly crashes = NO_CRASHES;
  readonly extensions = NO_EXTENSIONS;
  readonly hasFreeSpace = true;
  readonly isReading = false;
  readonly isCopying = false;

  failQueries(): void {
    // Queries take no time.
  }

  setQueryTimeMs(): void {
    // No query asks for the time.
  }

  setLongWriteLimits(): void {
    // Shortages are chosen at random, and there is no watchdog.
  }

  retry(): void {
    throw new Error("Poison entries are not simulated");
  }

  runStep(_step: TransactionStep): Promise<StepOutcome> {
    throw new Error("Interactive transactions need real SQLite");
  }

  rollback(_id: number): void {
    throw new Error("Interactive transactions need real SQLite");
  }

  openSnapshot(): Promise<ReadSnapshot> {
    throw new Error("Interactive transactions need real SQLite");
  }

  /** The state as reads see it. */
  abstract readonly state: ModelState;

  query(): Promise<QueryOutcome> {
    return Promise.resolve({ kind: "answer", results: "[]", index: this.state.index });
  }

  queryShort(): Promise<QueryOutcome> {
    return this.query();
  }

  cancelQuery(): void {
    // Queries take no time.
  }

  encodeExecute(): Promise<never> {
    throw new Error("Large requests are not simulated");
  }

  changes(): Promise<never> {
    throw new Error("Change events are not simulated");
  }

  backup(): Promise<never> {
    throw new Error("Backups are not simulated");
  }
}

/** Models the writer thread: runs jobs one at a time, each after a delay. */
export class Turns {
  readonly #host: StateHost;
  #busyUntilMs = 0;
  /** While a commit is held: the jobs whose time has come. */
  #held: (() => void)[] | undefined;

  constructor(host: StateHost) {
    this.#host = host;
  }

  /** Runs `work` after all earlier jobs. */
  take<T>(work: () => T): Promise<T> {
    const { chance, nowMs } = this.#host;
    const takesMs = chance.below(this.#host.applyMs() * 100) / 100;
    const doneMs = Math.max(nowMs, this.#busyUntilMs) + takesMs;
    this.#busyUntilMs = doneMs;
    return new Promise((resolve, reject) => {
      const job = (): void => {
        try {
          resolve(work());
        } catch (error) {
          reject(error);
        }
      };
      this.#host.later(
        doneMs - nowMs,
        () => this.#held === undefined ? job() : this.#held.push(job),
      );
    });
  }

  hold(): void {
    this.#held ??= [];
  }

  /** Lets the held jobs finish, after a moment. @returns whether one has been waiting. */
  release(): boolean {
    const jobs = this.#held ?? [];
    this.#host.later(this.#host.chance.below(20) / 100, () => {
      this.#held = undefined;
      for (const job of jobs) job();
    });
    return jobs.length > 0;
  }
}

/** The files of a state, one for each generation. */
export class Generations {
  readonly #host: StateHost;
  /** The highest generation number allocated so far. */
  #max: number;

  constructor(host: StateHost, max: number) {
    this.#host = host;
    this.#max = max;
  }

  /** Removes all but `generation`. */
  static async open(host: StateHost, generation: number): Promise<Generations> {
    const { fileSystem, directory } = host;
    let max = generation;
    for (const name of await fileSystem.listFiles(directory)) {
      if (Number(name) !== generation) await fileSystem.remove(joinPath(directory, name));
      max = Math.max(max, Number(name));
    }
    return new Generations(host, max);
  }

  /** All bytes of a generation. */
  read(generation: number): Uint8Array {
    const file = this.#host.fileSystem.openSync(this.path(generation), "read");
    const bytes = new Uint8Array(file.sizeSync());
    file.readSync(bytes, 0);
    file.close();
    return bytes;
  }

  /** Writes a new generation durably. @returns its number. */
  async write(bytes: Uint8Array): Promise<number> {
    const { fileSystem, directory } = this.#host;
    this.#max += 1;
    const generation = this.#max;
    await writeWhole(fileSystem, this.path(generation), bytes);
    await fileSystem.syncDirectory(directory);
    return generation;
  }

  /** Removes the generations before `generation`, except `current`. */
  async release(generation: number, current: number): Promise<void> {
    const { fileSystem, directory } = this.#host;
    for (const name of await fileSystem.listFiles(directory)) {
      if (Number(name) >= generation || Number(name) === current) continue;
      await fileSystem.remove(joinPath(directory, name));
    }
  }

  path(generation: number): string {
    return joinPath(this.#host.directory, String(generation));
  }
}

/** Writes and syncs a new file. If the disk is full, no file is left behind. */
export async function writeWhole(
  fileSystem: FileSystem,
  path: string,
  bytes: Uint8Array,
): Promise<void> {
  const file = fileSystem.createSync(path);
  try {
    file.writeSync(bytes, 0);
    await file.sync();
  } catch (error) {
    if (!(error instanceof OperatingError)) throw error;
    file.close();
    fileSystem.removeSync(path);
    throw error;
  }
  file.close();
}
