/**
 * Local reads (E8): with `--local-reads`, a read that names no level runs on this node's copy, if that
 * is young enough and has everything that this node's clients have been told about its database.
 *
 * The age is the time since the start of the last ReadIndex that this node has applied. Heartbeats, which
 * data_age.ts uses, would not do for a promise: they can arrive late, or from a leader that was replaced.
 */
import { runInBackground } from "../../../base/async/background.ts";
import { failureOf } from "../../../base/errors/errors.ts";
import { type LogIndex, logIndex } from "../../../base/names/ids.ts";
import type { Clock } from "../../../base/os/clock.ts";
import { DEFAULT_DATABASE } from "../../../command/database_id.ts";
import type { DatabaseResponse } from "../../../command/request.ts";
import { NO_NODE } from "../../../raft/types.ts";
import type { NodeStatus } from "../status/node_status.ts";
import type { AgeStore } from "./age_file.ts";

/** The age is confirmed this often, or five times in the maximum age if that is more often. */
const CONFIRM_INTERVAL_MS_MAX = 1_000;

/** The age is saved twenty times in the maximum age, within these limits. A crash adds that much to it. */
const SAVE_INTERVAL_MS = { min: 250, max: 60_000 } as const;

/** How long a node that does not know what its clients have seen looks for a leader before it reads without one. */
export const LEADER_SEARCH_MS = 5_000;

/** A node that lacks what a client has seen for this long no longer reports that it serves. */
const LACK_MS_MAX = 1_000;

export interface LocalReadSettings {
  readonly ageMsMax: number;
  readonly store: AgeStore;
}

export interface LocalReadsOptions extends LocalReadSettings {
  readonly clock: Clock;
  readonly status: Pick<NodeStatus, "appliedIndex" | "leaderId" | "leaderContactAgeMs">;
  readonly mayRead: () => boolean;
  /** Resolves once all writes that were acknowledged before the call are applied here. */
  readonly confirm: () => Promise<unknown>;
  /** `leftMs` may have fallen. */
  readonly onChanged: () => void;
  readonly onFatal: (error: unknown) => void;
}

/** Both clocks count: the monotonic one stands still while a machine sleeps, and the wall clock can be set back. */
interface Moment {
  readonly monotonicMs: number;
  readonly wallMs: number;
}

/** One per node that has the flag. */
export class LocalReads {
  readonly ageMsMax: number;
  readonly #options: LocalReadsOptions;
  readonly #startedMs: number;
  /** All writes that were acknowledged before this moment are at or below `#confirmedIndex`. */
  #confirmed: Moment = { monotonicMs: -Infinity, wallMs: -Infinity };
  #confirmedIndex = 0;
  /** By database, the last entry that another node has acknowledged or shown to a client of this one, until it is applied. */
  readonly #seen = new Map<number, number>();
  #lastSeenIndex = 0;
  /** A seen entry that was not applied at that time. */
  #lacked = { index: 0, sinceMs: 0 };
  #isRemoved = false;
  /** Counts the responses whose index is unknown, beginning with those of the previous process. */
  #unknownCount = 1;
  /** How many of them a confirmation has covered. */
  #coveredCount = 0;
  #isAsking = false;
  #askedMs = -Infinity;
  #isSaved = true;
  #savedMs = -Infinity;
  #saving: Promise<void> | undefined;
  #closing: Promise<void> | undefined;

  constructor(options: LocalReadsOptions) {
    const { clock, store: { record } } = this.#options = options;
    this.ageMsMax = options.ageMsMax;
    this.#startedMs = clock.monotonicMs();
    // A record from the future shows that the clock is wrong.
    if (record === undefined || record.wallMs > clock.wallMs()) return;
    const { wallMs, index } = record;
    this.#confirmed = { monotonicMs: this.#startedMs - (clock.wallMs() - wallMs), wallMs };
    this.#confirmedIndex = index;
  }

