/**
 * The history (`--history`) on one node. The leader stores entries and bases. Every node keeps the
 * entries that are not stored yet in its log, and the hash chains that it has computed for them, so
 * that it can continue without a gap if it is elected. Every node also checks the storage: the leader
 * for lost files, and a follower for what the leader has stored.
 *
 * No write waits for the storage; only loads and forks do, while it works and is behind with their
 * copies. A failure is reported and retried, and never stops the node.
 */
import { AssertionError } from "../../base/errors/assert.ts";
import { runInBackground } from "../../base/async/background.ts";
import { formatDuration } from "../../base/formats/duration.ts";
import { OperatingError } from "../../base/errors/errors.ts";
import { type LogIndex, logIndex } from "../../base/names/ids.ts";
import { requestFailure } from "../../base/errors/internal_errors.ts";
import { databasesText } from "../../base/names/named_database.ts";
import type { HistoryPort } from "../../node/ports/history.ts";
import type { DatabaseWrite, NamedDatabase } from "../../node/ports/named_databases.ts";
import type { HistoryHealth } from "../../node/upkeep/status/member_health.ts";
import type { Clock } from "../../base/os/clock.ts";
import type { Logger } from "../../base/telemetry/logger.ts";
import { BaseCopies } from "./base_copies.ts";
import { ClusterHistory, type Range } from "./cluster_history.ts";
import { HistoryLeader } from "./history_leader.ts";
import { historyMetricsText } from "./history_metrics.ts";
import { type HistorySource, isAvailable } from "./history_source.ts";
import type { HistoryStore } from "./history_store.ts";
import { Listings } from "./listings.ts";
import { PendingCopies } from "./pending_copies.ts";
import type { RestorableWindow } from "./restorable_window.ts";
import type { Check } from "./segment.ts";
import { copyRetryMs, RETRY_MS, StorageTask, type StorageTaskOptions } from "./storage_task.ts";

/** The share of the interval between two uploads. The rest is for the upload itself. */
const PAUSE_SHARE = 0.8;

/**
 * The share of the interval, within that pause, for which a segment waits for the copies of its forks.
 * A restore needs `accept_loss` if all nodes are lost between the two.
 */
const COPIES_SHARE = 0.2;
const COPIES_WAIT_MS_MAX = 2_000;

/** How often a follower asks the leader while it holds back entries, and otherwise. */
const ASK_MS = 500;
const IDLE_ASK_MS = 10_000;

/** After this long, a segment or a listing that is not done is reported. */
const SEGMENT_MS_MAX = 15_000;
const LISTING_MS_MAX = 60_000;

/** A follower checks the storage this many times less often than the leader. */
const FOLLOWER_PAUSE_FACTOR = 3;

/** Entries without SQL are stored with the next write, or once there are this many. */
const IDLE_ENTRIES_MAX = 50_000;

/** Beyond this, every second check is dropped. */
const CHECKS_MAX = 10_000;

/** A larger database is not copied at startup in case a base is needed. */
const PREPARED_BYTES_MAX = 64 * 1024 * 1024;

/** Below the default timeout of the commands. */
const CONFIRM_MS_MAX = 20_000;

const STORED_POLL_MS = 20;

type Stored = Pick<HistoryHealth, "storedIndex"> & RestorableWindow;

export interface HistoryServiceOptions {
  readonly source: HistorySource;
  readonly store: HistoryStore;
  /** Aborts the storage's requests. */
  readonly stop: AbortController;
  readonly isBucket: boolean;
  readonly intervalMs: number;
  readonly retentionMs: number;
  /** The size of the log beyond which it is compacted even if the history lacks entries. */
  readonly logBytesMax: number;
  readonly clock: Clock;
  readonly logger: Logger;
}

