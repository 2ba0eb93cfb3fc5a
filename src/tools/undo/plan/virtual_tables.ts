/**
 * Shadow tables are never reversed, because later writes merge their pages. A virtual table that
 * stores its rows is undone through them, like any table. This file is about the other ones.
 */
import { quoteName } from "../../../base/names/quote_name.ts";
import { isSameName } from "../../../base/names/same_name.ts";
import { tokensOf, unquote } from "../../../base/sql_text/tokenizer.ts";
import type { Connection } from "../../../sqlite/connection.ts";
import { fillStatement, isInSync } from "../../../state_machine/jobs/backup/sql_dump.ts";
import {
  allTables,
  contentOption,
  declaredColumns,
  hasTable,
  isInTable,
  moduleOf,
  optionOf,
  type Table,
} from "../../../state_machine/shared/schema/table_schema.ts";
import {
  objectsOf,
  type SchemaObject,
  storesRows,
} from "../../../state_machine/shared/schema/schema_objects.ts";
import { DML_KEYWORDS } from "../../../state_machine/sql/sql_keyword.ts";
import { isKeptMigration, refusal } from "../undone_writes.ts";
import type { PlanContext } from "./plan_context.ts";
import type { Around } from "./reversal.ts";
import { triggersOn } from "./schema_change.ts";
import { BEFORE, countOf, hasRows, type States } from "./states.ts";
import { findChange, type TableChange } from "./table_change.ts";

export interface IndexStep extends Around {
  /** The triggers that must fire during the undo. */
  readonly triggers?: readonly SchemaObject[];
  /** Checks the state that the dry run leaves. @throws {OperatingError} a refusal. */
  readonly verify?: () => void;
}

interface Restored {
  readonly changes: readonly TableChange[];
  readonly created: readonly Table[];
}

/**
 * The SQL with which full-text indexes follow their external content. One that cannot follow is left
 * alone, unless a bad write has changed it.
 * @throws {OperatingError} a refusal.
 */
export function maintainIndexes(context: PlanContext, restored: Restored): readonly IndexStep[] {
  const { lineage, notes, states: { now } } = context;
  return allTables(now).filter((table) => !storesRows(table)).flatMap((table) => {
    const own = lineage.table(table.name);
    const isChanged = own?.firstBad !== undefined && !isKeptMigration(lineage.writes, own.created);
    const content = contentOption(table) ?? "";
    const steps = content === "" ? undefined : stepsFor(context, table, { ...restored, isChanged });
    if (steps !== undefined) return steps;
    if (isChanged && context.isChosen(own)) throw unreadable(table);
    if (isChanged || findChange(restored.changes, content)) {
      notes.add(
        `Warning: the virtual table ${table.name} stays as it is. Fill it again if it must have the undone rows.`,
      );
    }
    return [];
  });
}

function unreadable({ name }: Table): Error {
  return refusal(
    `it changed the virtual table ${name}, whose rows cannot be read back; ` +
      "undo the other tables with --table, and then fill that one again",
  );
}

/** @returns undefined if it is unknown what the index must have. */
function stepsFor(
  context: PlanContext,
  index: Table,
  { changes, created, isChanged }: Restored & { readonly isChanged: boolean },
): readonly IndexStep[] | undefined {
  const { states, lineage, states: { now, before } } = context;
  const [content, own] = [contentOption(index) ?? "", lineage.table(index.name)];
  const change = findChange(changes, content);
  const isNew = created.some(({ name }) => name === index.name || isSameName(name, content));
  if (!isNew && !isChanged && change === undefined) return [];
  const hadContent = !isInTable(now, index) || lineage.earlierName(content) !== "";
  const earlier = hadContent ? lineage.earlier(own)?.version.object : undefined;
  const triggers = insertTriggers(now, index);
  // An index of some rows agrees with its content too, as long as that has no others.
  const hasAllRows = !triggers.some(isConditional) &&
    (earlier === undefined || isInSync(before, earlier));
  if (!hasAllRows) {
    const step = change && earlier && own && isChanged && context.isChosen(own) &&
      fillByTriggers(states, index, { change, earlier, triggers });
    return step ? [step] : undefined;
  }
  if (isNew) return [rebuild(states, index)];
  if (!isInSync(now, index)) return undefined;
  if (change !== undefined) return [follow(states, index, change)];
  return isInTable(now, index) ? [] : [rebuild(states, index)];
}

/** The triggers that add the new rows of its content table to an index. */
function insertTriggers(now: Connection, index: Table): readonly SchemaObject[] {
  return triggersOn(now, [contentOption(index) ?? ""]).filter((trigger) =>
    mentions(trigger, index) &&
    tokensOf(trigger.sql).find(({ key }) => DML_KEYWORDS.has(key))?.key === "INSERT"
  );
}

/** Whether it is a virtual table that a trigger names. */
export function isFilledByTriggers(now: Connection, table: Table): boolean {
  return moduleOf(table) !== undefined &&
    objectsOf(now).some((each) => each.type === "trigger" && mentions(each, table));
}

function isConditional({ sql }: SchemaObject): boolean {
  return tokensOf(sql).some(({ key }) => key === "WHEN" || key === "WHERE");
}

export function mentions({ sql }: SchemaObject, { name }: Table): boolean {
  return tokensOf(sql).some(({ text }) => isSameName(unquote(text), name));
}

/** Lets the index's own triggers choose among deleted rows, and checks that it has the same ones as before. */
function fillByTriggers(
  { now, before }: States,
  index: Table,
  { change, earlier, triggers }: {
    readonly change: TableChange;
    readonly earlier: Table;
    readonly triggers: readonly SchemaObject[];
  },
): IndexStep | undefined {
  const others = allTables(now).filter(({ name }) => name !== index.name && name !== change.name);
  const [sizes, oldSizes] = [`${index.name}_docsize`, `${earlier.name}_docsize`];
  if (
    change.has("update") || change.has("delete") || !hasTable(now, sizes) ||
    !hasTable(before, oldSizes) ||
    triggers.some((trigger) => others.some((table) => mentions(trigger, table)))
  ) return undefined;
  const [rows, oldRows] = [`main.${quoteName(sizes)}`, `${BEFORE}.${quoteName(oldSizes)}`].map((
    table,
  ) =>
    `SELECT * FROM ${table} WHERE rowid IN (SELECT ${contentId(index)} FROM ${change.rows("old")})`
  );
  const total = (): number => countOf(now, `SELECT 1 FROM main.${quoteName(sizes)}`);
  const totalBefore = total();
  const verify = (): void => {
    const isAsBefore = !hasRows(now, `${rows} EXCEPT ${oldRows}`) &&
      total() - totalBefore === countOf(now, `${oldRows}`);
    if (!isAsBefore) throw unreadable(index);
  };
  return { before: "", after: "", triggers, verify };
}

function contentId(index: Table): string {
  return `t.${quoteName(optionOf(index, "content_rowid") ?? "rowid")}`;
}

function follow({ now }: States, table: Table, change: TableChange): Around {
  const index = `main.${quoteName(table.name)}`;
  const id = contentId(table);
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
