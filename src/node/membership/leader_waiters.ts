/**
 * Who waits for a leader, or for another one. They are looked at when who leads may have changed, and at each tick: a
 * timer for each would cost a tenth of a write that is passed on.
 */
import type { NodeId } from "../../base/ids.ts";
import { InFlightMap } from "../../base/in_flight_map.ts";
import type { Clock } from "../../os/clock.ts";
import { NOBODY } from "../../raft/types.ts";

/** What the node knows of its leader. */
export interface Leadership {
  readonly leaderId: NodeId;
  /** Whether it can be asked. */
  readonly isKnown: boolean;
  /** Whether the node stops, and nobody is to wait any more. */
  readonly isStopping: boolean;
}

/** See the file's header. Bounded by the requests in flight, which src/http limits. */
export class LeaderWaits {
  readonly #clock: Clock;
  readonly #leadership: () => Leadership;
  readonly #waits = new InFlightMap<(leadership: Leadership) => void>();
  #lastNumber = 0;

  constructor(clock: Clock, leadership: () => Leadership) {
    this.#clock = clock;
    this.#leadership = leadership;
  }

  /** Resolves once a leader can be asked, at the latest after `timeoutMs`, then with NOBODY. */
  async untilKnown(timeoutMs: number): Promise<NodeId> {
    const { present } = this;
    if (present !== undefined) return present;
    await this.#until(({ isKnown, isStopping }) => isKnown || isStopping, timeoutMs);
    const { isKnown, leaderId } = this.#leadership();
    return isKnown ? leaderId : NOBODY;
  }

  /** Resolves once somebody other than `leader` can be asked, at the latest after `timeoutMs`. */
  async untilOther(leader: NodeId, timeoutMs: number): Promise<void> {
    const isOther = ({ isKnown, leaderId }: Leadership): boolean => isKnown && leaderId !== leader;
    if (!isOther(this.#leadership())) await this.#until(isOther, timeoutMs);
  }

  /** Who can be asked now, or nobody does any more as the node stops; undefined while there is something to wait for. */
  get present(): NodeId | undefined {
    const { isKnown, isStopping, leaderId } = this.#leadership();
    return isKnown || isStopping ? leaderId : undefined;
  }

  /**
   * Until it is ended, calls `onOther` when somebody other than `leader` leads, and otherwise `onLook` with the
   * monotonic time: at each tick, and whenever who leads may have changed. @returns what ends it.
   */
  whileLeading(leader: NodeId, watch: {
    readonly onOther: () => void;
    readonly onLook: (nowMs: number) => void;
  }): () => void {
    return this.#add(({ leaderId }) => {
      if (leaderId !== leader && leaderId !== NOBODY) watch.onOther();
      else watch.onLook(this.#clock.monotonicMs());
    });
  }

  /** Looks who need not wait any more. */
  look(): void {
    if (this.#waits.size === 0) return;
    const leadership = this.#leadership();
    for (const wait of this.#waits.items()) wait(leadership);
  }

  async #until(isOver: (leadership: Leadership) => boolean, timeoutMs: number): Promise<void> {
    const { promise, resolve } = Promise.withResolvers<void>();
    const timer = this.#clock.startTimer(timeoutMs, resolve);
    const endWait = this.#add((leadership) => {
      if (isOver(leadership)) resolve();
    });
    await promise;
    timer.cancel();
    endWait();
  }

  /** @returns what ends the wait. */
  #add(wait: (leadership: Leadership) => void): () => void {
    const number = ++this.#lastNumber;
    this.#waits.set(number, wait);
    return () => void this.#waits.delete(number);
  }
}
