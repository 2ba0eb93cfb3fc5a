/** Counts the interactive transactions on this node, and their outcomes. */

export class TransactionCounts {
  /** The ids of all open transactions, until their commits are applied. */
  readonly open = new Set<number>();
  /** The ids of the open transactions that began as concurrent ones (F6). */
  readonly concurrent = new Set<number>();
  readonly commits = { locked: 0, concurrent: 0 };
  conflicts = 0;
  lockWaitMs = 0;
}
