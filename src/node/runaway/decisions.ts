/**
 * The leader's part in the verdict on an entry that was parked, since it may never end (rule A4): it tries the entry,
 * and puts what came of it to the log. The first verdict in the log holds, whoever proposed it.
 * Not here: looking for a verdict in the log (decision_search.ts), whether a poison entry may be aborted
 * (crash_loop_breaker.ts), what a follower does meanwhile (blocked_follower.ts).
 */
import { runInBackground } from "../../base/background.ts";
import { OperatingError } from "../../base/errors.ts";
import type { LogIndex, NodeId } from "../../base/ids.ts";
import { encodeCommand } from "../../command/command_encoder.ts";
import type { Clock } from "../../os/clock.ts";
import type { DecisionSource, Parked } from "../apply/apply_queue.ts";
import { BlockedFollower } from "./blocked_follower.ts";
import { CrashLoopBreaker } from "./crash_loop_breaker.ts";
import type { EventLoop } from "../event_loop.ts";
import type { ApplyPort, AskEntryStatus, EntryStatus, LogPort } from "../ports.ts";

/** What the verdicts need. */
export interface VerdictsOptions {
  /** A function, because the loop is constructed after this object. */
  readonly loop: () => EventLoop;
  readonly log: LogPort;
  readonly stateMachine: Pick<ApplyPort, "crashes" | "tryParked">;
  readonly clock: Clock;
  /** What the smallest of the other members can have, as far as is known; `Infinity` where there is none. */
  readonly othersMemoryBytes: () => number;
  /** Absent where there are no other members. */
  readonly askEntryStatus?: AskEntryStatus | undefined;
  /** Puts a verdict before all writes that wait. @throws {OperatingError} when it may not come into the log. */
  readonly propose: (payload: Uint8Array) => Promise<unknown>;
  readonly onFatal: (error: unknown) => void;
}

/** See the file's header. One per node. */
export class Verdicts implements DecisionSource {
  readonly #options: VerdictsOptions;
  readonly #follower: BlockedFollower;
  readonly #breaker: CrashLoopBreaker;
  /** The entry that is being tried, or whose verdict is on its way. */
  #trying: LogIndex | undefined;
  /** The poison entry that this node runs once more. */
  #retried: LogIndex | undefined;
  /** The last entry that this node, having applied it, has proposed to run for a follower. */
  #confirmed: LogIndex | undefined;

  constructor(options: VerdictsOptions) {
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

  /** What is committed holds no verdict on the parked entry that this node obeys. Called again and again while that is so. */
  onMissing(parked: Parked): void {
    const { loop, stateMachine, onFatal } = this.#options;
    const { index } = parked;
    const isPoison = !this.mayRun(parked);
    if (loop().role.role !== "leader") {
      this.#follower.onBlocked(index, { isPoison });
      // Behind a membership change that waits for this entry, no leader can be elected.
      const isUncertain = stateMachine.crashes.poisonState(index) === "uncertain";
      if (isUncertain && this.#follower.isLeaderless) this.#retried = index;
      return;
    }
    // Only a leader that has committed in its term knows that the log holds no verdict yet.
    if (!loop().isOfOwnTerm(loop().hardState.commit) || this.#trying === index) return;
    if (isPoison) {
      const decision = this.#breaker.decide(index);
      // The next search obeys a verdict to run it; where there is none, the entry gets a dry run.
      if (decision === "retry") this.#retried = index;
      if (decision !== "abort") return;
    }
    this.#trying = index;
    runInBackground(this.#tryEntry(index), onFatal);
  }

  /** Whether this node obeys a verdict to run the parked entry. */
  mayRun({ index }: Parked): boolean {
    return index === this.#retried ||
      this.#options.stateMachine.crashes.poisonState(index) === undefined;
  }

  /**
   * Answers a member that is blocked on the entry. A leader that has applied the entry proposes to run it: it may have needed no
   * verdict itself. If the log has one already, that one comes first and holds.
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
        encodeCommand({ kind: "verdict", index, verdict: "run", reason: "" }),
      );
    } catch (error) {
      if (!(error instanceof OperatingError)) throw error;
      // The follower asks again.
      this.#confirmed = undefined;
    }
  }

  async #tryEntry(index: LogIndex): Promise<void> {
    const { stateMachine, propose, othersMemoryBytes } = this.#options;
    const { ended, reason } = await stateMachine.tryParked(index, {
      othersMemoryBytes: othersMemoryBytes(),
    });
    // The log had a verdict after all, and another entry is parked.
    if (this.#trying !== index) return;
    const verdict = ended ? "run" : "void";
    try {
      await propose(
        encodeCommand({ kind: "verdict", index, verdict, reason: ended ? "" : reason }),
      );
    } catch (error) {
      // Another leader decides, or the next missing verdict tries again.
      if (!(error instanceof OperatingError)) throw error;
    } finally {
      // While this verdict was on its way the next entry may have been parked.
      if (this.#trying === index) this.#trying = undefined;
    }
  }
}
