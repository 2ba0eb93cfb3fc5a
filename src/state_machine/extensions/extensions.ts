/**
 * Extensions of SQLite on this node. The log says which ones a database uses (command/extension_list.ts), so that a
 * statement finds the same functions on every replica; the data directory keeps their files, so that a node goes on with
 * what its cluster uses while its flags name newer ones:
 *
 *   DATA_DIR/extensions/SHA256/NAME      the folder is as old as the last start with flags that named it
 *
 * SQLite loads them for the whole process: each connection that any thread opens from then on has them, also those that
 * copy, check or compare.
 */
import { createHash } from "node:crypto";
import { existsSync, readdirSync, readFileSync, rmSync, statSync } from "node:fs";
import { FatalError, OperatingError } from "../../base/errors.ts";
import { logIndex } from "../../base/ids.ts";
import { KIND, kindByteOf } from "../../command/command_format.ts";
import { type Extension, parseExtensions } from "../../command/extension_list.ts";
import type { CrashRecordsPort, LogEntry, UsedExtensions } from "../../node/ports.ts";
import { findFunction } from "../../os/deno_shared_object.ts";
import { joinPath } from "../../os/files/file_system.ts";
import { Connection } from "../../sqlite/connection.ts";
import type { Library } from "../../sqlite/library.ts";
import { setSwitches } from "../../sqlite/settings.ts";
import { askThread } from "../thread_call.ts";
import type { ExtensionJob, ExtensionReply } from "./extension_worker.ts";
import { isDiskFull } from "../disk_full.ts";
import { NO_RUN, ProgressWriter } from "../runaway/progress_file.ts";
import { readState, type StateRecord } from "../system_tables/state_record.ts";

/** What came of a change, if there was one. */
export interface SettledExtensions extends UsedExtensions {
  /** Whether others are still to come, for whose indexes there is no room: no entry may be applied before. */
  readonly isStalled: boolean;
}

/** For how long copies stay that no flag names any more: an entry that wants them may be on its way. */
const UNNAMED_MS_MAX = 30 * 24 * 3_600_000;

/** Entry points of what is loaded, by path, in the order in which new connections run them. */
const loaded = new Map<string, Deno.PointerObject>();

/** Where a data directory keeps an extension. */
export function extensionPath(dataDirectory: string, { name, sha256 }: Extension): string {
  return joinPath(dataDirectory, `extensions/${sha256}/${name}`);
}

/** Removes copies that are in none of `lists`, and that the flags have not named for long. */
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
 * Loads what the state in a file uses, before anybody else has it open; where an entry wants others, after its indexes were
 * made with those.
 * @throws {FatalError} when this node does not have them.
 */
export async function loadExtensionsOf(
  library: Library,
  state: Omit<ExtensionJob, "isGivenUp"> & {
    /** What its row says, where that is known: to look at it takes room on the disk. */
    readonly record?: StateRecord | undefined;
    readonly crashes: CrashRecordsPort;
  },
): Promise<SettledExtensions> {
  const { path, dataDirectory } = state;
  let record = state.record ?? readRecord(library, path);
  let refusal: string | undefined;
  if (record.nextExtensions !== null) {
    loadListed(library, { dataDirectory, list: record.nextExtensions });
    const isGivenUp = state.crashes.poisonState(logIndex(record.appliedIndex)) !== undefined;
    refusal = await change({ ...state, isGivenUp }, record.appliedIndex);
    record = readRecord(library, path);
  }
  const { extensions: list, extensionsReplacedAt: replacedAt } = record;
  loadListed(library, { dataDirectory, list });
  return { list, refusal, replacedAt, isStalled: record.nextExtensions !== null };
}

function readRecord(library: Library, path: string): StateRecord {
  using connection = Connection.open(library, { path, mode: "readwrite", noFollow: true });
  setSwitches(connection, { noCheckpointOnClose: true });
  return readState(connection).record;
}

/**
 * A function that ends the process would do so at each start, on all nodes. Where it does on some only, they differ from the
 * others then, and take their state (rule V1).
 * @returns why the state keeps those that it has, for ever or for now.
 */
async function change(
  { library, path, dataDirectory, isGivenUp }: ExtensionJob,
  index: number,
): Promise<string | undefined> {
  const url = new URL("./extension_worker.ts", import.meta.url);
  using progress = new ProgressWriter(dataDirectory);
  progress.note(index, { first: index, last: index, isLarge: true });
  try {
    const job: ExtensionJob = { library, path, dataDirectory, isGivenUp };
    return (await askThread<ExtensionReply>(url, job)).refusal;
  } catch (error) {
    if (!(error instanceof OperatingError)) throw error;
    if (isDiskFull(error)) return "there is no room yet to make indexes anew";
    const text = `Cannot make the indexes anew for other SQLite extensions: ${error.message}`;
    throw new FatalError(74, text, { cause: error });
  } finally {
    progress.note(index, NO_RUN);
  }
}

/** As `loadExtensions`, for those of a list that the data directory keeps. */
export function loadListed(
  library: Library,
  { dataDirectory, list }: { readonly dataDirectory: string; readonly list: string },
): void {
  const extensions = parseExtensions(list);
  if (extensions === undefined) {
    throw new FatalError(65, "The state's list of extensions is damaged");
  }
  for (const extension of extensions) assertThere(dataDirectory, extension);
  loadExtensions(library, extensions.map((each) => extensionPath(dataDirectory, each)));
}

/** Whether a file is what it was: one that has changed could end the process, or compute something else. */
export function isThere(path: string, sha256: string): boolean {
  return existsSync(path) &&
    createHash("sha256").update(readFileSync(path)).digest("hex") === sha256;
}

function assertThere(dataDirectory: string, extension: Extension): void {
  const { name, sha256 } = extension;
  if (isThere(extensionPath(dataDirectory, extension), sha256)) return;
  throw new FatalError(
    1,
    `Cannot go on: the database uses the SQLite extension ${name} with the SHA-256 ${sha256}, which this node lacks; ` +
      "name that file in -extensions-path",
  );
}

/**
 * Has connections that are opened from now on load these files, in this order, and no others. None is ever unloaded:
 * older connections go on with it. Called on the main thread, while no other opens a connection to a state.
 * @throws {FatalError} with the reason when one cannot be loaded; then new connections load none.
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

/** Whether connections have others behind an entry. */
export function isExtensionsEntry(entry: Pick<LogEntry, "kind" | "payload"> | undefined): boolean {
  return entry?.kind === "normal" && kindByteOf(entry.payload) === KIND.useExtensions;
}

/** What SQLite looks for, in its order: of libVec0.so.1 also sqlite3_vec_init, and then sqlite3_vec0_init. */
export function entryNames(path: string): readonly string[] {
  const file = path.slice(path.lastIndexOf("/") + 1).toLowerCase();
  const [stem = ""] = file.replace(/^lib/, "").split(".");
  const names = [/[^a-z]/g, /[^a-z0-9]/g].map((others) => stem.replaceAll(others, ""));
  return ["sqlite3_extension_init", ...names.map((name) => `sqlite3_${name}_init`)];
}
