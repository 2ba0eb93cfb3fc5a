/**
 * Feeds committed entries to the state machine in order, in batches, with a few batches in flight.
 *
 * Invariant: `#backlog` holds, in order, the entries that the Raft core has handed out and that are
 * not applied yet. The first `#sent` of them are at the state machine. The core bounds the backlog
 * (`applySizeBytesMax`) and hands out nothing past min(commit index, locally durable index) (apply
 * after fsync, D1). The one exception is an early entry, which runs during its fsync and commits
 * after it.
 *
 * apply_state.ts has the states in which no batch is sent. In any state, a quarantine may also hold
 * entries back (V2), and so does a brief delay that forms larger batches (apply_delay.ts).
 */
import { assert, assertDefined } from "../../../base/errors/assert.ts";
import { runInBackground } from "../../../base/async/background.ts";
import { type LogIndex, logIndex } from "../../../base/names/ids.ts";
import {
  APPLY_BATCH_BYTES_MAX,
  APPLY_BATCH_ENTRIES_MAX,
  APPLY_BATCHES_IN_FLIGHT_MAX,
} from "../../../base/limits.ts";
import { KIND, kindByteOf } from "../../../command/command_format.ts";
import { DEFAULT_DATABASE } from "../../../command/database_id.ts";
import type { Clock, Timer } from "../../../base/os/clock.ts";
import type { StorageApply } from "../../../raft/ready.ts";
import { type Entry, NO_INDEX } from "../../../raft/types.ts";
import { ApplyDelay } from "./apply_delay.ts";
import { type ApplyEvent, type ApplyState, stateAfter } from "./apply_state.ts";
import type {
  ApplyEntry,
  ApplyOutcome,
  ApplyPort,
  EntryResult,
  LongWrite,
  PendingEntry,
} from "../../ports/apply.ts";
import type { LogPort } from "../../ports/log.ts";
import { type DecisionSource, PendingDecision } from "./pending_decision.ts";

/** The minimum size of a batch sent while another is in flight, since each message has a cost. */
const APPLY_AHEAD_ENTRIES_MIN = 16;

/**
 * The size limit of an early entry. A larger entry takes too long to pack, and its commit may need
 * much disk space.
 */
const EARLY_ENTRY_BYTES_MAX = 4096;

/** The delay before retrying entries after a full disk. */
const DISK_FULL_RETRY_MS = 250;

/** A batch that takes this long counts as stalled, even if the writer reports no long write. */
const STALLED_MS = 250;

/** Callbacks from the queue to the event loop. */
export interface ApplyListener {
  /** Whether any request waits for committed entries to be applied. */
  isAwaited(): boolean;
  /** Adds the result format and the resulting configuration to an entry. */
  prepareEntry(entry: Entry): ApplyEntry;
  /** Entries up to `outcome.appliedIndex` are applied, and committed in SQLite. `entries` is this batch. */
  onApplied(entries: readonly ApplyEntry[], outcome: ApplyOutcome): void;
  /** An early entry is durable and has this result, but is not yet committed in SQLite. */
  onResult(index: LogIndex, result: string): void;
  /** All entries of `item` are applied. It is one of the core's items, or the next part of one. */
  onItemApplied(item: StorageApply): void;
  /** `readableIndex` has advanced past the applied index. */
  onReadable(index: LogIndex): void;
  onFatal(error: unknown): void;
}

/** The next entry, while it waits for a file. @see ApplyOutcome.awaitedDatabase */
export interface AwaitedLoad {
  readonly entry: ApplyEntry;
  readonly name: string;
  readonly database: number;
}

/** For the parts that hold up apply: long writes (A4), quarantine (V2) and loads (S6). */
export type ApplyControl =
  & Pick<ApplyQueue, "longWrite" | "pending" | "isBusy" | "pollDecision" | "appliedIndex">
  & Pick<ApplyQueue, "hold" | "release" | "drain" | "resumeAt" | "skipTo">
  & Pick<ApplyQueue, "awaitedLoad" | "finishLoad" | "retryLoad">;