export class HistoryService implements HistoryPort {
  readonly #options: HistoryServiceOptions;
  readonly #bases: BaseCopies;
  readonly #copies: PendingCopies;
  readonly #listings: Listings;
  /** None waits for another, so a large base delays no segment. */
  readonly #tasks: Readonly<Record<"entries" | "maintenance" | "check", StorageTask>>;
  /** One for each tick in which a write was applied, until that write is stored. */
  #checks: (Check & { readonly atMs: number })[] = [];
  #resultChain: string | undefined;
  /** The named databases that have changed since the last check. */
  readonly #written = new Map<number, DatabaseWrite>();
  /** The term in which this node leads, as of the last tick. */
  #term: number | undefined;
  /** Undefined on a follower, and until the leader has listed the files. */
  #leader: HistoryLeader | undefined;
  /** This node's own figures while it leads, and otherwise the leader's. */
  #stored: Stored = { storedIndex: 0, oldestMs: 0, newestMs: 0, otherPeriods: [] };
  /**
   * Since when the stored entries have lacked a base. On a follower, and until a leader has listed the
   * files, when the last known lag began.
   */
  #unrestorableMs = Infinity;
  /** Entries up to here are stored without waiting for the interval. */
  #wantedIndex = 0;
  /** When a follower last asked the leader; Infinity while it waits for the response. */
  #askedMs = -Infinity;
  #leaderLacksHistory = false;
  /** The stored index when the last check of the storage began. */
  #checkedIndex = 0;

