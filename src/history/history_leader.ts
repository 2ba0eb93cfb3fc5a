/**
 * The leader's work on the history, for one term or until an error: it finds where the stored
 * entries end, continues from there, and says when a base is due and which files can go.
 *
 * A deposed leader does no harm. It stores only committed entries, under names that depend on their
 * content, and deletes only files that others make unnecessary.
 */
import { logIndex } from "../base/ids.ts";
import { ClusterHistory } from "./cluster_history.ts";
import type { HistoryFile } from "./history_file.ts";
import type { HistorySource, Position } from "./history_source.ts";
import type { HistoryStore } from "./history_store.ts";
import type { Build, Check } from "./segment.ts";
import { SegmentShipper } from "./segment_shipper.ts";

/** A base is due once the entries after the last one are as large as the database, or this large. */
const REPLAY_BYTES_MIN = 64 * 1024 * 1024;

/** A base is also due this many times per retention period, so that old files can be deleted. */
const BASES_PER_RETENTION = 7;

export interface HistoryLeaderOptions {
  readonly term: number;
  readonly source: HistorySource;
  readonly store: HistoryStore;
  readonly retentionMs: number;
}

export class HistoryLeader {
  readonly #options: HistoryLeaderOptions;
  readonly #shipper: SegmentShipper;
  #files: readonly HistoryFile[];
  #history: ClusterHistory;
  /** Changes together with `#history`: a position beyond its files would look like a gap. */
  #position: Position;

  /** Use `HistoryLeader.begin`. */
  constructor(options: HistoryLeaderOptions, files: readonly HistoryFile[], position: Position) {
    this.#options = options;
    this.#files = files;
    this.#position = position;
    this.#history = new ClusterHistory(options.source.clusterId, files);
    this.#shipper = new SegmentShipper({ ...options, position });
  }

  /** @param fresh where to begin if the log no longer continues the history. */
  static async begin(options: HistoryLeaderOptions, fresh: () => Position): Promise<HistoryLeader> {
    const { source: { clusterId, predecessor, log }, store } = options;
    const files = (await store.list()).filter((file) => file.clusterId === clusterId);
    const history = new ClusterHistory(clusterId, files);
    if (predecessor !== undefined && history.predecessor === undefined) {
      files.push(await store.saveLink(clusterId, predecessor));
    }
    const end = history.segments.at(-1);
    const isAhead = Math.max(end?.last ?? 0, history.bases.at(-1)?.index ?? 0) > log.lastIndex;
    const chain = end && await log.entryChain(logIndex(end.last));
    if (isAhead || (chain !== undefined && chain !== end?.entryChain)) {
      throw new Error(
        "the history has entries that this node's log lacks; if the data directory is an older copy, give it another -history",
      );
    }
    const ends: readonly Position[] = [
      ...end === undefined ? [] : [{ index: end.last, timeMs: end.timeMs }],
      ...history.bases.filter(({ index }) => index > (end?.last ?? 0)),
    ];
    const position = ends.find(({ index }) => index + 1 >= log.firstIndex) ?? fresh();
    return new HistoryLeader(options, files, position);
  }

  get term(): number {
    return this.#options.term;
  }

  /** The log is needed only after this position. */
  get position(): Position {
    return this.#position;
  }

  get history(): ClusterHistory {
    return this.#history;
  }

  /** Why a new base is due; undefined if none is. */
  baseReason(): string | undefined {
    const { source, retentionMs } = this.#options;
    const base = this.#history.bases.at(-1);
    if (base === undefined) return "the history is new";
    const segments = this.#history.segmentsAfter(base.index);
    const { index, timeMs } = this.position;
    if ((segments.at(-1)?.last ?? base.index) < index) return "the history has a gap";
    // A second base at one index would be no better than the first.
    if (index <= base.index) return undefined;
    if (base.build !== buildTag(source.build)) return "the build of SQLite has changed";
    if (this.#shipper.extensionsIndex > base.index) return "the extensions have changed";
    const sizeBytes = segments.reduce((sum, { sizeBytes }) => sum + sizeBytes, 0);
    const isLong = sizeBytes >= Math.max(REPLAY_BYTES_MIN, source.databaseBytes()) ||
      timeMs - base.timeMs >= retentionMs / BASES_PER_RETENTION;
    return isLong ? "to keep replay short" : undefined;
  }

  /** Stores one segment. @see SegmentShipper.ship */
  async ship(
    range: { readonly last: number; readonly commitIndex: number; readonly checks: Check[] },
  ): Promise<void> {
    const [segment, merged] = await this.#shipper.ship(range);
    if (merged !== undefined) {
      // Reading the listing now and then also notices files that were deleted by hand.
      const known = new Set(this.#files);
      const listed = await this.#options.store.list();
      // The listing may lack a base that was stored in the meantime.
      const added = this.#files.filter((file) => !known.has(file));
      this.#files = [...listed.filter(({ name }) => !added.some((f) => f.name === name)), ...added];
    }
    this.#position = this.#shipper.position;
    this.update({ added: merged ?? segment });
  }

  /** The files to delete. The time of the last write limits the harm of a clock that is far ahead. */
  unneeded(wallMs: number): readonly HistoryFile[] {
    const nowMs = Math.min(wallMs, this.position.timeMs);
    return this.#history.unneeded(nowMs - this.#options.retentionMs);
  }

  /** Records files that were stored or deleted. */
  update({ added, removed = [] }: {
    readonly added?: HistoryFile | undefined;
    readonly removed?: readonly HistoryFile[];
  }): void {
    const gone = new Set([added, ...removed].map((file) => file?.name));
    this.#files = [...this.#files.filter(({ name }) => !gone.has(name)), ...added ? [added] : []];
    this.#history = new ClusterHistory(this.#options.source.clusterId, this.#files);
  }
}

/** The `build` of a base's name. */
export function buildTag({ id, options }: Build): string {
  return (id ?? options).slice(0, 8);
}
