/**
 * DATA_DIR/OLDER_COPY: the node has seen an entry of its cluster that its log lacks, in the history or in
 * the database in memory. The directory is then an older copy, and the cluster uses indexes a second time
 * under the same id. The record outlives that evidence, which the operator removes to go on.
 *
 * Its one line has the cluster's id, the entry's index and its hash chain (S3), if that is known. It is
 * void in another cluster, and once the log has that entry after all.
 */
import { logIndex } from "../base/names/ids.ts";
import { type FileSystem, joinPath } from "../base/os/files/file_system.ts";
import { readSmallFile, replaceSmallFile } from "../base/os/files/small_file.ts";
import type { Logger } from "../base/telemetry/logger.ts";
import type { SegmentedLog } from "../log/segmented_log.ts";

const NAME = "OLDER_COPY";

const FOUND =
  "The data directory is an older copy, so its indexes may stand for other writes: subscribers cannot resume; " +
  "run a quorum recovery (dust recover), which gives the cluster a new id";

/** A committed entry. */
export interface MissingEntry {
  readonly index: number;
  readonly entryChain: string | undefined;
}

export interface OlderCopyOptions {
  readonly fileSystem: FileSystem;
  /** The data directory. */
  readonly path: string;
  readonly log: Pick<SegmentedLog, "identity" | "entryChain">;
  readonly logger: Logger;
}

/** One per open data directory. */
export class OlderCopy {
  readonly #options: OlderCopyOptions;
  readonly #path: string;
  #missing: MissingEntry | undefined;

  /** Use `OlderCopy.open`. */
  constructor(options: OlderCopyOptions) {
    this.#options = options;
    this.#path = joinPath(options.path, NAME);
  }

  static async open(options: OlderCopyOptions): Promise<OlderCopy> {
    const copy = new OlderCopy(options);
    const text = await readSmallFile(options.fileSystem, copy.#path);
    const [clusterId, index, entryChain] = text?.trim().split(" ") ?? [];
    if (clusterId !== options.log.identity.clusterId.toHex()) return copy;
    copy.#missing = { index: Number(index), entryChain };
    await copy.check();
    if (copy.isKnown) options.logger.error(FOUND, { index });
    return copy;
  }

  get isKnown(): boolean {
    return this.#missing !== undefined;
  }

  /** Durable when it resolves. Does nothing if the log has the entry by now. */
  async record(missing: MissingEntry): Promise<void> {
    if (await this.#has(missing) || this.isKnown) return;
    const { fileSystem, log, logger } = this.#options;
    const { index, entryChain = "" } = this.#missing = missing;
    const text = `${log.identity.clusterId.toHex()} ${index} ${entryChain}\n`;
    await replaceSmallFile(fileSystem, { path: this.#path, text });
    logger.error(FOUND, { index });
  }

  /** Deletes the record if the entry has come back, from other members or with a restored log. */
  async check(): Promise<void> {
    const missing = this.#missing;
    if (missing === undefined || !await this.#has(missing) || !this.isKnown) return;
    const { fileSystem, path } = this.#options;
    this.#missing = undefined;
    await fileSystem.remove(this.#path);
    await fileSystem.syncDirectory(path);
  }

  async #has({ index, entryChain }: MissingEntry): Promise<boolean> {
    return entryChain !== undefined &&
      await this.#options.log.entryChain(logIndex(index)) === entryChain;
  }
}
