/**
 * Loads SQLite extensions on this node. The log determines which extensions the database uses
 * (command/extension_list.ts), so that a statement finds the same functions on every replica. The
 * data directory keeps copies of their files, so that a node can keep using the cluster's
 * extensions while its flags already name newer ones:
 *
 *   DATA_DIR/extensions/SHA256/NAME   the folder's mtime is the last startup whose flags named it
 *
 * Extensions are registered for the whole process. Every connection that any thread opens
 * afterwards has them, including connections for copies, checks and digests.
 */
import { createHash } from "node:crypto";
import { existsSync, readdirSync, readFileSync, rmSync, statSync } from "node:fs";
import { FatalError, isDiskFailure, OperatingError } from "../../../base/errors/errors.ts";
import { logIndex } from "../../../base/names/ids.ts";
import { KIND, kindByteOf } from "../../../command/command_format.ts";
import { type Extension, parseExtensions } from "../../../command/extension_list.ts";
import type { UsedExtensions } from "../../../node/ports/apply.ts";
import type { CrashRecordsPort } from "../../../node/ports/crash_records.ts";
import type { LogEntry } from "../../../node/ports/log.ts";
import { findFunction } from "../../../base/os/deno_shared_object.ts";
import { runOnThread } from "../../../base/os/deno_worker_thread.ts";
import { joinPath } from "../../../base/os/files/file_system.ts";
import { Connection } from "../../../sqlite/connection.ts";
import type { Library } from "../../../sqlite/library.ts";
import { setSwitches } from "../../../sqlite/settings.ts";
import type { ExtensionJob, rebuildIndexes } from "../../jobs/extension_worker.ts";
import { isDiskFull } from "../../shared/files/disk_full.ts";
import { NO_RUN, ProgressWriter } from "../../channels/progress_file.ts";
import { readState, type StateRecord } from "../../system_tables/state_record.ts";

/** The extensions in use, with the outcome of a pending change if there was one. */
export interface LoadedExtensions extends UsedExtensions {
  /**
   * True while a pending change lacks the disk space to rebuild indexes. No entry may be applied
   * until it completes.
   */
  readonly isStalled: boolean;
}

/**
 * How long to keep copies that no flag names any more: an entry that needs them may still arrive.
 */
const UNNAMED_MS_MAX = 30 * 24 * 3_600_000;

/**
 * Entry points of the loaded extensions by path, in the order in which new connections run them.
 */
const loaded = new Map<string, Deno.PointerObject>();

/** Where a data directory keeps an extension. */
export function extensionPath(dataDirectory: string, { name, sha256 }: Extension): string {
  return joinPath(dataDirectory, `extensions/${sha256}/${name}`);
}

/** Whether the data directory keeps any extension. */
export function hasExtensionCopies(dataDirectory: string): boolean {
  const folder = joinPath(dataDirectory, "extensions");
  return existsSync(folder) && readdirSync(folder).length > 0;
}

/** Removes copies that are in none of `lists` and that no flag has named for UNNAMED_MS_MAX. */
export function removeOldExtensions(
  dataDirectory: string,
  { lists, nowMs }: { readonly lists: readonly string[]; readonly nowMs: number },
): void {
  const folder = joinPath(dataDirectory, "extensions");
  if (!existsSync(folder)) return;
  const extensions = lists.flatMap((list) => parseExtensions(list) ?? []);
  const named = new Set(extensions.map(({ sha256 }) => sha256));
  for (const name of readdirSync(folder)) {
    const path = joinPath(folder, name);
    if (named.has(name) || nowMs - statSync(path).mtimeMs <= UNNAMED_MS_MAX) continue;
    rmSync(path, { recursive: true, force: true });
  }
}

/**
 * Loads the extensions that a state file uses. Call it before the file is opened elsewhere. If an
 * entry has requested other extensions, first rebuilds the indexes with those.
 * @throws {FatalError} if this node does not have the extension files.
 */
export async function loadExtensionsOf(
  library: Library,
  state: Omit<ExtensionJob, "isPoison"> & {
    /** The state record, if the caller already has it. Reading it here needs free disk space. */
    readonly record?: StateRecord | undefined;
    readonly crashes: CrashRecordsPort;
  },
): Promise<LoadedExtensions> {
  const { path, dataDirectory } = state;
  let record = state.record ?? readRecord(library, path);
  let refusal: string | undefined;
  if (record.nextExtensions !== null) {
    loadExtensionList(library, { dataDirectory, list: record.nextExtensions });
    const isPoison = state.crashes.poisonState(logIndex(record.appliedIndex)) !== undefined;
    refusal = await applyChange({ ...state, isPoison }, record.appliedIndex);
    record = readRecord(library, path);
  }
  const { extensions: list, extensionsReplacedAt: replacedAt } = record;
  loadExtensionList(library, { dataDirectory, list });
  return { list, refusal, replacedAt, isStalled: record.nextExtensions !== null };
}

