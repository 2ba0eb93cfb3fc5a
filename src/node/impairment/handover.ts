/**
 * Moves the leadership away from an impaired node (E7). The leader tries a transfer, which fails no
 * request. If that does not complete, as when its entries do not reach the successor, it steps down.
 * It keeps leading while no other node could do better.
 *
 * Elections look only at the logs, so the winner may have much left to apply. It then hands over too.
 */
import type { NodeId } from "../../base/ids.ts";
import { isQuorum } from "../../raft/membership/quorum.ts";
import type { MemberStatus } from "../../raft/status.ts";
import type { EventLoop } from "../event_loop.ts";
import { type Impairment, IMPAIRMENTS } from "./impairment.ts";
import { type ProgressWatch, STALL_MS_MIN } from "./progress_watch.ts";

/** How long a transfer may take before the leader steps down. */
const TRANSFER_MS_MAX = 600;

/**
 * The pause before the next handover doubles, because the cause may follow the leadership from node
 * to node. It stays short for a stall, during which nothing is written anyway.
 */
const PAUSE_MS = { first: 5_000, max: 600_000 } as const;
const STALL_PAUSE_MS = { first: 1_000, max: 30_000 } as const;

/** How long a new leader may work off its backlog while another voter has none. */
const BACKLOG_MS_MAX = 700;

/** The pause starts over if no handover was needed for twice its length, and this much more. */
const CALM_MS = 60_000;

export interface HandoverOptions {
  readonly loop: EventLoop;
  readonly watch: Pick<ProgressWatch, "impairment" | "reportOf">;
  readonly onHandover: (successor: NodeId, cause: Impairment) => void;
}

/** One per node. */
export class Handover {
  readonly #options: HandoverOptions;
  /** When the last handover began, and how many there have been in a row. */
  #lastMs = -Infinity;
  #count = 0;
  #isTransferring = false;
  /** The start of this node's last leadership. `dueMs` is Infinity once it has tried to end it. */
  #elected = { term: 0, index: 0, dueMs: Infinity };

  constructor(options: HandoverOptions) {
    this.#options = options;
  }

  onTick(nowMs: number): void {
    const { loop, watch: { impairment } } = this.#options;
    // Only a leader has progress. `role` would not show a change within the current turn.
    const mustMove = impairment !== undefined && loop.progress().length > 0;
    if (!mustMove) this.#isTransferring = false;
    else if (!this.#isTransferring) this.#maybeTransfer(impairment, nowMs);
    else if (nowMs - this.#lastMs >= TRANSFER_MS_MAX) this.#maybeStepDown();
    if (!mustMove && loop.role.role === "leader") this.#checkBacklog(nowMs);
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
    const { first, max } = IMPAIRMENTS[impairment].isStall ? STALL_PAUSE_MS : PAUSE_MS;
    const pauseMs = Math.min(first * 2 ** (this.#count - 1), max);
    const { lastIndex, members: { self, configuration } } = loop;
    if (nowMs - this.#lastMs < pauseMs || loop.isTransferring) return;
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
    this.#count = nowMs - this.#lastMs > 2 * pauseMs + CALM_MS ? 1 : this.#count + 1;
    this.#lastMs = nowMs;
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
    return report !== undefined && (report.isFit || isStalled && report.logWaitMs < STALL_MS_MIN);
  }

  /** The longest log first. Among equals, the next id after this node's, so that all get a turn. */
  #otherVoters(): readonly MemberStatus[] {
    const { loop } = this.#options;
    const [id, members] = [loop.members.self, loop.progress()];
    return [...members.filter((each) => each.id > id), ...members.filter((each) => each.id < id)]
      .filter(({ isLearner }) => !isLearner).sort((left, right) => right.match - left.match);
  }
}
