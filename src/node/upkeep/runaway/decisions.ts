/**
 * Decides whether a long or blocked entry is run or aborted (long writes, A4). Every replica runs a
 * long write at once. The leader proposes `run` when its own run finishes, and `abort` when the time
 * is up or the operator cancels. The first decision in the log holds, whichever leader proposed it.
 *
 * Related: decision_search.ts finds a decision in the log, crash_loop_breaker.ts decides whether a
 * poison entry may be aborted, and waiting_follower.ts handles a follower that gets no decision.
 */
import { runInBackground } from "../../../base/async/background.ts";
import {
  failureOf,
  FatalError,
  notLeader,
  OperatingError,
  unlessFailed,
} from "../../../base/errors/errors.ts";
import type { LogIndex } from "../../../base/names/ids.ts";
import { NEW_DIRECTORY_ADVICE } from "../../../base/names/named_database.ts";
import { CRASH_REASON } from "../../../command/command.ts";
import type { Cancellation } from "../../../command/request.ts";
import type { DecisionSource, LocalAction } from "../../loop/apply/pending_decision.ts";
import type { Node, NodeObserver } from "../../member/node.ts";
import type { ApplyPort, Decision, PendingEntry } from "../../ports/apply.ts";
import type { AskEntryStatus, EntryStatus } from "../../ports/crash_records.ts";
import type { LogPort } from "../../ports/log.ts";
import { CrashLoopBreaker } from "./crash_loop_breaker.ts";
import { abortOf, decide, runOf } from "../../loop/apply/decision_rule.ts";
import { WaitingFollower, type WaitingFollowerOptions } from "./waiting_follower.ts";

/** How long a cancellation waits for the decision. */
export const CANCEL_WAIT_MS_MAX = 10_000;

export interface DecisionsOptions
  extends WaitingFollowerOptions, Pick<Node, "apply" | "writes" | "members"> {
  readonly log: LogPort;
  readonly stateMachine: Pick<ApplyPort, "crashes" | "pending">;
  /** The smallest known memory limit among the other members; Infinity if there are none. */
  readonly othersMemoryBytes: () => number;
  /** No earlier process of this node has applied a later entry. */
  readonly earlierAppliedMax?: number;
  /** Called with each decision that this node obeys. */
  readonly onDecision: (decision: Decision) => void;
}

/** One per node. */
export class Decisions implements DecisionSource, NodeObserver {
  readonly #options: DecisionsOptions;
  readonly #follower: WaitingFollower;
  readonly #breaker: CrashLoopBreaker;
  /** The entry whose decision is in flight. */
  #deciding: LogIndex | undefined;
  /** The poison entry that this node runs once more. */
  #retried: LogIndex | undefined;
  /** The last entry that this node has applied and then proposed to run, for a waiting follower. */
  #confirmed: LogIndex | undefined;
  /** The last entry that the operator has canceled, and its decision. */
  #canceled:
    | { readonly index: number; readonly found: PromiseWithResolvers<Decision> }
    | undefined;

