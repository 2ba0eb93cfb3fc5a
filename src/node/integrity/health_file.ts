/**
 * Stores this node's health record (replica_health.ts) in the file `replica` in the data directory:
 * one line of JSON, replaced atomically. The record is node-local data (S4), so it is in neither
 * the database nor the log. Its property names are the keys on disk and must not change.
 */
import { type FileSystem, joinPath } from "../../os/files/file_system.ts";
import { readSmallFile, replaceSmallFile, TEMPORARY_SUFFIX } from "../../os/files/small_file.ts";
import { CLEAN_RECORD, type HealthRecord, type HealthStore } from "./replica_health.ts";

const NAME = "replica";

/** The file names that the health file uses in the data directory. */
export const HEALTH_NAMES: readonly string[] = [NAME, NAME + TEMPORARY_SUFFIX];

/** One instance per data directory, which must be locked. */
export class HealthFile implements HealthStore {
  readonly #fileSystem: FileSystem;
  readonly #directory: string;
  #record: HealthRecord;

  /** Use `HealthFile.open`. */
  constructor(
    options: { readonly fileSystem: FileSystem; readonly directory: string },
    record: HealthRecord,
  ) {
    this.#fileSystem = options.fileSystem;
    this.#directory = options.directory;
    this.#record = record;
  }

  get record(): HealthRecord {
    return this.#record;
  }

  /** Loads the file if it exists. @throws {FatalError} on a file system error. */
  static async open(
    options: { readonly fileSystem: FileSystem; readonly directory: string },
  ): Promise<HealthFile> {
    const { fileSystem, directory } = options;
    const text = await readSmallFile(fileSystem, joinPath(directory, NAME));
    return new HealthFile(options, text === undefined ? CLEAN_RECORD : parseRecord(text));
  }

  async save(record: HealthRecord): Promise<void> {
    const path = joinPath(this.#directory, NAME);
    await replaceSmallFile(this.#fileSystem, { path, text: `${JSON.stringify(record)}\n` });
    this.#record = record;
  }
}

/**
 * An unparsable record counts as quarantine. The node is then re-seeded, which only costs a copy.
 */
function parseRecord(text: string): HealthRecord {
  const unknown: HealthRecord = { cleanIndex: 0, quarantine: { index: 0, verdictIndex: 0 } };
  let found: unknown;
  try {
    found = JSON.parse(text);
  } catch (error) {
    if (error instanceof SyntaxError) return unknown;
    throw error;
  }
  if (!isRecord(found) || !isIndex(found.cleanIndex)) return unknown;
  const { cleanIndex, quarantine } = found;
  const upgrade = found.isUpgrading === true ? { isUpgrading: true } as const : {};
  if (quarantine === undefined) return { cleanIndex, quarantine: undefined, ...upgrade };
  if (!isRecord(quarantine)) return unknown;
  const { index, verdictIndex } = quarantine;
  if (!isIndex(index) || !isIndex(verdictIndex)) return unknown;
  const load = quarantine.hasMissedLoad === true ? { hasMissedLoad: true } as const : {};
  return { cleanIndex, quarantine: { index, verdictIndex, ...load }, ...upgrade };
}

function isRecord(value: unknown): value is Record<string, unknown> {
  return typeof value === "object" && value !== null;
}

function isIndex(value: unknown): value is number {
  return Number.isSafeInteger(value) && Number(value) >= 0;
}
