/** What an undo would change, for its user. */
import { sanitizeText } from "../../telemetry/log_text.ts";
import { statementTexts } from "../../history/listed_write.ts";
import { ACTIONS, ALREADY_UNDONE } from "../../undo/plan/table_change.ts";
import type { TablePlan, UndoPlan } from "../../undo/plan/undo_plan.ts";
import type { PreparedUndo } from "./preparation.ts";

const LINE_CHARACTERS_MAX = 200;
const SHOWN_STATEMENTS_MAX = 3;

export interface Totals {
  /** Rows, and objects of the schema. */
  readonly changeCount: number;
  readonly conflictCount: number;
  /** Whether everything is as it was before the write. */
  readonly isDone: boolean;
}

export function totalsOf({ tables, created, dropped }: UndoPlan): Totals {
  const reasons = tables.flatMap((table) => [...table.reasons]);
  const changeCount = created.length + dropped.length +
    sum(tables.flatMap(({ counts }) => Object.values(counts)));
  return {
    changeCount,
    conflictCount: sum(reasons.map(([, count]) => count)),
    isDone: changeCount === 0 && reasons.every(([reason]) => reason === ALREADY_UNDONE),
  };
}

export function previewText({ write, plan }: PreparedUndo): string {
  const { created, dropped, tables, leftOut } = plan;
  const first = write.statements.slice(0, SHOWN_STATEMENTS_MAX);
  const sql = statementTexts({ ...write, statements: first }, "").join("; ");
  const size = write.statements.length > 1 ? `, of ${write.statements.length} statements` : "";
  const lines = [
    `Write ${write.index}${size}: ${sql}`,
    ...created.map(({ type, name }) => `create ${type} ${name}`),
    ...totalsOf(plan).isDone ? [nothingText(plan)] : tables.flatMap(tableLines),
    ...dropped.map(({ type, name }) => `drop ${type} ${name}`),
    ...leftOut.map((name) => `${name}: stays as it is, although the write changed it`),
  ];
  if (tables.some(({ counts }) => counts.update > 0)) {
    lines.push("A value also goes back if a later write has stored the same value again.");
  }
  return lines.map((line) => `${shortened(line)}\n`).join("");
}

function nothingText({ tables, leftOut }: UndoPlan): string {
  if (tables.length > 0) return "Nothing to undo: its rows are already as they were before.";
  return `Nothing to undo: it changed no row${leftOut.length > 0 ? " of these tables" : ""}.`;
}

function tableLines({ name, counts, reasons, rows, conflicts }: TablePlan): readonly string[] {
  const conflictCount = sum([...reasons.values()]);
  const parts = ACTIONS.filter((action) => counts[action] > 0).map((action) =>
    `${action} ${counted(counts[action], "row")}`
  );
  if (conflictCount > 0) parts.push(counted(conflictCount, "conflict"));
  return [
    `${name}: ${parts.join(", ") || "no change"}`,
    ...rows.map(({ sql }) => `  ${sql}`),
    ...[...reasons].flatMap(([reason, count]) => [
      `  ${counted(count, "conflict")}: ${reason}`,
      ...conflicts.filter((each) => each.reason === reason).map(({ sql }) => `    ${sql}`),
    ]),
  ];
}

export function counted(count: number, noun: string): string {
  return `${count} ${noun}${count === 1 ? "" : "s"}`;
}

function shortened(line: string): string {
  const characters = [...sanitizeText(line)];
  const end = characters.length > LINE_CHARACTERS_MAX ? "..." : "";
  return characters.slice(0, LINE_CHARACTERS_MAX).join("") + end;
}

function sum(numbers: readonly number[]): number {
  return numbers.reduce((total, each) => total + each, 0);
}
