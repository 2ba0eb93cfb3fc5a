/** Compares the staged rows with the current state. */
import type { Connection } from "../../sqlite/connection.ts";
import { CHANGED_LATER } from "../rows/row_reversal.ts";
import { allOf, isUnchanged, type TableChange } from "./table_change.ts";

export function matchRows(now: Connection, change: TableChange): void {
  const { stage, updated, key, rowid } = change;
  now.exec(
    `DELETE FROM ${stage} AS s WHERE action = 'update' AND old_rowid IS new_rowid AND ${
      allOf(updated.map(isUnchanged))
    }`,
  );
  // The records have every change, so this finds only what a rebuild has lost.
  change.skip(
    CHANGED_LATER,
    `action <> 'insert' AND NOT ${change.exists("new", change.holds("new"))}`,
  );
  if (key.length > 0) change.skip("its key is in use again", change.isKeyTaken());
  else adoptCurrentRows(now, change);
  if (rowid !== undefined) clearTakenRowids(now, change);
}

/** The script knows a row without a key by its rowid and all its values, since a VACUUM may come first. */
function adoptCurrentRows(now: Connection, change: TableChange): void {
  const { stage, table, fields } = change;
  const values = fields.map((field) =>
    `${field.old} = ${change.restoredValue(field)}, ${field.new} = t.${field.quoted}`
  );
  now.exec(`UPDATE ${stage} AS s SET old_rowid = s.new_rowid, ${values.join()}
    FROM ${table} t WHERE s.action = 'update' AND ${change.matches("new")}`);
}

/** Several of the staged rows may have had one rowid, each at its time. */
function clearTakenRowids(now: Connection, { stage, table, rowid, key }: TableChange): void {
  const isFreed = key.length === 0
    ? "0"
    : `old_rowid IN (SELECT new_rowid FROM ${stage} WHERE action = 'delete')`;
  now.exec(
    `UPDATE ${stage} AS s SET old_rowid = new_rowid WHERE action <> 'delete' AND old_rowid IS NOT new_rowid AND (
    EXISTS(SELECT 1 FROM ${table} t WHERE t.${rowid} = s.old_rowid) AND NOT ${isFreed}
    OR id NOT IN (SELECT min(id) FROM ${stage} GROUP BY old_rowid))`,
  );
}
