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
  #decision: Decision | undefined;
  #timeoutMs = 0;

  /** Undefined if no entry waits for a decision. */
  get index(): number | undefined {
    return this.#entry?.index;
  }

  /** The client's timeout for the entry that was blocked last; 0 for none. */
  get timeoutMs(): number {
    return this.#timeoutMs;
  }

  onApplied(entries: readonly ApplyEntry[], { appliedIndex, blocked }: ApplyOutcome): void {
    if (blocked === undefined) {
      if (this.#decision !== undefined && this.#decision.index <= appliedIndex) this.clear();
      return;
    }
    // A batch that was sent after the blocked entry reports it too, but does not contain it.
    this.#entry = entries.find(({ index }) => index === blocked.index) ?? this.#entry;
    this.#decision = undefined;
    this.#timeoutMs = blocked.timeoutMs;
  }

  onDecision(decision: Decision): void {
    this.#entry = undefined;
    this.#decision = decision;
  }

  clear(): void {
    this.#entry = undefined;
    this.#decision = undefined;
  }

  /** Sends the decision, or else the blocked entry, to a writer that has no batch in flight. */
  notify(writer: WriterThread): void {
    if (this.#decision !== undefined) writer.notify({ kind: "decision", decision: this.#decision });
    if (this.#entry === undefined) return;
    const blocked = { index: this.#entry.index, timeoutMs: this.#timeoutMs };
    writer.notify({ kind: "block", batch: packBatch([this.#entry]), blocked });
  }
}
