/**
 * Dead-leader detection (E2) on a follower. The transport collects evidence that the leader's
 * process has exited. The follower then forgets the leader and campaigns, after a delay that
 * depends on its rank among the other voters, and repeats that while the evidence stands.
 *
 * Safety does not depend on this: the log check and the single vote per term still apply. After
 * false evidence, further evidence against that process is ignored for a while. A learner has no
 * election timeout, so it also forgets a silent leader here.
 */
import type { NodeId } from "../../../base/names/ids.ts";
import { retainKeys } from "../../../base/collections/retain_keys.ts";
import type { Clock, Timer } from "../../../base/os/clock.ts";
import type { Entropy } from "../../../base/os/entropy.ts";
import { allMembers, allVoters } from "../../../raft/membership/configuration.ts";
import { NO_NODE, type Role } from "../../../raft/types.ts";
import { LEADER_SILENCE_MS_MAX } from "../../limits.ts";
import type { Node, NodeObserver } from "../../member/node.ts";

/** How long evidence against a process is ignored after it has proved false. */
export const FALSE_EVIDENCE_MS = 30_000;

/**
 * The first pre-vote comes after `rank * EVIDENCE_RANK_MS`, plus a random jitter of up to
 * EVIDENCE_SPREAD_MS.
 */
const EVIDENCE_RANK_MS = 100;
const EVIDENCE_SPREAD_MS = 50;

/** Each retry comes after EVIDENCE_RETRY_MS, plus a jitter of up to EVIDENCE_RETRY_SPREAD_MS. */
const EVIDENCE_RETRY_MS = 100;
const EVIDENCE_RETRY_SPREAD_MS = 200;

export interface LeaderWatchOptions extends Pick<Node, "status" | "members" | "leadership"> {
  readonly clock: Clock;
  readonly entropy: Entropy;
}

/** One per node. */
export class LeaderWatch implements NodeObserver {
  readonly #options: LeaderWatchOptions;
  readonly #entropy: Entropy;
  /** The boot nonces of exited processes, by member. */
  readonly #gone = new Map<NodeId, string>();
  /** Processes that were falsely reported dead, and until when such reports are ignored. */
  readonly #ignoredUntilMs = new Map<string, number>();
  /** The suspected leader that caused the current election. */
  #suspect: NodeId = NO_NODE;
  #timer: Timer | undefined;
  #termSeen = 0;
  /** Polls during one undecided election. Each abandoned election gives the next one more time. */
  #polls = 0;
  #pollsMax = 0;
  /** The leader at the last tick, and since when this node has followed it. */
  #followed: NodeId = NO_NODE;
  #followedSinceMs = 0;

  constructor(options: LeaderWatchOptions) {
    this.#options = options;
    this.#entropy = options.entropy;
  }

  /** The transport has evidence that a member's process has exited. */
  onGone(member: NodeId, bootNonce: string): void {
    const ignoredUntilMs = this.#ignoredUntilMs.get(`${member} ${bootNonce}`) ?? 0;
    if (this.#options.clock.monotonicMs() < ignoredUntilMs) return;
    this.#gone.set(member, bootNonce);
    // Act only on new evidence: an earlier report says nothing about a member's current process.
    if (member === this.#options.status.leaderId) this.#maybeForget();
  }

  /** A member's process, identified by `bootNonce`, has connected. */
  onBack(member: NodeId, bootNonce: string): void {
    const gone = this.#gone.get(member);
    this.#gone.delete(member);
    if (this.#suspect === member) this.#endSuspicion();
    if (gone !== bootNonce) return;
    const nowMs = this.#options.clock.monotonicMs();
    for (const [key, untilMs] of this.#ignoredUntilMs) {
      if (untilMs <= nowMs) this.#ignoredUntilMs.delete(key);
    }
    this.#ignoredUntilMs.set(`${member} ${bootNonce}`, nowMs + FALSE_EVIDENCE_MS);
  }

  onMembersChanged(): void {
    // The suspect may be a leader that has removed itself.
    retainKeys(this.#gone, [...allMembers(this.#options.members.configuration), this.#suspect]);
  }

  onRoleChanged(): void {
    if (this.#options.status.leaderId !== NO_NODE) this.#endSuspicion();
  }

  /**
   * Makes a learner forget a silent leader, so that requests which need a leader fail instead of
   * waiting.
   */
  onTick(nowMs: number): void {
    const { status: { leaderId }, members, leadership } = this.#options;
    if (leaderId !== this.#followed) {
      this.#followed = leaderId;
      this.#followedSinceMs = nowMs;
    }
    if (leaderId === NO_NODE || members.isVoter) return;
    const heardMs = Math.max(leadership.leaderContactMs ?? 0, this.#followedSinceMs);
    if (nowMs - heardMs > LEADER_SILENCE_MS_MAX) leadership.forgetLeader();
  }

  /** Stops starting elections. */
  stop(): void {
    this.#endSuspicion();
    this.#gone.clear();
  }

  #maybeForget(): void {
    const { status: { leaderId, term }, members, leadership } = this.#options;
    if (!leadership.forgetLeader()) return;
    this.#suspect = leaderId;
    this.#termSeen = term;
    this.#polls = 0;
    this.#pollsMax = 0;
    const others = allVoters(members.configuration).filter((id) => id !== leaderId);
    const rank = Math.max(0, others.indexOf(this.#options.status.id));
    this.#campaignIn(rank * EVIDENCE_RANK_MS + this.#entropy.below(EVIDENCE_SPREAD_MS));
  }

  #campaignIn(delayMs: number): void {
    this.#timer?.cancel();
    this.#timer = this.#options.clock.startTimer(delayMs, () => {
      const { status: { leaderId, term }, leadership } = this.#options;
      if (leaderId !== NO_NODE || !this.#gone.has(this.#suspect)) return this.#endSuspicion();
      if (!this.#isUndecided(term, leadership.role.role)) leadership.campaign();
      this.#campaignIn(EVIDENCE_RETRY_MS + this.#entropy.below(EVIDENCE_RETRY_SPREAD_MS));
    });
  }

  /**
   * Whether an election in progress should get more time. If one of three voters is dead and the
   * other two campaign simultaneously, each has its own vote and neither has lost, so only a
   * timeout ends the election.
   */
  #isUndecided(term: number, role: Role): boolean {
    if (term !== this.#termSeen) {
      this.#termSeen = term;
      this.#polls = 0;
      return true;
    }
    if (role !== "candidate") return false;
    this.#polls += 1;
    if (this.#polls <= this.#pollsMax) return true;
    this.#polls = 0;
    this.#pollsMax += 1;
    return false;
  }

  #endSuspicion(): void {
    this.#timer?.cancel();
    this.#timer = undefined;
    this.#suspect = NO_NODE;
  }
}
