/**
 * The leader's side of the lease (E3). Each heartbeat asks its receiver to delay elections for a
 * while (lease_promise.ts), and carries the time, on the leader's own monotonic clock, until which
 * the leader will rely on that promise. The response echoes that time. A lease therefore counts
 * from when the heartbeat was sent, even if responses are late, duplicated or reordered.
 *
 * Invariant: no later term has a leader before the time that a quorum has echoed.
 */
import type { NodeId } from "../../../base/names/ids.ts";
import { retainKeys } from "../../../base/collections/retain_keys.ts";
import { jointIndex, type JointVoters } from "../../../raft/membership/quorum.ts";

/**
 * The promise that a leader asks for within a region, and so the longest that the lease of a dead
 * leader delays an election. Heartbeats come every 100 ms, which renews it without other traffic.
 */
export const LEASE_MS = 150;

/**
 * The upper limit of a promise, to which the round trip is added between regions. A restarted node
 * assumes that it has promised this much, so no release may ask for more. It is less than an
 * election timeout.
 */
export const LEASE_MS_MAX = 600;

/** The leader relies on this share of a promise, because a follower's clock may run faster. */
const RELIED_SHARE = 0.93;

/** @see HeartbeatMessage */
export interface LeaseRequest {
  readonly leaseMs: number;
  readonly leaseEndMs: number;
}

/** One per event loop. All times are on this node's monotonic clock. */
export class LeaderLease {
  /** The latest `leaseEndMs` that each member has echoed in this term. */
  readonly #endsMs = new Map<NodeId, number>();
  #askedUntilMs = 0;

  /**
   * Returns the lease fields for a heartbeat that is sent now. The request covers all earlier ones,
   * so one heartbeat tells a restarted follower what it may have promised.
   */
  request(
    { nowMs, distanceMs }: { readonly nowMs: number; readonly distanceMs: number },
  ): LeaseRequest {
    const neededMs = Math.min(LEASE_MS + distanceMs, LEASE_MS_MAX);
    const leaseMs = Math.min(
      Math.ceil(Math.max(neededMs, this.#askedUntilMs - nowMs)),
      LEASE_MS_MAX,
    );
    this.#askedUntilMs = Math.max(this.#askedUntilMs, nowMs + neededMs);
    return { leaseMs, leaseEndMs: Math.floor(nowMs + leaseMs * RELIED_SHARE) };
  }

  /** Records a heartbeat response of the current term. */
  onPromise(from: NodeId, leaseEndMs: number): void {
    if (leaseEndMs > (this.#endsMs.get(from) ?? 0)) this.#endsMs.set(from, leaseEndMs);
  }

  /** Called in a new term, in which earlier promises must not count. */
  reset(): void {
    this.#endsMs.clear();
  }

  onMembersChanged(members: readonly NodeId[]): void {
    retainKeys(this.#endsMs, members);
  }

  /** When the promises of a quorum end; 0 without a quorum, and Infinity for a sole voter. */
  endMs(voters: JointVoters, self: NodeId): number {
    return jointIndex(voters, (id) => id === self ? Infinity : this.#endsMs.get(id) ?? 0);
  }
}
