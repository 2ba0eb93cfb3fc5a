/** What an interactive transaction (F2) and the writer tell each other. */
import type { EntryChain } from "../../base/entry_chain.ts";
import type { ResultFormat } from "../../command/request.ts";
import type { RowidRun } from "../../command/rowid_runs.ts";

/** Statements to run on the writer without a commit. It stops after an error. */
export interface TransactionStep {
  /** Identifies the transaction; above 0. */
  readonly id: number;
  /** An execute command with the options and rowids of the transaction's future entry. */
  readonly payload: Uint8Array;
  /** Whether the command has all statements, so that the transaction can begin, or begin again. */
  readonly isWhole: boolean;
  /** How many of its statements have run before, and the mark after the last of those. */
  readonly earlierCount: number;
  readonly earlierMark: number;
  /** `FORMAT.description` applies to the last statement only. */
  readonly format: ResultFormat;
  /** Whether queries become part of the entry too, as they must without the lock. */
  readonly keepsReads: boolean;
  /** Whether it must stay within `TRANSACTION_BUDGET`. The writer then rolls it back after the step. */
  readonly isConcurrent: boolean;
  /** Changes when the sequences of rowids may be forgotten; 0 if entries cannot carry rowids. */
  readonly rowidEpoch: number;
  /** Whether no plain write is on its way, which would take the same rowids. */
  readonly mayTakeRowids: boolean;
  /** Whether it has run queries that stay out of the entry. */
  readonly hasOtherReads: boolean;
  /**
   * The current time, if it is first tried as the latest write: with that time, and with rowids above
   * all others. With 0, or if that changes a result, it keeps the time and rowids of its command.
   */
  readonly nowMs: number;
  /** The last entry after which it has run as the latest write; 0 if nothing can have overtaken it. */
  readonly sinceIndex: number;
  /** If it was overtaken, it gets its place in this turn (commit_turns.ts); 0 before its commit. */
  readonly turn: number;
}

export interface RanStep {
  readonly kind: "ran";
  /** One encoded result for each new statement that has run. */
  readonly results: readonly string[];
  /** Replaces the last result if that is large, and has `FORMAT.paged`. */
  readonly pages?: Uint8Array<ArrayBuffer> | undefined;
  /** For each, a hash of the results up to it; 0 if the statement stays out of the entry. */
  readonly marks: readonly number[];
  /** The connection's new state (F4) as text, if it has changed. */
  readonly connection: string | undefined;
  readonly rowids: readonly RowidRun[];
  /** One run for each table, which plain writes must stay above. */
  readonly held: readonly RowidRun[];
  /** The time that its statements have seen. */
  readonly nowMs: number;
  /** Whether it has kept an earlier time or rowid, because its client has seen that. */
  readonly isOvertaken: boolean;
  /** For its next step. */
  readonly sinceIndex: number;
  /** The last entry that changed the database before the transaction. */
  readonly lastWriteIndex: number;
  /** Whether its work so far is within `TRANSACTION_BUDGET`. */
  readonly isCheap: boolean;
  /** Whether a statement has ended the transaction. The writer has then rolled it back. */
  readonly isOver: boolean;
  /**
   * The digest of its entry; undefined if it has changed nothing. Before its end, that of the entry
   * with a COMMIT, and undefined also if the writer must run that.
   */
  readonly digest: EntryChain | undefined;
}

/** After all but `ran`, the transaction is rolled back. All of it but `pages` survives JSON. */
export type StepOutcome =
  | RanStep
  /** It must come again: whole, with the lock, when it may take rowids, or in the next turn. */
  | { readonly kind: "suspended" | "needs_lock" | "needs_rowids" | "needs_turn" }
  /** The precondition or an earlier result does not hold. `marks` are those of the earlier statements. */
  | { readonly kind: "changed"; readonly marks: readonly number[] }
  | { readonly kind: "ended"; readonly reason: string; readonly isDiskFull: boolean };