function readRecord(library: Library, path: string): StateRecord {
  using connection = Connection.open(library, { path, mode: "readwrite", noFollow: true });
  setSwitches(connection, { noCheckpointOnClose: true });
  return readState(connection).record;
}

/**
 * Applies a pending change of extensions on a worker thread. Progress is recorded for the
 * crash-loop breaker (A4b), because a function that crashes the process would do so at every
 * startup, on all nodes. If it crashes only some nodes, those diverge and are re-seeded after the
 * consistency check (V1).
 * @returns why the current extensions stay in use, permanently or for now.
 */
async function applyChange(
  { library, path, dataDirectory, isPoison }: ExtensionJob,
  index: number,
): Promise<string | undefined> {
  const url = new URL("../../jobs/extension_worker.ts", import.meta.url);
  using progress = new ProgressWriter(dataDirectory);
  progress.note(index, { first: index, last: index, isLarge: true });
  try {
    return await runOnThread<typeof rebuildIndexes>(url, {
      library,
      path,
      dataDirectory,
      isPoison,
    });
  } catch (error) {
    if (!(error instanceof OperatingError)) throw error;
    if (isDiskFull(error)) return "there is not yet enough disk space to rebuild the indexes";
    const text = `Cannot rebuild the indexes for the new SQLite extensions: ${error.message}`;
    throw new FatalError(74, text, { cause: error });
  } finally {
    progress.note(index, NO_RUN);
  }
}

/** Calls `loadExtensions` with the data directory's copies of the extensions in `list`. */
export function loadExtensionList(
  library: Library,
  { dataDirectory, list }: { readonly dataDirectory: string; readonly list: string },
): void {
  const extensions = parseExtensions(list);
  if (extensions === undefined) {
    throw new FatalError(65, "The database's list of SQLite extensions is corrupt");
  }
  for (const extension of extensions) assertInstalled(dataDirectory, extension);
  loadExtensions(library, extensions.map((each) => extensionPath(dataDirectory, each)));
}

/**
 * Whether the file exists and has the expected hash. A modified extension could crash the process
 * or compute different results.
 */
export function isIntactFile(path: string, sha256: string): boolean {
  try {
    return createHash("sha256").update(readFileSync(path)).digest("hex") === sha256;
  } catch (error) {
    if (isDiskFailure(error) || !existsSync(path)) return false;
    throw error;
  }
}

function assertInstalled(dataDirectory: string, extension: Extension): void {
  const { name, sha256 } = extension;
  if (isIntactFile(extensionPath(dataDirectory, extension), sha256)) return;
  throw new FatalError(
    1,
    `Cannot continue: the database uses the SQLite extension ${name} with the SHA-256 ${sha256}, which this node lacks; ` +
      "add that file to -extensions-path",
  );
}

/**
 * Makes connections that are opened from now on load exactly these files, in this order. No library
 * is ever unloaded, because older connections keep using it. Call it on the main thread while no
 * other thread is opening a connection to a state file.
 * @throws {FatalError} if a file cannot be loaded; new connections then load no extensions.
 */
export function loadExtensions(library: Library, paths: readonly string[]): void {
  const current = [...loaded.keys()];
  if (current.length === paths.length && current.every((path, at) => path === paths[at])) return;
  for (const entry of loaded.values()) library.symbols.sqlite3_cancel_auto_extension(entry);
  loaded.clear();
  for (const path of paths) {
    try {
      const entry = findFunction(path, entryNames(path));
      library.symbols.sqlite3_auto_extension(entry);
      loaded.set(path, entry);
      Connection.open(library, { path: ":memory:", mode: "readwrite" }).close();
    } catch (error) {
      loadExtensions(library, []);
      if (!(error instanceof Error)) throw error;
      throw new FatalError(1, `Cannot load the SQLite extension ${path}: ${error.message}`);
    }
  }
}

/** Whether an entry changes the set of extensions. */
export function isExtensionsEntry(entry: Pick<LogEntry, "kind" | "payload"> | undefined): boolean {
  return entry?.kind === "normal" && kindByteOf(entry.payload) === KIND.useExtensions;
}

/**
 * The entry point names that SQLite tries, in its order. For libVec0.so.1 these are the generic
 * name, sqlite3_vec_init and sqlite3_vec0_init.
 */
export function entryNames(path: string): readonly string[] {
  const file = path.slice(path.lastIndexOf("/") + 1).toLowerCase();
  const [stem = ""] = file.replace(/^lib/, "").split(".");
  const names = [/[^a-z]/g, /[^a-z0-9]/g].map((others) => stem.replaceAll(others, ""));
  return ["sqlite3_extension_init", ...names.map((name) => `sqlite3_${name}_init`)];
}
