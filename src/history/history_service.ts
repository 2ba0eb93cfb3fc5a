/**
 * The history (`--history`) on one node. The leader stores entries and bases. Every node keeps the
 * entries that are not stored yet in its log, and the hash chains that it has computed for them, so
 * that it can continue without a gap if it is elected.
 *
 * No write waits for the storage. A failure is reported and retried, and never stops the node.
 */
import { AssertionError } from "../base/assert.ts";
import { runInBackground } from "../base/background.ts";
import { OperatingError } from "../base/errors.ts";
import { type LogIndex, logIndex } from "../base/ids.ts";
import { requestFailure } from "../base/internal_errors.ts";
import type { HistoryPort } from "../node/ports.ts";
import type { HistoryHealth } from "../node/status/member_health.ts";
import type { Clock } from "../os/clock.ts";
import type { Logger } from "../telemetry/logger.ts";
import { BaseCopies } from "./base_copies.ts";
import { HistoryLeader } from "./history_leader.ts";
import { historyMetricsText } from "./history_metrics.ts";
import type { HistorySource } from "./history_source.ts";
import type { HistoryStore } from "./history_store.ts";
import type { Check } from "./segment.ts";

/** The share of the interval between two uploads. The rest is for the upload itself. */
const PAUSE_SHARE = 0.8;

/** How often a follower asks the leader while it holds back entries, and otherwise. */
const ASK_MS = 500;
const IDLE_ASK_MS = 10_000;

/** The pause after a failure. A base is retried later, because each attempt copies the database. */
const RETRY_MS = 1_000;
const BASE_RETRY_MS = 5_000;
const BASE_RETRY_FACTOR = 4;

/** Entries without SQL are stored with the next write, or once there are this many. */
const IDLE_ENTRIES_MAX = 50_000;

/** Beyond this, every second check is dropped. */
const CHECKS_MAX = 10_000;

/** A larger database is not copied at startup in case a base is needed. */
const PREPARED_BYTES_MAX = 64 * 1024 * 1024;

const STORED_POLL_MS = 20;

type Stored = Pick<HistoryHealth, "storedIndex" | "oldestMs" | "newestMs">;

export interface HistoryServiceOptions {
  readonly source: HistorySource;
  readonly store: HistoryStore;
  /** Aborts the storage's requests. */
  readonly stop: AbortController;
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
  /** One for each tick in which a write was applied, until that write is stored. */
  #checks: (Check & { readonly atMs: number })[] = [];
  #resultChain: string | undefined;
  /** Undefined on a follower, and after a failure. */
  #leader: HistoryLeader | undefined;
  /** This node's own figures while it leads, and otherwise the leader's. */
  #stored: Stored = { storedIndex: 0, oldestMs: 0, newestMs: 0 };
  /** Entries up to here are stored without waiting for the interval. */
  #wantedIndex = 0;
  #isStepping = false;
  #isMaintaining = false;
  /** Whether the files have changed since maintenance last began. */
  #isMaintenanceDue = false;
  #steppedMs = -Infinity;
  #retryMs = 0;
  #maintenanceRetryMs = 0;
  readonly #errors = { entries: "", maintenance: "" };
  #failureCount = 0;

  constructor(options: HistoryServiceOptions) {
    this.#options = options;
    this.#bases = new BaseCopies(options);
  }

