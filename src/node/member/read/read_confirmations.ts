/**
 * Batches ReadIndex requests (Raft thesis 6.4). Each request costs a round of messages, so reads
 * that arrive while one is in flight share the next. Where the other members are far away, that wait
 * would add up to a round trip, so the next round starts after a small part of one.
 *
 * Invariant: a read is confirmed only by a round that started after the read arrived. Any such
 * round is valid, because the Raft core fixes a round's index, and sends the heartbeats that
 * confirm it, after the round starts. So no read depends on a single message: a later round makes
 * up for a lost one.
 */
import { assert } from "../../../base/errors/assert.ts";
import { notLeader, OperatingError } from "../../../base/errors/errors.ts";
import type { LogIndex } from "../../../base/names/ids.ts";
import type { Clock, Timer } from "../../../base/os/clock.ts";
import type { ReadContext } from "../../../raft/types.ts";
import { EXPVAR } from "../../../base/telemetry/expvar.ts";
import type { QueryOutcome, ShortReadOutcome } from "../../ports/queries.ts";

/** How long new reads wait for the round in flight before another round starts. */
export const READ_ROUND_MS = 20;

/** With this many rounds in flight, the next one starts only after READ_RETRY_MS. */
export const READ_ROUNDS_MAX = 8;

/** At a distance, up to this many rounds start in one round trip. */
const ROUNDS_PER_TRIP = 24;

/** A round without a response after this time counts as lost, and is retried. */
export const READ_RETRY_MS = 200;

/** Less than the time for which the leader remembers a follower's request. */
const DEMAND_REPEAT_MS = 50;

/** The levels at which a read may need a confirmation. */
export type ConfirmedLevel = "weak" | "linearizable";

/** Maps a round's read index to the index that a read must see, if it needs less. */
export type IndexToSee = (readIndex: LogIndex) => LogIndex;

interface ReadWait {
  readonly indexToSee: IndexToSee | undefined;
  readonly deadlineMs: number;
  /** The first round that starts after the read has arrived. */
  readonly round: ReadContext;
  readonly resolve: (index: LogIndex) => void;
  readonly reject: (error: OperatingError) => void;
}

export interface ReadConfirmationsOptions {
  readonly clock: Clock;
  /** The round-trip time to the members that confirm; 0 unless they are far away. */
  readonly distanceMs: () => number;
  /** Has `onTurn` called soon. */
  readonly requestTurn: () => void;
  /** Calls the Raft core. The outcome goes to `settle` or `refuse`, unless the round is lost. */
  readonly ask: (round: ReadContext) => void;
  /** Resolves once `index` is applied here. Undefined if it is already. */
  readonly untilApplied: (index: LogIndex, deadlineMs: number) => Promise<void> | undefined;
}

/** One per node. Bounded by the number of requests in flight, which src/api/http limits. */
export class ReadConfirmations {
  readonly #options: ReadConfirmationsOptions;
  /** In the order of their rounds. */
  #asked: ReadWait[] = [];
  /** Reads waiting for the next round to start. */
  #queued: ReadWait[] = [];
  #isAskPlanned = false;
  #lastRound = 0;
  #lastAskedMs = -Infinity;
  /** No round up to this one is in flight. */
  #endedRound = 0;
  #timer: Timer | undefined;
  #stopped: OperatingError | undefined;

  constructor(options: ReadConfirmationsOptions) {
    this.#options = options;
  }

