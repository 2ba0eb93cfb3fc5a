/** What an interactive transaction (F2) and the writer tell each other. */
import type { EntryChain } from "../../base/checksums/entry_chain.ts";
import type { ResultFormat } from "../../command/request.ts";
import type { RowidRun } from "../../command/rowid_runs.ts";
import type { Records } from "../../command/hrana/result_records.ts";

/**
 * Statements of a transaction to run on the writer without a commit. The writer stops after the
 * first error.
 */
export interface TransactionStep {
  /** Identifies the transaction; above 0. */
  readonly id: number;
  /** An execute command with the options and rowids of the transaction's future entry. */
  readonly payload: Uint8Array;
  /**
   * Whether the command has all statements so far, so that the writer can begin or restart the
   * transaction.
   */
  readonly isWhole: boolean;
  /**
   * How many of the command's statements ran in earlier steps, and the last one's hash in
   * `RanStep.marks`.
   */
  readonly earlierCount: number;
  readonly earlierMark: number;
  /** `FORMAT.description` applies to the last statement only. */
  readonly format: ResultFormat;
  /** Whether queries become part of the entry too, which is required without the write lock. */
  readonly keepsReads: boolean;
  /**
   * Whether the transaction is concurrent (F6). It must then stay within `TRANSACTION_BUDGET`, and
   * the writer rolls it back after the step.
   */
  readonly isConcurrent: boolean;
  /**
   * Changes when the writer may forget which rowids transactions have reserved; 0 if entries cannot
   * carry rowids.
   */
  readonly rowidEpoch: number;
  /**
   * Whether the step may take new rowids: no plain write is in flight, which would take the same
   * ones.
   */
  readonly mayTakeRowids: boolean;
  /** Whether the command's runs of rowids are also for its new statements, which a replay (F7) repeats. */
  readonly keepsRuns: boolean;
  /** Whether the transaction has run queries that are not part of its entry. */
  readonly hasOtherReads: boolean;
  /**
   * If above 0, the current time: the writer first tries the transaction as the latest write, with
   * this time and with rowids above all others. If it is 0, or if that attempt changes a result,
   * the transaction keeps the time and rowids of its command.
   */
  readonly nowMs: number;
  /**
   * The applied index at which the transaction last ran as the latest write; 0 if no write can have
   * overtaken it.
   */
  readonly sinceIndex: number;
  /**
   * The turn with the write lock (commit_turns.ts) in which an overtaken transaction gets its place
   * in the serial order; 0 before its commit.
   */
  readonly turn: number;
}

export interface RanStep {
  readonly kind: "ran";
  /** One for each new statement that has run. */
  readonly results: readonly Records[];
  /**
   * For each result, a hash of the results up to it; 0 if the statement is not part of the entry.
   */
  readonly marks: readonly number[];
  /** The connection's new state (F4) as text, if it has changed. */
  readonly connection: string | undefined;
  readonly rowids: readonly RowidRun[];
  /**
   * The rowids that the transaction has reserved, as one run for each table. Plain writes must use
   * higher rowids.
   */
  readonly held: readonly RowidRun[];
  /** The time that the transaction's statements have seen. */
  readonly nowMs: number;
  /**
   * Whether the transaction has kept an earlier time or rowid, because its client has seen that
   * value.
   */
  readonly isOvertaken: boolean;
  /** The `sinceIndex` for the transaction's next step. */
  readonly sinceIndex: number;
  /** The last entry that changed the database before the transaction. */
  readonly lastWriteIndex: number;
  /** Whether the transaction's work so far is within `TRANSACTION_BUDGET`. */
  readonly isCheap: boolean;
  /** Whether a statement has ended the transaction. The writer has then rolled it back. */
  readonly isOver: boolean;
  /**
   * The digest of the transaction's entry; undefined if the transaction has changed nothing. While
   * the transaction is open, this is the digest that the entry would have with a COMMIT added, or
   * undefined if the writer must run the COMMIT.
   */
  readonly digest: EntryChain | undefined;
}

/**
 * After any outcome but `ran`, the transaction is rolled back. All but large results can be
 * encoded as JSON.
 */
export type StepOutcome =
  | RanStep
  /**
   * The step must be sent again. In the order of the kinds: with all statements, with the write
   * lock, when it may take rowids, or in the next turn.
   */
  | { readonly kind: "suspended" | "needs_lock" | "needs_rowids" | "needs_turn" }
  /** The precondition or an earlier result does not hold. `marks` are those of the earlier statements. */
  | { readonly kind: "changed"; readonly marks: readonly number[] }
  | { readonly kind: "ended"; readonly reason: string; readonly isDiskFull: boolean };
