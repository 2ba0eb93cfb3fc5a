/**
 * Decides whether a long or blocked entry is run or aborted (long writes, A4). Every replica runs a
 * long write at once. The leader proposes `run` when its own run finishes, and `abort` when the time
 * is up or the operator cancels. The first decision in the log holds, whichever leader proposed it.
 *
 * Related: decision_search.ts finds a decision in the log, crash_loop_breaker.ts decides whether a
 * poison entry may be aborted, and waiting_follower.ts handles a follower that gets no decision.
 */
import { runInBackground } from "../../base/background.ts";
import { OperatingError } from "../../base/errors.ts";
import type { LogIndex, NodeId } from "../../base/ids.ts";
import { CRASH_REASON } from "../../command/command.ts";
import { encodeCommand } from "../../command/command_encoder.ts";
import type { Clock } from "../../os/clock.ts";
import type { DecisionSource, LocalAction } from "../apply/pending_decision.ts";
import type { EventLoop } from "../event_loop.ts";
import type {
  ApplyPort,
  AskEntryStatus,
  Decision,
  EntryStatus,
  LogPort,
  PendingEntry,
} from "../ports.ts";
import { CrashLoopBreaker } from "./crash_loop_breaker.ts";
import { abortOf, decide, runOf } from "./decision_rule.ts";
import { WaitingFollower, type WaitingFollowerOptions } from "./waiting_follower.ts";

/** How long a cancellation waits for the decision. */
export const CANCEL_WAIT_MS_MAX = 10_000;

export interface DecisionsOptions extends Pick<WaitingFollowerOptions, "leaderBarrier"> {
  /** A function, because the loop is constructed after this object. */
  readonly loop: () => EventLoop;
  readonly log: LogPort;
  readonly stateMachine: Pick<ApplyPort, "applied" | "crashes">;
  readonly clock: Clock;
  /** How long a write without a `db_timeout` may run. */
  readonly maxWriteMs: number;
  /** Absent where there are no other members. */
  readonly askEntryStatus?: AskEntryStatus | undefined;
  /**
   * Proposes a decision ahead of all queued writes.
   * @throws {OperatingError} if it may not have entered the log.
   */
  readonly propose: (payload: Uint8Array) => Promise<unknown>;
  /** Called with each decision that this node obeys. */
  readonly onDecision?: (decision: Decision) => void;
  readonly onFatal: (error: unknown) => void;
}

/** One per node. */
export class Decisions implements DecisionSource {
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
    | { readonly index: LogIndex; readonly found: PromiseWithResolvers<Decision> }
    | undefined;

