/** Says what else deleting a row or editing a cell does, through foreign keys and triggers. */
import { messageOf } from "../../base/errors.ts";
import { tokensOf } from "../../sql_text/tokenizer.ts";
import { counted } from "../parts/notices.tsx";
import { type Effect, effectsSql, REACHED_ROWS_MAX, type RowChange } from "../sql/effects_sql.ts";
import { isSameName } from "../sql/table_sql.ts";
import { textOf } from "../sql/values.ts";
import { query } from "./connection.ts";
import { readSchema } from "./schema.ts";

const COUNT_MS_MAX = 10_000;
const EVENTS = ["DELETE", "INSERT", "UPDATE"];
const UPDATING_ACTIONS = ["CASCADE", "SET NULL", "SET DEFAULT"];

/** @returns one sentence for each effect. @throws {Error} */
export async function readEffects(change: RowChange): Promise<readonly string[]> {
  // The page's schema may be older than a foreign key.
  const [tables, setting, triggers] = await Promise.all([
    readSchema(),
    query("PRAGMA foreign_keys"),
    query("SELECT name, tbl_name, sql FROM sqlite_schema WHERE type = 'trigger' ORDER BY name"),
  ]);
  const hasForeignKeys = textOf(setting.rows[0]?.[0]) === "1";
  const { effects, sql } = effectsSql(change, { tables, hasForeignKeys });
  const { counts, note } = await countRows(sql, effects);
  const found = effects.map((effect, at) => ({ ...effect, count: counts[at] }))
    .filter(({ count }) => count !== 0);
  const own = { table: change.table.name, action: change.column ? "CASCADE" : "DELETE" };
  const triggerTexts = triggers.rows.flatMap((row) => {
    const [name, on = "", definition = ""] = row.map((each) => textOf(each));
    const event = tokensOf(definition).find(({ key }) => EVENTS.includes(key))?.key;
    const mayRun = [own, ...found].some(({ table, action }) =>
      isSameName(table, on) && event === (UPDATING_ACTIONS.includes(action) ? "UPDATE" : action)
    );
    return mayRun ? [`The trigger ${name} on ${on} may make other changes.`] : [];
  });
  return [...found.map(sentenceOf), ...note === undefined ? [] : [note], ...triggerTexts];
}

/** A count is missing if it is unknown. */
async function countRows(
  sql: string,
  effects: readonly Effect[],
): Promise<{ readonly counts: readonly number[]; readonly note?: string }> {
  if (sql === "") return { counts: [] };
  try {
    const { rows } = await query(sql, { signal: AbortSignal.timeout(COUNT_MS_MAX) });
    const counts = rows.map(([count]) => Number(textOf(count)));
    const deleted = counts.filter((_, at) => effects[at]?.action === "DELETE");
    if (deleted.reduce((sum, each) => sum + each, 0) < REACHED_ROWS_MAX) return { counts };
    return { counts: [], note: `At least ${counted(REACHED_ROWS_MAX, "row")} will be deleted.` };
  } catch (error) {
    return { counts: [], note: `These rows could not be counted: ${messageOf(error)}` };
  }
}

function sentenceOf(
  { table, action, columns, count }: Effect & { readonly count: number | undefined },
): string {
  const rows = `${count === undefined ? "Any related rows" : counted(count, "row")} of ${table}`;
  const names = columns.join(", ");
  switch (action) {
    case "DELETE":
      return `${rows} will be deleted too.`;
    case "CASCADE":
      return `${rows} will get the new value in ${names}.`;
    case "SET NULL":
      return `${rows} will have ${names} set to NULL.`;
    case "SET DEFAULT":
      return `${rows} will have ${names} set to the default.`;
    case "NONE":
      return `${rows} will refer to a missing row, because foreign keys are off.`;
    default:
      return `${rows} will make this fail, because of the foreign key on ${names}.`;
  }
}
