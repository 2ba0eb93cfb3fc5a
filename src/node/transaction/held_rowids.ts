/**
 * The rowids that open concurrent transactions (F6) have taken on this leader. Plain writes carry
 * them into the log, and insert above them.
 */
import { ENTRY_SIZE_BYTES_MAX } from "../../base/limits.ts";
import { KIND, kindByteOf } from "../../command/command_format.ts";
import { ROWID_RUN_BYTES, type RowidRun, withRowidRuns } from "../../command/rowid_runs.ts";

/** One per node. */
export class HeldRowids {
  /** @see TransactionStep.rowidEpoch */
  epoch = 1;
  readonly #open = new Set<number>();
  readonly #tables = new Map<number, { after: number; readonly holders: Set<number> }>();

  /** Call before a transaction's first step, and after each. */
  hold(transaction: number, runs: readonly RowidRun[]): void {
    this.#open.add(transaction);
    for (const { table, isExact, first, count } of runs) {
      if (!isExact) continue;
      const held = this.#tables.get(table) ?? { after: 0, holders: new Set<number>() };
      held.after = Math.max(held.after, first + count);
      held.holders.add(transaction);
      this.#tables.set(table, held);
    }
  }

  /** Call once its entry is applied, or there will be none. Idempotent. */
  release(transaction: number): void {
    if (!this.#open.delete(transaction)) return;
    if (this.#open.size === 0) this.epoch += 1;
    for (const [table, { holders }] of this.#tables) {
      if (holders.delete(transaction) && holders.size === 0) this.#tables.delete(table);
    }
  }

  /** @returns the command of a plain write, with the held rowids if there are any. */
  addTo(payload: Uint8Array): Uint8Array {
    if (this.#tables.size === 0 || kindByteOf(payload) !== KIND.execute) return payload;
    if (payload.length + this.#tables.size * ROWID_RUN_BYTES > ENTRY_SIZE_BYTES_MAX) return payload;
    const runs = Array.from(
      this.#tables,
      ([table, { after }]) => ({ table, isExact: false, first: after, count: Infinity }),
    );
    return withRowidRuns(payload, runs);
  }
}
