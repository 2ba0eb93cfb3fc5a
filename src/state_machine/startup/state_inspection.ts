/**
 * Inspects the state of a stopped node without writing to its data directory: the state file that
 * the log refers to, its WAL, and other files in state/ and in the RAM directory.
 *
 * A file without WAL frames is opened in place as immutable. Otherwise the file and its WAL are
 * copied first, because SQLite creates side files to read them. The caller holds the lock of the
 * data directory, so no connection has the database open and direct file access is safe (SQLite
 * owns its files, S1).
 *
 * recovery/inspection.ts checks whether the log and the state belong together.
 */
import {
  closeSync,
  copyFileSync,
  lstatSync,
  mkdtempSync,
  openSync,
  readdirSync,
  readSync,
  rmSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { basename } from "node:path";
import { sizeText } from "../../base/messages/size_text.ts";
import { AssertionError } from "../../base/errors/assert.ts";
import { FatalError, OperatingError } from "../../base/errors/errors.ts";
import { logIndex, term } from "../../base/names/ids.ts";
import { freeBytesOf } from "../../base/os/files/deno_disk_space.ts";
import { joinPath } from "../../base/os/files/file_system.ts";
import { Connection } from "../../sqlite/connection.ts";
import { SqliteError } from "../../sqlite/errors.ts";
import type { Library } from "../../sqlite/library.ts";
import { setProgressHandler } from "../../sqlite/hooks/progress_handler.ts";
import { setSwitches } from "../../sqlite/settings.ts";
import { checkpoint } from "../../sqlite/wal.ts";
import { readWalFile } from "../../sqlite/wal_file.ts";
import { setAsidePath } from "../shared/files/catalog_paths.ts";
import { findCopyDamage } from "../jobs/files/copy_checksum.ts";
import { checkStateFile } from "../jobs/files/database_check.ts";
import { loadExtensionList } from "../main/writes/extensions.ts";
import { ramFolder } from "../main/live/ram_folders.ts";
import { checkDedupTables } from "./dedup_check.ts";
import {
  generationPath,
  type GenerationPlace,
  inspectFolder,
  livePath,
} from "../shared/files/state_folders.ts";
import { readState, type StateIdentity, type StateRecord } from "../system_tables/state_record.ts";

/** The result of inspecting one generation. */
export interface StateInspection {
  /** The database file. */
  readonly path: string;
  readonly sizeBytes: number;
  /** A live file in disk mode has a WAL; the durable copy in RAM mode has none. */
  readonly hasWal: boolean;
  /** The file's state record and identity; undefined if they cannot be read. */
  readonly state: { readonly record: StateRecord; readonly identity: StateIdentity } | undefined;
  /** The corruption found; empty if the state is intact. */
  readonly damages: readonly StateDamage[];
  readonly notes: readonly string[];
  /** Whether SQLite can read the whole file. If so, only the checksum reveals any corruption. */
  readonly isLegible: boolean;
}

export interface StateDamage {
  readonly file: string;
  readonly offset: number | undefined;
  readonly reason: string;
  /** Set if the file is sound, except for indexes that do not match their tables. */
  readonly isIndexOnly?: boolean;
}

const GENERATION_PATTERN = /^[1-9]\d{0,15}$/;

/** From this size on, an inspection takes seconds. */
const LONG_BYTES = 256 * 1024 * 1024;

/** VM steps between two progress reports. */
const PROGRESS_REPORT_STEPS = 10_000;

const COPY_PREFIX = "dust-check-";

/** The contents of the state/ folder. */
export interface StateNames {
  /** Ascending. */
  readonly generations: readonly number[];
  /** Other names in state/. */
  readonly others: readonly string[];
}

/** Lists state/. A missing folder counts as empty. */
export function listStates(dataDirectory: string): StateNames {
  const folder = joinPath(dataDirectory, "state");
  const isThere = lstatSync(folder, { throwIfNoEntry: false })?.isDirectory() === true;
  const names = isThere ? readdirSync(folder).sort() : [];
  const generations = names.filter((name) => GENERATION_PATTERN.test(name)).map(Number);
  return {
    generations: generations.sort((left, right) => left - right),
    others: names.filter((name) => !GENERATION_PATTERN.test(name)),
  };
}

/**
 * The live file that a process left in the RAM directory; undefined if this user has none there.
 */
export function findRamState(
  place: { readonly ramDirectory: string; readonly dataDirectory: string },
): { readonly path: string; readonly sizeBytes: number } | undefined {
  const folder = ramFolder(place);
  if (inspectFolder(folder) !== "ours") return undefined;
  const path = livePath(folder);
  const sizeBytes = sizeOf(path);
  return sizeBytes === undefined ? undefined : { path, sizeBytes };
}

export interface InspectedPlace extends GenerationPlace {
  /** Called before the inspection of a large file begins. */
  readonly onLongStep: (text: string) => void;
  /** Called frequently while the inspection runs. */
  readonly onProgress: (text: string) => void;
}

/**
 * Inspects the default database of one generation, or the named one at `path`.
 * @throws {FatalError} (74) if there is no space for a temporary copy, or on a disk error.
 */
export function inspectState(
  library: Library,
  place: InspectedPlace,
  path: string = generationPath(place),
): StateInspection {
  const sizeBytes = sizeOf(path);
  if (sizeBytes === undefined) {
    const aside = setAsidePath(path);
    const reason = sizeOf(aside) === undefined
      ? "the file is missing"
      : `the file was set aside as ${basename(aside)}`;
    const damage = { file: path, offset: undefined, reason };
    const base = { path, sizeBytes: 0, hasWal: false, state: undefined, isLegible: false };
    return { ...base, damages: [damage], notes: [] };
  }
  const walBytes = sizeOf(`${path}-wal`) ?? 0;
  if (sizeBytes + walBytes >= LONG_BYTES) {
    place.onLongStep(`state: ${sizeText(sizeBytes + walBytes)} to check`);
  }
  const base = { path, sizeBytes, hasWal: walBytes > 0 };
  const reportProgress = (): boolean => {
    place.onProgress("state: still checking");
    return true;
  };
  if (walBytes === 0) {
    const { state, damages, notes } = checkFile(library, {
      ...place,
      path,
      shown: path,
      reportProgress,
    });
    const changed = path === generationPath(place)
      ? findCopyDamage(place, reportProgress)
      : undefined;
    const more = changed === undefined ? [] : [{ file: path, offset: undefined, reason: changed }];
    const isLegible = damages.length === 0;
    return { ...base, state, damages: [...damages, ...more], notes, isLegible };
  }
  const folder = mkdtempSync(joinPath(tmpdir(), COPY_PREFIX));
  try {
    const copy = livePath(folder);
    copyIfSpace(path, { to: copy, folder, neededBytes: sizeBytes + walBytes });
    copyFileSync(`${path}-wal`, `${copy}-wal`);
    const { state, damages, notes } = checkFile(library, {
      ...place,
      path: copy,
      shown: path,
      reportProgress,
    });
    const appliedIndex = state?.record.appliedIndex ?? 0;
    const wal = inspectWal(`${path}-wal`, () => indexWithoutWal(library, copy) > appliedIndex);
    const all = [...wal.damages, ...damages];
    const isLegible = all.length === 0;
    return { ...base, state, damages: all, notes: [...wal.notes, ...notes], isLegible };
  } finally {
    rmSync(folder, { recursive: true, force: true });
  }
}

function copyIfSpace(
  from: string,
  target: { readonly to: string; readonly folder: string; readonly neededBytes: number },
): void {
  const free = freeBytesOf(target.folder);
  if (free < target.neededBytes) {
    throw new FatalError(
      74,
      `Cannot check ${from}: a copy needs ${target.neededBytes} bytes and ${tmpdir()} has ${free}; ` +
        "set TMPDIR to a directory with enough free space",
    );
  }
  copyFileSync(from, target.to);
}

/**
 * Checks a WAL for torn frames. SQLite stops reading at the first one.
 *
 * A power failure can leave a torn frame, even with valid frames after it. That is harmless,
 * because the Raft log has their entries. It is corruption only if the database file is ahead of
 * that point: a checkpoint had then made the frames durable, and SQLite would mix older pages with
 * newer ones.
 */
function inspectWal(
  path: string,
  isFileAhead: () => boolean,
): Pick<StateInspection, "damages" | "notes"> {
  const file = openSync(path, "r");
  try {
    const { endOffset, framesAfterGap } = readWalFile((into, position) =>
      readSync(file, into, 0, into.length, position)
    );
    const found = (reason: string): readonly StateDamage[] => [{
      file: path,
      offset: endOffset,
      reason,
    }];
    if (endOffset === 0) return { damages: found("invalid WAL header"), notes: [] };
    if (framesAfterGap === 0) return { damages: [], notes: [] };
    if (isFileAhead()) {
      const reason = "torn WAL frame, but later frames were already checkpointed";
      return { damages: found(reason), notes: [] };
    }
    const note = `${path} has a torn frame at offset ${endOffset}, which is normal after a power ` +
      "failure; the Raft log has the affected entries";
    return { damages: [], notes: [note] };
  } finally {
    closeSync(file);
  }
}

/**
 * Deletes the WAL and returns the last entry that was checkpointed into the database file; 0 if
 * that cannot be determined.
 */
function indexWithoutWal(library: Library, path: string): number {
  for (const end of ["wal", "shm"]) rmSync(`${path}-${end}`, { force: true });
  try {
    using connection = Connection.open(library, { path, mode: "readwrite" });
    return readState(connection).record.appliedIndex;
  } catch (error) {
    // A file with an unfinished checkpoint is consistent only together with its WAL.
    if (error instanceof SqliteError || error instanceof FatalError) return 0;
    throw error;
  }
}

/**
 * Makes the content of a state's WAL durable (durable applied index, D3). A killed process may have
 * left it in the page cache only.
 */
export function syncState(library: Library, path: string): void {
  using connection = Connection.open(library, { path, mode: "readwrite", noFollow: true });
  setSwitches(connection, { noCheckpointOnClose: true });
  connection.exec("PRAGMA synchronous=FULL");
  checkpoint(connection, "truncate");
}

/** Opens and checks `path`. Messages name `shown` instead. `reportProgress` is called often. */
function checkFile(
  library: Library,
  { dataDirectory, path, shown, reportProgress }: {
    readonly dataDirectory: string;
    readonly path: string;
    readonly shown: string;
    readonly reportProgress: () => boolean;
  },
): Pick<StateInspection, "state" | "damages" | "notes"> {
  const damages: StateDamage[] = [];
  const damaged = (reason: string): void => {
    damages.push({ file: shown, offset: undefined, reason });
  };
  let state: StateInspection["state"];
  let notes: readonly string[] = [];
  try {
    const file = { path, mode: path === shown ? "immutable" : "readonly" } as const;
    loadExtensions(library, dataDirectory, file);
    using connection = Connection.open(library, file);
    setProgressHandler(connection, PROGRESS_REPORT_STEPS, reportProgress);
    const found = readState(connection);
    // Validate the numbers from the file before anything computes with them.
    logIndex(found.record.appliedIndex);
    term(found.record.appliedTerm);
    state = found;
    for (const problem of checkDedupTables(connection)) damaged(problem);
    const { appliedIndex, lastWriteIndex } = state.record;
    if (lastWriteIndex > appliedIndex) damaged("the last write index exceeds the applied index");
    const content = checkStateFile(connection);
    const { damage: reason, isIndexOnly = false } = content;
    if (reason !== undefined) damages.push({ file: shown, offset: undefined, reason, isIndexOnly });
    notes = content.notes;
  } catch (error) {
    damaged(reasonOf(error).replaceAll(path, shown));
  }
  return { state, damages, notes };
}

/** Loads the extensions that the indexes were built with, or valid indexes would look corrupt. */
function loadExtensions(
  library: Library,
  dataDirectory: string,
  file: { readonly path: string; readonly mode: "immutable" | "readonly" },
): void {
  using connection = Connection.open(library, file);
  loadExtensionList(library, { dataDirectory, list: readState(connection).record.extensions });
}

/** The message of an error that means the content is unusable. Other errors are rethrown. */
function reasonOf(error: unknown): string {
  const isOfContent = error instanceof SqliteError || error instanceof AssertionError ||
    error instanceof FatalError || error instanceof OperatingError;
  if (!isOfContent) throw error;
  return error.message;
}

function sizeOf(path: string): number | undefined {
  return lstatSync(path, { throwIfNoEntry: false })?.size;
}
