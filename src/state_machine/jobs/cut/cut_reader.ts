/**
 * Reads all databases as of one entry while the writer goes on, on a thread of its own. Each file is read
 * in a transaction that begins before its next write (cuts.ts), so only a few are open at a time.
 */
import { assertDefined } from "../../../base/errors/assert.ts";
import { OperatingError } from "../../../base/errors/errors.ts";
import { Connection } from "../../../sqlite/connection.ts";
import type { Library } from "../../../sqlite/library.ts";
import { type LibraryLocation, openLibrary } from "../../../sqlite/library_location.ts";
import { setSwitches } from "../../../sqlite/settings.ts";
import type { DatabaseFile } from "../../shared/files/catalog_paths.ts";
import { type FileDamage, openChecked } from "../../shared/files/file_damage.ts";
import { visitFiles, visitInSlices } from "./file_visits.ts";
import { BUSY_TIMEOUT_MS, NAMED_READER_CACHE_KIB } from "../../shared/limits.ts";
import { ReadGate } from "../../shared/connections/read_gate.ts";
import { readState, type StateRecord } from "../../system_tables/state_record.ts";

/** With more files open, the write that needs another waits until one is finished. */
const OPEN_FILES_MAX = 16;

/** A write that needs a file to be opened waits for about this long. */
const STEP_MS = 2;

export interface CutJob {
  readonly library: LibraryLocation;
  /** Shared memory of the read gates. */
  readonly gate: SharedArrayBuffer;
  readonly index: number;
  readonly files: readonly DatabaseFile[];
}

/** What a cut is made for. */
export interface CutWork<Job, Part, Result> {
  /** Yields after each slice of work. */
  read(pinned: PinnedFile, job: Job): Generator<void, Part, void>;
  /** Runs when all files are read, and no write waits any more. */
  check?(file: DatabaseFile, part: Part, job: Job): void;
  /** A damaged named database has no part. */
  finish(parts: ReadonlyMap<number, Part>, job: Job): Result | Promise<Result>;
}

export interface FinishedCut<Result> {
  readonly result: Result;
  readonly damages: readonly FileDamage[];
}

export interface CutService<Job, Result> {
  beginCut(job: Job): void;
  /** Afterward these databases may be written. */
  pin(ids: readonly number[]): void;
  /** @returns whether all files are read. */
  stepCut(_: undefined): boolean;
  finishCut(_: undefined): Promise<FinishedCut<Result>>;
  /** Closes the files that are still open, and forgets the cut. */
  endCut(_: undefined): void;
}

export interface PinnedFile extends DatabaseFile, Disposable {
  /** It has a read transaction open. */
  readonly connection: Connection;
  readonly record: StateRecord;
}

/** @throws {OperatingError} `not_ready` if the file has entries after `index`, as after a restart (D9). */
export function pinFile(library: Library, file: DatabaseFile, index: number): PinnedFile {
  return openChecked(file.path, () => beginRead(library, file, index));
}

function beginRead(library: Library, file: DatabaseFile, index: number): PinnedFile {
  using opening = new DisposableStack();
  const { id, path } = file;
  const connection = opening.use(
    Connection.open(library, { path, mode: "readonly", noFollow: true }),
  );
  setSwitches(connection, { noCheckpointOnClose: true });
  connection.setBusyTimeoutMs(BUSY_TIMEOUT_MS);
  connection.exec(`PRAGMA cache_size=-${NAMED_READER_CACHE_KIB}; PRAGMA temp_store=MEMORY; BEGIN`);
  const { record } = readState(connection);
  if (record.appliedIndex > index) {
    throw new OperatingError("not_ready", "This node is still replaying its log");
  }
  opening.move();
  return { id, path, connection, record, [Symbol.dispose]: () => connection.close() };
}

/** A thread makes one cut at a time. */
export function cutService<Job extends CutJob, Part, Result>(
  work: CutWork<Job, Part, Result>,
  nowMs: () => number,
): CutService<Job, Result> {
  const waiting = new Map<number, Generator<void, void, void>>();
  const begun = new Set<Generator<void, void, void>>();
  const parts = new Map<number, Part>();
  const damages: FileDamage[] = [];
  let current: Job | undefined;

  function leaveOut(damage: FileDamage): void {
    damages.push(damage);
    parts.delete(damage.id);
  }

  function* read(library: Library, file: DatabaseFile, job: Job): Generator<void, void, void> {
    const gate = new ReadGate(job.gate, file.id);
    gate.beginCopy();
    try {
      using pinned = pinFile(library, file, job.index);
      parts.set(file.id, yield* work.read(pinned, job));
    } finally {
      gate.endCopy();
    }
  }

  /** The open files take turns, so that small ones finish beside a large one. */
  function advance(reading = begun.values().next().value): void {
    if (reading === undefined) return;
    begun.delete(reading);
    if (reading.next().done !== true) begun.add(reading);
  }

  function pin(ids: Iterable<number>): void {
    for (const id of ids) {
      if (!waiting.has(id)) continue;
      while (begun.size >= OPEN_FILES_MAX) advance();
      advance(waiting.get(id));
      waiting.delete(id);
    }
  }

  return {
    beginCut: (job) => {
      const library = openLibrary((current = job).library);
      for (const file of job.files) {
        waiting.set(
          file.id,
          visitInSlices([file], leaveOut, () => read(library, file, job)),
        );
      }
    },
    pin,
    stepCut: () => {
      for (const endMs = nowMs() + STEP_MS; nowMs() < endMs;) {
        if (begun.size > 0) advance();
        else if (waiting.size > 0) pin(waiting.keys().take(1));
        else return true;
      }
      return false;
    },
    finishCut: async () => {
      const job = assertDefined(current, "finishCut: no cut");
      const files = job.files.filter(({ id }) => parts.has(id));
      visitFiles(files, leaveOut, (file) => work.check?.(file, parts.get(file.id) as Part, job));
      return { result: await work.finish(parts, job), damages };
    },
    endCut: () => {
      for (const reading of begun) reading.return();
      for (const collection of [waiting, begun, parts]) collection.clear();
      [current, damages.length] = [undefined, 0];
    },
  };
}
