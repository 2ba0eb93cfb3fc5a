/**
 * Lets concurrent transactions (F6) commit in the order of their rowids. Of two that share a row, the one
 * with the lower rowid has a conflict if it commits second. The other therefore waits a moment for it, but
 * only if transactions like it have had conflicts. The rules for conflicts stay the same.
 */
import type { Clock } from "../../../base/os/clock.ts";
import type { HeldRowids } from "./held_rowids.ts";

/** No commit waits for a client that has been silent for so long, or longer than this in all. */
export const COMMIT_WAIT_MS = { idle: 50, max: 100 } as const;

export interface OrderedTransaction {
  /** When its last request ended; `Infinity` during a request. */
  idleSinceMs(): number;
  isLikelyToConflict(): boolean;
}

/** One per database. */
export class CommitOrder {
  readonly #rowids: Pick<HeldRowids, "overtakenBy">;
  readonly #clock: Clock;
  readonly #open = new Map<
    number,
    { readonly transaction: OrderedTransaction; readonly waiters: (() => void)[] }
  >();

  constructor(rowids: Pick<HeldRowids, "overtakenBy">, clock: Clock) {
    this.#rowids = rowids;
    this.#clock = clock;
  }

  add(id: number, transaction: OrderedTransaction): void {
    this.#open.set(id, { transaction, waiters: [] });
  }

  /** Call when it commits, waits for the lock, or ends. Idempotent. */
  remove(id: number): void {
    for (const wake of this.#open.get(id)?.waiters ?? []) wake();
    this.#open.delete(id);
  }

  async untilNext(id: number): Promise<void> {
    const endMs = this.#clock.monotonicMs() + COMMIT_WAIT_MS.max;
    for (const earlier of this.#rowids.overtakenBy(id)) {
      for (let open; (open = this.#open.get(earlier));) {
        const [{ transaction, waiters }, nowMs] = [open, this.#clock.monotonicMs()];
        const waitMs =
          Math.min(endMs, Math.min(transaction.idleSinceMs(), nowMs) + COMMIT_WAIT_MS.idle) - nowMs;
        if (waitMs < 1 || !transaction.isLikelyToConflict()) break;
        const { promise, resolve } = Promise.withResolvers<void>();
        const timer = this.#clock.startTimer(waitMs, resolve);
        waiters.push(resolve);
        await promise;
        timer.cancel();
      }
    }
  }
}
