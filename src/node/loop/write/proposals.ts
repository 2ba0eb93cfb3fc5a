/**
 * Pending writes: first queued for the log, then waiting for their result.
 *
 * A write has exactly one of three outcomes. Rejected: it was never proposed and had no effect.
 * Done: the state machine returned its result. Unknown: it was proposed, but leadership was lost,
 * the deadline passed or the node stopped; it may still be applied.
 */
import { assert } from "../../../base/errors/assert.ts";
import { ReasonError, receivedError } from "../../../base/errors/error_reasons.ts";
import { OperatingError } from "../../../base/errors/errors.ts";
import { type LogIndex, logIndex } from "../../../base/names/ids.ts";
import { InFlightMap } from "../../../base/collections/in_flight_map.ts";
import { PROPOSALS_IN_FLIGHT_BYTES_MAX, PROPOSALS_IN_FLIGHT_MAX } from "../../../base/limits.ts";
import { databaseOf, DEFAULT_DATABASE } from "../../../command/database_id.ts";
import type { ResultFormat } from "../../../command/request.ts";
import { isDrop } from "../log/drop_reserve.ts";
import type { EntryResult } from "../../ports/apply.ts";

/** The result of a write. */
export interface WriteOutcome {
  /** The results as the text of a JSON array; empty for a barrier. */
  readonly results: string;
  /** The entry's index. For a retried write, the index of the original entry. */
  readonly raftIndex: LogIndex;
}

/** One pending write. */
export interface Proposal {
  readonly payload: Uint8Array;
  readonly format: ResultFormat;
  /** The monotonic deadline for entering the log. */
  readonly queueDeadlineMs: number;
  /** The monotonic deadline for the result; not before `queueDeadlineMs`. */
  readonly deadlineMs: number;
  /**
   * Whether the deadline for the result is suspended during and just after a long write (A4) or a
   * load (S6).
   */
  readonly isPatient?: boolean | undefined;
  readonly resolve: (outcome: WriteOutcome) => void;
  readonly reject: (error: OperatingError) => void;
  /** Called when the write leaves the queue, whether it is proposed or rejected. */
  readonly onProposed?: (() => void) | undefined;
  /**
   * Set for a small entry that all others wait for: a decision (long writes, A4). It is proposed
   * first, alone, and regardless of all limits.
   */
  readonly isUrgent?: boolean | undefined;
  /** Returns an error if the write is invalid with the current members. */
  readonly refusal?: (() => OperatingError | undefined) | undefined;
}

/**
 * How long deadlines stay suspended after a long write, so that the writes behind it can get their
 * results.
 */
const CATCH_UP_MS = 30_000;

/** The count and size limits apply to queued and proposed writes together. */
export class Proposals {
  #queue: Proposal[] = [];
  readonly #waiting = new InFlightMap<Proposal>();
  /**
   * By database, the index of its last proposed entry, until that is applied. `#waiting` cannot
   * tell this, because a write that has timed out is still in the log.
   */
  readonly #lastIndexes = new Map<number, number>();
  #sizeBytes = 0;
  /** The size of the writes that are in the log. */
  #placedBytes = 0;
  /** A lower bound on the deadlines of the writes in the log. */
  #dueMs = Infinity;
  /** No write with `isPatient` expires before this time. */
  #patientUntilMs = 0;

  /** The number of accepted writes without an outcome. */
  get count(): number {
    return this.#queue.length + this.#waiting.size;
  }

  /** The size of the writes that are not yet in the log. */
  get queuedBytes(): number {
    return this.#sizeBytes - this.#placedBytes;
  }

  /** The number of writes that are not yet in the log. */
  get queuedCount(): number {
    return this.#queue.length;
  }

  /** The number of writes that are in the log and wait for their result. */
  get placedCount(): number {
    return this.#waiting.size;
  }

  get hasQueued(): boolean {
    return this.#queue.length > 0;
  }

  get hasQueuedDrop(): boolean {
    return this.#queue.some(isDrop);
  }

  /** Whether the next queued write is urgent. */
  get hasUrgent(): boolean {
    return this.#queue[0]?.isUrgent === true;
  }

