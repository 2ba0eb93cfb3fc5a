/**
 * Leader priority (E9). A voter claims the leadership in its reports, with its `--leader-priority`, while
 * it could lead well. This file finds the member to which a leader should yield; handover.ts does that.
 * Elections know nothing of priorities, so none can prevent one.
 */
import type { NodeId } from "../../../base/names/ids.ts";
import { retainKeys } from "../../../base/collections/retain_keys.ts";
import type { Members } from "../../loop/membership/applied_members.ts";
import type { ProgressReport } from "../../ports/peers.ts";
import type { ProgressWatch } from "./progress_watch.ts";

/** How long a voter must have been healthy and caught up. */
const STEADY_MS = 3_000;

/** Reports are sent more often. A longer silence may be the end of the member. */
const SILENCE_MS_MAX = 1_000;

export interface LeaderPriorityOptions {
  readonly priority: number;
  readonly loop: { readonly members: Members; readonly term: number };
  readonly watch: Pick<
    ProgressWatch,
    "reportOf" | "linkTo" | "silentMs" | "earlierAppliedIndex" | "hasGoodQuorum"
  >;
}

/** One per node. */
export class LeaderPriority {
  readonly #options: LeaderPriorityOptions;
  /** The voters with a higher priority, and since when each has been steady. A follower tracks them too. */
  readonly #steadyMs = new Map<NodeId, number>();
  /** The election that an operator's transfer from this node starts. */
  #choice: { readonly member: NodeId; readonly term: number } | undefined;
  /** The term for which an operator has chosen this node. */
  #chosenTerm = 0;

  constructor(options: LeaderPriorityOptions) {
    this.#options = options;
  }

  /** This file's part of the report to a member. `mayClaim` is asked only on a node with a priority. */
  reportFor(
    member: NodeId,
    mayClaim: () => boolean,
  ): Pick<ProgressReport, "priority" | "chosenTerm"> {
    const { priority, loop, watch } = this.#options;
    const claims = priority > 0 && loop.members.isVoter && watch.hasGoodQuorum && mayClaim();
    const choice = this.#choice;
    const isChosen = choice?.member === member && loop.term <= choice.term;
    return { ...claims && { priority }, ...isChosen && { chosenTerm: choice.term } };
  }

  /** An operator transfers the leadership to `member`; undefined if that has failed. */
  setChoice(member: NodeId | undefined): void {
    this.#choice = member && { member, term: this.#options.loop.term + 1 };
  }

  onReport({ chosenTerm = 0 }: ProgressReport): void {
    this.#chosenTerm = Math.max(this.#chosenTerm, chosenTerm);
  }

  onTick(nowMs: number): void {
    const { voters } = this.#options.loop.members.configuration;
    const steady = voters.filter((voter) => this.#isSteady(voter));
    retainKeys(this.#steadyMs, steady);
    for (const voter of steady) if (!this.#steadyMs.has(voter)) this.#steadyMs.set(voter, nowMs);
  }

  /** The steady voter with the highest priority, if that is above this node's. */
  successor(nowMs: number): NodeId | undefined {
    if (this.#chosenTerm === this.#options.loop.term) return undefined;
    return [...this.#steadyMs].flatMap(([id, sinceMs]) => nowMs - sinceMs >= STEADY_MS ? [id] : [])
      .sort((left, right) => this.#priorityOf(right) - this.#priorityOf(left))[0];
  }

  #priorityOf(member: NodeId): number {
    return this.#options.watch.reportOf(member)?.priority ?? 0;
  }

  #isSteady(voter: NodeId): boolean {
    const { priority, watch } = this.#options;
    const report = watch.reportOf(voter);
    return report !== undefined && this.#priorityOf(voter) > priority && report.isFit &&
      report.isLeaving !== true && report.passedIndex >= watch.earlierAppliedIndex &&
      watch.linkTo(voter) === "good" && watch.silentMs(voter) <= SILENCE_MS_MAX;
  }
}
