/**
 * The leader's part of the crash-loop breaker (A4b): decides what happens to a poison entry, one
 * that crashed or hung this node, or in which SQLite has raised an unexpected error.
 *
 * An acknowledged write must never be aborted, so the leader first polls all voters. It aborts the
 * entry when none of them has ever applied it. Voters that do not confirm this, for example because
 * they are down, are ignored only when they cannot have acknowledged anything: a majority has never
 * applied the entry, and every term since the entry was led by a member of that majority. If a
 * voter has applied the entry, or still may, leadership is transferred to it, and this node then
 * gets a snapshot from it.
 *
 * state_machine/main/writes/crash_records.ts finds the entry; decisions.ts proposes the decision.
 */
import { runInBackground } from "../../../base/async/background.ts";
import { unlessFailed } from "../../../base/errors/errors.ts";
import { type LogIndex, logIndex, type NodeId } from "../../../base/names/ids.ts";
import type { Clock } from "../../../base/os/clock.ts";
import { allVoters } from "../../../raft/membership/configuration.ts";
import type { Node } from "../../member/node.ts";
import type { AskEntryStatus, CrashRecordsPort, EntryStatus } from "../../ports/crash_records.ts";
import type { LogPort } from "../../ports/log.ts";

const POLL_INTERVAL_MS = 250;

/**
 * How long the leader waits for a voter that is down or behind. It may be restarting after the same
 * crash.
 */
export const ABSENT_WAIT_MS = 10_000;

/**
 * `retry`: the entry may have been acknowledged, and no voter has its effects, so this node runs it
 * again.
 */
export type BreakerDecision = "wait" | "abort" | "retry";

export interface CrashLoopBreakerOptions extends Pick<Node, "status" | "members" | "leadership"> {
  readonly log: Pick<LogPort, "term" | "lastIndex">;
  readonly crashes: CrashRecordsPort;
  readonly clock: Clock;
  /** Also accepts this node's own id. */
  readonly askEntryStatus: AskEntryStatus;
  readonly onFatal: (error: unknown) => void;
}

/** The polling for one entry in one term of this leader. */
interface Inquiry {
  readonly index: LogIndex;
  readonly term: number;
  readonly sinceMs: number;
  /** Infinity while a poll is in flight. */
  nextPollMs: number;
  /**
   * The result of the last poll, until it is evaluated. Voters that did not respond are missing.
   */
  statuses: ReadonlyMap<NodeId, EntryStatus> | undefined;
  /** Voters to which a transfer of the leadership was started. */
  readonly offered: Set<NodeId>;
  isReported: boolean;
}

/** One per node. */
export class CrashLoopBreaker {
  readonly #options: CrashLoopBreakerOptions;
  #inquiry: Inquiry | undefined;

  constructor(options: CrashLoopBreakerOptions) {
    this.#options = options;
  }

  /**
   * Called on each tick while this node is the leader, has committed in its term, and is blocked on
   * the poison entry.
   */
  decide(index: LogIndex): BreakerDecision {
    const { leadership, clock, onFatal } = this.#options;
    const inquiry = this.#inquiryFor(index);
    const { statuses } = inquiry;
    inquiry.statuses = undefined;
    if (leadership.isTransferring) return "wait";
    if (statuses !== undefined) return this.#evaluate(inquiry, statuses);
    if (clock.monotonicMs() >= inquiry.nextPollMs) runInBackground(this.#poll(inquiry), onFatal);
    return "wait";
  }

  #inquiryFor(index: LogIndex): Inquiry {
    const { term } = this.#options.status;
    if (this.#inquiry?.index === index && this.#inquiry.term === term) return this.#inquiry;
    const sinceMs = this.#options.clock.monotonicMs();
    const fresh = { statuses: undefined, offered: new Set<NodeId>(), isReported: false };
    return this.#inquiry = { index, term, sinceMs, nextPollMs: sinceMs, ...fresh };
  }

  async #poll(inquiry: Inquiry): Promise<void> {
    const { members, clock, askEntryStatus } = this.#options;
    inquiry.nextPollMs = Infinity;
    const statuses = new Map<NodeId, EntryStatus>();
    await Promise.all(
      allVoters(members.configuration).map(async (voter) => {
        const answer = await unlessFailed(askEntryStatus(voter, inquiry.index));
        if (answer !== undefined) statuses.set(voter, answer);
      }),
    );
    inquiry.statuses = statuses;
    inquiry.nextPollMs = clock.monotonicMs() + POLL_INTERVAL_MS;
  }

  #evaluate(inquiry: Inquiry, statuses: ReadonlyMap<NodeId, EntryStatus>): BreakerDecision {
    const { members, leadership, crashes, clock } = this.#options;
    const { index } = inquiry;
    const voters = allVoters(members.configuration);
    const having = (state: EntryStatus["state"]): NodeId[] =>
      voters.filter((voter) => statuses.get(voter)?.state === state);
    const [applied] = having("applied");
    if (applied !== undefined) {
      leadership.transferLeadership(applied);
      return "wait";
    }
    if (having("running").length > 0) return "wait";
    if (crashes.isAbortForced(index) || having("unapplied").length === voters.length) {
      return "abort";
    }
    // A blocked voter decides from its own run as the leader, and may have more memory.
    if (this.#offer(having("blocked"), inquiry.offered)) return "wait";
    const isWaitOver = clock.monotonicMs() - inquiry.sinceMs >= ABSENT_WAIT_MS;
    const hasAllAnswers = having("unapplied").length + having("uncertain").length === voters.length;
    const mayWait = !hasAllAnswers && !isWaitOver;
    // An error stops no process, so a voter that is down is not about to return from this entry.
    const expectsVoter = crashes.failureOf(index) === undefined || having("behind").length > 0;
    if (mayWait && expectsVoter) return "wait";
    if (this.#isUnacknowledged(index, statuses)) return "abort";
    if (mayWait) return "wait";
    const isUncertain = crashes.poisonState(index) === "uncertain";
    if (!inquiry.isReported) {
      inquiry.isReported = true;
      const who = isUncertain ? "this node" : "a voter that is down or has lost its state";
      crashes.onUndecided(index, `${who} may have applied it before`);
    }
    if (isUncertain) return "retry";
    this.#offer(having("uncertain"), inquiry.offered);
    return "wait";
  }

  /**
   * Starts a transfer to the first candidate that is not in `offered`.
   * @returns whether there was one.
   */
  #offer(candidates: readonly NodeId[], offered: Set<NodeId>): boolean {
    const successor = candidates.find((voter) => !offered.has(voter));
    if (successor === undefined) return false;
    offered.add(successor);
    this.#options.leadership.transferLeadership(successor);
    return true;
  }

  /**
   * Only a leader acknowledges writes, and each leader that did has entries of its term in this
   * log.
   */
  #isUnacknowledged(index: LogIndex, statuses: ReadonlyMap<NodeId, EntryStatus>): boolean {
    const { members, log } = this.#options;
    const unapplied = [...statuses.values()].filter(({ state }) => state === "unapplied");
    if (2 * unapplied.length <= allVoters(members.configuration).length) return false;
    const ledTerms = new Set(unapplied.flatMap((each) => each.ledTerms));
    for (let at: number = index; at <= log.lastIndex; at++) {
      if (!ledTerms.has(log.term(logIndex(at)) ?? 0)) return false;
    }
    return true;
  }
}
