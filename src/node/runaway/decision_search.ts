/**
 * Searches the committed log for the decision on a blocked entry (runaway writes, A4). The first
 * decision in the log holds, also during replay, no matter which leader proposed it. There are two
 * special cases:
 * - A membership change counts as `run`. It is proposed only when the leader has applied all
 *   earlier entries (membership/membership_gate.ts), and no replica could be elected to propose a
 *   decision while that change waits behind the entry.
 * - A node that may not obey `run`, because the entry crashes it, keeps searching for an abort from
 *   the crash-loop breaker (A4b).
 */
import { runInBackground } from "../../base/background.ts";
import { type LogIndex, logIndex } from "../../base/ids.ts";
import { APPLY_BATCH_BYTES_MAX } from "../../base/limits.ts";
import { CRASH_REASON, type VerdictCommand } from "../../command/command.ts";
import { decodeCommand } from "../../command/command_decoder.ts";
import { KIND, kindByteOf } from "../../command/command_format.ts";
import type { LogEntry, LogPort } from "../ports.ts";

/** The search for one blocked entry. It may call `onMissing` many times before `onFound`. */
export class VerdictSearch {
  readonly #options: {
    readonly parked: { readonly index: LogIndex };
    readonly log: LogPort;
    readonly mayObey: (verdict: VerdictCommand) => boolean;
    readonly onFound: (verdict: VerdictCommand) => void;
    readonly onMissing: () => void;
    readonly onFatal: (error: unknown) => void;
  };
  /** The first decision, while this node may not obey it. */
  #first: VerdictCommand | undefined;
  /** Entries up to this index have been searched. */
  #searched: number;
  #target: number;
  #running = false;
  #hasEnded = false;

  constructor(
    options: {
      readonly parked: { readonly index: LogIndex; readonly timeoutMs: number };
      readonly log: LogPort;
      /** Whether the decision may be obeyed now. If not, each `advance` asks again. */
      readonly mayObey: (verdict: VerdictCommand) => boolean;
      readonly onFound: (verdict: VerdictCommand) => void;
      readonly onMissing: () => void;
      readonly onFatal: (error: unknown) => void;
    },
  ) {
    this.#options = options;
    this.#searched = options.parked.index;
    this.#target = options.parked.index;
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
      // The log has restarted after a snapshot, which is about to supersede the blocked entry.
      if (entries.length === 0) break;
      for (const entry of entries) {
        this.#searched = entry.index;
        const verdict = decisionOn(this.#options.parked.index, entry);
        if (verdict === undefined) continue;
        if (this.#first !== undefined) {
          if (verdict.reason === CRASH_REASON) return onFound(verdict);
        } else if (mayObey(verdict)) return onFound(verdict);
        else this.#first = verdict;
      }
    }
    if (this.#first !== undefined && mayObey(this.#first)) return onFound(this.#first);
    this.#running = false;
    this.#options.onMissing();
  }
}

/** Returns the decision that `entry` makes on the entry at `index`, if any. Cheap if none. */
function decisionOn(index: LogIndex, { kind, payload }: LogEntry): VerdictCommand | undefined {
  if (kind === "conf_change") return { kind: "verdict", index, verdict: "run", reason: "" };
  if (kindByteOf(payload) !== KIND.verdict) return undefined;
  const command = decodeCommand(payload);
  return command.kind === "verdict" && command.index === index ? command : undefined;
}
