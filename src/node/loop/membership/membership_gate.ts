/**
 * Keeps membership changes apart from entries that may block on a decision (long writes, A4).
 *
 * A node may not campaign until it has applied every membership change that it knows to be
 * committed (durable commit index, D2). Nothing is applied after a blocked entry, and only a leader
 * can propose a decision. If all nodes stopped while a change waited behind a blocked entry, no
 * leader could ever be elected again. So a change is proposed only when the whole log is applied,
 * and writes wait until the change is applied and any joint configuration has been left. Decisions
 * never wait.
 */
import { notLeader, OperatingError } from "../../../base/errors/errors.ts";
import type { ConfChange } from "../../../raft/membership/conf_change.ts";
import type { RefusalReason } from "../../../raft/replication/proposal.ts";
import type { Raft } from "../../../raft/raft.ts";
import type { Proposal, Proposals } from "../write/proposals.ts";

/** One per event loop. */
export class MembershipGate {
  readonly #raft: Raft;
  #waiting: { readonly change: ConfChange; readonly proposal: Proposal } | undefined;

  constructor(raft: Raft) {
    this.#raft = raft;
  }

  /** Holds a change until all earlier entries are applied. */
  add(change: ConfChange, proposal: Proposal): void {
    if (this.#waiting !== undefined) return proposal.reject(refusal("change_pending"));
    this.#waiting = { change, proposal };
  }

  /** Whether writes must wait before entering the log. */
  get isClosed(): boolean {
    const { role, pendingConfIndex, log, members } = this.#raft.state;
    if (role !== "leader") return false;
    return this.#waiting !== undefined || pendingConfIndex > log.applied ||
      members.configuration.autoLeave;
  }

  /**
   * Proposes the held change once the log is applied, or at once on a non-leader, where it fails.
   */
  proposeWaiting(proposals: Proposals): void {
    const { role, log } = this.#raft.state;
    if (this.#waiting === undefined) return;
    if (role === "leader" && log.applied < log.lastIndex) return;
    const { change, proposal } = this.#waiting;
    this.#waiting = undefined;
    const refused = role === "leader" ? proposal.refusal?.() : undefined;
    if (refused !== undefined) return proposal.reject(refused);
    const outcome = this.#raft.proposeConfChange(change);
    if (outcome.kind === "taken") proposals.place(outcome.index, proposal);
    else proposal.reject(refusal(outcome.kind === "refused" ? outcome.reason : "not_leader"));
  }

  /**
   * Rejects the held change, which was computed from the previous membership. It might assign a
   * node id that is now taken, so that two processes count as one, or promote a removed member,
   * which could never be removed again (unique node ids, M1).
   */
  onMembersChanged(): void {
    this.#waiting?.proposal.reject(refusal("change_pending"));
    this.#waiting = undefined;
  }

  /** Rejects the held change if its deadline has passed. `nowMs` is monotonic. */
  expire(nowMs: number): void {
    if (this.#waiting === undefined || nowMs < this.#waiting.proposal.queueDeadlineMs) return;
    const { proposal } = this.#waiting;
    this.#waiting = undefined;
    proposal.reject(new OperatingError("timeout", "timed out enqueuing operation"));
  }

  /** Rejects the held change after a loss of leadership. The caller must ask the next leader. */
  abandon(): void {
    this.#waiting?.proposal.reject(refusal("not_leader"));
    this.#waiting = undefined;
  }
}

function refusal(reason: RefusalReason): OperatingError {
  switch (reason) {
    case "no_leader":
    case "not_leader":
    case "not_member":
    case "transferring":
      return notLeader();
    case "change_pending":
    case "joint":
    case "uncommitted_limit":
      return new OperatingError(
        "overloaded",
        "Cannot change members: another change is in progress",
      );
    default:
      return new OperatingError("conflict", `Cannot change members: ${reason}`);
  }
}
