/** Decides what an undo does to one row. */
import type { LogicalColumn } from "../lineage/logical_table.ts";
import type { Action } from "../plan/table_change.ts";
import type { BadChanges, CellOutcome, CellValue } from "./cell_history.ts";
import type { TrackedRow } from "./row_history.ts";

export const CHANGED_LATER = "a later write assigned the same column";
export const DELETED_LATER = "the row was deleted later";

export interface RowReversal {
  readonly action: Action;
  /** By the number of the column: the row as it must become, and as the undo must find it. */
  readonly old: readonly CellValue[];
  readonly new: readonly CellValue[];
  /** The values that the bad writes have left, where good ones have changed them since. */
  readonly wrong: readonly CellValue[];
  /** Its conflict, if it has one. */
  readonly reason: string | undefined;
  /** The numbers of the columns that a good write has changed after a bad one. */
  readonly contested: readonly number[];
  /** Whether the row can be undone with the later values of those columns. */
  readonly isMergeable: boolean;
}

export interface MergeRules {
  readonly keepsLater: boolean;
  /** The columns of each key. A mix of old and later values in one would mean a third row. */
  readonly keys: readonly (readonly LogicalColumn[])[];
}

/** @returns undefined if the row is as it should be. */
export function reverseRow(
  row: TrackedRow,
  { keepsLater, keys }: MergeRules,
): RowReversal | undefined {
  const { values, existence, isPresent, oldRowid } = row;
  const cells = [...row.cells];
  const { undo, conflict } = existence;
  const wrong: CellValue[] = [];
  if (undo !== undefined && isPresent) {
    const contested: number[] = [];
    for (const [number, { changes }] of cells) {
      const later = changes.find(({ isBad, write }) => !isBad && write > undo.first);
      wrong[number] = later?.before;
      if (later !== undefined && values[number] !== undefined) contested.push(number);
    }
    const reason = contested.length > 0 ? CHANGED_LATER : undefined;
    return {
      action: "delete",
      old: [],
      new: values,
      wrong,
      reason,
      contested,
      isMergeable: false,
    };
  }
  const isDeleted = !isPresent && undo === undefined;
  if (isDeleted && (conflict !== undefined || existence.since === 0)) return undefined;
  // The values of a dropped column do not matter in a row that was then deleted on purpose.
  const matters = (changes: BadChanges | undefined): boolean =>
    changes !== undefined && (!isDeleted || changes.after !== undefined);
  const contested = cells.filter(([, cell]) => matters(cell.conflict)).map(([number]) => number);
  const undone = cells.filter(([, cell]) => matters(cell.undo));
  if (undo === undefined && contested.length + undone.length === 0 && !(oldRowid && isPresent)) {
    return undefined;
  }
  const isMergeable = !isDeleted &&
    !keys.some((key) => isMixed(key.flatMap(({ number }) => row.cells.get(number) ?? [])));
  const hasConflict = !isMergeable || contested.length > 0 && !keepsLater;
  const [old, current] = [[...values], [...values]];
  for (const [number, cell] of cells) {
    const changes = hasConflict && cell.conflict || cell.undo;
    if (changes === undefined) continue;
    old[number] = changes.before;
    wrong[number] = changes.after;
    // The statement for a skipped row shows which value the bad write has changed.
    if (hasConflict && old[number] === current[number]) current[number] = changes.after;
  }
  return {
    action: undo === undefined ? "update" : "insert",
    old,
    new: undo === undefined ? current : [],
    wrong,
    reason: isDeleted ? DELETED_LATER : hasConflict ? CHANGED_LATER : undefined,
    contested: isDeleted ? [] : contested,
    isMergeable,
  };
}

/** Whether a good write has changed one part of a key while another had a bad value. */
function isMixed(cells: readonly CellOutcome[]): boolean {
  return cells.some(({ undo }) =>
    undo !== undefined && cells.some(({ since }) => since > undo.first)
  );
}
