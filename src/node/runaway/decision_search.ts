/**
 * Looks through the committed log for the verdict on a parked entry (rule A4). The first verdict in
 * the log holds, at the first run as in a replay, whoever proposed it. Two additions:
 * - A membership change counts as `run`. It is proposed only when the leader has applied all entries before it (membership/membership_gate.ts),
 *   and no replica could be elected to propose a decision while that change waits behind the entry.
 * - A node that may not obey `run`, because the entry crashes it, searches on for the abort of the crash-loop breaker (A4b).
 */
import { runInBackground } from "../../base/background.ts";
import { type LogIndex, logIndex } from "../../base/ids.ts";
import { APPLY_BATCH_BYTES_MAX } from "../../base/limits.ts";
import { CRASH_REASON, type VerdictCommand } from "../../command/command.ts";
import { decodeCommand } from "../../command/command_decoder.ts";
import { KIND, kindByteOf } from "../../command/command_format.ts";
import type { LogEntry, LogPort } from "../ports.ts";

/** One search, for one parked entry. Ends with `onFound`; `onMissing` may come many times before. */
export class VerdictSearch {
  readonly #options: {
    readonly parked: { readonly index: LogIndex };
    readonly log: LogPort;
    readonly mayObey: (verdict: VerdictCommand) => boolean;
    readonly onFound: (verdict: VerdictCommand) => void;
    readonly onMissing: () => void;
    readonly onFatal: (error: unknown) => void;
  };
  /** The first verdict, while it may not be obeyed. */
  #first: VerdictCommand | undefined;
  /** Everything at or below this index was looked at. */
  #searched: number;
  #target: number;
  #running = false;
  #hasEnded = false;

  constructor(
    options: {
      readonly parked: { readonly index: LogIndex; readonly timeoutMs: number };
      readonly log: LogPort;
      /** Whether the time has come for it; asked again with each `advance` while it has not. */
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

  /** The committed log reaches to `target` now; looks through what is new. */
  advance(target: LogIndex): void {
    this.#target = Math.max(this.#target, target);
    if (this.#running || this.#hasEnded) return;
    this.#running = true;
    runInBackground(this.#run(), this.#options.onFatal);
  }

  /** Nobody wants to know any more: says nothing from now on, and does not touch the log, which may close. */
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
      // The log begins anew behind a snapshot, which is about to take the parked entry's place.
      if (entries.length === 0) break;
      for (const entry of entries) {
        this.#searched = entry.index;
        const verdict = verdictOn(this.#options.parked.index, entry);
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

/** The verdict that `entry` gives on the entry at `index`, if any. Cheap for all other entries. */
function verdictOn(index: LogIndex, { kind, payload }: LogEntry): VerdictCommand | undefined {
  if (kind === "conf_change") return { kind: "verdict", index, verdict: "run", reason: "" };
  if (kindByteOf(payload) !== KIND.verdict) return undefined;
  const command = decodeCommand(payload);
  return command.kind === "verdict" && command.index === index ? command : undefined;
}
