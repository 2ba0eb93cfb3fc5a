/**
 * Finds the long writes (A4) that the cluster aborted, so that a segment can state the outcome of
 * each of its entries. A decision may be anywhere later in the log. The rules are those of
 * node/runaway/decision_search.ts, applied to all entries in one pass.
 */
import { CRASH_REASON, type DecisionCommand } from "../command/command.ts";
import { decodeCommand } from "../command/command_decoder.ts";
import { KIND, kindByteOf } from "../command/command_format.ts";
import type { LogEntry } from "../node/ports.ts";
import type { Abort } from "./segment.ts";

export class AbortScan {
  /** The last entry that was scanned. */
  index = 0;
  /** A configuration change counts as `run` for all entries before it. */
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

  /** The aborts of the entries `first` to `last`. Decisions up to `last` are then forgotten. */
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
    const known = this.#decisions.get(command.index);
    const isFirst = known === undefined && command.index > this.#changeIndex;
    const overridesRun = command.reason === CRASH_REASON && known?.decision !== "abort";
    if (isFirst || overridesRun) this.#decisions.set(command.index, command);
  }
}
