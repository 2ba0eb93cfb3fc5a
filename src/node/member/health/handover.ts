/**
 * Moves the leadership away from an impaired node (E7). The leader tries a transfer, which fails no
 * request. If that does not complete, as when its entries do not reach the successor, it steps down.
 * It keeps leading while no other node could do better.
 *
 * Elections look only at the logs, so the winner may have much left to apply. It then hands over too.
 * So does a healthy leader for a voter with a higher priority (E9), but it never steps down for one.
 */
import type { NodeId } from "../../../base/names/ids.ts";
import { isQuorum } from "../../../raft/membership/quorum.ts";
import type { MemberStatus } from "../../../raft/status.ts";
import type { EventLoop } from "../../loop/event_loop.ts";
import { BackOff } from "./back_off.ts";
import { type Impairment, IMPAIRMENTS } from "./impairment.ts";
import type { LeaderPriority } from "./leader_priority.ts";
import type { ProgressWatch } from "./progress_watch.ts";

/** How long a transfer may take before the leader steps down. */
const TRANSFER_MS_MAX = 600;

/** The pause stays short for a stall, during which nothing is written anyway. */
const PAUSE_MS = { first: 5_000, max: 600_000 } as const;
const STALL_PAUSE_MS = { first: 1_000, max: 30_000 } as const;

/** How long a new leader may work off its backlog while another voter has none. */
const BACKLOG_MS_MAX = 700;

/** How long a handover for priority waits for a moment without open transactions, which it would abort. */
const TRANSACTIONS_MS_MAX = 2_000;

export interface HandoverOptions {
  readonly loop: EventLoop;
  readonly watch: Pick<ProgressWatch, "impairment" | "reportOf">;
  readonly priority: Pick<LeaderPriority, "successor">;
  /** Whether this node replicates a load or a fork, which a handover would fail. */
  readonly isLoading: () => boolean;
  readonly hasTransactions: () => boolean;
  readonly onHandover: (successor: NodeId, cause: Impairment | "priority") => void;
}

/** One per node. */
export class Handover {
  readonly #options: HandoverOptions;
  readonly #backOff = new BackOff();
  /** Separate, so that a handover for priority never delays one for an impairment. */
  readonly #priorityBackOff = new BackOff();
  /** Since when open transactions have delayed a handover for priority. */
  #delayedMs = Infinity;
  #isTransferring = false;
  /** The start of this node's last leadership. `dueMs` is Infinity once it has tried to end it. */
  #elected = { term: 0, index: 0, dueMs: Infinity };

  constructor(options: HandoverOptions) {
    this.#options = options;
  }

  /** Whether this node has lately handed over for an impairment, and could not do so again yet. */
  isPausing(nowMs: number): boolean {
    return this.#backOff.isPausing(nowMs, PAUSE_MS);
  }

  onTick(nowMs: number): void {
    const { loop, watch: { impairment } } = this.#options;
    // Only a leader has progress. `role` would not show a change within the current turn.
    const mustMove = impairment !== undefined && loop.progress().length > 0;
    if (!mustMove) this.#isTransferring = false;
    else if (!this.#isTransferring) this.#maybeTransfer(impairment, nowMs);
    else if (nowMs - this.#backOff.lastMs >= TRANSFER_MS_MAX) this.#maybeStepDown();
    if (mustMove || loop.role.role !== "leader") return;
    this.#checkBacklog(nowMs);
    this.#checkPriority(nowMs);
  }

  #checkPriority(nowMs: number): void {
    const { loop, priority, isLoading, hasTransactions, onHandover } = this.#options;
    const successor = priority.successor(nowMs);
    const mayMove = successor !== undefined && !this.#priorityBackOff.isPausing(nowMs, PAUSE_MS) &&
      loop.progress().length > 0 && !loop.isTransferring && !loop.applyQueue.isStalled &&
      !isLoading();
    this.#delayedMs = mayMove ? Math.min(this.#delayedMs, nowMs) : Infinity;
    if (!mayMove || hasTransactions() && nowMs - this.#delayedMs < TRANSACTIONS_MS_MAX) return;
    this.#delayedMs = Infinity;
    this.#priorityBackOff.onHandover(nowMs, PAUSE_MS);
    onHandover(successor, "priority");
    loop.transferLeadership(successor);
  }

  #checkBacklog(nowMs: number): void {
    const { loop, watch } = this.#options;
    const { term, lastIndex, applyQueue } = loop;
    if (this.#elected.term !== term) {
      this.#elected = { term, index: lastIndex, dueMs: nowMs + BACKLOG_MS_MAX };
    }
    const { index, dueMs } = this.#elected;
    if (nowMs < dueMs || applyQueue.appliedIndex >= index || !applyQueue.isBusy) return;
    const successor = this.#otherVoters().find(({ id }) => {
      const report = watch.reportOf(id);
      return report?.isFit === true && report.passedIndex >= index;
    });
    if (successor === undefined || loop.isTransferring) return;
    this.#elected.dueMs = Infinity;
    loop.transferLeadership(successor.id);
  }

  #maybeTransfer(impairment: Impairment, nowMs: number): void {
    const { loop, watch, onHandover } = this.#options;
    const pauses = IMPAIRMENTS[impairment].isStall ? STALL_PAUSE_MS : PAUSE_MS;
    const { lastIndex, members: { self, configuration } } = loop;
    if (this.#backOff.isPausing(nowMs, pauses) || loop.isTransferring) return;
    const isCurrent = ({ isActive, match }: MemberStatus): boolean =>
      isActive && match === lastIndex;
    const voters = this.#otherVoters();
    const fit = voters.filter((voter) => watch.reportOf(voter.id)?.isFit ?? isCurrent(voter));
    const electors = voters.filter((voter) => isCurrent(voter) || this.#canElect(voter.id)).map((
      voter,
    ) => voter.id);
    // With any other impairment, this node may be unable to store its vote or later entries.
    if (impairment === "database_stalled") electors.push(self);
    const successor = fit[0]?.id;
    if (successor === undefined || !isQuorum(configuration, (each) => electors.includes(each))) {
      return;
    }
    this.#backOff.onHandover(nowMs, pauses);
    this.#isTransferring = true;
    onHandover(successor, impairment);
    loop.transferLeadership(successor);
  }

  /** This node may refuse its vote to a shorter log, so the others must be a majority without it. */
  #maybeStepDown(): void {
    const { loop, watch } = this.#options;
    this.#isTransferring = false;
    const successor = this.#otherVoters().find(({ id }) => watch.reportOf(id)?.isFit === true);
    const hasElectors = isQuorum(loop.members.configuration, (voter) => this.#canElect(voter));
    if (successor !== undefined && hasElectors) loop.stepDown(successor.id);
  }

  /** A stalled leader commits nothing, so even a majority with a slow member does better. */
  #canElect(voter: NodeId): boolean {
    const { watch, watch: { impairment } } = this.#options;
    const report = watch.reportOf(voter);
    const isStalled = impairment !== undefined && IMPAIRMENTS[impairment].isStall;
    return report !== undefined && (report.isFit || isStalled && !report.isLogStalled);
  }

  /** The longest log first. Among equals, the next id after this node's, so that all get a turn. */
  #otherVoters(): readonly MemberStatus[] {
    const { loop } = this.#options;
    const [id, members] = [loop.members.self, loop.progress()];
    return [...members.filter((each) => each.id > id), ...members.filter((each) => each.id < id)]
      .filter(({ isLearner }) => !isLearner).sort((left, right) => right.match - left.match);
  }
}
