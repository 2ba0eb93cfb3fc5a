/**
 * What a follower does while it is blocked on an entry and the log holds no decision that it can
 * obey (runaway writes, A4; crash-loop breaker, A4b).
 *
 * Replicas count an entry's work differently, so a follower may exceed a limit that the leader
 * stays below. It therefore asks the leader, which proposes to run an entry that it has applied. A
 * follower for which the entry is poison cannot run it, and requests a snapshot instead.
 */
import { runInBackground } from "../../base/background.ts";
import { OperatingError } from "../../base/errors.ts";
import type { LogIndex } from "../../base/ids.ts";
import type { Clock } from "../../os/clock.ts";
import { NO_NODE } from "../../raft/types.ts";
import type { EventLoop } from "../event_loop.ts";
import type { AskEntryStatus } from "../ports.ts";

/** The delay before and between status calls. A decision that is in flight arrives sooner. */
export const ASK_INTERVAL_MS = 500;

/**
 * After this long without a response, the leader is assumed to be down, or to run a release without
 * the status call.
 */
export const SILENT_LEADER_MS = 10_000;

export interface BlockedFollowerOptions {
  readonly loop: () => EventLoop;
  readonly clock: Clock;
  readonly askEntryStatus: AskEntryStatus;
  readonly onFatal: (error: unknown) => void;
}

/** One per node. */
export class BlockedFollower {
  readonly #options: BlockedFollowerOptions;
  #wait = { index: 0, answeredMs: 0, nextAskMs: 0, isAppliedByLeader: false };

  constructor(options: BlockedFollowerOptions) {
    this.#options = options;
  }

  /** Whether no leader has responded for `SILENT_LEADER_MS`, and none is known. */
  get isLeaderless(): boolean {
    return this.#isLeaderSilent && this.#options.loop().role.leader === NO_NODE;
  }

  get #isLeaderSilent(): boolean {
    return this.#options.clock.monotonicMs() - this.#wait.answeredMs >= SILENT_LEADER_MS;
  }

  /** Called on each tick while this node is not the leader and is blocked on the entry. */
  onBlocked(index: LogIndex, { isPoison }: { readonly isPoison: boolean }): void {
    const { loop, clock, onFatal } = this.#options;
    const nowMs = clock.monotonicMs();
    if (this.#wait.index !== index) {
      const nextAskMs = nowMs + ASK_INTERVAL_MS;
      this.#wait = { index, answeredMs: nowMs, nextAskMs, isAppliedByLeader: false };
    }
    if (loop().role.leader === NO_NODE || nowMs < this.#wait.nextAskMs) return;
    if (!isPoison || !(this.#wait.isAppliedByLeader || this.#isLeaderSilent)) {
      return runInBackground(this.#ask(index), onFatal);
    }
    if (!loop().raft.state.wantsSnapshot) loop().raft.requestSnapshot();
    // The next leader may not have applied it.
    this.#wait.isAppliedByLeader = false;
    this.#wait.answeredMs = nowMs;
  }

  async #ask(index: LogIndex): Promise<void> {
    const { loop, clock, askEntryStatus } = this.#options;
    const wait = this.#wait;
    wait.nextAskMs = Infinity;
    try {
      const { state } = await askEntryStatus(loop().role.leader, index);
      wait.answeredMs = clock.monotonicMs();
      wait.isAppliedByLeader = state === "applied";
    } catch (error) {
      if (!(error instanceof OperatingError)) throw error;
    }
    wait.nextAskMs = clock.monotonicMs() + ASK_INTERVAL_MS;
  }
}
