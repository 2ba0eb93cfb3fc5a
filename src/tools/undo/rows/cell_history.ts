/** The changes of one value of one row, and what an undo makes of them. */
import type { UndoneRange } from "../../../services/history/undo_mark.ts";
import { type StoredValue, untypedText } from "../../../sqlite/hooks/change_records.ts";
import { reverses, type UndoneWrites } from "../undone_writes.ts";

/** Undefined while the column, or the row, does not exist. */
export type CellValue = StoredValue | undefined;

/** The value of the cell that stands for a row's existence. */
export const EXISTS = "";

export interface CellChange {
  readonly write: number;
  readonly isBad: boolean;
  readonly before: CellValue;
  readonly after: CellValue;
  /** Set if a good write has stored the value again. That matters only if the value is a bad one. */
  readonly isRepeat?: boolean;
}

export interface CellOutcome {
  /** The last good write that has changed it; 0 for none. */
  readonly since: number;
  /** The bad changes after that write, unless they add up to nothing. */
  readonly undo: BadChanges | undefined;
  /** The first bad changes that a good one has followed. */
  readonly conflict: BadChanges | undefined;
  /** The changes that the undo considers, oldest first. Changes by good writes may be merged. */
  readonly changes: readonly CellChange[];
}

export interface BadChanges extends UndoneRange, Pick<CellChange, "before" | "after"> {}

export class CellHistory {
  readonly #writes: UndoneWrites;
  #changes: CellChange[] = [];

  constructor(writes: UndoneWrites) {
    this.#writes = writes;
  }

  add(change: CellChange): void {
    const last = this.#changes.at(-1);
    // A counter may have millions of changes.
    const isMerged = last !== undefined && last.isBad === change.isBad &&
      (last.write === change.write ||
        !change.isBad && this.#isFinal(last) && this.#isFinal(change));
    if (isMerged && change.isRepeat) return;
    if (isMerged) this.#changes.pop();
    this.#changes.push(isMerged ? { ...change, before: last.before } : change);
  }

  addFirst(change: CellChange): void {
    this.#changes.unshift(change);
  }

  /** For a row's existence: takes its deletion back if `write` has made it. @returns whether it has. */
  retractDeletion(write: number): boolean {
    const last = this.#changes.at(-1);
    if (last?.write !== write) return false;
    this.#changes.pop();
    // That write has inserted the row, too.
    if (last.before === last.after) this.#changes.push({ ...last, after: EXISTS });
    return true;
  }

  /** After `resolve`: whether a change by `write` still counts. */
  has(write: number): boolean {
    return this.#changes.some((each) => each.write === write);
  }

  resolve(): CellOutcome {
    if (this.#writes.undos.size > 0) this.#removeUndone();
    let since = 0;
    let undo: BadChanges | undefined;
    let conflict: BadChanges | undefined;
    for (const { write, isBad, before, after, isRepeat } of this.#changes) {
      if (isBad) {
        undo = { first: write, before, ...undo, last: write, after };
        if (undo.before === after) undo = undefined;
      } else if (!isRepeat || undo) [conflict, undo, since] = [conflict ?? undo, undefined, write];
    }
    return { since, undo, conflict, changes: this.#changes };
  }

  /** Whether it is no undo, and no undo can have reversed it. */
  #isFinal({ write }: CellChange): boolean {
    const { undos } = this.#writes;
    return undos.size === 0 ||
      undos.keys().every((undo) => undo !== write && !reverses(this.#writes, undo, write));
  }

  /** An earlier undo and the changes that it has reversed cancel out, unless it was itself undone. */
  #removeUndone(): void {
    const kept: CellChange[] = [];
    for (let at = this.#changes.length - 1; at >= 0; at--) {
      const first = this.#firstReversedBy(at);
      if (first === undefined) kept.push(...this.#changes.slice(at, at + 1));
      else at = first;
    }
    this.#changes = kept.reverse();
  }

  #firstReversedBy(position: number): number | undefined {
    const undo = this.#changes[position];
    if (undo === undefined || undo.isBad || !this.#writes.undos.has(undo.write)) return undefined;
    const textOf = (value: CellValue): CellValue => value && untypedText(value);
    let found: number | undefined;
    for (let at = position - 1, change; (change = this.#changes[at]); at--) {
      if (change.isRepeat) continue;
      if (!reverses(this.#writes, undo.write, change.write)) at = this.#firstReversedBy(at) ?? 0;
      else if (change.before === undo.after) return at;
      // The column may have got another type in between.
      else if (textOf(change.before) === textOf(undo.after)) found ??= at;
    }
    return found;
  }
}