  /** Whether a write of the database is queued. */
  hasQueuedFor(database: number): boolean {
    return this.#queue.some(({ payload }) => databaseOf(payload) === database);
  }

  /** The last entry that this node has proposed for the database; 0 if none is unapplied. */
  lastIndexOf(database: number): number {
    return this.#lastIndexes.get(database) ?? 0;
  }

  /** Queues a write. @throws {OperatingError} its refusal, or `overloaded` if a limit is reached. */
  add(proposal: Proposal): void {
    const refusal = proposal.refusal?.();
    if (refusal !== undefined) throw refusal;
    const full = this.count >= PROPOSALS_IN_FLIGHT_MAX ||
      (this.count > 0 && this.#sizeBytes + proposal.payload.length > PROPOSALS_IN_FLIGHT_BYTES_MAX);
    if (full && proposal.isUrgent !== true) {
      throw new OperatingError(
        "overloaded",
        `Cannot accept write: ${this.count} writes are waiting`,
      );
    }
    this.#sizeBytes += proposal.payload.length;
    if (proposal.isUrgent === true) this.#queue.unshift(proposal);
    else this.#queue.push(proposal);
  }

  /**
   * Dequeues the next batch: at least one write if any is queued, and more within `sizeBytesMax`.
   * The caller must pass each to `place` or `refuse`.
   */
  takeQueued(sizeBytesMax: number): readonly Proposal[] {
    let bytes = 0;
    let count = 0;
    for (const proposal of this.#queue) {
      bytes += proposal.payload.length;
      if (count > 0 && bytes > sizeBytesMax) break;
      count += 1;
      if (proposal.isUrgent === true) break;
    }
    if (count < this.#queue.length) return byDatabase(this.#queue.splice(0, count));
    const all = this.#queue;
    this.#queue = [];
    return byDatabase(all);
  }

  /** Records that `proposal` entered the log at `index`. */
  place(index: LogIndex, proposal: Proposal): void {
    assert(!this.#waiting.has(index), "Proposals.place: index is taken");
    this.#waiting.set(index, proposal);
    this.#lastIndexes.set(databaseOf(proposal.payload), index);
    this.#placedBytes += proposal.payload.length;
    this.#dueMs = Math.min(this.#dueMs, proposal.deadlineMs);
  }

  /** The local write that waits for the entry at `index`, if any. */
  at(index: LogIndex): Proposal | undefined {
    return this.#waiting.get(index);
  }

  /** Delivers the result to the write at `index`, if one waits for it, once `hold` has resolved. */
  settle(index: LogIndex, result: EntryResult, hold?: Promise<void>): void {
    const proposal = this.#remove(index);
    if (proposal === undefined) return;
    if (typeof result === "string") {
      const outcome = { results: result, raftIndex: index };
      if (hold === undefined) proposal.resolve(outcome);
      else hold.then(() => proposal.resolve(outcome), proposal.reject);
    } else if ("error" in result) {
      proposal.reject(receivedError(result.code ?? "internal", result.error));
    } else proposal.resolve({ results: result.results, raftIndex: logIndex(result.index) });
  }

  /** Rejects dequeued writes that could not be proposed. They had no effect. */
  refuse(proposals: readonly Proposal[], error: OperatingError): void {
    for (const proposal of proposals) {
      this.#sizeBytes -= proposal.payload.length;
      proposal.onProposed?.();
      proposal.reject(error);
    }
  }

  /**
   * Rejects the queued writes that the new membership makes invalid. A membership change enters the
   * log ahead of them.
   */
  onMembersChanged(): void {
    this.#queue = this.#queue.filter((proposal) => {
      const refusal = proposal.refusal?.();
      if (refusal !== undefined) this.refuse([proposal], refusal);
      return refusal === undefined;
    });
  }

  /** Rejects all queued writes except urgent ones and drops. */
  refuseQueued(error: OperatingError): void {
    const { kept = [], refused = [] } = Object.groupBy(
      this.#queue,
      (each) => each.isUrgent === true || isDrop(each) ? "kept" : "refused",
    );
    this.#queue = kept;
    this.refuse(refused, error);
  }

  /**
   * Rejects all queued writes, and fails those in the log after `committed` with an unknown
   * outcome. Writes up to `committed` still get their results.
   */
  abandon(options: {
    readonly refused: OperatingError;
    readonly unknown: string;
    readonly committed: LogIndex | 0;
  }): void {
    const queued = this.#queue;
    this.#queue = [];
    this.refuse(queued, options.refused);
    for (;;) {
      const { newest } = this.#waiting;
      if (newest === undefined || newest.number <= options.committed) return;
      this.#lose(newest.number, options.unknown);
    }
  }

  /**
   * Called once `index` is applied. A write up to it that still waits will get no result, because
   * the database was replaced; its outcome is unknown.
   */
  forget(index: LogIndex): void {
    for (const [database, lastIndex] of this.#lastIndexes) {
      if (lastIndex <= index) this.#lastIndexes.delete(database);
    }
    for (;;) {
      const { oldest } = this.#waiting;
      if (oldest === undefined || oldest.number > index) return;
      this.#lose(
        oldest.number,
        "the write's result was lost when a snapshot replaced this node's database",
      );
    }
  }