  /** No write that was acknowledged longer ago than this is missing here. Infinity if that is unknown. */
  get ageMs(): number {
    const { clock, status } = this.#options;
    if (status.appliedIndex < this.#confirmedIndex) return Infinity;
    const { monotonicMs, wallMs } = this.#confirmed;
    return Math.max(clock.monotonicMs() - monotonicMs, clock.wallMs() - wallMs);
  }

  /** The last such entry of any database. */
  get lastSeenIndex(): number {
    return this.#lastSeenIndex;
  }

  get lacksAnySeen(): boolean {
    return this.#options.status.appliedIndex < this.#lastSeenIndex;
  }

  /** The entry that a read of the database must wait for, if any. */
  awaitedIndex(database = DEFAULT_DATABASE): LogIndex | undefined {
    const index = this.#seen.get(database) ?? 0;
    return index > this.#options.status.appliedIndex ? logIndex(index) : undefined;
  }

  /** For reports: whether the reads of all databases run here, after a moment at most. */
  get isServing(): boolean {
    const { clock, status } = this.#options;
    const { index, sinceMs } = this.#lacked;
    return this.isFresh() &&
      (status.appliedIndex >= index || clock.monotonicMs() - sinceMs < LACK_MS_MAX);
  }

  /** For how much longer reads must ask the leader, or wait for one, whatever the age. */
  get searchLeftMs(): number {
    if (this.#coveredCount === this.#unknownCount) return 0;
    const { clock, status } = this.#options;
    const silentMs = status.leaderContactAgeMs ?? clock.monotonicMs() - this.#startedMs;
    return Math.max(0, LEADER_SEARCH_MS - silentMs);
  }

  /** Whether a read may run once its `awaitedIndex` is applied. @param freshnessMs a stricter limit on the age; 0 for none. */
  isFresh(freshnessMs = 0): boolean {
    return !this.#isRemoved && this.#options.mayRead() && this.searchLeftMs === 0 &&
      this.ageMs < Math.min(this.ageMsMax, freshnessMs || Infinity);
  }

  /** For how long all reads may run at once, unless something changes; 0 if they may not. */
  get leftMs(): number {
    return !this.lacksAnySeen && this.isFresh() ? this.ageMsMax - this.ageMs : 0;
  }

  /** Call before a client gets a response of another node. */
  onResponse(
    { raftIndex, stateIndex = 0 }: Omit<DatabaseResponse, "results">,
    database = DEFAULT_DATABASE,
  ): void {
    const index = Math.max(raftIndex, stateIndex);
    // The next read must be confirmed if a response has no index.
    if (index === 0) this.#unknownCount += 1;
    this.#seen.set(database, Math.max(this.#seen.get(database) ?? 0, index));
    this.#lastSeenIndex = Math.max(this.#lastSeenIndex, index);
    this.#options.onChanged();
  }

  /** A removed node would never learn of a revocation. */
  onRemoved(): void {
    this.#isRemoved = true;
    this.#options.onChanged();
  }

  /** The copy counts as too old until the next confirmation, also after a restart. */
  forgetAge(): void {
    this.#confirmed = { monotonicMs: -Infinity, wallMs: 0 };
    this.#isSaved = false;
  }

  onTick(nowMs: number): void {
    const { status, onFatal } = this.#options;
    for (const [id, index] of this.#seen) if (index <= status.appliedIndex) this.#seen.delete(id);
    if (this.#lacked.index <= status.appliedIndex) {
      this.#lacked = { index: this.#lastSeenIndex, sinceMs: nowMs };
    }
    const intervalMs = Math.min(CONFIRM_INTERVAL_MS_MAX, this.ageMsMax / 5);
    const isDue = nowMs - this.#askedMs >= intervalMs || this.#coveredCount < this.#unknownCount;
    if (isDue && !this.#isAsking && status.leaderId !== NO_NODE) {
      runInBackground(this.#confirm(nowMs), onFatal);
    }
    const { min, max } = SAVE_INTERVAL_MS;
    const saveMs = Math.min(Math.max(this.ageMsMax / 20, min), max);
    // The age that a node has when it is cut off is the one that counts after a restart.
    const maySave = nowMs - this.#savedMs >= saveMs || status.leaderId === NO_NODE;
    if (this.#isSaved || this.#saving !== undefined || !maySave) return;
    this.#savedMs = nowMs;
    this.#saving = this.#save().finally(() => this.#saving = undefined);
    runInBackground(this.#saving, onFatal);
  }

  /** Call after the last tick. Idempotent. */
  close(): Promise<void> {
    return this.#closing ??= this.#close();
  }

  async #close(): Promise<void> {
    await this.#saving;
    if (this.#confirmed.wallMs > -Infinity) await this.#save();
    this.#options.store.close();
  }

  async #confirm(nowMs: number): Promise<void> {
    const { clock, status, confirm } = this.#options;
    const [moment, count] = [{ monotonicMs: nowMs, wallMs: clock.wallMs() }, this.#unknownCount];
    this.#askedMs = nowMs;
    this.#isAsking = true;
    // After a failure the copy ages, and a later tick asks again.
    const failure = await failureOf(Promise.try(confirm));
    this.#isAsking = false;
    if (failure !== undefined) return;
    this.#confirmed = moment;
    this.#confirmedIndex = status.appliedIndex;
    this.#coveredCount = count;
    this.#isSaved = false;
  }

  #save(): Promise<void> {
    this.#isSaved = true;
    return this.#options.store.save({
      index: this.#confirmedIndex,
      wallMs: this.#confirmed.wallMs,
    });
  }
}