  constructor(options: HistoryServiceOptions) {
    this.#options = options;
    this.#bases = new BaseCopies(options);
    this.#listings = new Listings(options);
    options.source.named?.watch((write) => {
      if (write.resultChain !== undefined || !this.#written.has(write.id)) {
        this.#written.set(write.id, write);
      }
    });
    const { clock, logger, store: { place } } = options;
    const task = (
      message: string,
      limits: Pick<StorageTaskOptions, "retryMs" | "overdueMs">,
    ): StorageTask =>
      new StorageTask({
        ...limits,
        clock,
        onFailing: (reason) => logger.error(message, { place, reason }),
      });
    this.#copies = new PendingCopies({
      source: options.source,
      clock,
      leader: () => this.#isLeading ? this.#leader : undefined,
      onLateCopy: (index) => this.#want(index),
      onFailing: (reason) =>
        logger.error("Cannot store the copy of a database in the history; will retry", {
          place,
          reason,
        }),
    });
    this.#tasks = {
      entries: task("Cannot store entries in the history; will retry", {
        retryMs: () => RETRY_MS,
        overdueMs: SEGMENT_MS_MAX,
      }),
      maintenance: task("Cannot store a base copy or delete old files in the history; will retry", {
        retryMs: copyRetryMs,
        overdueMs: Infinity,
      }),
      check: task("The check of the history's files failed", {
        retryMs: () => RETRY_MS,
        overdueMs: LISTING_MS_MAX,
      }),
    };
  }

  /** Call before the node starts. */
  async open(): Promise<void> {
    const { source } = this.#options;
    if (source.databaseBytes() <= PREPARED_BYTES_MAX && source.named?.hasCatalog !== true) {
      await this.#bases.prepare();
    }
  }

  /** On the leader, stores the applied writes now. Waits for at most `timeoutMs`. */
  async flush(timeoutMs: number): Promise<void> {
    const { source } = this.#options;
    this.#sample();
    if (source.leaderTerm() === undefined) return;
    const index = this.#checks.at(-1)?.index ?? 0;
    this.#want(index);
    await this.#until(
      () =>
        this.#stored.storedIndex >= index && this.#leader?.needsBase === false &&
        !this.#copies.has(Infinity),
      timeoutMs,
    );
  }

  /**
   * On any node, stores the applied entries now, and sees in a new listing that the state at `index`
   * or a later one can be restored.
   * @returns the reason why it cannot; undefined if it can.
   */
  async confirm(index: number): Promise<string | undefined> {
    const timeout = new AbortController();
    const overdue = Promise.withResolvers<string>();
    const timer = this.#options.clock.startTimer(CONFIRM_MS_MAX, () => {
      const limit = formatDuration(CONFIRM_MS_MAX);
      overdue.resolve(
        this.health().lastError || `a segment or a base copy is still missing after ${limit}`,
      );
      timeout.abort();
    });
    try {
      return await Promise.race([overdue.promise, this.#confirm(index, timeout.signal)]);
    } catch (error) {
      if (!(error instanceof Error) || error instanceof AssertionError) throw error;
      return error.message;
    } finally {
      timer.cancel();
    }
  }

  /** Flushes, and ends all requests. */
  async close(timeoutMs: number): Promise<void> {
    await this.flush(timeoutMs);
    this.#options.stop.abort();
    await this.#copies.discard();
    await this.#bases.discard(Infinity);
  }

  get heldIndex(): LogIndex | undefined {
    const { source, logBytesMax } = this.#options;
    const mayHold = source.log.sizeBytes <= logBytesMax && source.hasFreeSpace();
    return mayHold ? logIndex(this.#stored.storedIndex) : undefined;
  }

  async untilStored(index: LogIndex, timeoutMs: number): Promise<void> {
    this.#want(index);
    await this.#until(() => this.#stored.storedIndex >= index, timeoutMs);
  }

  async onLoaded(): Promise<void> {
    const { source } = this.#options;
    this.#wantedIndex = source.applied().index;
    if (source.leaderTerm() !== undefined) await this.#bases.prepare();
  }

  /** A load or a fork has given a named database its file. Writes to it wait until this resolves. */
  onDatabaseLoaded(database: NamedDatabase): Promise<void> {
    const { source, stop } = this.#options;
    const isLeader = source.leaderTerm() !== undefined && !stop.signal.aborted;
    return this.#copies.onLoaded(database, { isLeader });
  }

  admitLoad(sizeBytes: number, signal: AbortSignal): Promise<void> {
    return this.#copies.admit(sizeBytes, signal);
  }

  health(): HistoryHealth & RestorableWindow {
    const { store, clock } = this.#options;
    // Followers take a lag of 0 to mean that every applied write is stored.
    this.#sample();
    const sinceMs = Math.min(
      this.#checks[0]?.atMs ?? Infinity,
      this.#unrestorableMs,
      this.#copies.sinceMs,
    );
    const lagMs = sinceMs === Infinity ? 0 : Math.max(1, Math.round(clock.monotonicMs() - sinceMs));
    const unavailable = this.#leader?.unavailable ?? [];
    const lastError = this.#allTasks.find(({ error }) => error !== "")?.error ??
      (unavailable.length === 0
        ? ""
        : `this node has no good copy of ${databasesText(unavailable)} to store`);
    return { destination: store.place, ...this.#stored, lagMs, lastError };
  }

  metricsText(): string {
    const failureCount = this.#allTasks.reduce((sum, task) => sum + task.failureCount, 0);
    return historyMetricsText(this.health(), failureCount);
  }

  onTick(nowMs: number): void {
    const { source, stop } = this.#options;
    if (stop.signal.aborted) return;
    this.#sample();
    const term = source.leaderTerm();
    if (term !== this.#term) this.#changeRole(term);
    const [{ entries, maintenance, check }, leader] = [this.#tasks, this.#leader];
    const isWanted = (): boolean => !stop.signal.aborted && source.leaderTerm() === term;
    if (check.poll(nowMs) && this.#isCheckDue(nowMs)) check.start(() => this.#check(), isWanted);
    this.#copies.pollAdmissions({ isStorageDown: entries.error !== "" });
    if (term === undefined) {
      // A copy may also stem from a leadership that began and ended between two ticks.
      if (this.#copies.has(Infinity)) runInBackground(this.#copies.discard(), requestFailure);
      return this.#maybeAskLeader(nowMs);
    }
    this.#copies.update();
    if (entries.poll(nowMs) && this.#isSegmentDue(nowMs)) {
      entries.start(() => this.#lead(term), isWanted);
    }
    if (
      leader && maintenance.poll(nowMs) && (leader.needsMaintenance || maintenance.error !== "")
    ) {
      maintenance.start(() => this.#maintain(leader), isWanted);
    }
  }

  get #allTasks(): readonly StorageTask[] {
    return [...Object.values(this.#tasks), ...this.#copies.tasks];
  }

  get #copiesWaitMs(): number {
    return Math.min(this.#options.intervalMs * COPIES_SHARE, COPIES_WAIT_MS_MAX);
  }

  /** Whether the term of the last tick still lasts. */
  get #isLeading(): boolean {
    const { source, stop } = this.#options;
    return this.#term !== undefined && source.leaderTerm() === this.#term && !stop.signal.aborted;
  }

  #changeRole(term: number | undefined): void {
    this.#term = term;
    this.#leader = this.#bases.files = undefined;
    this.#unrestorableMs = Math.min(this.#unrestorableMs, this.#copies.sinceMs);
    for (const task of Object.values(this.#tasks)) task.error = "";
  }

  #isSegmentDue(nowMs: number): boolean {
    const { source, intervalMs } = this.#options;
    const [{ storedIndex }, { startedMs, error }] = [this.#stored, this.#tasks.entries];
    // A member that receives the snapshot cannot store the entries before it, if it is elected.
    const hasWork = this.#checks.length > 0 || source.log.snapshotPoint.index > storedIndex ||
      source.applied().index - storedIndex >= IDLE_ENTRIES_MAX;
    const pauseMs = intervalMs * PAUSE_SHARE -
      (this.#copies.has(Infinity) ? this.#copiesWaitMs : 0);
    return this.#leader === undefined || error !== "" || storedIndex < this.#wantedIndex ||
      (hasWork && nowMs - startedMs >= pauseMs);
  }

  #isCheckDue(nowMs: number): boolean {
    const { startedMs, error } = this.#tasks.check;
    const isIdle = error === "" && this.#stored.storedIndex === this.#checkedIndex;
    const pauseMs = this.#listings.pauseMs({ isIdle });
    if (this.#term !== undefined) return this.#leader !== undefined && nowMs - startedMs >= pauseMs;
    const hasReport = this.#stored.newestMs !== 0 || this.#leaderLacksHistory;
    return hasReport && nowMs - startedMs >= pauseMs * (error === "" ? FOLLOWER_PAUSE_FACTOR : 1);
  }

  #sample(): void {
    const { source, clock } = this.#options;
    const { index, entryChain, resultChain } = source.applied();
    if (
      resultChain === undefined || resultChain === this.#resultChain && this.#written.size === 0
    ) return;
    const databases = [...this.#written.values()].flatMap(({ id, index, resultChain }) =>
      resultChain === undefined ? [] : [[id, index, resultChain] as const]
    );
    this.#written.clear();
    this.#resultChain = resultChain;
    if (index <= this.#stored.storedIndex) return;
    if (this.#checks.length >= CHECKS_MAX) {
      this.#checks = this.#checks.filter((_, at) => at % 2 < 1);
    }
    this.#checks.push({
      index,
      entryChain,
      resultChain,
      ...databases.length > 0 && { databases },
      atMs: clock.monotonicMs(),
    });
  }

  #maybeAskLeader(nowMs: number): void {
    const { storedIndex, newestMs } = this.#stored;
    const isWaiting = this.#checks.length > 0 || this.#unrestorableMs !== Infinity ||
      storedIndex < this.#wantedIndex || newestMs === 0;
    if (nowMs - this.#askedMs < (isWaiting ? ASK_MS : IDLE_ASK_MS)) return;
    this.#askedMs = Infinity;
    runInBackground(this.#askLeader().finally(() => this.#askedMs = nowMs), requestFailure);
  }

  async #askLeader(): Promise<void> {
    try {
      const health = await this.#options.source.askLeader();
      if (this.#term !== undefined) return;
      const { history: report, appliedIndex = 0 } = health ?? {};
      const lacksHistory = health !== undefined && report === undefined;
      if (lacksHistory !== this.#leaderLacksHistory) this.#tasks.check.startedMs = -Infinity;
      this.#leaderLacksHistory = lacksHistory;
      if (report !== undefined) this.#setStored({ ...report, otherPeriods: [] });
      this.#unrestorableMs = report?.lagMs
        ? this.#options.clock.monotonicMs() - report.lagMs
        : Infinity;
      // A check may be at an entry without SQL, which an idle leader does not store.
      if (report?.lagMs === 0) {
        this.#checks = this.#checks.filter(({ index }) => index > appliedIndex);
      }
      if (report?.storedIndex !== 0) await this.#bases.discard(Infinity);
    } catch (error) {
      // The leader is unknown or unreachable, which the node reports itself.
      if (!(error instanceof OperatingError)) throw error;
    }
  }

  #begin(role: { readonly isLeader: boolean }): Promise<HistoryLeader> {
    return HistoryLeader.begin({
      ...this.#options,
      ...role,
      bases: this.#bases,
      listings: this.#listings,
    });
  }

  async #lead(term: number): Promise<void> {
    const { source, clock } = this.#options;
    const leader = this.#leader ?? await this.#begin({ isLeader: true });
    if (this.#term !== term) return;
    // Its first listing counts as a check.
    if (this.#leader === undefined) this.#tasks.check.startedMs = clock.monotonicMs();
    this.#leader = leader;
    this.#report();
    this.#sample();
    const last = source.applied().index;
    await this.#until(
      () => !this.#copies.has(last) || leader.position.index < this.#wantedIndex,
      this.#copiesWaitMs,
    );
    while (source.leaderTerm() === term && leader.position.index < last) {
      this.#tasks.entries.onProgress();
      await leader.ship(last, this.#checks).finally(() => this.#report());
    }
  }

  async #maintain(leader: HistoryLeader): Promise<void> {
    while (leader === this.#leader && leader.needsMaintenance) {
      this.#options.stop.signal.throwIfAborted();
      this.#tasks.maintenance.onProgress();
      await leader.maintain();
      // The entries up to a new base join it to the earlier ones.
      this.#want(leader.baseIndex);
      this.#report();
    }
  }

  async #check(): Promise<void> {
    const { storedIndex, newestMs } = this.#stored;
    this.#checkedIndex = storedIndex;
    if (this.#leader !== undefined) return await this.#leader.check().finally(() => this.#report());
    if (this.#leaderLacksHistory) {
      throw new Error("the leader has no -history, so no write is stored");
    }
    const isReported = ({ last, endMs }: Range): boolean =>
      last >= storedIndex || endMs >= newestMs;
    if (await this.#isListed(isReported)) return;
    // A listing during a merge may show neither the parts nor the result.
    await this.#options.clock.sleep(RETRY_MS);
    if (await this.#isListed(isReported)) return;
    throw new Error(
      `this node does not see what the leader has stored, up to index ${storedIndex}; all nodes need the same -history, and a directory must be shared`,
    );
  }

  async #confirm(index: number, signal: AbortSignal): Promise<undefined> {
    const { source, clock } = this.#options;
    const { entries, check } = this.#tasks;
    if (source.leaderTerm() === undefined) {
      const deputy = await this.#begin({ isLeader: false });
      while (!signal.aborted && deputy.position.index < index) {
        this.#sample();
        await deputy.ship(source.applied().index, this.#checks);
      }
    } else {
      const { failureCount } = entries;
      const isStored = (): boolean => this.#stored.storedIndex >= index;
      this.#want(index);
      await this.#until(() => isStored() || entries.failureCount > failureCount, CONFIRM_MS_MAX);
      if (!isStored()) throw new Error(entries.error || "the node has stopped storing entries");
      // No listing would miss the copy of a database that is dropped by now.
      await this.#until(() => !this.#copies.has(index), CONFIRM_MS_MAX);
    }
    while (!await this.#isListed(({ last }) => last >= index, index)) {
      // The leader stores a base once it knows of a loss.
      check.startedMs = -Infinity;
      await clock.sleep(ASK_MS, signal);
    }
  }

  /** @param loadedIndex the named databases that were loaded up to here must have their copies too. */
  async #isListed(isWanted: (range: Range) => boolean, loadedIndex = 0): Promise<boolean> {
    const { clusterId, named } = this.#options.source;
    const files = await this.#listings.list();
    await this.#listings.saveLink();
    const { ranges, bases, databases } = new ClusterHistory(clusterId, files);
    const base = bases.at(-1);
    const isLacking = base &&
      named?.list().some((each) =>
        each.fileIndex <= loadedIndex && databases.lacks(each, base) &&
        isAvailable(this.#options.source, each.id)
      );
    return ranges.some(isWanted) && isLacking !== true;
  }

  #report(): void {
    if (this.#leader === undefined) return;
    const { position, window, hasRange } = this.#leader;
    this.#copies.update();
    const nowMs = this.#options.clock.monotonicMs();
    this.#unrestorableMs = hasRange ? Infinity : Math.min(this.#unrestorableMs, nowMs);
    this.#setStored({ storedIndex: position.index, ...window });
  }

  #setStored({ storedIndex, oldestMs, newestMs, otherPeriods }: Stored): void {
    this.#stored = { storedIndex, oldestMs, newestMs, otherPeriods };
    this.#checks = this.#checks.filter(({ index }) => index > storedIndex);
  }

  #want(index: number): void {
    this.#wantedIndex = Math.max(this.#wantedIndex, index);
  }

  async #until(isDone: () => boolean, timeoutMs: number): Promise<void> {
    const { clock, stop } = this.#options;
    const untilMs = clock.monotonicMs() + timeoutMs;
    while (!isDone() && !stop.signal.aborted && clock.monotonicMs() < untilMs) {
      await clock.sleep(STORED_POLL_MS);
    }
  }
}
