/** Finds the changed rows in the current state, and skips those that a later write has changed too. */
import { quoteName } from "../../base/quote_name.ts";
import type { Connection } from "../../sqlite/connection.ts";
import { hasTable } from "../../state_machine/backup/table_schema.ts";
import type { Difference } from "./difference.ts";
import type { LaterWrites } from "./later_writes.ts";
import { AFTER, type States } from "./states.ts";
import {
  allOf,
  ALREADY_UNDONE,
  type Field,
  isUnchanged,
  type TableChange,
} from "./table_change.ts";

export function matchRows(
  states: States,
  difference: Difference,
  { later, index }: { readonly later: LaterWrites; readonly index: number },
): void {
  const { change } = difference;
  if (change.key.length > 0) return matchByKey(states.now, change);
  if (later.undone.has(index)) skipRestored(states, difference);
  if (later.mayRenumber || later.removingNames.has(change.name.toLowerCase())) {
    matchByContent(states, difference);
  }
  skipChanged(change);
  adoptCurrentRows(states.now, change);
}

function matchByKey(now: Connection, change: TableChange): void {
  const { stage, rowid, updated } = change;
  if (rowid !== undefined) {
    // A REPLACE may change nothing but the rowid, which is not worth a conflict.
    now.exec(
      `DELETE FROM ${stage} AS s WHERE action = 'update' AND ${allOf(updated.map(isUnchanged))}
      AND NOT ${change.exists("new", `t.${rowid} = s.new_rowid`)}`,
    );
  }
  change.skip(
    ALREADY_UNDONE,
    `action = 'insert' AND ${change.exists("old", change.equals("old"))}`,
  );
  change.skip("its key is in use again", `action = 'insert' AND ${change.exists("old")}`);
  skipChanged(change);
}

function skipChanged(change: TableChange): void {
  const isGone = `NOT ${change.exists("new")}`;
  const isChanged = `NOT ${change.exists("new", change.holds("new"))}`;
  const isBack = `${isChanged} AND ${change.exists("new", change.holds("old"))}`;
  change.skip(ALREADY_UNDONE, `action = 'delete' AND ${isGone} OR action = 'update' AND ${isBack}`);
  change.skip("the row was deleted later", `action = 'update' AND ${isGone}`);
  change.skip("a later write changed the same value", `action <> 'insert' AND ${isChanged}`);
}

/** Without a key, nothing else would keep a second undo from inserting the rows again. */
function skipRestored(states: States, difference: Difference): void {
  using copies = findCopies(states, difference, "old");
  const total = (table: string): string =>
    `ifnull((SELECT total FROM ${table} WHERE content = ${copies.content}), 0)`;
  difference.change.skip(
    ALREADY_UNDONE,
    `action <> 'delete' AND ${total("dust_undo_now")} > ${total("dust_undo_after")}`,
  );
}

/** Equal rows keep their order. If one of them is gone, it is unknown which. */
function matchByContent(states: States, difference: Difference): void {
  const { change } = difference;
  if (!change.has("update") && !change.has("delete")) return;
  using _copies = findCopies(states, difference, "new");
  states.now.exec(`UPDATE ${change.stage} AS s SET new_rowid = (
    SELECT n.id FROM dust_undo_after a JOIN dust_undo_now n USING (content, position)
    WHERE a.id = s.new_rowid AND n.total >= a.total) WHERE action <> 'insert'`);
  change.skip(
    "the row was changed or deleted later, and has no key to find it by",
    "action <> 'insert' AND new_rowid IS NULL",
  );
}

/** Lists the rows that equal that side of a staged row, in `dust_undo_after` and `dust_undo_now`. */
function findCopies(
  { now, after }: States,
  { change: { name, table, stage, rowid }, fields }: Difference,
  side: "old" | "new",
): Disposable & { readonly content: string } {
  // quote() would end a text at a NUL.
  const exact = (value: string): string =>
    `iif(typeof(${value}) = 'text', 't' || hex(${value}), quote(${value}))`;
  const hash = (valueOf: (field: Field) => string): string =>
    `sha256(${fields.map((field) => `(${exact(valueOf(field))} || ',')`).join(" || ")})`;
  const content = hash((field) => `s.${field[side]}`);
  const list = (target: string, source: string | undefined): void => {
    now.exec(
      `CREATE TEMP TABLE ${target}(id INTEGER PRIMARY KEY, content, position, total, UNIQUE(content, position))`,
    );
    if (source === undefined) return;
    now.exec(`INSERT INTO ${target}
      SELECT *, row_number() OVER (PARTITION BY content ORDER BY id), count(*) OVER (PARTITION BY content)
      FROM (SELECT ${rowid} AS id, ${
      hash(({ quoted }) => `t.${quoted}`)
    } AS content FROM ${source} t)
      WHERE content IN (SELECT ${content} FROM ${stage} s)`);
  };
  list("dust_undo_after", hasTable(after, name) ? `${AFTER}.${quoteName(name)}` : undefined);
  list("dust_undo_now", table);
  return {
    content,
    [Symbol.dispose]: () => now.exec("DROP TABLE dust_undo_after; DROP TABLE dust_undo_now"),
  };
}

/** The script knows a row without a key by its rowid and all its values, since a VACUUM may come first. */
function adoptCurrentRows(now: Connection, change: TableChange): void {
  const { stage, table, fields } = change;
  const values = fields.map((field) =>
    `${field.old} = ${change.restoredValue(field)}, ${field.new} = t.${field.quoted}`
  );
  now.exec(`UPDATE ${stage} AS s SET old_rowid = s.new_rowid, ${values.join()}
    FROM ${table} t WHERE s.action = 'update' AND ${change.matches("new")};
    UPDATE ${stage} AS s SET old_rowid = NULL WHERE action = 'insert' AND ${change.exists("old")}`);
}
