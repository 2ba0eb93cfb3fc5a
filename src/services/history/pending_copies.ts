/**
 * The copies of single named databases that the history still lacks. No replay can repeat a load or a
 * fork, so the leader copies the database before its first write. Any other copy is made when its turn
 * comes, as on the next leader, and the database's history then resumes a few writes later.
 *
 * Small and large databases have a queue each, so that neither waits for the other. No copy waits for a base.
 */
import { assertDefined } from "../../base/errors/assert.ts";
import type { NamedDatabase } from "../../node/ports/named_databases.ts";
import type { Clock } from "../../base/os/clock.ts";
import { COPY_WAIT_MS_MAX } from "./base_copies.ts";
import { CopyQueue, type PendingCopy } from "./copy_queue.ts";
import type { HistoryLeader } from "./history_leader.ts";
import { type HistorySource, isAvailable, type StateCopy } from "./history_source.ts";
import { UPLOADS_MAX } from "./history_store.ts";
import { copyRetryMs, RETRY_MS, type StorageTask } from "./storage_task.ts";

/** The time for a smaller copy is mostly the storage's latency. */
const SMALL_BYTES_MAX = 4 * 1024 * 1024;

/** A loaded file grows by its system tables, so one just below the limit may become a large database. */
const SYSTEM_TABLES_BYTES = 256 * 1024;

/** Each large copy takes a thread. */
const LARGE_UPLOADS_MAX = 2;

/**
 * The prepared copies that may wait for an upload, each of which takes disk space and a descriptor. The
 * small ones cover all forks that five nodes can have in progress.
 */
const SMALL_PREPARED_MAX = 24;
const LARGE_PREPARED_MAX = 2;

const SMALL_RETRY_FACTOR = 4;
const SMALL_RETRY_MS_MAX = 5_000;

type Copy = Omit<StateCopy, "timeMs">;

export interface PendingCopiesOptions {
  readonly source: HistorySource;
  readonly clock: Clock;
  /** Undefined unless this node leads, and has listed the files. */
  readonly leader: () => Pick<HistoryLeader, "uncopied" | "lacks" | "saveDatabase"> | undefined;
  /** A stored copy has later writes than its load, and is of use only with the entries up to `index`. */
  readonly onLateCopy: (index: number) => void;
  /** Called for the first of consecutive failures. */
  readonly onFailing: (reason: string) => void;
}

export class PendingCopies {
  readonly #options: PendingCopiesOptions;
  readonly #small: CopyQueue;
  readonly #large: CopyQueue;
  /** By id, the last load that this node has applied and not stored. A follower needs it once it leads. */
  readonly #loads = new Map<number, Pick<PendingCopy, "fileIndex" | "sinceMs">>();

  constructor(options: PendingCopiesOptions) {
    const { source: { named }, clock, leader, onFailing } = this.#options = options;
    const common = {
      clock,
      isReady: (): boolean => leader() !== undefined,
      store: (copy: PendingCopy, onProgress: () => void) => this.#store(copy, onProgress),
      onFailing: (reason: string): void => {
        if (this.tasks.every(({ error }) => error === "")) onFailing(reason);
      },
    };
    this.#small = new CopyQueue({ ...common, uploadsMax: UPLOADS_MAX, retryMs: smallRetryMs });
    this.#large = new CopyQueue({ ...common, uploadsMax: LARGE_UPLOADS_MAX, retryMs: copyRetryMs });
    named?.watch(({ id, tables }) => {
      if (tables === "schema" && named.find(id) === undefined) this.#loads.delete(id);
    });
  }