/** One per node. */
export class ApplyQueue {
  readonly #stateMachine: ApplyPort;
  readonly #clock: Clock;
  readonly #listener: ApplyListener;
  #backlog: Entry[] = [];
  #sent = 0;
  #items: StorageApply[] = [];
  #applied: number;
  #inFlight = 0;
  #state: ApplyState = "applying";
  #isHeld = false;
  /** The database already contains all entries up to here, even if `#applied` is lower. */
  #skipTo = 0;
  #drained: (() => void)[] = [];
  #isAtBatchBoundary = false;
  #retry: Timer | undefined;
  readonly #delay: ApplyDelay;
  #isDiskFull = false;
  readonly #pending: PendingDecision;
  #load: AwaitedLoad | undefined;
  /** The last entry that has needed the file of a named database. */
  #namedLoadIndex = 0;
  /** When the oldest batch in flight reached the head of the writer's queue. */
  #busySinceMs = 0;
  /** The early entry, which the writer runs during the log's fsync, until it is durable. */
  #early: Entry | undefined;
  /**
   * The index of the last entry whose result was returned before the entry was applied. Reads must
   * wait for it.
   */
  answeredIndex: LogIndex = NO_INDEX;
  /** The last entry that has loaded the default database in this process; 0 for none. */
  lastLoadIndex = 0;
  /** The index of the last early entry. The Raft core hands that entry out later like any other. */
  #earlyIndex = 0;

