/**
 * The mark of this node's own state (replica_health.ts) in a file of the data directory, `replica`: one line
 * of JSON, replaced as a whole. It is about this node alone: neither in the state nor in the log (rule S4).
 */
import { type FileSystem, joinPath } from "../../os/files/file_system.ts";
import { readSmallFile, replaceSmallFile, UNFINISHED_SUFFIX } from "../../os/files/small_file.ts";
import { CLEAN_MARK, type HealthMark, type HealthStore } from "./replica_health.ts";

const NAME = "replica";

/** Names that are this file's. */
export const HEALTH_NAMES: readonly string[] = [NAME, NAME + UNFINISHED_SUFFIX];

/** See the file's header. One per data directory, which is locked. */
export class HealthFile implements HealthStore {
  readonly #fileSystem: FileSystem;
  readonly #directory: string;
  #mark: HealthMark;

  /** Use `HealthFile.open`. */
  constructor(
    options: { readonly fileSystem: FileSystem; readonly directory: string },
    mark: HealthMark,
  ) {
    this.#fileSystem = options.fileSystem;
    this.#directory = options.directory;
    this.#mark = mark;
  }

  get mark(): HealthMark {
    return this.#mark;
  }

  /** Reads what there is. @throws {FatalError} when the file system refuses. */
  static async open(
    options: { readonly fileSystem: FileSystem; readonly directory: string },
  ): Promise<HealthFile> {
    const { fileSystem, directory } = options;
    const text = await readSmallFile(fileSystem, joinPath(directory, NAME));
    return new HealthFile(options, text === undefined ? CLEAN_MARK : parseMark(text));
  }

  async save(mark: HealthMark): Promise<void> {
    const path = joinPath(this.#directory, NAME);
    await replaceSmallFile(this.#fileSystem, { path, text: `${JSON.stringify(mark)}\n` });
    this.#mark = mark;
  }
}

/** What cannot be read is not trusted: the state is renewed, which costs a copy and nothing else. */
function parseMark(text: string): HealthMark {
  const unknown: HealthMark = { cleanIndex: 0, quarantine: { index: 0, verdictIndex: 0 } };
  let found: unknown;
  try {
    found = JSON.parse(text);
  } catch (error) {
    if (error instanceof SyntaxError) return unknown;
    throw error;
  }
  if (!isRecord(found) || !isIndex(found.cleanIndex)) return unknown;
  const { cleanIndex, quarantine } = found;
  if (quarantine === undefined) return { cleanIndex, quarantine: undefined };
  if (!isRecord(quarantine)) return unknown;
  const { index, verdictIndex } = quarantine;
  if (!isIndex(index) || !isIndex(verdictIndex)) return unknown;
  return { cleanIndex, quarantine: { index, verdictIndex } };
}

function isRecord(value: unknown): value is Record<string, unknown> {
  return typeof value === "object" && value !== null;
}

function isIndex(value: unknown): value is number {
  return Number.isSafeInteger(value) && Number(value) >= 0;
}
