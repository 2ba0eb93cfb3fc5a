/**
 * Makes and stores the bases of a history. A copy can be prepared at a moment that matters, the start
 * of a node or a load, before it is known to be needed: writes that follow at once are then
 * restorable too, however slow the storage is.
 */
import type { Clock } from "../os/clock.ts";
import type { HistoryFile } from "./history_file.ts";
import {
  type HistorySource,
  nextWriteMs,
  type Position,
  type StateCopy,
} from "./history_source.ts";
import type { HistoryStore } from "./history_store.ts";

/**
 * By then a copy has normally begun its read transaction, so it has no later write even if it is not
 * done. On an overloaded machine the base is at a later index, and the range begins there.
 */
const COPY_WAIT_MS_MAX = 1_000;

interface Prepared {
  readonly position: Position;
  /** On the monotonic clock. */
  readonly begunMs: number;
  /** Undefined if the copy failed. The attempt that replaces it reports the cause. */
  readonly copy: Promise<StateCopy | undefined>;
}

export class BaseCopies {
  readonly #source: HistorySource;
  readonly #store: HistoryStore;
  readonly #clock: Clock;
  #prepared: Prepared | undefined;

  constructor(options: {
    readonly source: HistorySource;
    readonly store: HistoryStore;
    readonly clock: Clock;
  }) {
    this.#source = options.source;
    this.#store = options.store;
    this.#clock = options.clock;
  }

  /** The next base will be at this position or later. */
  nextPosition(): Position {
    const prepared = this.#prepared?.position;
    const isContinued = prepared !== undefined && prepared.index + 1 >= this.#source.log.firstIndex;
    return isContinued ? prepared : this.#currentPosition();
  }

  /** Copies the current state. The caller holds back writes until this resolves. */
  async prepare(): Promise<void> {
    const replaced = this.discard(Infinity);
    const { promise: copied, resolve } = Promise.withResolvers<unknown>();
    const position = this.#currentPosition();
    const begunMs = this.#clock.monotonicMs();
    const copy = Promise.allSettled([this.#source.copyState(() => resolve(undefined))])
      .then(([outcome]) => outcome.status === "fulfilled" ? outcome.value : undefined);
    this.#prepared = { position, begunMs, copy };
    const timer = this.#clock.startTimer(COPY_WAIT_MS_MAX, () => resolve(undefined));
    await Promise.race([copied, Promise.all([copy, replaced])]);
    timer.cancel();
  }

  /** Deletes the prepared copy, unless it is past `indexMax`. */
  async discard(indexMax: number): Promise<void> {
    const prepared = this.#prepared;
    if (prepared === undefined || prepared.position.index > indexMax) return;
    this.#prepared = undefined;
    await (await prepared.copy)?.content.cancel();
  }

  /** Stores a base past the one at `newestIndex`: the prepared copy, or else a new one. */
  async save(newestIndex: number): Promise<HistoryFile> {
    await this.discard(newestIndex);
    const prepared = this.#prepared;
    this.#prepared = undefined;
    const ready = await prepared?.copy;
    const begunMs = (ready && prepared?.begunMs) ?? this.#clock.monotonicMs();
    const copy = ready ?? await this.#source.copyState(() => undefined);
    const { content, index } = copy;
    const timeMs = await this.#timeOf(copy, begunMs).catch(async (error) => {
      await content.cancel();
      throw error;
    });
    const { clusterId, build } = this.#source;
    const file = { clusterId, index, timeMs, build: this.#store.baseTag(build) };
    return await this.#store.saveBase({ kind: "base", ...file }, content);
  }

  /** A database has no time before its first write, so it gets that at which it was copied. */
  async #timeOf({ index, timeMs }: Position, begunMs: number): Promise<number> {
    if (timeMs !== 0) return timeMs;
    const copiedMs = this.#source.nowMs() - Math.ceil(this.#clock.monotonicMs() - begunMs);
    // After a restart, the log may have writes that are older than the copy.
    return Math.min(copiedMs, (await nextWriteMs(this.#source, index) ?? Infinity) - 1);
  }

  #currentPosition(): Position {
    const { index, timeMs = 0 } = this.#source.applied();
    return { index, timeMs };
  }
}
