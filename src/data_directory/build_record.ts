/**
 * `DATA_DIR/state/sqlite` records which build of SQLite applied this node's entries: one line of
 * JSON, replaced atomically. It is node-local data (S4). Its property names are the keys on disk.
 *
 * Dust 0.1.0 neither reads nor updates the record, so a record is outdated once that release has
 * run. The record therefore counts only together with an empty marker file in `state/incoming/`, a
 * folder that 0.1.0 deletes at every start.
 */
import { isCode } from "../base/errors/errors.ts";
import { crc32c } from "../base/checksums/crc32c.ts";
import { checkedJson, readCheckedJson } from "../base/os/files/checked_json.ts";
import { type FileSystem, joinPath, parentPath } from "../base/os/files/file_system.ts";
import { replaceSmallFile, TEMPORARY_SUFFIX } from "../base/os/files/small_file.ts";
import { PREDECESSORS } from "../sqlite/build/lineage.ts";
import type { Library } from "../sqlite/library.ts";
import { recordMarkerPath } from "../state_machine/shared/files/state_folders.ts";

const NAME = "sqlite";
const FORMAT = 1;

/** The file names that the record uses in `state/`. */
export const BUILD_RECORD_NAMES: readonly string[] = [NAME, NAME + TEMPORARY_SUFFIX];

/** Identifies a build of SQLite. */
export interface SqliteBuild {
  /** For example "3.53.2". */
  readonly version: string;
  /** The id of a build with Dust's patches; null for any other library. */
  readonly id: string | null;
  /** A checksum of the compile options. */
  readonly options: string;
}

export interface BuildRecord {
  /** Undefined if the file is damaged or has a newer format. No build matches it then. */
  readonly build: SqliteBuild | undefined;
  /** After a shutdown, no entry above this index has been applied. Null while the node runs. */
  readonly appliedMax: number | null;
}

/** What identifies the library that this process uses. */
export type LibraryIdentity = Pick<
  Library,
  "versionText" | "buildId" | "compileOptions" | "isPinned"
>;

export interface RecordPlace {
  readonly fileSystem: FileSystem;
  /** The data directory, which the caller has locked. */
  readonly path: string;
}

export function buildOf({ versionText, buildId, compileOptions }: LibraryIdentity): SqliteBuild {
  const checksum = crc32c(new TextEncoder().encode(compileOptions.join("\n")));
  const options = checksum.toString(16).padStart(8, "0");
  return { version: versionText, id: buildId ?? null, options };
}

/** Whether `library` is the same build as `earlier`, or its declared successor. */
export function mayReplay(library: LibraryIdentity, earlier: SqliteBuild | undefined): boolean {
  if (earlier === undefined) return false;
  const own = buildOf(library);
  if (earlier.id === null) {
    return own.id === null && own.version === earlier.version && own.options === earlier.options;
  }
  return earlier.id === own.id || (library.isPinned && PREDECESSORS.includes(earlier.id));
}

/** How messages name a build. */
export function buildText(build: SqliteBuild | undefined): string {
  if (build === undefined) return `an unknown build of SQLite (state/${NAME} is unreadable)`;
  const { version, id, options } = build;
  const origin = id === null ? `system library, options ${options}` : `Dust's build ${id}`;
  return `SQLite ${version} (${origin})`;
}

/** @returns undefined if there is no record, or if Dust 0.1.0 has run since it was written. */
export async function readBuildRecord(place: RecordPlace): Promise<BuildRecord | undefined> {
  if (!(await place.fileSystem.exists(recordMarkerPath(place.path)))) return undefined;
  const found = await readCheckedJson(place.fileSystem, recordPath(place));
  return found === undefined ? undefined : parseRecord(found);
}

/**
 * Durably replaces the record.
 * @returns false if the disk is full. The directory then has its old record, or none.
 */
export async function writeBuildRecord(
  place: RecordPlace,
  { build, appliedMax }: BuildRecord & { readonly build: SqliteBuild },
): Promise<boolean> {
  const { fileSystem } = place;
  const text = checkedJson({ format: FORMAT, ...build, appliedMax });
  const marker = recordMarkerPath(place.path);
  try {
    // The marker comes last, or a crash in between would make an outdated record count again.
    await replaceSmallFile(fileSystem, { path: recordPath(place), text });
    await fileSystem.makeDirectory(parentPath(marker));
    if (!(await fileSystem.exists(marker))) fileSystem.createSync(marker).close();
    // Sync even if both existed: a process may have crashed before they were durable.
    await fileSystem.syncDirectory(parentPath(marker));
    await fileSystem.syncDirectory(parentPath(recordPath(place)));
    return true;
  } catch (error) {
    if (isCode(error, "disk_full")) return false;
    throw error;
  }
}

/** Durably deletes the record, which needs no free space. */
export async function removeBuildRecord(place: RecordPlace): Promise<void> {
  const path = recordPath(place);
  if (await place.fileSystem.exists(path)) place.fileSystem.removeSync(path);
  await place.fileSystem.syncDirectory(parentPath(path));
}

function recordPath({ path }: RecordPlace): string {
  return joinPath(joinPath(path, "state"), NAME);
}

function parseRecord(found: unknown): BuildRecord {
  const { format, version, id, options, appliedMax } = Object(found);
  const isRecord = format === FORMAT && typeof version === "string" &&
    typeof options === "string" && (id === null || typeof id === "string") &&
    (appliedMax === null || Number.isSafeInteger(appliedMax));
  return isRecord
    ? { build: { version, id, options }, appliedMax }
    : { build: undefined, appliedMax: null };
}
