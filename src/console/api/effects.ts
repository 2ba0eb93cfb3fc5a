/** Says what else deleting a row or editing a cell does, through foreign keys and triggers. */
import { isSameName } from "../../base/names/same_name.ts";
import { tokensOf } from "../../base/sql_text/tokenizer.ts";
import { counted } from "../parts/notices.tsx";
import { textOf } from "../sql/values.ts";
import { query } from "./connection.ts";
import { countRelatedRows, type Effect, type RowChange } from "./related_rows.ts";
import { readSchema } from "./schema.ts";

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
  const { effects, stopReason } = await countRelatedRows(change, { tables, hasForeignKeys });
  const found = effects.filter(({ count }) => count > 0 || stopReason !== undefined);
  const own = { table: change.table.name, action: change.column ? "CASCADE" : "DELETE" };
  const triggerTexts = triggers.rows.flatMap((row) => {
    const [name, on = "", definition = ""] = row.map((each) => textOf(each));
    const event = tokensOf(definition).find(({ key }) => EVENTS.includes(key))?.key;
    const mayRun = [own, ...found].some(({ table, action }) =>
      isSameName(table, on) && event === (UPDATING_ACTIONS.includes(action) ? "UPDATE" : action)
    );
    return mayRun ? [`The trigger ${name} on ${on} may make other changes.`] : [];
  });
  const texts = found.map((effect) => {
    const rows = counted(effect.count, "row");
    if (stopReason === undefined) return sentenceOf(effect, rows);
    return sentenceOf(effect, effect.count > 0 ? `At least ${rows}` : "Any related rows");
  });
  const notes = stopReason === undefined ? [] : [`Not all rows were counted: ${stopReason}.`];
  return [...notes, ...texts, ...triggerTexts];
}

function sentenceOf({ table, action, columns }: Effect, amount: string): string {
  const rows = `${amount} of ${table}`;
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
