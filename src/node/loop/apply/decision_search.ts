/**
 * Searches the committed log for the decision on an entry (long writes, A4). A node that may not obey
 * `run`, because the entry crashes it, keeps searching for an abort that overrides it.
 */
import { runInBackground } from "../../../base/async/background.ts";
import { type LogIndex, logIndex } from "../../../base/names/ids.ts";
import { APPLY_BATCH_BYTES_MAX } from "../../../base/limits.ts";
import type { DecisionCommand } from "../../../command/command.ts";
import type { LogPort } from "../../ports/log.ts";
import { DecisionScan } from "./decision_scan.ts";

export interface DecisionSearchOptions {
  readonly index: LogIndex;
  readonly log: LogPort;
  /** Whether the decision may be obeyed now. If not, each `advance` asks again. */
  readonly mayObey: (decision: DecisionCommand) => boolean;
  readonly onFound: (decision: DecisionCommand) => void;
  /** The log has no decision that may be obeyed up to `searchedIndex`. */
  readonly onMissing: (searchedIndex: LogIndex) => void;
  readonly onFatal: (error: unknown) => void;
}

/** The search for one entry. It may call `onMissing` many times before `onFound`. */
export class DecisionSearch {
  readonly #options: DecisionSearchOptions;
  readonly #scan = new DecisionScan();
  /** The first decision, while this node may not obey it. */
  #first: DecisionCommand | undefined;
  /** Entries up to this index have been searched. */
  #searched: number;
  #target: number;
  #running = false;
  #hasEnded = false;

  constructor(options: DecisionSearchOptions) {
    this.#options = options;
    this.#searched = options.index;
    this.#target = options.index;
  }

  /** Searches the newly committed entries, up to `target`. */
  advance(target: LogIndex): void {
    this.#target = Math.max(this.#target, target);
    if (this.#running || this.#hasEnded) return;
    this.#running = true;
    runInBackground(this.#run(), this.#options.onFatal);
  }

  /** Cancels the search. It makes no more callbacks and stops reading the log, which may close. */
  end(): void {
    this.#hasEnded = true;
  }

  async #run(): Promise<void> {
    const { mayObey, onFound } = this.#options;
    while (this.#searched < this.#target) {
      const entries = await this.#options.log.read({
        from: logIndex(this.#searched + 1),
        to: logIndex(this.#target + 1),
        sizeBytesMax: APPLY_BATCH_BYTES_MAX,
      });
      if (this.#hasEnded) return;
      // The log has restarted after a snapshot, which is about to supersede the entry.
      if (entries.length === 0) break;
      for (const entry of entries) {
        this.#searched = entry.index;
        this.#scan.add([entry]);
        const decision = this.#scan.decisionOn(this.#options.index);
        if (decision === undefined) continue;
        if (this.#first !== undefined) {
          if (decision.decision !== this.#first.decision) return onFound(decision);
        } else if (mayObey(decision)) return onFound(decision);
        else this.#first = decision;
      }
    }
    if (this.#first !== undefined && mayObey(this.#first)) return onFound(this.#first);
    this.#running = false;
    this.#options.onMissing(logIndex(this.#searched));
  }
}
