/** Which tables an undo changes: those of `--table`, or all but the records of a migration. */
import { quoteName } from "../../../base/names/quote_name.ts";
import { TOOL_TABLE } from "../../migrate/database_state.ts";
import { LAYOUTS } from "../../migrate/layouts/layouts.ts";
import { RECORDS } from "../../migrate/migration_records.ts";
import { hasTable } from "../../../state_machine/shared/schema/table_schema.ts";
import type { LogicalTable } from "../lineage/logical_table.ts";
import { refusal } from "../undone_writes.ts";
import type { PlanContext } from "./plan_context.ts";
import { hasRows } from "./states.ts";

/** @param names empty for all. @throws {OperatingError} a refusal. */
export function chooseTables(
  context: Pick<PlanContext, "states" | "lineage" | "notes">,
  names: readonly string[],
): ReadonlySet<LogicalTable> {
  const { lineage } = context;
  if (names.length === 0) {
    return new Set(lineage.tables.filter((table) => !keepsRecords(context, table)));
  }
  return new Set(names.flatMap((name) => {
    const tables = [lineage.earlierTable(name) ?? [], lineage.table(name) ?? []].flat();
    if (tables.length > 0 || hasTable(context.states.before, name)) return tables;
    throw refusal(`--table names ${name}, which did not exist then`);
  }));
}

/** Without its record, the next deployment would run the migration again. */
function keepsRecords(
  { states: { now }, lineage, notes }: Pick<PlanContext, "states" | "lineage" | "notes">,
  table: LogicalTable,
): boolean {
  const { name, firstBad, generations, dropped } = table;
  if (firstBad === undefined || dropped !== undefined || !TOOL_TABLE.test(name)) return false;
  const { history: { added, removed }, writes } = lineage;
  const isRecorded = generations.some((each) => each.hasBadInsert) && !writes.undos.has(firstBad);
  const isReset = generations.length > 1 && hasRows(now, `SELECT 1 FROM main.${quoteName(name)}`);
  if (!isRecorded && !isReset) return false;
  const isKnown = name === RECORDS ||
    LAYOUTS.some(({ records }) => records?.table === name.toLowerCase());
  if (name === RECORDS) {
    notes.add(`The records in ${name} stay, so dust migrate does not run the file again.`);
  } else if (isKnown || added.size + removed.size > 0) {
    notes.add(
      `Warning: the records of another migration tool in ${name} stay, so it takes the migration for applied. To undo them too, name that table in --table.`,
    );
  } else {
    notes.add(
      `Warning: if ${name} has the records of a migration tool, it will run the migration again. To keep them, name the other tables in --table.`,
    );
    return false;
  }
  return true;
}
