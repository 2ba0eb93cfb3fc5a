/**
 * Shadow tables are never reversed, because later writes merge their pages. A virtual table that
 * stores its rows is undone through them, like any table. This file is about the other ones.
 */
import { quoteName } from "../../base/quote_name.ts";
import { fillStatement, isInSync } from "../../state_machine/backup/sql_dump.ts";
import {
  allTables,
  contentOption,
  declaredColumns,
  FULL_TEXT,
  hasTable,
  isInTable,
  moduleOf,
  optionOf,
  shadowsOf,
  SPATIAL,
  type Table,
} from "../../state_machine/backup/table_schema.ts";
import type { Around } from "./reversal.ts";
import { AFTER, BEFORE, hasRows, isSameName, refusal, type States } from "./states.ts";
import type { TableChange } from "./table_change.ts";

export function storesRows(table: Table): boolean {
  const module = moduleOf(table);
  return module === undefined || SPATIAL.test(module) ||
    FULL_TEXT.test(module) && contentOption(table) === undefined;
}

/**
 * The SQL with which full-text indexes follow their external content. One that disagrees with its
 * content is left alone, unless the write has changed it.
 * @throws {OperatingError} a refusal.
 */
export function maintainIndexes(
  states: States,
  { changes, created, isWritten, isChosen }: {
    readonly changes: readonly TableChange[];
    readonly created: readonly Table[];
    readonly isWritten: (table: string) => boolean;
    readonly isChosen: (table: string) => boolean;
  },
): readonly Around[] {
  const { now } = states;
  return allTables(now).filter((table) => !storesRows(table)).flatMap((table) => {
    const { name } = table;
    const content = contentOption(table) ?? "";
    const change = changes.find((each) => isSameName(each.name, content));
    const isChanged = (): boolean => isWritten(name) && hasChangedShadows(states, table);
    if (content !== "") {
      const isNew = created.some((each) => each.name === name || isSameName(each.name, content));
      if (isNew) return [rebuild(states, table)];
      if (change !== undefined && isInSync(now, table)) return [follow(states, table, change)];
      if (change === undefined && isChanged() && isInSync(now, table)) {
        return isInTable(now, table) ? [] : [rebuild(states, table)];
      }
    }
    if (!isChosen(name) || !isChanged()) return [];
    throw refusal(
      `it changed the virtual table ${name}, whose rows cannot be read back; ` +
        "undo the other tables with --table, and then fill that one again",
    );
  });
}

function follow({ now }: States, table: Table, change: TableChange): Around {
  const index = `main.${quoteName(table.name)}`;
  const id = `t.${quoteName(optionOf(table, "content_rowid") ?? "rowid")}`;
  const columns = declaredColumns(now, table.name).map(quoteName);
  return {
    before: `DELETE FROM ${index} WHERE rowid IN (SELECT ${id} FROM ${change.rows("new")});\n`,
    after: `INSERT INTO ${index}(rowid,${columns}) SELECT ${id},${
      columns.map((each) => `t.${each}`)
    } FROM ${change.rows("old")};\n`,
  };
}

function rebuild({ now }: States, table: Table): Around {
  const name = quoteName(table.name);
  const before = moduleOf(table) === "fts5"
    ? `INSERT INTO ${name}(${name}) VALUES('delete-all');\n`
    : "";
  return { before, after: fillStatement(now, table) };
}

function hasChangedShadows({ before, after, now }: States, table: Table): boolean {
  return shadowsOf(before, table).filter((shadow) => hasTable(before, shadow)).some((shadow) => {
    const [old, next] = [BEFORE, AFTER].map((state) =>
      `SELECT * FROM ${state}.${quoteName(shadow)}`
    );
    return !hasTable(after, shadow) || hasRows(now, `${old} EXCEPT ${next}`) ||
      hasRows(now, `${next} EXCEPT ${old}`);
  });
}