  constructor(options: DecisionsOptions) {
    this.#options = options;
    const { crashes } = options.stateMachine;
    const askEntryStatus: AskEntryStatus = (member, index, abortReason) => {
      if (member === options.status.id) return Promise.resolve(this.#statusOf(index));
      return options.askEntryStatus(member, index, abortReason);
    };
    this.#follower = new WaitingFollower({ ...options, askEntryStatus });
    this.#breaker = new CrashLoopBreaker({ ...options, crashes, askEntryStatus });
  }

  onStart(): void {
    this.onTick();
  }

  /** Tells the writer the limits of a long write, which depend on the other members. */
  onTick(): void {
    const { stateMachine, othersMemoryBytes, writes: { maxWriteMs: timeMs } } = this.#options;
    stateMachine.pending.setLongWriteLimits({ othersMemoryBytes: othersMemoryBytes(), timeMs });
  }

  onMissing(entry: PendingEntry, searchedIndex: LogIndex): LocalAction {
    const { status, stateMachine, clock, writes: { maxWriteMs } } = this.#options;
    const { index } = entry;
    const poison = entry.state === "blocked" && entry.shortage === undefined
      ? stateMachine.crashes.poisonState(index)
      : undefined;
    if (!status.isLeader) {
      if (entry.state === "running") {
        const overdue = decide(entry, {
          nowMs: clock.monotonicMs(),
          maxWriteMs,
          isCanceled: false,
        });
        if (overdue) {
          this.#follower.onWaiting(index, { isPoison: false, abortReason: overdue.reason });
        }
        return "wait";
      }
      this.#follower.onWaiting(index, { isPoison: !this.mayRun(index) });
      // No leader can be elected while a membership change waits behind this entry.
      if (poison === "uncertain" && this.#follower.isLeaderless) this.#retried = index;
      return "wait";
    }
    // Only a leader that has committed in its term knows that the log holds no decision yet.
    if (!status.isOfOwnTerm(searchedIndex) || this.#deciding === index) return "wait";
    if (poison !== undefined) return this.#decideOnPoison(index);
    if (entry.state === "blocked" && entry.shortage === "page") this.#assertUnacknowledged(index);
    const isCanceled = this.#canceled?.index === index;
    const decision = decide(entry, { nowMs: clock.monotonicMs(), maxWriteMs, isCanceled });
    if (decision !== undefined) this.#propose(index, decision);
    return "wait";
  }

  /** An abort would also take the write out of the history, which may have its only intact copy. */
  #assertUnacknowledged(index: LogIndex): void {
    if (index > (this.#options.earlierAppliedMax ?? 0)) return;
    const problem = `Cannot replay entry ${index}, which needs a damaged page`;
    throw new FatalError(65, `${problem}. ${NEW_DIRECTORY_ADVICE}`);
  }

  #decideOnPoison(index: LogIndex): LocalAction {
    const decision = this.#breaker.decide(index);
    const failure = this.#options.stateMachine.crashes.failureOf(index);
    const reason = failure === undefined ? CRASH_REASON : `statement aborted: ${failure}`;
    if (decision === "abort") this.#propose(index, abortOf(index, reason));
    if (decision !== "retry") return "wait";
    this.#retried = index;
    return this.mayRun(index) ? "retry" : "wait";
  }

  /** An entry that has failed in this process would only fail again. */
  mayRun(index: LogIndex): boolean {
    const { crashes } = this.#options.stateMachine;
    return crashes.poisonState(index) === undefined ||
      index === this.#retried && crashes.failureOf(index) === undefined;
  }

  onFound(decision: Decision): void {
    if (this.#canceled?.index === decision.index) this.#canceled.found.resolve(decision);
    this.#options.onDecision(decision);
  }

  /**
   * On the leader, aborts the long write at `wantedIndex`, or whichever is running, as soon as it is
   * abortable. If no decision is made in time, the cancellation still stands on this node.
   * @throws {OperatingError} `not_leader`; `conflict` if that write is not running or is decided.
   */
  async cancel(wantedIndex: number | undefined): Promise<Cancellation> {
    const { status, apply, clock } = this.#options;
    if (!status.isLeader) throw notLeader();
    const index = wantedIndex ?? (apply.pending ?? apply.longWrite)?.index;
    if (index === undefined) {
      throw new OperatingError("conflict", "Cannot cancel a write: no long write is running");
    }
    if (apply.pending?.index !== index) {
      const why = apply.longWrite?.index === index
        ? "the cluster has already decided on it"
        : "it is not running";
      throw new OperatingError("conflict", `Cannot cancel the write at index ${index}: ${why}`);
    }
    if (this.#canceled?.index !== index) this.#canceled = { index, found: Promise.withResolvers() };
    const { found } = this.#canceled;
    apply.pollDecision();
    const late = Promise.withResolvers<undefined>();
    const timer = clock.startTimer(CANCEL_WAIT_MS_MAX, () => late.resolve(undefined));
    const decided = await Promise.race([found.promise, late.promise]);
    timer.cancel();
    if (decided === undefined) return { index, outcome: "pending" };
    return { index, outcome: decided.decision === "abort" ? "aborted" : "finished" };
  }

  /**
   * Responds to a member that waits for a decision on the entry. A leader that has applied the entry
   * proposes to run it, because the leader may have needed no decision itself. If the log already
   * has a decision, that one comes first and holds.
   *
   * A leader without the database has passed over the entry (V3), which may never end. It proposes to
   * abort an entry that is abortable and overdue on the member: no replica commits that without a decision.
   */
  onStatusAsked(index: LogIndex, abortReason?: string): EntryStatus {
    const { status, writes, onFatal } = this.#options;
    const answer = this.#statusOf(index);
    if (answer.state === "applied" && status.isLeader && this.#confirmed !== index) {
      this.#confirmed = index;
      const decision = abortReason === undefined ? runOf(index) : abortOf(index, abortReason);
      const confirmed = failureOf(writes.writeDecision(decision)).then((failure) => {
        // The follower asks again.
        if (failure !== undefined) this.#confirmed = undefined;
      });
      runInBackground(confirmed, onFatal);
    }
    return answer;
  }

  #statusOf(index: LogIndex): EntryStatus {
    const { apply } = this.#options;
    const { crashes } = this.#options.stateMachine;
    const { ledTerms } = crashes;
    if (apply.appliedIndex >= index) return { state: "applied", ledTerms };
    const isBlocked = apply.pending?.index === index;
    const other = isBlocked ? "blocked" : apply.isBusy ? "running" : "behind";
    return { state: crashes.poisonState(index) ?? other, ledTerms };
  }

  #propose(index: LogIndex, decision: Decision): void {
    this.#deciding = index;
    // If it fails, another leader decides, or the next `onMissing` tries again.
    const proposed = unlessFailed(this.#options.writes.writeDecision(decision)).then(() => {
      // The next entry may have become pending while this decision was in flight.
      if (this.#deciding === index) this.#deciding = undefined;
    });
    runInBackground(proposed, this.#options.onFatal);
  }
}
