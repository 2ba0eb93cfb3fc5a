/**
 * Which decision holds for each entry (long writes, A4), for apply and for the history. The first one
 * in the log holds, also during replay, no matter which leader proposed it. There are two special
 * cases:
 * - A membership change counts as `run`. It is proposed only when the leader has applied all
 *   earlier entries (loop/membership/membership_gate.ts), and no replica could be elected to propose a
 *   decision while that change waits behind the entry.
 * - An abort from the crash-loop breaker (A4b) overrides `run`.
 */
import { isPoisonAbort } from "../../../base/errors/error_reasons.ts";
import { type LogIndex, logIndex } from "../../../base/names/ids.ts";
import type { DecisionCommand } from "../../../command/command.ts";
import { decodeCommand } from "../../../command/command_decoder.ts";
import { KIND, kindByteOf } from "../../../command/command_format.ts";
import type { LogEntry } from "../../ports/log.ts";

type Abort = Pick<DecisionCommand, "index" | "reason">;

export class DecisionScan {
  /** The last entry that was scanned. */
  index = 0;
  #changeIndex = 0;
  readonly #decisions = new Map<number, DecisionCommand>();

  /** Takes entries in log order. Those that were scanned before are skipped. */
  add(entries: readonly LogEntry[]): void {
    for (const { index, kind, payload } of entries) {
      if (index <= this.index) continue;
      this.index = index;
      if (kind === "conf_change") this.#changeIndex = index;
      else if (kindByteOf(payload) === KIND.decision) this.#addDecision(payload);
    }
  }

  /** The decision that holds after the entries scanned so far. */
  decisionOn(index: LogIndex): DecisionCommand | undefined {
    const known = this.#decisions.get(index);
    if (known !== undefined || index > this.#changeIndex) return known;
    return { kind: "decision", index, decision: "run", reason: "" };
  }

  /**
   * Returns the aborts of the entries `first` to `last`, and forgets all decisions up to `last`.
   */
  take({ first, last }: { readonly first: number; readonly last: number }): readonly Abort[] {
    const aborts: Abort[] = [];
    for (const { index, decision, reason } of this.#decisions.values()) {
      if (index <= last) this.#decisions.delete(index);
      if (index >= first && index <= last && decision === "abort") aborts.push({ index, reason });
    }
    return aborts.sort((a, b) => a.index - b.index);
  }

  #addDecision(payload: Uint8Array): void {
    const command = decodeCommand(payload);
    if (command.kind !== "decision") return;
    const known = this.decisionOn(logIndex(command.index));
    const overridesRun = known?.decision === "run" && isPoisonAbort(command.reason);
    if (known === undefined || overridesRun) this.#decisions.set(command.index, command);
  }
}
