/**
 * The main thread's record of the entry that is blocked on a run/abort decision, and of that
 * decision until the entry is applied. The writer holds both only in memory, so they are sent again
 * to the writer that replaces it after a spill.
 */
import type { ApplyEntry, ApplyOutcome } from "../../node/ports.ts";
import { packBatch } from "../writer/apply_batch.ts";
import type { Decision } from "../writer/client_write.ts";
import type { WriterThread } from "../writer/writer_thread.ts";

/** One per state machine. At most one of the entry and the decision is set. */
export class BlockedEntry {
  #entry: ApplyEntry | undefined;
  #verdict: Decision | undefined;
  #timeoutMs = 0;

  /** Undefined if no entry waits for a decision. */
  get index(): number | undefined {
    return this.#entry?.index;
  }

  /** The client's timeout for the entry that was blocked last; 0 for none. */
  get timeoutMs(): number {
    return this.#timeoutMs;
  }

  onApplied(entries: readonly ApplyEntry[], { appliedIndex, parked }: ApplyOutcome): void {
    if (parked === undefined) {
      if (this.#verdict !== undefined && this.#verdict.index <= appliedIndex) this.clear();
      return;
    }
    // A batch that was sent after the blocked entry reports it too, but does not contain it.
    this.#entry = entries.find(({ index }) => index === parked.index) ?? this.#entry;
    this.#verdict = undefined;
    this.#timeoutMs = parked.timeoutMs;
  }

  onDecision(verdict: Decision): void {
    this.#entry = undefined;
    this.#verdict = verdict;
  }

  clear(): void {
    this.#entry = undefined;
    this.#verdict = undefined;
  }

  /** Sends the decision, or else the blocked entry, to a writer that has no batch in flight. */
  tell(writer: WriterThread): void {
    if (this.#verdict !== undefined) writer.tell({ kind: "verdict", verdict: this.#verdict });
    if (this.#entry === undefined) return;
    const parked = { index: this.#entry.index, timeoutMs: this.#timeoutMs };
    writer.tell({ kind: "park", batch: packBatch([this.#entry]), parked });
  }
}
