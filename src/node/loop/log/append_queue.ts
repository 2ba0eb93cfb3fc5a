/**
 * Group commit. Only one write and fsync of the log is in flight at a time (no writes during fsync,
 * D6). Entries that arrive meanwhile are written together in the next one.
 */
import { assert } from "../../../base/errors/assert.ts";
import { runInBackground } from "../../../base/async/background.ts";
import { isCode, OperatingError } from "../../../base/errors/errors.ts";
import type { Clock } from "../../../base/os/clock.ts";
import { Histogram } from "../../../base/telemetry/histogram.ts";
import type { EntryTail } from "./entry_tail.ts";
import type { HardState, LogEntry, LogPort } from "../../ports/log.ts";

/** The delay before retrying a write after a full disk. */
const DISK_FULL_RETRY_MS = 250;

/**
 * After this many consecutive syncs on an otherwise idle thread, the next one may block the thread.
 * One is not enough evidence: the first write of a burst is also alone.
 */
const IDLE_SYNCS_MIN = 8;

/**
 * With this many queued items, the disk counts as stalled. Far fewer accumulate during a slow
 * fsync.
 */
const WAITING_RESPONSES_MAX = 4096;

/** The minimum write rate that is assumed of a healthy disk, for large batches. */
const DISK_BYTES_PER_MS_MIN = 5_000;

/** One batch from the Raft core, and what to do once it is durable. */
export interface AppendWork {
  readonly entries: readonly LogEntry[];
  readonly hardState: HardState;
  /**
   * False if only the commit index changed. It is then stored with the next write, which is safe
   * because startup takes max(logged, applied) (durable commit index, D2).
   */
  readonly mustSync: boolean;
  /** Called from the event loop, in order, once this and all earlier work is durable. */
  readonly onDurable: () => void;
}

/** Another operation that needs exclusive access to the log. */
interface Task {
  readonly run: () => Promise<void>;
  readonly refuse: (error: OperatingError) => void;
  /** Whether it may run ahead of entries that wait for free space. */
  readonly mayFreeSpace: boolean;
}

export class AppendQueue {
  readonly #log: LogPort;
  readonly #tail: EntryTail;
  readonly #clock: Clock;
  readonly #isAlone: () => boolean;
  readonly #isIdle: () => boolean;
  readonly #onIdleSync: (entry: LogEntry) => void;
  readonly #onFatal: (error: unknown) => void;
  /** The queue, oldest first. A task waits for all earlier work and blocks all later work. */
  #waiting: (AppendWork | Task)[] = [];
  #busy = false;
  #diskFull = false;
  #isStopping = false;
  /** Entries were dropped, so no later entries may be written. */
  #hasDroppedEntries = false;
  #idle: (() => void)[] = [];
  /** The latency of each write with its fsync. */
  readonly syncTimes = new Histogram();
  #idleSyncs = 0;
  /**
   * The start time of the running write or task, plus the time that a healthy disk needs for the
   * write's size. Only the time after that counts as a wait for the disk.
   */
  #dueMs = 0;
  #hasRunSincePoll = false;

  constructor(options: {
    readonly log: LogPort;
    readonly tail: EntryTail;
    readonly clock: Clock;
    /**
     * Whether the node has no other members. Otherwise no write may block this thread, which must
     * keep running during a disk stall (E7).
     */
    readonly isAlone: () => boolean;
    /** Called before each fsync: whether nothing else needs this thread while it runs. */
    readonly isIdle: () => boolean;
    /** Called before the fsync of a single entry, if this thread has been idle for some time. */
    readonly onIdleSync: (entry: LogEntry) => void;
    readonly onFatal: (error: unknown) => void;
  }) {
    this.#log = options.log;
    this.#tail = options.tail;
    this.#clock = options.clock;
    this.#isAlone = options.isAlone;
    this.#isIdle = options.isIdle;
    this.#onIdleSync = options.onIdleSync;
    this.#onFatal = options.onFatal;
  }

  /** Whether a write, a task or a retry is in progress. */
  get isBusy(): boolean {
    return this.#busy;
  }

  /** True while entries wait for disk space. New writes are then rejected before being proposed. */
  get isDiskFull(): boolean {
    return this.#diskFull;
  }