  /**
   * Resolves when a read that starts now may run on this node.
   * @returns the index that the read must see.
   * @throws {OperatingError} `not_leader`, `overloaded`, `timeout`, or the error passed to `stop`.
   */
  confirm(timeoutMs: number, indexToSee?: IndexToSee): Promise<LogIndex> {
    if (this.#stopped !== undefined) return Promise.reject(this.#stopped);
    const nowMs = this.#options.clock.monotonicMs();
    return new Promise((resolve, reject) => {
      const round = this.#lastRound + 1;
      this.#queued.push({ deadlineMs: nowMs + timeoutMs, round, indexToSee, resolve, reject });
      this.#askWhenDue(nowMs);
    });
  }

  /**
   * Starts a round that no read needs, unless one has started lately. For a follower that waits for
   * an index: the leader delays nothing for a follower that asks.
   */
  showDemand(nowMs: number): void {
    if (nowMs - this.#lastAskedMs >= DEMAND_REPEAT_MS) this.#planAsk();
  }

  /**
   * Delivers a round's read index; undefined if the round was dropped because the leader changed.
   */
  settle(round: ReadContext, index: LogIndex | undefined): void {
    this.#endedRound = Math.max(this.#endedRound, round);
    const next = this.#asked.findIndex((read) => read.round > round);
    const reads = this.#asked.splice(0, next < 0 ? this.#asked.length : next);
    const counter = index === undefined ? "num_verify_leader_failed" : "num_verify_leader";
    EXPVAR.store[counter] += reads.length;
    for (const { deadlineMs, indexToSee, resolve, reject } of reads) {
      if (index === undefined) {
        reject(notLeader());
        continue;
      }
      const needed = indexToSee?.(index) ?? index;
      const applied = this.#options.untilApplied(needed, deadlineMs);
      if (applied === undefined) resolve(needed);
      else applied.then(() => resolve(needed), reject);
    }
    if (this.#queued.length > 0) this.#askWhenDue(this.#options.clock.monotonicMs());
  }

  /** The Raft core rejected a round. Reads of earlier rounds may still be confirmed. */
  refuse(round: ReadContext, error: OperatingError): void {
    for (const read of this.#asked) if (read.round === round) read.reject(error);
    this.#asked = this.#asked.filter((read) => read.round !== round);
  }

  /** Expires deadlines and retries a lost round. Nothing else ends those waits. */
  tick(nowMs: number): void {
    this.#asked = rejectExpired(this.#asked, nowMs);
    this.#queued = rejectExpired(this.#queued, nowMs);
    this.#askWhenDue(nowMs);
    const isLost = this.#asked.length > 0 && nowMs - this.#lastAskedMs >= READ_RETRY_MS;
    if (isLost) this.#planAsk();
  }

  /** Rejects all current and future waits with `error`. */
  stop(error: OperatingError): void {
    this.#stopped = error;
    this.#timer?.cancel();
    for (const read of this.#asked.splice(0)) read.reject(error);
    for (const read of this.#queued.splice(0)) read.reject(error);
  }

  #askWhenDue(nowMs: number): void {
    if (this.#queued.length === 0) return;
    const inFlight = this.#lastRound - this.#endedRound;
    const { clock, distanceMs } = this.#options;
    const gapMs = inFlight < 2 * ROUNDS_PER_TRIP ? distanceMs() / ROUNDS_PER_TRIP : 0;
    const waitMs = gapMs || (inFlight < READ_ROUNDS_MAX ? READ_ROUND_MS : READ_RETRY_MS);
    const leftMs = this.#lastAskedMs + waitMs - nowMs;
    if (inFlight === 0 || leftMs <= 0) return this.#planAsk();
    // Nearby, a response or a tick comes soon enough, and a timer would cost more than it saves.
    if (gapMs === 0) return;
    this.#timer ??= clock.startTimer(Math.ceil(leftMs), () => {
      this.#timer = undefined;
      this.#askWhenDue(clock.monotonicMs());
    });
  }

  #planAsk(): void {
    this.#isAskPlanned = true;
    this.#options.requestTurn();
  }

  /** Starts the round that is due, if any. Called in each turn of the event loop. */
  onTurn(): void {
    if (!this.#isAskPlanned) return;
    this.#isAskPlanned = false;
    assert(this.#lastRound < Number.MAX_SAFE_INTEGER, "ReadConfirmations: round number overflow");
    this.#lastRound += 1;
    this.#lastAskedMs = this.#options.clock.monotonicMs();
    for (const read of this.#queued) this.#asked.push(read);
    this.#queued = [];
    this.#options.ask(this.#lastRound);
  }
}

/**
 * Whether a read that ran before its confirmation arrived may be answered. Any committed state from
 * the confirmed index on will do.
 */
export function isAnswerAt(
  outcome: ShortReadOutcome,
  confirmedIndex: number | undefined,
): outcome is QueryOutcome & { readonly kind: "answer" } {
  return outcome !== undefined && !(outcome instanceof OperatingError) &&
    outcome.kind === "answer" && outcome.index >= (confirmedIndex ?? Infinity);
}

/** Rejects the waits whose deadline has passed. @returns the others. */
function rejectExpired(waits: ReadWait[], nowMs: number): ReadWait[] {
  const left = waits.filter(({ deadlineMs }) => deadlineMs > nowMs);
  if (left.length === waits.length) return waits;
  for (const { deadlineMs, reject } of waits) {
    if (deadlineMs > nowMs) continue;
    EXPVAR.store.num_verify_leader_failed += 1;
    reject(new OperatingError("timeout", "timeout waiting for leadership to be confirmed"));
  }
  return left;
}