  /** Call before the node starts. */
  async open(): Promise<void> {
    if (this.#options.source.databaseBytes() <= PREPARED_BYTES_MAX) await this.#bases.prepare();
  }

  /** On the leader, stores the applied writes now. Waits for at most `timeoutMs`. */
  async flush(timeoutMs: number): Promise<void> {
    const { source } = this.#options;
    this.#sample();
    if (source.leadership() === undefined) return;
    await this.#until(this.#checks.at(-1)?.index ?? 0, { timeoutMs, needsBase: true });
  }

  /** Flushes, and ends all requests. */
  async close(timeoutMs: number): Promise<void> {
    await this.flush(timeoutMs);
    this.#options.stop.abort();
    await this.#bases.discard(Infinity);
  }

  get heldIndex(): LogIndex | undefined {
    const { source, logBytesMax } = this.#options;
    const mayHold = source.log.sizeBytes <= logBytesMax && source.hasFreeSpace();
    return mayHold ? logIndex(this.#stored.storedIndex) : undefined;
  }

  async untilStored(index: LogIndex, timeoutMs: number): Promise<void> {
    await this.#until(index, { timeoutMs, needsBase: false });
  }

  async onLoaded(): Promise<void> {
    const { source } = this.#options;
    this.#wantedIndex = source.applied().index;
    if (source.leadership() !== undefined) await this.#bases.prepare();
  }

  health(): HistoryHealth {
    const { store, clock } = this.#options;
    // Followers take a lag of 0 to mean that every applied write is stored.
    this.#sample();
    const [oldest] = this.#checks;
    const lagMs = oldest ? Math.max(1, Math.round(clock.monotonicMs() - oldest.atMs)) : 0;
    const lastError = this.#errors.entries || this.#errors.maintenance;
    return { destination: store.place, ...this.#stored, lagMs, lastError };
  }

  metricsText(): string {
    return historyMetricsText(this.health(), this.#failureCount);
  }

  onTick(nowMs: number): void {
    const { source, stop } = this.#options;
    if (stop.signal.aborted) return;
    this.#sample();
    const term = source.leadership()?.term;
    if (this.#leader?.term !== term) this.#leader = undefined;
    this.#maintain();
    if (this.#isStepping || nowMs < this.#retryMs || !this.#isDue(nowMs, term)) return;
    this.#isStepping = true;
    this.#steppedMs = nowMs;
    const step = term === undefined ? this.#askLeader() : this.#lead(term);
    runInBackground(step.finally(() => this.#isStepping = false), requestFailure);
  }

  #isDue(nowMs: number, term: number | undefined): boolean {
    const { source, intervalMs } = this.#options;
    const { storedIndex } = this.#stored;
    const sinceMs = nowMs - this.#steppedMs;
    const isWanted = storedIndex < this.#wantedIndex;
    // A member that receives the snapshot cannot store the entries before it, if it is elected.
    const hasWork = this.#checks.length > 0 || source.log.snapshotPoint.index > storedIndex ||
      source.applied().index - storedIndex >= IDLE_ENTRIES_MAX;
    if (term === undefined) {
      return sinceMs >= (this.#checks.length > 0 || isWanted ? ASK_MS : IDLE_ASK_MS);
    }
    return this.#leader === undefined || isWanted ||
      (hasWork && sinceMs >= intervalMs * PAUSE_SHARE);
  }

  #sample(): void {
    const { source, clock } = this.#options;
    const { index, entryChain, resultChain } = source.applied();
    if (resultChain === undefined || resultChain === this.#resultChain) return;
    this.#resultChain = resultChain;
    if (index <= this.#stored.storedIndex) return;
    if (this.#checks.length >= CHECKS_MAX) {
      this.#checks = this.#checks.filter((_, at) => at % 2 < 1);
    }
    this.#checks.push({ index, entryChain, resultChain, atMs: clock.monotonicMs() });
  }

  async #askLeader(): Promise<void> {
    this.#errors.entries = this.#errors.maintenance = "";
    try {
      const { history: report, appliedIndex = 0 } = await this.#options.source.askLeader() ?? {};
      if (report !== undefined) this.#setStored(report);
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

  async #lead(term: number): Promise<void> {
    const { source, clock } = this.#options;
    try {
      const leader = this.#leader ??
        await HistoryLeader.begin({ ...this.#options, term }, () => this.#bases.nextPosition());
      this.#leader = leader;
      this.#sample();
      const last = source.applied().index;
      for (;;) {
        this.#report(leader);
        this.#isMaintenanceDue = true;
        this.#maintain();
        const leadership = source.leadership();
        if (leadership?.term !== term || leader.position.index >= last) break;
        await leader.ship({ last, commitIndex: leadership.commitIndex, checks: this.#checks });
      }
      this.#errors.entries = "";
    } catch (error) {
      this.#leader = undefined;
      this.#retryMs = clock.monotonicMs() + RETRY_MS;
      this.#fail("entries", error);
    }
  }

  /** Starts to store a base or to delete files, if that is due. Segments do not wait for either. */
  #maintain(): void {
    const { clock } = this.#options;
    const [leader, startedMs] = [this.#leader, clock.monotonicMs()];
    if (!this.#isMaintenanceDue || this.#isMaintaining || leader === undefined) return;
    if (startedMs < this.#maintenanceRetryMs) return;
    this.#isMaintaining = true;
    this.#isMaintenanceDue = false;
    const work = this.#saveAndPrune(leader).catch((error) => {
      this.#isMaintenanceDue = true;
      const pauseMs = Math.max(
        BASE_RETRY_MS,
        BASE_RETRY_FACTOR * (clock.monotonicMs() - startedMs),
      );
      this.#maintenanceRetryMs = clock.monotonicMs() + pauseMs;
      this.#fail("maintenance", error);
    });
    runInBackground(work.finally(() => this.#isMaintaining = false), requestFailure);
  }

  async #saveAndPrune(leader: HistoryLeader): Promise<void> {
    const { store, clock, logger } = this.#options;
    const reason = leader.baseReason();
    if (reason !== undefined) {
      const added = await this.#bases.save(leader.history.bases.at(-1)?.index ?? 0);
      logger.info("Stored a base copy in the history", { name: added.name, reason });
      // After a failure, the object that replaced `leader` may have listed the files too early.
      for (const each of [leader, this.#leader]) each?.update({ added });
      this.#isMaintenanceDue = true;
    } else await this.#bases.discard(leader.position.index);
    const removed = leader.unneeded(clock.wallMs());
    for (const file of removed) await store.remove(file);
    if (removed.length > 0) leader.update({ removed });
    this.#errors.maintenance = "";
    if (leader === this.#leader) this.#report(leader);
  }

  #report({ position, history: { ranges } }: HistoryLeader): void {
    const [oldestMs, newestMs] = [ranges[0]?.startMs ?? 0, ranges.at(-1)?.endMs ?? 0];
    this.#setStored({ storedIndex: position.index, oldestMs, newestMs });
  }

  #setStored({ storedIndex, oldestMs, newestMs }: Stored): void {
    this.#stored = { storedIndex, oldestMs, newestMs };
    this.#checks = this.#checks.filter(({ index }) => index > storedIndex);
  }

  /** Logs each cause once. A bug is also counted, and the history is retried like after a failure. */
  #fail(work: "entries" | "maintenance", error: unknown): void {
    const { source, store, stop, logger } = this.#options;
    if (stop.signal.aborted || source.leadership() === undefined) return;
    if (!(error instanceof Error) || error instanceof AssertionError) requestFailure(error);
    const reason = error instanceof Error ? error.message : String(error);
    this.#failureCount += 1;
    if (this.#errors[work] === "") {
      const what = work === "entries" ? "store entries" : "store a base copy or delete old files";
      logger.error(`Cannot ${what} in the history; will retry`, { place: store.place, reason });
    }
    this.#errors[work] = reason;
  }

  async #until(
    index: number,
    { timeoutMs, needsBase }: { readonly timeoutMs: number; readonly needsBase: boolean },
  ): Promise<void> {
    const { clock, stop } = this.#options;
    this.#wantedIndex = Math.max(this.#wantedIndex, index);
    const untilMs = clock.monotonicMs() + timeoutMs;
    const isDone = (): boolean =>
      this.#stored.storedIndex >= index && !(needsBase && this.#isMaintaining);
    while (!isDone() && !stop.signal.aborted && clock.monotonicMs() < untilMs) {
      await clock.sleep(STORED_POLL_MS);
    }
  }
}