  get tasks(): readonly StorageTask[] {
    return [...this.#small.tasks, ...this.#large.tasks];
  }

  /** Since when the oldest copy has been needed; Infinity if there is none. */
  get sinceMs(): number {
    return this.#copies.reduce((oldestMs, { sinceMs }) => Math.min(oldestMs, sinceMs), Infinity);
  }

  /** Whether the copy of a load up to `indexMax` is still on its way to the storage. */
  has(indexMax: number): boolean {
    return this.#copies.some(({ fileIndex }) => fileIndex <= indexMax);
  }

  /** @see HistoryPort.admitLoad */
  async admit(sizeBytes: number, signal: AbortSignal): Promise<void> {
    if (sizeBytes + SYSTEM_TABLES_BYTES > SMALL_BYTES_MAX) await this.#large.admit(signal);
    await this.#small.admit(signal);
  }

  /** Call on every node after a load or a fork. The caller holds back the database's writes until this resolves. */
  async onLoaded(
    { id, fileIndex }: NamedDatabase,
    { isLeader }: { readonly isLeader: boolean },
  ): Promise<void> {
    const { source, clock } = this.#options;
    const load = { fileIndex, sinceMs: clock.monotonicMs() };
    this.#loads.set(id, load);
    if (!isLeader) return;
    const queue = this.#queueOf(id);
    const preparedMax = queue === this.#small ? SMALL_PREPARED_MAX : LARGE_PREPARED_MAX;
    if (queue.copies.filter(({ prepared }) => prepared !== undefined).length >= preparedMax) {
      return queue.add([{ id, ...load, prepared: undefined }]);
    }
    const { promise: begun, resolve } = Promise.withResolvers<void>();
    // The attempt that replaces a failed copy reports the cause.
    const prepared = Promise.allSettled([source.copyDatabase?.(id, () => resolve())])
      .then(([outcome]) => outcome.status === "fulfilled" ? outcome.value : undefined);
    queue.add([{ id, ...load, prepared }]);
    const timer = clock.startTimer(COPY_WAIT_MS_MAX, resolve);
    await Promise.race([begun, prepared]);
    timer.cancel();
  }

  /** Takes over what the leader's files lack, and starts the uploads that are due. */
  update(): void {
    const { leader, clock } = this.#options;
    const uncopied = leader()?.uncopied;
    if (uncopied === undefined) return;
    const needed = new Set(uncopied.map(({ fileIndex }) => fileIndex));
    const known = new Set(this.#copies.map(({ fileIndex }) => fileIndex));
    const found = Map.groupBy(
      uncopied.filter(({ fileIndex }) => !known.has(fileIndex)),
      ({ id }) => this.#queueOf(id),
    );
    for (const queue of [this.#small, this.#large]) {
      // A prepared copy is stored even if its database is dropped or loaded again by now.
      queue.retain(({ fileIndex, prepared }) => prepared !== undefined || needed.has(fileIndex));
      queue.add((found.get(queue) ?? []).map(({ id, fileIndex }) => {
        const load = this.#loads.get(id);
        const sinceMs = load?.fileIndex === fileIndex ? load.sinceMs : clock.monotonicMs();
        return { id, fileIndex, sinceMs, prepared: undefined };
      }));
    }
  }

  /** @see CopyQueue.pollAdmissions */
  pollAdmissions(state: { readonly isStorageDown: boolean }): void {
    this.#small.pollAdmissions(state);
    this.#large.pollAdmissions(state);
  }

  /** Leaves the copies to the next leader. */
  async discard(): Promise<void> {
    for (const { prepared } of [...this.#small.clear(), ...this.#large.clear()]) {
      await (await prepared)?.content.cancel();
    }
  }

  get #copies(): readonly PendingCopy[] {
    return [...this.#small.copies, ...this.#large.copies];
  }

  #queueOf(id: number): CopyQueue {
    const { source } = this.#options;
    const isLarge = isAvailable(source, id) && source.databaseBytes(id) > SMALL_BYTES_MAX;
    return isLarge ? this.#large : this.#small;
  }

  async #store(pending: PendingCopy, onProgress: () => void): Promise<void> {
    const { source: { named }, onLateCopy } = this.#options;
    const { id, fileIndex, prepared } = pending;
    const leader = assertDefined(this.#options.leader(), "PendingCopies: not the leader");
    pending.prepared = undefined;
    const copy = await prepared ?? await this.#copyIfLacking(pending);
    if (copy === undefined) return;
    const latest = named?.find(id)?.fileIndex ?? fileIndex;
    // A copy that began late may be of the next load's file.
    if (latest > fileIndex && copy.index >= latest) return await copy.content.cancel();
    onProgress();
    const content = copy.content.pipeThrough(
      new TransformStream<Uint8Array, Uint8Array>({
        transform: (chunk, controller) => {
          onProgress();
          controller.enqueue(chunk);
        },
      }),
    );
    await leader.saveDatabase({ id, fileIndex, index: copy.index }, content);
    if (this.#loads.get(id)?.fileIndex === fileIndex) this.#loads.delete(id);
    if (copy.index > fileIndex) onLateCopy(copy.index);
  }

  /** @returns undefined if the database is dropped, loaded again, found damaged or in a base by now. */
  async #copyIfLacking({ id, fileIndex }: PendingCopy): Promise<Copy | undefined> {
    const { source, leader } = this.#options;
    const isLacking = (): boolean => {
      const database = source.named?.find(id);
      return database?.fileIndex === fileIndex && leader()?.lacks(database) === true;
    };
    if (!isLacking()) return undefined;
    const copy = await source.copyDatabase?.(id).catch((error) => {
      if (isLacking()) throw error;
      return undefined;
    });
    if (isLacking()) return copy;
    await copy?.content.cancel();
    return undefined;
  }
}

/** Each attempt copies the database again, but the copies behind it must follow soon after an outage. */
function smallRetryMs(durationMs: number): number {
  return Math.min(Math.max(RETRY_MS, SMALL_RETRY_FACTOR * durationMs), SMALL_RETRY_MS_MAX);
}
