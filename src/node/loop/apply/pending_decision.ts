/**
 * Connects the entry that needs a decision with the log and the state machine (long writes, A4): it
 * searches the committed log for the decision, and delivers it. The entry is always the next one to
 * be applied.
 */
import { assertDefined } from "../../../base/errors/assert.ts";
import { type LogIndex, logIndex } from "../../../base/names/ids.ts";
import type { ApplyPort, Blocked, Decision, LongWrite, PendingEntry } from "../../ports/apply.ts";
import type { LogPort } from "../../ports/log.ts";
import { DecisionSearch } from "./decision_search.ts";

/** What to do without a decision in the log. `retry`: let a poison entry run once more. */
export type LocalAction = "wait" | "retry";

/** Implemented by upkeep/runaway/decisions.ts. */
export interface DecisionSource {
  /** Whether this node may obey a decision to run the entry. Polled until it returns true. */
  mayRun(index: LogIndex): boolean;
  /** The log has no decision that this node may obey up to `searchedIndex`. Called repeatedly. */
  onMissing(entry: PendingEntry, searchedIndex: LogIndex): LocalAction;
  onFound(decision: Decision): void;
}

export interface PendingDecisionOptions {
  readonly stateMachine: Pick<ApplyPort, "decision" | "retry">;
  readonly log: LogPort;
  /** The blocked entry may be sent again. */
  readonly onUnblocked: () => void;
  /** Called when `unappliedIndex` has been set, so that reads up to `index` may run. */
  readonly onReadable: (index: LogIndex) => void;
  readonly onFatal: (error: unknown) => void;
}

/** One per apply queue. */
export class PendingDecision {
  readonly #options: PendingDecisionOptions;
  #source: DecisionSource | undefined;
  #committed = 0;
  #entry: PendingEntry | undefined;
  /** Undefined once the entry has its decision. */
  #search: DecisionSearch | undefined;
  #unappliedIndex = 0;

  constructor(options: PendingDecisionOptions) {
    this.#options = options;
  }

  start(decisions: DecisionSource): void {
    this.#source = decisions;
  }

  get #decisions(): DecisionSource {
    return assertDefined(this.#source, "PendingDecision: not started");
  }

  /** The entry that has no decision yet. */
  get entry(): PendingEntry | undefined {
    return this.#search === undefined ? undefined : this.#entry;
  }

  get #isBlocked(): boolean {
    return this.entry?.state === "blocked";
  }

  /**
   * The highest ReadIndex that this node can serve while an abortable write awaits its decision.
   * Such a write commits on no replica before its decision is committed. While the commit index was
   * at most this value, no replica had therefore applied more than this node has now, so the read
   * is linearizable.
   */
  get unappliedIndex(): number {
    return this.#unappliedIndex;
  }

  /** The log is committed and readable up to `index`. */
  advance(index: LogIndex): void {
    this.#committed = Math.max(this.#committed, index);
    this.poll();
  }

  /** Resumes the search. If it finds no decision, `DecisionSource.onMissing` is called again. */
  poll(): void {
    this.#search?.advance(logIndex(this.#committed));
  }

  /** Records the current state of the long write; undefined means that it has ended. */
  follow(long: LongWrite | undefined): void {
    if (this.#isBlocked || long === this.#entry) return;
    if (long === undefined) return this.end();
    if (long.index !== this.#entry?.index) return this.#begin(long);
    this.#entry = long;
    this.poll();
  }

  block(blocked: Blocked): void {
    if (!this.#isBlocked) this.#begin(blocked);
  }

  /** Forgets the entry. */
  end(): void {
    this.#search?.end();
    this.#search = undefined;
    this.#entry = undefined;
  }

  #begin(entry: PendingEntry): void {
    const { log, onFatal } = this.#options;
    const { index } = entry;
    this.end();
    this.#entry = entry;
    this.#search = new DecisionSearch({
      index,
      log,
      mayObey: ({ decision }) => decision === "abort" || this.#decisions.mayRun(index),
      onFound: ({ decision, reason }) => this.#obey({ index, decision, reason }),
      onMissing: (searchedIndex) => this.#onMissing(searchedIndex),
      onFatal,
    });
    this.poll();
  }

  #onMissing(searchedIndex: LogIndex): void {
    const { stateMachine, onReadable } = this.#options;
    const { entry } = this;
    if (entry === undefined) return;
    if (entry.state !== "blocked" && entry.isAbortable) {
      this.#unappliedIndex = searchedIndex;
      onReadable(searchedIndex);
    }
    const action = this.#decisions.onMissing(entry, searchedIndex);
    if (action !== "retry") return;
    stateMachine.retry(entry.index);
    this.#settle();
  }

  #obey(decision: Decision): void {
    this.#options.stateMachine.decision(decision);
    this.#decisions.onFound(decision);
    this.#settle();
  }

  /**
   * Ends the search. A long write stays in `#entry`, so that later reports of it start no new
   * search.
   */
  #settle(): void {
    const entry = this.#entry;
    this.end();
    if (entry?.state === "blocked") this.#options.onUnblocked();
    else this.#entry = entry;
  }
}
