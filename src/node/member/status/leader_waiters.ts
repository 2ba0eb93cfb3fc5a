/**
 * Requests waiting for a leader, or for a different leader. They are re-checked on each possible
 * leadership change and on each tick, because a timer per request would add a tenth to the cost of
 * a forwarded write.
 */
import type { NodeId } from "../../../base/names/ids.ts";
import { InFlightMap } from "../../../base/collections/in_flight_map.ts";
import type { Clock } from "../../../base/os/clock.ts";
import { NO_NODE } from "../../../raft/types.ts";

/** What the node knows about the leader. */
export interface Leadership {
  readonly leaderId: NodeId;
  /** Whether a leader is available for requests. */
  readonly isKnown: boolean;
  /** Whether the node is shutting down, so that requests should stop waiting. */
  readonly isStopping: boolean;
}

/** Bounded by the number of requests in flight, which src/api/http limits. */
export class LeaderWaiters {
  readonly #clock: Clock;
  readonly #leadership: () => Leadership;
  readonly #waits = new InFlightMap<(leadership: Leadership) => void>();
  #lastNumber = 0;

  constructor(clock: Clock, leadership: () => Leadership) {
    this.#clock = clock;
    this.#leadership = leadership;
  }

  /** Resolves to the leader once one is available, or to NOBODY after `timeoutMs`. */
  async untilKnown(timeoutMs: number): Promise<NodeId> {
    const { present } = this;
    if (present !== undefined) return present;
    await this.#until(({ isKnown, isStopping }) => isKnown || isStopping, timeoutMs);
    const { isKnown, leaderId } = this.#leadership();
    return isKnown ? leaderId : NO_NODE;
  }

  /** Resolves once a leader other than `leader` is available, or after `timeoutMs`. */
  async untilOther(leader: NodeId, timeoutMs: number): Promise<void> {
    const isOther = ({ isKnown, leaderId }: Leadership): boolean => isKnown && leaderId !== leader;
    if (!isOther(this.#leadership())) await this.#until(isOther, timeoutMs);
  }

  /**
   * The leader if one is available or the node is stopping; undefined if the caller should wait.
   */
  get present(): NodeId | undefined {
    const { isKnown, isStopping, leaderId } = this.#leadership();
    return isKnown || isStopping ? leaderId : undefined;
  }

  get isStopping(): boolean {
    return this.#leadership().isStopping;
  }

  /**
   * Calls `onPoll` on each tick and possible leadership change.
   * @returns a function that stops watching.
   */
  watch(onPoll: (leadership: Leadership) => void): () => void {
    const number = ++this.#lastNumber;
    this.#waits.set(number, onPoll);
    return () => void this.#waits.delete(number);
  }

  /** Re-checks all waiters. */
  poll(): void {
    if (this.#waits.size === 0) return;
    const leadership = this.#leadership();
    for (const wait of this.#waits.items()) wait(leadership);
  }

  async #until(isOver: (leadership: Leadership) => boolean, timeoutMs: number): Promise<void> {
    const { promise, resolve } = Promise.withResolvers<void>();
    const timer = this.#clock.startTimer(timeoutMs, resolve);
    const endWait = this.watch((leadership) => {
      if (isOver(leadership)) resolve();
    });
    await promise;
    timer.cancel();
    endWait();
  }
}
