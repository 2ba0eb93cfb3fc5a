/**
 * The rowids that open concurrent transactions (F6) have taken on this leader. Plain writes carry
 * them into the log, and insert above them.
 */
import { assertDefined } from "../../../base/errors/assert.ts";
import { ENTRY_SIZE_BYTES_MAX } from "../../../base/limits.ts";
import { KIND, kindByteOf } from "../../../command/command_format.ts";
import { ROWID_RUN_BYTES, type RowidRun, withRowidRuns } from "../../../command/rowid_runs.ts";

interface Holder {
  /** By table, the first of its rowids. */
  readonly firsts: Map<number, number>;
  /** Counts up in the order in which transactions have taken their first rowid; 0 before. */
  rank: number;
  /** The number of plain writes before that. */
  plainCount: number;
}

interface HeldTable {
  after: number;
  holderCount: number;
  /** The highest first rowid of a transaction whose entry was proposed. */
  proposedMax: number;
}

/** One per database. */
export class HeldRowids {
  /** @see TransactionStep.rowidEpoch */
  epoch = 1;
  readonly #open = new Map<number, Holder>();
  readonly #tables = new Map<number, HeldTable>();
  #lastRank = 0;
  #plainCount = 0;

  /** Call before a transaction's first step, and after each. */
  hold(transaction: number, runs: readonly RowidRun[]): void {
    const holder: Holder = this.#open.get(transaction) ??
      { firsts: new Map(), rank: 0, plainCount: 0 };
    this.#open.set(transaction, holder);
    if (holder.rank === 0 && runs.length > 0) {
      holder.rank = ++this.#lastRank;
      holder.plainCount = this.#plainCount;
    }
    for (const { table, first, count } of runs) {
      const held = this.#tables.get(table) ?? { after: 0, holderCount: 0, proposedMax: 0 };
      held.after = Math.max(held.after, first + count);
      if (!holder.firsts.has(table)) held.holderCount += 1;
      holder.firsts.set(table, first);
      this.#tables.set(table, held);
    }
  }

  /** @see Holder.rank */
  rankOf(transaction: number): number {
    return this.#open.get(transaction)?.rank ?? 0;
  }

  /** A guess at whether the log has higher rowids than the transaction's. It only saves work. */
  mayBeOvertaken(transaction: number): boolean {
    const holder = this.#open.get(transaction);
    if (holder === undefined || holder.rank === 0) return false;
    return holder.plainCount < this.#plainCount ||
      holder.firsts.entries().some(([table, first]) => first < this.#tableOf(table).proposedMax);
  }

  /** The others that its entry would be the first to overtake, the latest first. */
  overtakenBy(transaction: number): readonly number[] {
    const own = [...this.#open.get(transaction)?.firsts ?? []];
    const others = own.length === 0
      ? []
      : [...this.#open].filter(([id, { firsts }]) =>
        own.some(([table, first]) => (firsts.get(table) ?? first) < first) &&
        this.rankOf(id) < this.rankOf(transaction) && !this.mayBeOvertaken(id)
      );
    return others.sort(([, one], [, other]) => other.rank - one.rank).map(([id]) => id);
  }

  onProposed(transaction: number): void {
    for (const [table, first] of this.#open.get(transaction)?.firsts ?? []) {
      const held = this.#tableOf(table);
      held.proposedMax = Math.max(held.proposedMax, first);
    }
  }

  /** Call once its entry is applied, or there will be none. Idempotent. */
  release(transaction: number): void {
    for (const table of this.#open.get(transaction)?.firsts.keys() ?? []) {
      if (--this.#tableOf(table).holderCount === 0) this.#tables.delete(table);
    }
    if (this.#open.delete(transaction) && this.#open.size === 0) this.epoch += 1;
  }

  /** @returns the command of a plain write, with the held rowids if there are any. */
  addTo(payload: Uint8Array): Uint8Array {
    if (this.#tables.size === 0 || kindByteOf(payload) !== KIND.execute) return payload;
    this.#plainCount += 1;
    if (payload.length + this.#tables.size * ROWID_RUN_BYTES > ENTRY_SIZE_BYTES_MAX) return payload;
    const runs = Array.from(
      this.#tables,
      ([table, { after }]) => ({ table, isExact: false, first: after, count: Infinity }),
    );
    return withRowidRuns(payload, runs);
  }

  #tableOf(table: number): HeldTable {
    return assertDefined(this.#tables.get(table), "HeldRowids: the table is not held");
  }
}