  /** How long the log has been waiting for its disk; undefined if it was idle since the last call. */
  pollWaitMs(nowMs: number): number | undefined {
    const hasRun = this.#hasRunSincePoll;
    this.#hasRunSincePoll = false;
    if (this.#log.isBusy) return Math.max(0, nowMs - this.#dueMs);
    return hasRun ? 0 : undefined;
  }

  /** Queues work, and starts it if the queue is idle. */
  add(work: AppendWork): void {
    if (this.#hasDroppedEntries || this.#shouldDrop(work)) return;
    this.#waiting.push(work);
    this.#next();
  }

  /**
   * Whether to drop work that only carries responses to peers while the disk is full or stalled.
   * Peers ask again with each heartbeat, so hours of queued responses would exhaust memory. Raft
   * tolerates lost messages.
   */
  #shouldDrop({ entries, hardState }: AppendWork): boolean {
    const last = this.#waiting.at(-1);
    const isBlocked = this.#diskFull || this.#waiting.length >= WAITING_RESPONSES_MAX;
    if (!isBlocked || entries.length > 0 || last === undefined || "run" in last) return false;
    return last.hardState === hardState;
  }

  /**
   * Runs `task` with exclusive access to the log after all earlier work, for example to write a
   * snapshot record. With `mayFreeSpace` it does not wait for entries that hit a full disk, because
   * it may free the space that they need.
   */
  runExclusive(task: () => Promise<void>, { mayFreeSpace = false } = {}): Promise<void> {
    return new Promise((resolve, reject) => {
      if (this.#hasDroppedEntries) return reject(fullDisk());
      const run = (): Promise<void> => task().then(resolve, reject);
      this.#waiting.push({ run, refuse: reject, mayFreeSpace });
      this.#next();
    });
  }

  /** Stops retrying: from now on, entries that hit a full disk are dropped, as in a crash. */
  stop(): void {
    this.#isStopping = true;
  }

  /** Resolves when no work is running or queued. */
  untilIdle(): Promise<void> {
    if (!this.#busy) return Promise.resolve();
    return new Promise((resolve) => {
      this.#idle.push(resolve);
    });
  }

  #next(): void {
    if (this.#busy) return;
    const first = this.#waiting[0];
    if (first !== undefined && "run" in first) {
      this.#waiting.shift();
      this.#dueMs = this.#clock.monotonicMs();
      return this.#run(first.run());
    }
    const works = this.#worksBeforeTask();
    if (works.some((work) => work.mustSync)) return this.#run(this.#write(works));
    this.#waiting.splice(0, works.length);
    for (const work of works) work.onDurable();
    if (this.#busy) return;
    if (this.#waiting.length > 0) return this.#next();
    for (const resolve of this.#idle.splice(0)) resolve();
  }

  #worksBeforeTask(): readonly AppendWork[] {
    const works: AppendWork[] = [];
    for (const each of this.#waiting) {
      if ("run" in each) break;
      works.push(each);
    }
    return works;
  }

  /** Clears `#busy` before the `onDurable` callbacks, which may add more work immediately. */
  #run(task: Promise<readonly AppendWork[] | void>): void {
    this.#busy = true;
    const done = task.then((durable) => {
      this.#busy = false;
      for (const work of durable ?? []) work.onDurable();
      this.#next();
    });
    runInBackground(done, this.#onFatal);
  }

  /** @returns the works that are now durable. */
  async #write(works: readonly AppendWork[]): Promise<readonly AppendWork[]> {
    const last = works.at(-1);
    assert(last !== undefined, "AppendQueue: nothing to write");
    const entries = joinEntries(works);
    const sizeBytes = entries.reduce((sum, { payload }) => sum + payload.length, 0);
    const startedMs = this.#clock.monotonicMs();
    this.#dueMs = startedMs + sizeBytes / DISK_BYTES_PER_MS_MIN;
    this.#hasRunSincePoll = true;
    try {
      await this.#log.append({ entries, hardState: last.hardState }, { mayBlock: this.#isAlone() });
    } catch (error) {
      if (!isCode(error, "disk_full")) throw error;
      await this.#retryLater();
      return [];
    }
    this.#diskFull = false;
    this.#waiting.splice(0, works.length);
    this.#tail.add(entries);
    this.#idleSyncs = this.#isIdle() ? this.#idleSyncs + 1 : 0;
    const mayBlock = this.#idleSyncs > IDLE_SYNCS_MIN;
    if (mayBlock && entries.length === 1) this.#onIdleSync(entries[0] as LogEntry);
    await this.#log.sync({ mayBlock });
    this.syncTimes.observe(this.#clock.monotonicMs() - startedMs);
    return works;
  }

  /**
   * Nothing was written. The same entries are retried: they are not acknowledged yet, but the Raft
   * core already has them in its log.
   */
  async #retryLater(): Promise<void> {
    this.#diskFull = true;
    if (this.#isStopping) return this.#dropAll();
    const task = this.#waiting.find((each) => "run" in each);
    if (task !== undefined && "run" in task && task.mayFreeSpace) {
      this.#waiting.splice(this.#waiting.indexOf(task), 1);
      await task.run();
    }
    await this.#clock.sleep(DISK_FULL_RETRY_MS);
  }

  #dropAll(): void {
    this.#hasDroppedEntries = true;
    for (const each of this.#waiting.splice(0)) if ("run" in each) each.refuse(fullDisk());
  }
}

function fullDisk(): OperatingError {
  return new OperatingError("disk_full", "Cannot write to the log: the disk is full");
}

/** Concatenates batches. A later batch replaces the entries it overlaps (Raft figure 7). */
function joinEntries(works: readonly AppendWork[]): readonly LogEntry[] {
  const only = works[0];
  if (works.length === 1 && only !== undefined) return only.entries;
  const joined: LogEntry[] = [];
  for (const { entries } of works) {
    const first = entries[0];
    const begin = joined[0];
    if (first === undefined) continue;
    if (begin !== undefined) {
      joined.length = Math.max(0, Math.min(joined.length, first.index - begin.index));
    }
    for (const entry of entries) joined.push(entry);
  }
  return joined;
}
