/** The file with the rows that an undo leaves out: for each a comment, and the statement that undoes it anyway. */
import { quoteName } from "../../../base/names/quote_name.ts";
import type { Connection } from "../../../sqlite/connection.ts";
import { textLiteral } from "../../../state_machine/shared/schema/sql_literal.ts";
import { escapeControls, sanitizeText } from "../../../base/telemetry/log_text.ts";
import { DELETED_LATER } from "../rows/row_reversal.ts";
import { conditionOf, type StagedRow, stagedRows, statementOf } from "./row_texts.ts";
import { hasRows } from "./states.ts";
import { allOf, collate, type TableChange } from "./table_change.ts";

/** The condition that the table still has the skipped row `s`. Otherwise another may have its rowid. */
const IS_PRESENT = `s.action <> 'insert' AND s.reason <> ${textLiteral(DELETED_LATER)}`;

export function* skippedTexts(now: Connection, change: TableChange): Generator<string> {
  if (!hasRows(now, `SELECT 1 FROM ${change.skipped}`)) return;
  for (const row of stagedRows(now, skippedRows(change))) {
    const where = change.key.length > 0 ? conditionOf(change, row) : oneRowCondition(change, row);
    const sql = statementOf(change, row, where);
    const isTaken = row.reason === DELETED_LATER && row.literal("has_current") === "1";
    const line = isTaken ? `-- Another row has its key: ${escapeControls(sql)}` : sql;
    yield `-- ${commentOf(change, row)}\n${line}\n`;
  }
}

/** A query for the skipped rows with their wrong and current values. The latter may be those of another row with the key. */
function skippedRows(change: TableChange): string {
  const { skipped, wrongValues, table, fields, key, locator } = change;
  const hasKey = allOf(
    key.map((field) =>
      `t.${field.quoted} = iif(s.action = 'insert', s.${field.old}, s.${field.new})${
        collate(field)
      }`
    ),
  );
  const own = key.length === 0
    ? `iif(${IS_PRESENT}, s.new_rowid, NULL)`
    : `(SELECT ${locator[0]} FROM ${table} t WHERE ${hasKey})`;
  const taken = change.isRowidKey ? "iif(s.action = 'insert', s.old_rowid, NULL)" : "NULL";
  const isCurrent = change.rowid === undefined
    ? hasKey
    : `${locator[0]} = ifnull(${own}, ${taken})`;
  const values = fields.map((field, at) =>
    `t.${field.quoted} AS current${at}, (SELECT iif(count(*), w.value, s.${field.new}) ` +
    `FROM ${wrongValues} w WHERE w.id = s.id AND w.field = ${at}) AS wrong${at}`
  );
  const rows = key.length === 0 ? `(${withTwinCounts(change)})` : skipped;
  return `SELECT s.*, ${locator[0]} NOT NULL AS has_current, ${values}
    FROM ${rows} s LEFT JOIN ${table} t ON ${isCurrent}`;
}

/** A query for the skipped rows. `twins` counts the rows that equal one after the undo, and must stay. */
function withTwinCounts({ skipped, stage, table, fields, rowid }: TableChange): string {
  const names = fields.map((_, at) => `v${at}`);
  const rows = `SELECT NULL AS id, ${
    fields.map(({ quoted }, at) => `${quoted} AS v${at}`)
  } FROM ${table}
      WHERE ${rowid} NOT IN (SELECT new_rowid FROM ${stage} WHERE action <> 'insert'
        UNION ALL SELECT new_rowid FROM ${skipped} s WHERE ${IS_PRESENT})
    UNION ALL SELECT NULL, ${
      fields.map((field) => field.old)
    } FROM ${stage} WHERE action <> 'delete'
    UNION ALL SELECT id, ${fields.map((field) => field.new)} FROM ${skipped}`;
  const counts = `SELECT id, sum(id IS NULL) OVER (PARTITION BY ${names}) AS twins FROM (${rows})`;
  return `SELECT * FROM ${skipped} JOIN (SELECT * FROM (${counts}) WHERE id NOT NULL) USING(id)`;
}

/**
 * Selects one of the equal rows of a table without a key, and none if only its twins are left, as when the
 * file runs again. The rowid only breaks the tie, because a VACUUM may come first.
 */
function oneRowCondition(change: TableChange, row: StagedRow): string {
  const [{ rowid, name }, own] = [change, row.literal("new_rowid")];
  return `${rowid} = (SELECT iif(max(${rowid} = ${own}), ${own}, max(${rowid})) FROM ${
    quoteName(name)
  } ` +
    `WHERE ${conditionOf(change, row)} HAVING count(*) > ${row.literal("twins")})`;
}

/** For an update, it names only the columns that the undo would change. */
function commentOf({ fields }: TableChange, { action, reason, literal }: StagedRow): string {
  const shown = [...fields.entries()].filter(([at, { old }]) =>
    action !== "update" || literal(old) !== literal(`wrong${at}`)
  );
  const valuesOf = (side: "old" | "wrong" | "current"): string =>
    shown.map(([at, { name }]) => sanitizeText(`${name} = ${literal(`${side}${at}`)}`)).join(", ");
  const old = action === "delete" ? "no row" : valuesOf("old");
  const wrong = action === "insert" ? "no row" : valuesOf("wrong");
  const current = literal("has_current") === "1" ? valuesOf("current") : "no row";
  const values = shown.length === 0 ? "" : ` Old: ${old}. Wrong: ${wrong}. Current: ${current}.`;
  return `${sanitizeText(reason)}.${values}`;
}