  /** Starts after the state machine's applied index. */
  constructor(options: {
    readonly stateMachine: ApplyPort;
    readonly log: LogPort;
    readonly clock: Clock;
    readonly listener: ApplyListener;
  }) {
    this.#stateMachine = options.stateMachine;
    this.#clock = options.clock;
    this.#listener = options.listener;
    this.#delay = new ApplyDelay(options.clock, () => this.#pump());
    this.#applied = options.stateMachine.applied.index;
    this.#pending = new PendingDecision({
      ...options,
      onUnblocked: () => this.#continueAfter("decided"),
      onReadable: (index) => this.#listener.onReadable(index),
      onFatal: (error) => this.#listener.onFatal(error),
    });
    options.stateMachine.pending.onLongWrite(() => this.#followLongWrite());
  }

  /** Call before the first entry is added. */
  start(decisions: DecisionSource): void {
    this.#pending.start(decisions);
  }

  /** True while a full disk stops apply. New writes must be rejected before they are proposed. */
  get isDiskFull(): boolean {
    return this.#isDiskFull;
  }

  /** Whether a batch is in flight. */
  get isBusy(): boolean {
    return this.#inFlight > 0;
  }

  /** The next entry, while it needs a decision that the log does not have yet. */
  get pending(): PendingEntry | undefined {
    return this.#pending.entry;
  }

  /** The long write on this node's writer, with or without a decision. */
  get longWrite(): LongWrite | undefined {
    return this.#stateMachine.pending.longWrite;
  }

  /** The next entry, if it waits for a file. Undefined while a batch is in flight. */
  get awaitedLoad(): AwaitedLoad | undefined {
    return this.#inFlight === 0 && this.#state === "loading" ? this.#load : undefined;
  }

  /** Continues after the database has been replaced by one that has applied `awaitedLoad`. */
  finishLoad(result: EntryResult | undefined): void {
    const { entry } = assertDefined(this.#load, "ApplyQueue.finishLoad: no load");
    this.#load = undefined;
    this.#applied = this.lastLoadIndex = entry.index;
    this.#backlog.shift();
    const outcome = { appliedIndex: entry.index, results: [result], blocked: undefined };
    this.#listener.onApplied([entry], { ...outcome, diskFull: false });
    this.#finishItems();
    this.#continueAfter("loaded");
  }

  /** Sends the next entry again, if it waits for a file of this named database. */
  retryLoad(database: number): void {
    if (this.#load?.database !== database) return;
    this.#load = undefined;
    this.#continueAfter("file_settled");
  }

  /** Whether one write holds up all later entries. */
  get isStalled(): boolean {
    return this.longWrite !== undefined || this.#load !== undefined ||
      this.#inFlight > 0 && this.#clock.monotonicMs() - this.#busySinceMs >= STALLED_MS;
  }

  /** A read whose ReadIndex is at most this may run on this node's database now. */
  get readableIndex(): LogIndex {
    return logIndex(Math.max(this.#applied, this.#pending.unappliedIndex));
  }

  /** The last index that is applied, and committed in SQLite. */
  get appliedIndex(): LogIndex {
    return logIndex(this.#applied);
  }

  /** Queues the Raft core's next range of committed entries. */
  add(item: StorageApply): void {
    const expected = (this.#backlog.at(-1)?.index ?? this.#applied) + 1;
    const first = item.entries[0]?.index ?? 0;
    assert(first === expected || first === this.#earlyIndex, "ApplyQueue.add: gap");
    this.#items.push(item);
    for (const entry of item.entries) if (entry.index >= expected) this.#backlog.push(entry);
    if (first <= this.#applied) this.#finishItems();
    if (first <= this.#skipTo) this.#skip();
    if (this.#listener.isAwaited()) this.#delay.end();
    else this.#delay.onAdded(item.entries);
    this.#pump();
  }

  /**
   * Sends the next entry to the writer before it is durable, if it is a small write and all earlier
   * entries are applied. The caller guarantees that the entry is committed once it is durable, and
   * then calls `onDurable`.
   */
  addEarly(entry: Entry): void {
    const isSmallWrite = entry.kind === "normal" && entry.size <= EARLY_ENTRY_BYTES_MAX &&
      entry.payload !== undefined && kindByteOf(entry.payload) === KIND.execute;
    if (!isSmallWrite || entry.index !== this.#applied + 1 || this.#isPaused) return;
    this.#early = entry;
    this.#earlyIndex = entry.index;
    this.#backlog.push(entry);
    this.#stateMachine.pending.holdCommit();
    this.#send();
  }

  /**
   * Call when all entries that were written to the log are durable. Lets the early entry commit.
   */
  onDurable(): void {
    const early = this.#early;
    if (early === undefined) return;
    this.#early = undefined;
    const result = this.#stateMachine.pending.releaseCommit();
    if (result === undefined) return;
    this.answeredIndex = early.index;
    this.#listener.onResult(early.index, result);
  }

  /** Ends the apply delay, because a request waits for committed entries. */
  endDelay(): void {
    this.#delay.end();
    this.#pump();
  }

  /** The log is committed and readable up to `index`, so a decision may be found there. */
  advanceCommitted(index: LogIndex): void {
    this.#pending.advance(index);
  }

  /**
   * Resumes the search for a decision. If the log has none, `DecisionSource.onMissing` is called
   * again.
   */
  pollDecision(): void {
    this.#pending.poll();
  }

  /**
   * Resolves when no batch is in flight, and rolls back a long write to get there. No more batches
   * are sent until `resumeAt` or `skipTo`.
   */
  drain(): Promise<void> {
    this.#on("drain");
    this.#followLongWrite();
    if (this.#inFlight === 0) return Promise.resolve();
    return new Promise((resolve) => {
      this.#drained.push(resolve);
    });
  }

  /** Continues after a snapshot at `index` has replaced the database. */
  resumeAt(index: LogIndex): void {
    this.#endDrain();
    this.#applied = Math.max(this.#applied, index);
    this.#backlog = this.#backlog.filter((entry) => entry.index > this.#applied);
    this.#finishItems();
    this.#pump();
  }

  #endDrain(): void {
    assert(this.#inFlight === 0, "ApplyQueue: not drained");
    this.#on("resume");
    this.#load = undefined;
    this.#pending.end();
  }

  /** Stops sending batches until `release`. Those in flight complete. */
  hold(): void {
    this.#isHeld = true;
  }

  /** Resumes after `hold`. */
  release(): void {
    this.#isHeld = false;
    this.#pump();
  }

  /**
   * Continues after re-seeding has replaced the database with one at `index`, within the log
   * (quarantine, V2). Entries up to `index` count as applied when the Raft core hands them out, in
   * order, and are not sent to the state machine.
   */
  skipTo(index: LogIndex): void {
    assert(index > this.#applied, "ApplyQueue.skipTo: the index is already applied");
    this.#endDrain();
    this.#skipTo = index;
    this.#skip();
    this.#pump();
  }

  /**
   * Skips the entries up to `#skipTo`, in parts that end after a configuration change, as batches
   * do (D2).
   */
  #skip(): void {
    for (let first = this.#backlog[0]; first !== undefined; first = this.#backlog[0]) {
      if (first.index > this.#skipTo) return;
      const change = this.#backlog.findIndex(({ kind }) => kind === "conf_change");
      const count = Math.min(
        this.#skipTo + 1 - first.index,
        this.#backlog.length,
        change < 0 ? Infinity : change + 1,
      );
      const skipped = this.#backlog.splice(0, count).map(toSkipped);
      const appliedIndex = logIndex(first.index + count - 1);
      this.#applied = appliedIndex;
      const outcome = { appliedIndex, results: [], blocked: undefined, diskFull: false };
      this.#listener.onApplied(skipped, outcome);
      this.#finishItems();
    }
  }

  /** Stops sending batches. Those in flight still report their results, but a long write is rolled back. */
  stop(): void {
    this.#on("stop");
    this.#retry?.cancel();
    this.#delay.end();
    this.#pending.end();
    this.#followLongWrite();
  }

  #on(event: ApplyEvent): void {
    this.#state = stateAfter(this.#state, event);
  }

  #continueAfter(event: ApplyEvent): void {
    this.#on(event);
    if (this.#inFlight === 0) this.#on("batches_returned");
    this.#pump();
  }

  #pump(): void {
    while (this.#maySend()) this.#send();
  }

  get #isPaused(): boolean {
    return this.#state !== "applying" || this.#isHeld || this.#delay.isHolding;
  }

  #maySend(): boolean {
    if (this.#isPaused) return false;
    if (this.#isAtBatchBoundary && this.#inFlight > 0) return false;
    const unsent = this.#backlog.length - this.#sent;
    if (this.#inFlight === 0) return unsent > 0;
    return this.#inFlight < APPLY_BATCHES_IN_FLIGHT_MAX && unsent >= APPLY_AHEAD_ENTRIES_MIN;
  }

  #send(): void {
    const batch = this.#nextBatch().map((entry) => this.#listener.prepareEntry(entry));
    this.#isAtBatchBoundary = endsBatch(batch.at(-1));
    this.#sent += batch.length;
    if (this.#inFlight === 0) this.#busySinceMs = this.#clock.monotonicMs();
    this.#inFlight += 1;
    const applied = this.#stateMachine.apply(batch).then((outcome) =>
      this.#onOutcome(batch, outcome)
    );
    runInBackground(applied, (error) => this.#listener.onFatal(error));
  }

  #nextBatch(): readonly Entry[] {
    const limit = Math.min(this.#backlog.length, this.#sent + APPLY_BATCH_ENTRIES_MAX);
    let bytes = 0;
    let end = this.#sent;
    while (end < limit) {
      const entry = this.#backlog[end];
      assert(entry !== undefined, "ApplyQueue: hole in the backlog");
      bytes += entry.size;
      const isAlone = this.#stateMachine.crashes.isSuspect(entry.index);
      if (end > this.#sent && (isAlone || bytes > APPLY_BATCH_BYTES_MAX)) break;
      end += 1;
      // The history may copy a loaded database before any later entry runs.
      if (isAlone || endsBatch(entry) || entry.index === this.#namedLoadIndex) break;
    }
    return this.#backlog.slice(this.#sent, end);
  }

  #onOutcome(batch: readonly ApplyEntry[], outcome: ApplyOutcome): void {
    this.#inFlight -= 1;
    if (this.#inFlight > 0) this.#busySinceMs = this.#clock.monotonicMs();
    const progress = outcome.appliedIndex - this.#applied;
    assert(progress >= 0 && progress <= this.#sent, "ApplyQueue: apply went back or too far");
    this.#isDiskFull = outcome.diskFull;
    if (progress > 0) {
      this.#applied = outcome.appliedIndex;
      this.#backlog.splice(0, progress);
      this.#sent -= progress;
      this.#listener.onApplied(batch, outcome);
      this.#finishItems();
    }
    if (this.#inFlight === 0) this.#sent = 0;
    if (this.#applied < (batch.at(-1)?.index ?? 0)) this.#on("batch_cut_short");
    this.#waitForNeeds(outcome, batch[progress]);
    this.#followLongWrite();
    if (this.#inFlight === 0) {
      this.#on("batches_returned");
      for (const resolve of this.#drained.splice(0)) resolve();
    }
    this.#pump();
  }

  /**
   * Enters the state that waits for what the next entry needs, if anything: a file, a decision or
   * disk space.
   */
  #waitForNeeds(outcome: ApplyOutcome, entry: ApplyEntry | undefined): void {
    const { blocked, awaitedFile: name } = outcome;
    if (this.#state === "stopped") return;
    if (outcome.awaitedDatabase !== undefined) this.#namedLoadIndex = this.#applied + 1;
    if (name !== undefined && entry !== undefined) {
      this.#load = { entry, name, database: outcome.awaitedDatabase ?? DEFAULT_DATABASE };
      this.#on("needs_file");
    } else if (blocked !== undefined) {
      assert(blocked.index === this.#applied + 1, "ApplyQueue: the blocked entry is not the next");
      this.#on("needs_decision");
      this.#pending.block(blocked);
    } else if (outcome.diskFull || outcome.mustDrain) {
      this.#on("needs_space");
      this.#retry?.cancel();
      this.#retry = this.#clock.startTimer(
        DISK_FULL_RETRY_MS,
        () => this.#continueAfter("pause_over"),
      );
    }
  }

  /**
   * Reports progress to the Raft core after each batch. A blocked entry must not hide that an
   * earlier configuration change is applied, or no leader could be elected to propose the decision
   * (durable commit index, D2).
   */
  #finishItems(): void {
    for (let item = this.#items[0]; item !== undefined; item = this.#items[0]) {
      const { entries } = item;
      const first = entries[0]?.index ?? 0;
      const count = Math.min(entries.length, this.#applied + 1 - first);
      if (count <= 0) return;
      if (count === entries.length) this.#items.shift();
      else this.#items[0] = { entries: entries.slice(count) };
      const isWhole = count === entries.length;
      this.#listener.onItemApplied(isWhole ? item : { entries: entries.slice(0, count) });
    }
  }

  /**
   * Updates the state from the writer's long write. Runs after each report of a long write and each
   * batch result, because the report can overtake the result of the preceding batch.
   */
  #followLongWrite(): void {
    const { longWrite } = this;
    this.#on(longWrite === undefined ? "long_write_ended" : "long_write_began");
    const mustStop = this.#state === "stopped" || this.#state === "draining";
    if (mustStop) this.#stateMachine.pending.interruptLongWrite();
    const isNext = longWrite?.index === this.#applied + 1;
    this.#pending.follow(isNext && !mustStop ? longWrite : undefined);
  }
}

/**
 * Whether this entry must be applied before later ones are sent. A configuration change takes
 * effect only once applied (D2), entries after a change of extensions run on new threads, and those
 * after a compare entry wait until the digest has begun (V1).
 */
function endsBatch(entry: Pick<Entry, "kind" | "payload"> | undefined): boolean {
  if (entry?.kind === "conf_change") return true;
  const kind = entry?.payload === undefined ? undefined : kindByteOf(entry.payload);
  return kind === KIND.useExtensions || kind === KIND.compare;
}

function toSkipped({ index, term, kind, payload }: Entry): ApplyEntry {
  assert(payload !== undefined, "ApplyQueue: an entry without its payload");
  return { index, term, kind, payload, format: undefined, configuration: undefined };
}
