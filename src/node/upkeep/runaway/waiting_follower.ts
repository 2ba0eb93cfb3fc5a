/**
 * What a follower does while it waits for a decision and the log holds none that it can obey (long
 * writes, A4; crash-loop breaker, A4b).
 *
 * A write may be long on a follower and short on the leader. The follower therefore asks the leader,
 * which proposes to run an entry that it has applied. A follower for which the entry is poison
 * cannot run it, and requests a snapshot instead.
 */
import { runInBackground } from "../../../base/async/background.ts";
import { unlessFailed } from "../../../base/errors/errors.ts";
import type { LogIndex } from "../../../base/names/ids.ts";
import type { Clock } from "../../../base/os/clock.ts";
import { NO_NODE } from "../../../raft/types.ts";
import type { Node } from "../../member/node.ts";
import type { AskEntryStatus } from "../../ports/crash_records.ts";

/** The delay before the first status call, which a decision in flight beats. It then doubles. */
const ASK_DELAY_MS_MIN = 25;
export const ASK_INTERVAL_MS = 500;

/** After this long without a response, the leader is assumed to be down. */
export const SILENT_LEADER_MS = 10_000;

export interface WaitingFollowerOptions extends Pick<Node, "status" | "leadership"> {
  readonly clock: Clock;
  readonly askEntryStatus: AskEntryStatus;
  readonly onFatal: (error: unknown) => void;
}

interface Waiting {
  readonly isPoison: boolean;
  /** @see AskEntryStatus */
  readonly abortReason?: string | undefined;
}

interface Wait {
  readonly index: number;
  answeredMs: number;
  nextAskMs: number;
  delayMs: number;
  isAppliedByLeader: boolean;
}

/** One per node. */
export class WaitingFollower {
  readonly #options: WaitingFollowerOptions;
  #wait = newWait(0, 0);

  constructor(options: WaitingFollowerOptions) {
    this.#options = options;
  }

  /** Whether no leader has responded for `SILENT_LEADER_MS`, and none is known. */
  get isLeaderless(): boolean {
    return this.#isLeaderSilent && this.#options.status.leaderId === NO_NODE;
  }

  get #isLeaderSilent(): boolean {
    return this.#options.clock.monotonicMs() - this.#wait.answeredMs >= SILENT_LEADER_MS;
  }

  /** Called on each tick while this node is not the leader and waits for the entry's decision. */
  onWaiting(index: LogIndex, { isPoison, abortReason }: Waiting): void {
    const { status, leadership, clock, onFatal } = this.#options;
    const nowMs = clock.monotonicMs();
    if (this.#wait.index !== index) this.#wait = newWait(index, nowMs);
    if (status.leaderId === NO_NODE || nowMs < this.#wait.nextAskMs) return;
    if (!isPoison || !(this.#wait.isAppliedByLeader || this.#isLeaderSilent)) {
      return runInBackground(this.#ask(index, abortReason), onFatal);
    }
    leadership.requestSnapshot();
    // The next leader may not have applied it.
    this.#wait.isAppliedByLeader = false;
    this.#wait.answeredMs = nowMs;
  }

  async #ask(index: LogIndex, abortReason: string | undefined): Promise<void> {
    const { status, clock, askEntryStatus } = this.#options;
    const wait = this.#wait;
    wait.nextAskMs = Infinity;
    // If the leader does not respond, the follower asks again.
    const answer = await unlessFailed(askEntryStatus(status.leaderId, index, abortReason));
    if (answer !== undefined) {
      wait.answeredMs = clock.monotonicMs();
      wait.isAppliedByLeader = answer.state === "applied";
    }
    wait.delayMs = Math.min(2 * wait.delayMs, ASK_INTERVAL_MS);
    wait.nextAskMs = clock.monotonicMs() + wait.delayMs;
  }
}

function newWait(index: number, nowMs: number): Wait {
  const delayMs = ASK_DELAY_MS_MIN;
  return {
    index,
    answeredMs: nowMs,
    nextAskMs: nowMs + delayMs,
    delayMs,
    isAppliedByLeader: false,
  };
}