  /**
   * Suspends the deadlines of writes with `isPatient`. Called at every tick while apply is busy
   * with one entry.
   */
  suspendDeadlines(nowMs: number): void {
    this.#patientUntilMs = nowMs + CATCH_UP_MS;
  }

  /**
   * Fails writes whose deadline has passed. Queue deadlines are in order of arrival; result
   * deadlines are not.
   */
  expire(nowMs: number, { hasLongWrite } = { hasLongWrite: false }): void {
    if (hasLongWrite) this.suspendDeadlines(nowMs);
    this.#expireQueued(nowMs);
    if (nowMs < this.#dueMs) return;
    this.#dueMs = Infinity;
    const last = this.#waiting.newest?.number ?? 0;
    for (let index = this.#waiting.oldest?.number ?? 1; index <= last; index++) {
      const proposal = this.#waiting.get(index);
      const deadlineMs = proposal === undefined ? Infinity : this.#deadlineOf(proposal);
      if (deadlineMs > nowMs) this.#dueMs = Math.min(this.#dueMs, deadlineMs);
      else this.#remove(index)?.reject(new ReasonError("write_timed_out"));
    }
  }

  /**
   * While deadlines are suspended, a queued write waits until the deadline for its result: a leader
   * that was elected during a long write proposes nothing until that write is applied.
   */
  #expireQueued(nowMs: number): void {
    if ((this.#queue[0]?.queueDeadlineMs ?? Infinity) > nowMs) return;
    const { late = [], waiting = [] } = Object.groupBy(this.#queue, (proposal) => {
      const dueMs = nowMs < this.#patientUntilMs
        ? this.#deadlineOf(proposal)
        : proposal.queueDeadlineMs;
      return dueMs > nowMs ? "waiting" : "late";
    });
    this.#queue = waiting;
    this.refuse(late, new OperatingError("timeout", "timed out enqueuing operation"));
  }

  #deadlineOf({ deadlineMs, isPatient }: Proposal): number {
    return isPatient === true ? Math.max(deadlineMs, this.#patientUntilMs) : deadlineMs;
  }

  /** Fails the write at `index` with an unknown outcome. */
  #lose(index: number, text: string): void {
    this.#remove(index)?.reject(new OperatingError("outcome_unknown", text));
  }

  #remove(index: number): Proposal | undefined {
    const proposal = this.#waiting.get(index);
    if (proposal === undefined) return undefined;
    this.#waiting.delete(index);
    this.#sizeBytes -= proposal.payload.length;
    this.#placedBytes -= proposal.payload.length;
    return proposal;
  }
}

/**
 * Groups a batch by database, because consecutive entries of one database share a commit. The
 * entries of each database keep their order.
 */
function byDatabase(batch: readonly Proposal[]): readonly Proposal[] {
  if (batch.every(({ payload }) => databaseOf(payload) === DEFAULT_DATABASE)) return batch;
  return [...Map.groupBy(batch, ({ payload }) => databaseOf(payload)).values()].flat();
}
