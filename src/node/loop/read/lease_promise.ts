/**
 * A follower's side of the lease (E3); leader_lease.ts has the leader's. While its promise lasts, a
 * node neither sends a vote nor counts one. Every quorum of voters includes the leader or a node that
 * has promised, so no election can end, whether a timeout, dead-leader detection (E2) or a transfer
 * has started it.
 *
 * Only the granted votes wait, which to the Raft core is a slow network. Pre-votes, requests and
 * their fsyncs go on meanwhile. A vote from or for the leader that holds the promise does not wait:
 * that leader has left its term, and its lease has ended with it.
 */
import type { NodeId, Term } from "../../../base/names/ids.ts";
import type { Clock, Timer } from "../../../base/os/clock.ts";
import type { HeartbeatMessage, Message } from "../../../raft/message.ts";
import { NO_NODE, NO_TERM } from "../../../raft/types.ts";
import { LEASE_MS_MAX } from "./leader_lease.ts";

/** One per event loop. */
export class LeasePromise {
  readonly #clock: Clock;
  readonly #release: (vote: Message) => void;
  /** The leader of `#term`; NO_NODE until the first heartbeat after a start. */
  #holder: NodeId = NO_NODE;
  #term: Term = NO_TERM;
  /** When the promise ends, on this node's monotonic clock. */
  #untilMs: number;
  /** When the lease ends, on the leader's clock; 0 if the leader has asked for no promise. */
  #leaseEndMs = 0;
  #held: Message[] = [];
  #timer: Timer | undefined;

  /** @param release sends or counts a vote that has waited. */
  constructor(clock: Clock, release: (vote: Message) => void) {
    this.#clock = clock;
    this.#release = release;
    // Promises are not stored, and the previous process may have made one just before it exited.
    this.#untilMs = clock.monotonicMs() + LEASE_MS_MAX;
  }

  /** Call when the Raft core has accepted the heartbeat, and before its response is sent. */
  onHeartbeat({ from, term, leaseMs = 0, leaseEndMs = 0 }: HeartbeatMessage): void {
    const untilMs = this.#clock.monotonicMs() + leaseMs;
    // The leases of earlier terms ended before this leader was elected.
    const isSameTerm = term === this.#term;
    this.#untilMs = isSameTerm ? Math.max(this.#untilMs, untilMs) : untilMs;
    this.#leaseEndMs = isSameTerm ? Math.max(this.#leaseEndMs, leaseEndMs) : leaseEndMs;
    this.#holder = from;
    this.#term = term;
    // The election of any held votes is over, because there is a leader.
    this.dropHeld();
  }

  /**
   * The `leaseEndMs` that a heartbeat response of `term` echoes; undefined if nothing is promised
   * in that term.
   */
  leaseEndMsIn(term: Term): number | undefined {
    return term === this.#term && this.#leaseEndMs > 0 ? this.#leaseEndMs : undefined;
  }

  /**
   * Holds an incoming or outgoing message if it is a granted vote that must wait.
   * @returns whether the message is held.
   */
  maybeHold(message: Message): boolean {
    if (message.kind !== "vote_response" || message.ballot !== "vote" || !message.isGranted) {
      return false;
    }
    if (message.from === this.#holder || message.to === this.#holder) return false;
    const leftMs = this.#untilMs - this.#clock.monotonicMs();
    if (leftMs <= 0) return false;
    this.#held.push(message);
    this.#timer ??= this.#clock.startTimer(Math.ceil(leftMs), () => this.#releaseHeld());
    return true;
  }

  /** Discards the votes that wait. Raft tolerates their loss. */
  dropHeld(): void {
    if (this.#timer === undefined) return;
    this.#timer.cancel();
    this.#timer = undefined;
    this.#held = [];
  }

  #releaseHeld(): void {
    const held = this.#held;
    this.dropHeld();
    // A timer can fire slightly early by the monotonic clock.
    for (const vote of held) if (!this.maybeHold(vote)) this.#release(vote);
  }
}
