/**
 * What the two simulated databases share, the model (model_database.ts) and real SQLite
 * (sqlite_database.ts): their interfaces to the process and the threads, and their files.
 */
import type { Repair } from "../../../src/node/ports/copies_port.ts";
import type { CatalogRecord } from "../../../src/state_machine/catalog/catalog.ts";
import { OperatingError } from "../../../src/base/errors/errors.ts";
import type { LogIndex } from "../../../src/base/names/ids.ts";
import type { ApplyEntry, ApplyPort, Decision } from "../../../src/node/ports/apply.ts";
import type { StateDigest } from "../../../src/node/ports/integrity.ts";
import type { ReadSnapshot } from "../../../src/node/ports/queries.ts";
import type { TransactionStep } from "../../../src/node/ports/step.ts";
import type { Clock } from "../../../src/base/os/clock.ts";
import { type FileSystem, joinPath, parentPath } from "../../../src/base/os/files/file_system.ts";
import type { PendingWrite } from "../../../src/state_machine/main/writes/pending_write.ts";
import type { BatchOutcome } from "../../../src/state_machine/writer/entries/batch_runner.ts";
import type {
  AppliedReply,
  Repaired,
  WriterRequest,
  WriterStepOutcome,
} from "../../../src/state_machine/channels/writer_messages.ts";
import type { Chance } from "./chance.ts";
import type { Counters } from "./counters.ts";
import type { CrashFiles } from "./sim_crashes.ts";
import type { ModelState } from "./model_state.ts";

/** One file per generation. */
export const STATE_DIRECTORY = "/data/state";
export const LOADS_DIRECTORY = "/data/loads";

/** The state immediately after an entry. It has no digest in the middle of a SQLite batch. */
export type AppliedHere = Pick<ModelState, "index" | "term" | "chain" | "configuration"> & {
  readonly digest: number | undefined;
  /** Set if the entry has loaded a file. */
  readonly loadId?: number;
};

/** Whether the write at `index` ran or was aborted. */
export interface Outcome {
  readonly index: number;
  readonly isAborted: boolean;
}

/** What a state machine needs from its process. */
export interface StateHost {
  readonly fileSystem: FileSystem;
  readonly isSqlite: boolean;
  readonly crashFiles: CrashFiles;
  /** A real folder, for real SQLite. @throws when the run has none. */
  realFolder(): string;
  readonly mode: "ram" | "disk";
  readonly chance: Chance;
  /** The maximum time to apply a batch. */
  applyMs(): number;
  /** Runs `work` after a simulated delay, unless the process dies first. */
  later(delayMs: number, work: () => void): void;
  readonly pollWriter: ApplyPort["pollWriter"];
  readonly clock: Clock;
  readonly onFatal: (error: unknown) => void;
  /** Whether the process is the last release (upgrades.ts). */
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
  /** The file of a load (S6) is durable. */
  onStaged(name: string): void;
  count(counter: keyof Counters): void;
  /** In RAM mode, memory outlives the process. */
  keepInMemory(state: ModelState): void;
}

export type SimBatchOutcome =
  & BatchOutcome
  & Partial<Pick<AppliedReply, "wasLong" | "changes" | "writes">>;

/** A live file. Only some kinds have each optional member. */
export interface SimDatabase {
  /** The state as reads see it. */
  readonly state: ModelState;
  /** The whole state, encoded for sending or storing. */
  content(): Uint8Array;
  apply(
    entries: readonly ApplyEntry[],
    pending: PendingWrite,
  ): SimBatchOutcome | Promise<SimBatchOutcome>;
  notify(request: WriterRequest): void;
  /** The result of the next entry, if it is certain before the commit. */
  earlyResult?(entry: ApplyEntry): string | undefined;
  repair?(id: number, repair: Repair): Repaired;
  sync?(): Promise<number>;
  capture?(): CatalogRecord | undefined;
  digest?(): StateDigest | undefined;
  runStep?(step: TransactionStep): WriterStepOutcome;
  openSnapshot?(): ReadSnapshot;
  /** Idempotent. */
  close(): void;
}

export function notSimulated(): never {
  throw new Error("This call is not simulated");
}

export function generationFile(generation: number): string {
  return joinPath(STATE_DIRECTORY, String(generation));
}

export function readWhole(fileSystem: FileSystem, path: string): Uint8Array {
  const file = fileSystem.openSync(path, "read");
  const bytes = new Uint8Array(file.sizeSync());
  file.readSync(bytes, 0);
  file.close();
  return bytes;
}

export async function writeDurably(
  fileSystem: FileSystem,
  path: string,
  bytes: Uint8Array,
): Promise<void> {
  await writeWhole(fileSystem, path, bytes);
  await fileSystem.syncDirectory(parentPath(path));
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
