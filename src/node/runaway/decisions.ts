/**
 * Decides whether a blocked entry, one that may never finish, is run or aborted (runaway writes,
 * A4). The leader makes a dry run and proposes the outcome as a decision entry. The first decision
 * in the log holds, no matter which leader proposed it.
 *
 * Related: decision_search.ts finds a decision in the log, crash_loop_breaker.ts decides whether a
 * poison entry may be aborted, and blocked_follower.ts handles a blocked follower.
 */
import { runInBackground } from "../../base/background.ts";
import { OperatingError } from "../../base/errors.ts";
import type { LogIndex, NodeId } from "../../base/ids.ts";
import { encodeCommand } from "../../command/command_encoder.ts";
import type { Clock } from "../../os/clock.ts";
import type { BlockedAt, DecisionSource } from "../apply/apply_queue.ts";
import { BlockedFollower } from "./blocked_follower.ts";
import { CrashLoopBreaker } from "./crash_loop_breaker.ts";
import type { EventLoop } from "../event_loop.ts";
import type { ApplyPort, AskEntryStatus, EntryStatus, LogPort } from "../ports.ts";

export interface DecisionsOptions {
  /** A function, because the loop is constructed after this object. */
  readonly loop: () => EventLoop;
  readonly log: LogPort;
  readonly stateMachine: Pick<ApplyPort, "crashes" | "dryRunBlocked">;
  readonly clock: Clock;
  /** The smallest known memory limit among the other members; `Infinity` if there are none. */
  readonly othersMemoryBytes: () => number;
  /** Absent where there are no other members. */
  readonly askEntryStatus?: AskEntryStatus | undefined;
  /**
   * Proposes a decision ahead of all queued writes.
   * @throws {OperatingError} if it may not have entered the log.
   */
  readonly propose: (payload: Uint8Array) => Promise<unknown>;
  readonly onFatal: (error: unknown) => void;
}

/** One per node. */
export class Decisions implements DecisionSource {
  readonly #options: DecisionsOptions;
  readonly #follower: BlockedFollower;
  readonly #breaker: CrashLoopBreaker;
  /** The entry whose dry run or decision is in flight. */
  #deciding: LogIndex | undefined;
  /** The poison entry that this node runs once more. */
  #retried: LogIndex | undefined;
  /** The last entry that this node has applied and then proposed to run, for a blocked follower. */
  #confirmed: LogIndex | undefined;

  constructor(options: DecisionsOptions) {
    this.#options = options;
    const { crashes } = options.stateMachine;
    const askEntryStatus = (member: NodeId, index: LogIndex): Promise<EntryStatus> => {
      if (member === options.loop().raft.id) return Promise.resolve(this.#statusOf(index));
      return options.askEntryStatus?.(member, index) ??
        Promise.reject(new OperatingError("not_ready", "no connection to other members"));
    };
    this.#follower = new BlockedFollower({ ...options, askEntryStatus });
    this.#breaker = new CrashLoopBreaker({ ...options, crashes, askEntryStatus });
  }

  /** Called repeatedly while the committed log has no decision that this node may obey. */
  onMissing(blocked: BlockedAt): void {
    const { loop, stateMachine, onFatal } = this.#options;
    const { index } = blocked;
    const isPoison = !this.mayRun(blocked);
    if (loop().role.role !== "leader") {
      this.#follower.onBlocked(index, { isPoison });
      // No leader can be elected while a membership change waits behind this entry.
      const isUncertain = stateMachine.crashes.poisonState(index) === "uncertain";
      if (isUncertain && this.#follower.isLeaderless) this.#retried = index;
      return;
    }
    // Only a leader that has committed in its term knows that the log holds no decision yet.
    if (!loop().isOfOwnTerm(loop().hardState.commit) || this.#deciding === index) return;
    if (isPoison) {
      const decision = this.#breaker.decide(index);
      // The next search obeys a decision to run the entry. If there is none, it gets a dry run.
      if (decision === "retry") this.#retried = index;
      if (decision !== "abort") return;
    }
    this.#deciding = index;
    runInBackground(this.#dryRunAndDecide(index), onFatal);
  }

  /** Whether this node may obey a decision to run the blocked entry. */
  mayRun({ index }: BlockedAt): boolean {
    return index === this.#retried ||
      this.#options.stateMachine.crashes.poisonState(index) === undefined;
  }

  /**
   * Responds to a member that is blocked on the entry. A leader that has applied the entry proposes
   * to run it, because the leader may have needed no decision itself. If the log already has a
   * decision, that one comes first and holds.
   */
  onStatusAsked(index: LogIndex): EntryStatus {
    const { loop, onFatal } = this.#options;
    const status = this.#statusOf(index);
    if (status.state === "applied" && loop().role.role === "leader" && this.#confirmed !== index) {
      this.#confirmed = index;
      runInBackground(this.#confirm(index), onFatal);
    }
    return status;
  }

  #statusOf(index: LogIndex): EntryStatus {
    const { applyQueue } = this.#options.loop();
    const { crashes } = this.#options.stateMachine;
    const { ledTerms } = crashes;
    if (applyQueue.appliedIndex >= index) return { state: "applied", ledTerms };
    const isBlocked = applyQueue.isBlocked && applyQueue.appliedIndex + 1 === index;
    const other = applyQueue.isBusy ? "running" : isBlocked ? "blocked" : "behind";
    return { state: crashes.poisonState(index) ?? other, ledTerms };
  }

  async #confirm(index: LogIndex): Promise<void> {
    try {
      await this.#options.propose(
        encodeCommand({ kind: "decision", index, decision: "run", reason: "" }),
      );
    } catch (error) {
      if (!(error instanceof OperatingError)) throw error;
      // The follower asks again.
      this.#confirmed = undefined;
    }
  }

  async #dryRunAndDecide(index: LogIndex): Promise<void> {
    const { stateMachine, propose, othersMemoryBytes } = this.#options;
    const { finished, reason } = await stateMachine.dryRunBlocked(index, {
      othersMemoryBytes: othersMemoryBytes(),
    });
    // The log had a decision after all, and another entry is now blocked.
    if (this.#deciding !== index) return;
    const decision = finished ? "run" : "abort";
    try {
      await propose(
        encodeCommand({ kind: "decision", index, decision, reason: finished ? "" : reason }),
      );
    } catch (error) {
      // Another leader decides, or the next `onMissing` retries.
      if (!(error instanceof OperatingError)) throw error;
    } finally {
      // The next entry may have become blocked while this decision was in flight.
      if (this.#deciding === index) this.#deciding = undefined;
    }
  }
}
