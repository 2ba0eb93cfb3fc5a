/**
 * Stores this node's health record (replica_health.ts) in the file `replica` in the data directory:
 * one line of JSON, replaced atomically. The record is node-local data (S4), so it is in neither
 * the database nor the log. Its property names are the keys on disk and must not change.
 */
import { checkedJson, readCheckedJson } from "../../../base/os/files/checked_json.ts";
import { type FileSystem, joinPath } from "../../../base/os/files/file_system.ts";
import { replaceSmallFile, TEMPORARY_SUFFIX } from "../../../base/os/files/small_file.ts";
import {
  CLEAN_RECORD,
  type HealthRecord,
  type HealthStore,
} from "../../member/health/replica_health.ts";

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
    const found = await readCheckedJson(fileSystem, joinPath(directory, NAME));
    return new HealthFile(options, found === undefined ? CLEAN_RECORD : parseRecord(found));
  }

  async save(record: HealthRecord): Promise<void> {
    const path = joinPath(this.#directory, NAME);
    await replaceSmallFile(this.#fileSystem, { path, text: checkedJson(record) });
    this.#record = record;
  }
}

/**
 * A damaged record counts as quarantine. The node is then re-seeded, which only costs a copy.
 */
function parseRecord(found: unknown): HealthRecord {
  const unknown: HealthRecord = { cleanIndex: 0, quarantine: { index: 0, verdictIndex: 0 } };
  if (!isRecord(found) || !isIndex(found.cleanIndex)) return unknown;
  const { cleanIndex, quarantine } = found;
  const rest = {
    ...found.isUpgrading === true && { isUpgrading: true } as const,
    ...isIndex(found.copyIndex) && { copyIndex: found.copyIndex },
  };
  if (quarantine === undefined) return { cleanIndex, quarantine: undefined, ...rest };
  if (!isRecord(quarantine)) return unknown;
  const { index, verdictIndex } = quarantine;
  if (!isIndex(index) || !isIndex(verdictIndex)) return unknown;
  const load = quarantine.hasMissedLoad === true ? { hasMissedLoad: true } as const : {};
  return { cleanIndex, quarantine: { index, verdictIndex, ...load }, ...rest };
}

function isRecord(value: unknown): value is Record<string, unknown> {
  return typeof value === "object" && value !== null;
}

function isIndex(value: unknown): value is number {
  return Number.isSafeInteger(value) && Number(value) >= 0;
}