  constructor(options: DecisionsOptions) {
    this.#options = options;
    const { crashes } = options.stateMachine;
    const askEntryStatus = (member: NodeId, index: LogIndex): Promise<EntryStatus> => {
      if (member === options.loop().raft.id) return Promise.resolve(this.#statusOf(index));
      return options.askEntryStatus?.(member, index) ??
        Promise.reject(new OperatingError("not_ready", "no connection to other members"));
    };
    this.#follower = new WaitingFollower({ ...options, askEntryStatus });
    this.#breaker = new CrashLoopBreaker({ ...options, crashes, askEntryStatus });
  }

  onMissing(entry: PendingEntry, searchedIndex: LogIndex): LocalAction {
    const { loop, stateMachine, clock, maxWriteMs } = this.#options;
    const { index } = entry;
    const poison = entry.state === "blocked" && entry.shortage === undefined
      ? stateMachine.crashes.poisonState(index)
      : undefined;
    if (loop().role.role !== "leader") {
      if (entry.state === "running") return "wait";
      const isPoison = !this.mayRun(index);
      this.#follower.onWaiting(index, { isPoison });
      // No leader can be elected while a membership change waits behind this entry.
      if (poison === "uncertain" && this.#follower.isLeaderless) this.#retried = index;
      return !isPoison && this.#follower.hasLeaderRun(index, searchedIndex) ? "run" : "wait";
    }
    // Only a leader that has committed in its term knows that the log holds no decision yet.
    if (!loop().isOfOwnTerm(searchedIndex) || this.#deciding === index) return "wait";
    if (poison !== undefined) return this.#decideOnPoison(index);
    const isCanceled = this.#canceled?.index === index;
    const decision = decide(entry, { nowMs: clock.monotonicMs(), maxWriteMs, isCanceled });
    if (decision !== undefined) this.#propose(index, decision);
    return "wait";
  }

  #decideOnPoison(index: LogIndex): LocalAction {
    const decision = this.#breaker.decide(index);
    if (decision === "abort") this.#propose(index, abortOf(index, CRASH_REASON));
    if (decision !== "retry") return "wait";
    this.#retried = index;
    return "retry";
  }

  mayRun(index: LogIndex): boolean {
    return index === this.#retried ||
      this.#options.stateMachine.crashes.poisonState(index) === undefined;
  }

  onFound(decision: Decision): void {
    if (this.#canceled?.index === decision.index) this.#canceled.found.resolve(decision);
    this.#options.onDecision?.(decision);
  }

  /**
   * On the leader, aborts the long write at `index` as soon as it is abortable.
   * @returns the decision that holds, which is `run` if the write finished first.
   * @throws {OperatingError} `conflict` if that write is not running or is already decided;
   * `timeout` if no decision is made in time. The cancellation then still stands on this node.
   */
  async cancel(index: LogIndex): Promise<Decision> {
    const { loop, clock } = this.#options;
    const { applyQueue } = loop();
    if (applyQueue.pending?.index !== index) {
      const why = applyQueue.longWrite?.index === index
        ? "the cluster has already decided on it"
        : "it is not running";
      throw new OperatingError("conflict", `Cannot cancel the write at index ${index}: ${why}`);
    }
    if (this.#canceled?.index !== index) this.#canceled = { index, found: Promise.withResolvers() };
    const { found } = this.#canceled;
    applyQueue.pollDecision();
    const late = Promise.withResolvers<never>();
    const text = `The write at index ${index} cannot be interrupted yet; it is aborted once it can`;
    const timer = clock.startTimer(CANCEL_WAIT_MS_MAX, () => {
      late.reject(new OperatingError("timeout", text));
    });
    try {
      return await Promise.race([found.promise, late.promise]);
    } finally {
      timer.cancel();
    }
  }

  /**
   * Responds to a member that waits for a decision on the entry. A leader that has applied the entry
   * proposes to run it, because the leader may have needed no decision itself. If the log already
   * has a decision, that one comes first and holds.
   */
  onStatusAsked(index: LogIndex): EntryStatus {
    const { loop, onFatal } = this.#options;
    const status = this.#statusOf(index);
    if (status.state === "applied" && loop().role.role === "leader" && this.#confirmed !== index) {
      this.#confirmed = index;
      const confirmed = this.#tryPropose(runOf(index)).then((isProposed) => {
        // The follower asks again.
        if (!isProposed) this.#confirmed = undefined;
      });
      runInBackground(confirmed, onFatal);
    }
    return status;
  }

  #statusOf(index: LogIndex): EntryStatus {
    const { applyQueue } = this.#options.loop();
    const { crashes } = this.#options.stateMachine;
    const { ledTerms } = crashes;
    if (applyQueue.appliedIndex >= index) return { state: "applied", ledTerms };
    const isBlocked = applyQueue.pending?.index === index;
    const other = isBlocked ? "blocked" : applyQueue.isBusy ? "running" : "behind";
    return { state: crashes.poisonState(index) ?? other, ledTerms };
  }

  #propose(index: LogIndex, decision: Decision): void {
    this.#deciding = index;
    // If it fails, another leader decides, or the next `onMissing` tries again.
    const proposed = this.#tryPropose(decision).then(() => {
      // The next entry may have become pending while this decision was in flight.
      if (this.#deciding === index) this.#deciding = undefined;
    });
    runInBackground(proposed, this.#options.onFatal);
  }

  /** @returns false if the decision may not have entered the log. */
  async #tryPropose(decision: Decision): Promise<boolean> {
    try {
      await this.#options.propose(encodeCommand({ kind: "decision", ...decision }));
      return true;
    } catch (error) {
      if (error instanceof OperatingError) return false;
      throw error;
    }
  }
}
