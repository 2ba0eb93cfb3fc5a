/**
 * The reasons for which a batch stops: its transaction was rolled back, or must be. None of them is
 * a result. The batch restarts from its last commit, using what it has learned.
 */

/** Used as a statement number when the entry failed as a whole and none of its effects remain. */
export const WHOLE_ENTRY = -1;

/**
 * The error and counters of a statement that rolled back the whole transaction (A4c), recorded by
 * an earlier attempt.
 */
export interface KnownFailure {
  /** The statement's position in the entry, from 0 in execution order, or `WHOLE_ENTRY`. */
  readonly statement: number;
  readonly message: string;
  /** As returned by `codeOf`. */
  readonly code: number | undefined;
  readonly lastInsertRowid: number | bigint;
  readonly changes: number;
}

/**
 *   rolled_back  a statement's error rolled back the whole batch; that error is a result
 *   long         the entry is long (A4), which it may be only as the first of its batch
 *   stopped      the main thread has stopped a long write
 *   oversized    the entry has reached its memory limit
 *   outside      the entry is a VACUUM, which runs outside a transaction (one commit per entry, A2)
 *   load         the entry loads a file (S6), so it cannot be applied to this one
 *   busy         another connection holds a lock; retry indefinitely
 *   full         the disk is full; retry later
 *   damaged      a page of the default database is damaged (S7)
 *   failed       SQLite has raised an unexpected error, which makes the entry poison (A4b)
 */
export type InterruptionCause =
  | { readonly kind: "rolled_back"; readonly failure: KnownFailure }
  | { readonly kind: "long" }
  | { readonly kind: "stopped" }
  | { readonly kind: "oversized" }
  | { readonly kind: "outside" }
  | { readonly kind: "load"; readonly name: string }
  | { readonly kind: "busy" }
  | { readonly kind: "full" }
  | { readonly kind: "damaged"; readonly damage: string }
  | { readonly kind: "failed"; readonly failure: string };

/** Unwinds the run of an entry. Handled only at the level of the batch. */
export class Interruption extends Error {
  override readonly name = "Interruption";
  readonly reason: InterruptionCause;

  constructor(cause: InterruptionCause) {
    super(`Entry interrupted: ${cause.kind}`);
    this.reason = cause;
  }
}
