/**
 * Bookkeeping for pending ReadIndex requests (Raft thesis 6.4). The protocol is in read_index.ts.
 *
 * A leader confirms its leadership with rounds of heartbeats, which it numbers within its term. A
 * read is assigned to the first round that starts after it arrives. A response to round r proves
 * that the sender still followed this leader after all reads of rounds up to r arrived.
 * Caller-supplied ids are never used for this: late responses to an earlier attempt could confirm a
 * retry on a deposed leader (etcd issue 20418).
 */
import type { LogIndex, NodeId } from "../../base/names/ids.ts";
import { retainKeys } from "../../base/collections/retain_keys.ts";
import { READS_PENDING_MAX } from "../limits.ts";
import { jointIndex, type JointVoters } from "../membership/quorum.ts";
import type { ReadContext, ReadState } from "../types.ts";

/** The origin of a read: this node or a follower. */
export type ReadRequest =
  | { readonly kind: "local"; readonly context: ReadContext }
  | { readonly kind: "remote"; readonly from: NodeId; readonly requestId: number };

/** A read that has its index and is waiting for leadership to be confirmed. */
interface PendingRead {
  readonly request: ReadRequest;
  readonly index: LogIndex;
  readonly round: number;
}

/** A read that was forwarded to the leader. */
interface ForwardedRead {
  readonly context: ReadContext;
  /** When it was forwarded, in the queue's own tick count. */
  readonly tick: number;
}

/** A read that can be completed. */
export interface ConfirmedRead {
  readonly request: ReadRequest;
  readonly index: LogIndex;
}

export class ReadQueue {
  #round = 0;
  #isRoundOpen = false;
  #pending: PendingRead[] = [];
  #postponed: ReadRequest[] = [];
  #answeredRounds = new Map<NodeId, number>();
  /** The peers that were first to confirm the latest round; empty until it is confirmed. */
  #responders: readonly NodeId[] = [];
  /** Keyed by request id, in forwarding order. */
  #forwarded = new Map<number, ForwardedRead>();
  #ticks = 0;
  #nextRequestId: number;
  #states: ReadState[] = [];
  #dropped: ReadContext[] = [];

  /**
   * `random`, in [0, 1), picks the first request id, so that a restarted node does not reuse ids.
   */
  constructor(random: number) {
    this.#nextRequestId = 1 + Math.floor(random * 2 ** 52);
  }

  /** Whether further reads must be rejected. */
  get isFull(): boolean {
    return this.#pending.length + this.#postponed.length + this.#forwarded.size >=
      READS_PENDING_MAX;
  }

  /** The round number to put in heartbeats; 0 if no read is pending. */
  get pendingRound(): number {
    return this.#pending.length === 0 ? 0 : this.#round;
  }

  /** Postpones a read until an entry of the leader's term is committed. */
  postpone(request: ReadRequest): void {
    this.#postponed.push(request);
  }

  /** Removes and returns the postponed reads. */
  takePostponed(): readonly ReadRequest[] {
    const postponed = this.#postponed;
    this.#postponed = [];
    return postponed;
  }

  /** Adds a read. @returns whether it opened a round, whose heartbeats must be sent now. */
  add(read: ConfirmedRead): boolean {
    const opens = !this.#isRoundOpen;
    if (opens) this.#round++;
    this.#isRoundOpen = true;
    this.#pending.push({ ...read, round: this.#round });
    return opens;
  }

  /** Records that the current round's heartbeats were sent. The next read needs a new round. */
  closeRound(): void {
    this.#isRoundOpen = false;
  }

  /**
   * Records a peer's heartbeat response. A round that was never started is ignored, because it
   * would confirm future reads.
   */
  answered(response: { readonly from: NodeId; readonly round: number }): void {
    if (response.round > this.#round) return;
    if (response.round > (this.#answeredRounds.get(response.from) ?? 0)) {
      this.#answeredRounds.set(response.from, response.round);
    }
  }

  onMembersChanged(members: readonly NodeId[]): void {
    retainKeys(this.#answeredRounds, members);
  }

  /** Removes and returns the reads that a quorum has confirmed. The leader confirms every round. */
  takeConfirmed(voters: JointVoters, self: NodeId): readonly ConfirmedRead[] {
    if (this.#pending.length === 0) return [];
    const confirmed = jointIndex(
      voters,
      (id) => id === self ? this.#round : this.#answeredRounds.get(id) ?? 0,
    );
    if (confirmed === this.#round) {
      this.#responders = [...this.#answeredRounds.keys()].filter((id) =>
        this.#answeredRounds.get(id) === confirmed
      );
    }
    const count = this.#pending.findIndex((read) => read.round > confirmed);
    return this.#pending.splice(0, count < 0 ? this.#pending.length : count);
  }

  /** Returns the peers that confirmed the latest round, and forgets them. */
  takeResponders(): readonly NodeId[] {
    const responders = this.#responders;
    this.#responders = [];
    return responders;
  }

  /** Records a read that was forwarded to the leader. @returns its request id. */
  addForwarded(context: ReadContext): number {
    const requestId = this.#nextRequestId;
    this.#nextRequestId = requestId >= Number.MAX_SAFE_INTEGER ? 1 : requestId + 1;
    this.#forwarded.set(requestId, { context, tick: this.#ticks });
    return requestId;
  }

  /** Completes a forwarded read. A response with an unknown request id is ignored. */
  finishForwarded(response: { readonly requestId: number; readonly index: LogIndex }): void {
    const read = this.#forwarded.get(response.requestId);
    if (read === undefined) return;
    this.#forwarded.delete(response.requestId);
    this.finishLocal({ context: read.context, index: response.index });
  }

  /**
   * Advances one tick and discards reads forwarded at least `ticksMax` ticks ago. Their request or
   * response was lost, and the leader may never change, so they would eventually fill the queue.
   */
  tick(ticksMax: number): void {
    this.#ticks++;
    for (const [requestId, { tick }] of this.#forwarded) {
      if (this.#ticks - tick < ticksMax) break;
      this.#forwarded.delete(requestId);
    }
  }

  /** Reports in the next Ready that a local read may run at `state.index`. */
  finishLocal(state: ReadState): void {
    this.#states.push(state);
  }

  /** Drops all pending reads after a change of term or leader. */
  reset(): void {
    for (const read of this.#pending) this.#drop(read.request);
    for (const request of this.#postponed) this.#drop(request);
    this.dropForwarded();
    this.#pending = [];
    this.#postponed = [];
    this.#answeredRounds.clear();
    this.#responders = [];
    this.#round = 0;
    this.#isRoundOpen = false;
  }

  /** Drops forwarded reads, because the leader changed or is unknown. */
  dropForwarded(): void {
    for (const { context } of this.#forwarded.values()) this.#dropped.push(context);
    this.#forwarded.clear();
  }

  #drop(request: ReadRequest): void {
    if (request.kind === "local") this.#dropped.push(request.context);
  }

  /** Whether there is something for the next Ready. */
  get hasOutcomes(): boolean {
    return this.#states.length > 0 || this.#dropped.length > 0;
  }

  /** Returns the reads completed or dropped since the last call. */
  takeOutcomes(): { readonly states: readonly ReadState[]; readonly dropped: readonly number[] } {
    const outcomes = { states: this.#states, dropped: this.#dropped };
    if (this.hasOutcomes) {
      this.#states = [];
      this.#dropped = [];
    }
    return outcomes;
  }
}
