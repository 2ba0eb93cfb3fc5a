/** What an undo would change, for its user. */
import { plural } from "../../base/messages/plural.ts";
import { type ListedWrite, statementTexts } from "../../services/history/listed_write.ts";
import { escapeControls, sanitizeText } from "../../base/telemetry/log_text.ts";
import { ACTIONS } from "../../tools/undo/plan/table_change.ts";
import type { TablePlan, UndoPlan } from "../../tools/undo/plan/undo_plan.ts";
import { totalsOf } from "../../tools/undo/undo_application.ts";
import type { UndoSession } from "../../tools/undo/undo_session.ts";

const LINE_CHARACTERS_MAX = 200;
const SHOWN_STATEMENTS_MAX = 3;

export function previewText(
  { shown, indexes }: Pick<UndoSession, "shown" | "indexes">,
  plan: UndoPlan,
): string {
  const { created, dropped, addedColumns, kept, tables, leftOut, notes } = plan;
  const lines = [
    ...indexes.length > 1
      ? [`${indexes.length} writes, from ${indexes[0]} to ${indexes.at(-1)}`]
      : [],
    ...shown.map(writeLine),
    ...indexes.length > shown.length ? ["..."] : [],
    ...created.map(({ type, name }) => `create ${type} ${name}`),
    ...addedColumns.map((name) => `add column ${name}`),
    ...totalsOf(plan).isDone ? [nothingText(plan)] : tables.flatMap(tableLines),
    ...dropped.map(({ type, name }) => `drop ${type} ${name}`),
    ...leftOut.map((name) => `${name}: stays as it is, although the write changed it`),
    ...kept.length > 0 ? ["The rest of the migration stays:"] : [],
    ...kept.map(({ change, type, name }) => `  it ${change} ${type} ${name}`),
  ];
  return [...lines.map(shortened), ...notes.map(escapeControls)].map((line) => `${line}\n`).join(
    "",
  );
}

/** Only the conflicts. */
export function conflictsText({ tables }: UndoPlan): string {
  return tables.filter(({ reasons }) => reasons.size > 0)
    .flatMap((table) => [`${table.name}: skipped`, ...conflictLines(table)])
    .map((line) => `${shortened(line)}\n`).join("");
}

function writeLine(write: ListedWrite): string {
  const first = write.statements.slice(0, SHOWN_STATEMENTS_MAX);
  const sql = statementTexts({ ...write, statements: first }, "").join("; ");
  const size = write.statements.length > 1 ? `, of ${write.statements.length} statements` : "";
  return `Write ${write.index}${size}: ${sql}`;
}

function nothingText({ tables, leftOut, kept }: UndoPlan): string {
  if (tables.some(({ contested }) => contested.size > 0)) {
    return "Nothing to undo: only values that were assigned later are left, and they stay.";
  }
  if (tables.length > 0 && kept.length > 0) return "Nothing to undo: what it lost is already back.";
  if (tables.length > 0) return "Nothing to undo: its rows are already as they were before.";
  return `Nothing to undo: it changed no row${leftOut.length > 0 ? " of these tables" : ""}.`;
}

function tableLines(table: TablePlan): readonly string[] {
  const { name, counts, reasons, rows, undoneCount } = table;
  const conflictCount = reasons.values().reduce((total, each) => total + each, 0);
  const parts = ACTIONS.filter((action) => counts[action] > 0).map((action) =>
    `${action} ${plural(counts[action], "row")}`
  );
  if (conflictCount > 0) parts.push(plural(conflictCount, "conflict"));
  return [
    `${name}: ${parts.join(", ") || "no change"}`,
    ...rows.map(({ sql }) => `  ${sql}`),
    ...undoneCount > 0 ? [`  ${plural(undoneCount, "row")} already as before`] : [],
    ...conflictLines(table),
  ];
}

function conflictLines({ reasons, conflicts, contested }: TablePlan): readonly string[] {
  return [
    ...[...reasons].flatMap(([reason, count]) => [
      `  ${plural(count, "conflict")}: ${reason}`,
      ...conflicts.filter((each) => each.reason === reason).map(({ sql }) => `    ${sql}`),
    ]),
    ...[...contested].map(([column, count]) =>
      `  column ${column}: assigned later in ${plural(count, "row")}`
    ),
  ];
}

function shortened(line: string): string {
  const characters = [...sanitizeText(line)];
  const end = characters.length > LINE_CHARACTERS_MAX ? "..." : "";
  return characters.slice(0, LINE_CHARACTERS_MAX).join("") + end;
}
