/**
 * Batches ReadIndex requests (Raft thesis 6.4). Each request costs a round of messages, so reads
 * that arrive while one is in flight share the next.
 *
 * Invariant: a read is confirmed only by a round that started after the read arrived. Any such
 * round is valid, because the Raft core fixes a round's index, and sends the heartbeats that
 * confirm it, after the round starts. So no read depends on a single message: a later round makes
 * up for a lost one.
 *
 * There are no timers. Due work is checked when a read or a response arrives, and on each tick.
 */
import { assert } from "../../base/assert.ts";
import { notLeader, OperatingError } from "../../base/errors.ts";
import type { LogIndex } from "../../base/ids.ts";
import type { Clock } from "../../os/clock.ts";
import type { ReadContext } from "../../raft/types.ts";
import { EXPVAR } from "../../telemetry/expvar.ts";

/** How long new reads wait for the round in flight before another round starts. */
export const READ_ROUND_MS = 20;

/** With this many rounds in flight, the next one starts only after READ_RETRY_MS. */
export const READ_ROUNDS_MAX = 8;

/** A round without a response after this time counts as lost, and is retried. */
export const READ_RETRY_MS = 200;

interface ReadWait {
  readonly deadlineMs: number;
  readonly resolve: () => void;
  readonly reject: (error: OperatingError) => void;
}

/** A read and the first round that started after it arrived. */
interface AskedRead extends ReadWait {
  readonly round: ReadContext;
}

export interface ReadConfirmationsOptions {
  readonly clock: Clock;
  /** Calls the Raft core. The outcome goes to `settle` or `refuse`, unless the round is lost. */
  readonly ask: (round: ReadContext) => void;
  /** Resolves once `index` is applied here. */
  readonly untilApplied: (index: LogIndex, deadlineMs: number) => Promise<void>;
}

/** One per node. Bounded by the number of requests in flight, which src/http limits. */
export class ReadConfirmations {
  readonly #options: ReadConfirmationsOptions;
  /** In the order of their rounds. */
  #asked: AskedRead[] = [];
  /** Reads waiting for the next round to start. */
  #queued: ReadWait[] = [];
  #isAskPlanned = false;
  #lastRound = 0;
  #lastAskedMs = 0;
  /** No round up to this one is in flight. */
  #endedRound = 0;
  #stopped: OperatingError | undefined;

  constructor(options: ReadConfirmationsOptions) {
    this.#options = options;
  }

  /**
   * Resolves when a read that starts now may run on this node.
   * @throws {OperatingError} `not_leader`, `overloaded`, `timeout`, or the error passed to `stop`.
   */
  confirm(timeoutMs: number): Promise<void> {
    if (this.#stopped !== undefined) return Promise.reject(this.#stopped);
    const nowMs = this.#options.clock.monotonicMs();
    const { promise, resolve, reject } = Promise.withResolvers<void>();
    this.#queued.push({ deadlineMs: nowMs + timeoutMs, resolve, reject });
    this.#askWhenDue(nowMs);
    return promise;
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
    for (const read of reads) {
      if (index === undefined) read.reject(notLeader());
      else this.#options.untilApplied(index, read.deadlineMs).then(read.resolve, read.reject);
    }
    this.#askWhenDue(this.#options.clock.monotonicMs());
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
    for (const read of this.#asked.splice(0)) read.reject(error);
    for (const read of this.#queued.splice(0)) read.reject(error);
  }

  #askWhenDue(nowMs: number): void {
    if (this.#queued.length === 0) return;
    const inFlight = this.#lastRound - this.#endedRound;
    const waitMs = inFlight < READ_ROUNDS_MAX ? READ_ROUND_MS : READ_RETRY_MS;
    if (inFlight === 0 || nowMs - this.#lastAskedMs >= waitMs) this.#planAsk();
  }

  /** Defers to a microtask, to avoid reentering the Raft core and to start one round per turn. */
  #planAsk(): void {
    if (this.#isAskPlanned) return;
    this.#isAskPlanned = true;
    queueMicrotask(() => {
      this.#isAskPlanned = false;
      if (this.#asked.length + this.#queued.length > 0) this.#ask();
    });
  }

  #ask(): void {
    assert(this.#lastRound < Number.MAX_SAFE_INTEGER, "ReadConfirmations: round number overflow");
    this.#lastRound += 1;
    this.#lastAskedMs = this.#options.clock.monotonicMs();
    const round = this.#lastRound;
    for (const read of this.#queued) this.#asked.push({ ...read, round });
    this.#queued = [];
    this.#options.ask(round);
  }
}

/** Rejects the waits whose deadline has passed. @returns the others. */
function rejectExpired<Wait extends ReadWait>(waits: Wait[], nowMs: number): Wait[] {
  const left = waits.filter(({ deadlineMs }) => deadlineMs > nowMs);
  if (left.length === waits.length) return waits;
  for (const { deadlineMs, reject } of waits) {
    if (deadlineMs > nowMs) continue;
    EXPVAR.store.num_verify_leader_failed += 1;
    reject(new OperatingError("timeout", "timeout waiting for leadership to be confirmed"));
  }
  return left;
}
