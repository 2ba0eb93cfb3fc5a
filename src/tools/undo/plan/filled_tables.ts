/**
 * Virtual tables with rows of their own, which triggers fill from a source table. Their rows are undone like
 * any others, but must agree with their source afterward: a search finds each row that returns, and no other.
 */
import { quoteName } from "../../../base/names/quote_name.ts";
import { isSameName } from "../../../base/names/same_name.ts";
import { tokensOf } from "../../../base/sql_text/tokenizer.ts";
import type { Connection } from "../../../sqlite/connection.ts";
import { sqlFailureOf } from "../../../sqlite/errors.ts";
import { FULL_TEXT, moduleOf } from "../../../state_machine/shared/schema/table_schema.ts";
import { objectsOf } from "../../../state_machine/shared/schema/schema_objects.ts";
import type { LogicalTable } from "../lineage/logical_table.ts";
import { type InsertedValue, insertsInto } from "../lineage/trigger_inserts.ts";
import type { PlanContext } from "./plan_context.ts";
import type { References } from "./references.ts";
import { findChange, type TableChange } from "./table_change.ts";
import { mentions } from "./virtual_tables.ts";

export interface FilledTable {
  readonly table: LogicalTable;
  /**
   * `free` if SQLite chooses its rowids and nothing refers to them, `copied` if they are the rowids of a
   * source that are no column, and otherwise `id`.
   */
  readonly rowids: "free" | "copied" | "id";
  readonly inserts: readonly Insert[];
}

interface Insert {
  readonly source: string;
  readonly isOnInsert: boolean;
  /** By the position of the column. The first is the rowid. */
  readonly values: readonly (InsertedValue | undefined)[];
}

interface Move {
  readonly sql: string;
  /** Whether the script's checks would still notice that it has run before. */
  readonly isChecked: boolean;
  /** Set if its rows move too. */
  readonly source?: TableChange;
}

/** The staged rows that belong to a row of the source: those that would return with it, and those that it has now. */
const SIDES = [
  { side: "old", sources: "action <> 'delete'", rows: "action = 'insert'" },
  { side: "new", sources: "action <> 'insert'", rows: "action <> 'insert'" },
] as const;

const ROWID_NAMES = ["rowid", "_rowid_", "oid", "docid"];

/** Among the tokens of a trigger, signs that it relies on the rowids that SQLite has chosen. */
const USES_ROWID =
  /\bLAST_INSERT_ROWID\b|\b(?:ROWID|_ROWID_|OID|DOCID) (?:=|IS|IN \() (?:OLD|NEW) \./i;

export function filledTables(
  { lineage, states: { now } }: PlanContext,
  references: readonly References[],
): readonly FilledTable[] {
  const triggers = objectsOf(now).filter(({ type }) => type === "trigger");
  return lineage.tables.flatMap((table) => {
    const { object } = table.last.version;
    if (moduleOf(object) === undefined || !object.shape || table.firstBad === undefined) return [];
    const own = triggers.filter((trigger) => mentions(trigger, object));
    const inserts = own.flatMap(({ sql, table: source }) => insertsOf(table, { sql, source }));
    if (inserts.length === 0) return [];
    const isUsed = own.some(({ sql }) =>
      USES_ROWID.test(Array.from(tokensOf(sql), ({ text }) => text).join(" "))
    );
    const isFree = FULL_TEXT.test(moduleOf(object) ?? "") && !isUsed &&
      inserts.every(({ values }) => !values[0]);
    const isCopied = inserts.every(({ source, values: [rowid] }) => {
      const table = lineage.table(source);
      return table?.last.version.object.shape?.rowid !== undefined &&
        isSameName(source, inserts[0]?.source ?? "") &&
        isRowidName(rowid?.column ?? "") && !table.column(rowid?.column ?? "");
    });
    const isParent = references.some(({ parent }) => parent.table === table);
    return [{
      table,
      inserts,
      rowids: isParent ? "id" : isFree ? "free" : isCopied ? "copied" : "id",
    }];
  });
}

function insertsOf(
  { name, last: { version: { object: { shape } } } }: LogicalTable,
  { sql, source }: { readonly sql: string; readonly source: string },
): readonly Insert[] {
  return insertsInto(name, sql).flatMap(({ isOnInsert, columns = shape?.shown ?? [], values }) => {
    // A command, such as 'optimize'.
    if (columns.some((each) => isSameName(each, name))) return [];
    const valueOf = (column: string): InsertedValue | undefined => {
      const at = columns.findIndex((each) =>
        column === "rowid" ? isRowidName(each) : isSameName(each, column)
      );
      return at < 0 ? undefined : values[at] ?? { sql: undefined, column: undefined };
    };
    return [{ source, isOnInsert, values: shape?.columns.map(({ name }) => valueOf(name)) ?? [] }];
  });
}

function isRowidName(name: string): boolean {
  return ROWID_NAMES.some((each) => isSameName(each, name));
}

/** The staged rows of the filled tables. */
export class FilledRows {
  readonly #now: Connection;
  readonly #changes: readonly TableChange[];
  readonly #tables: readonly (FilledTable & { readonly change: TableChange })[];

  constructor(now: Connection, tables: readonly FilledTable[], changes: readonly TableChange[]) {
    this.#now = now;
    this.#changes = changes;
    this.#tables = tables.flatMap((each) => {
      const change = findChange(changes, each.table.name);
      if (change === undefined) return [];
      change.hasMovableKey = each.rowids !== "id";
      return [{ ...each, change }];
    });
  }

  /** Gives other rowids to the rows to insert whose own are taken, where that is harmless. */
  move(): void {
    for (const { sql, isChecked, source } of this.#moves()) {
      this.#now.exec(sql);
      // Its rows must not move without those of the filled tables.
      if (source !== undefined && !isChecked) source.isRowidFixed = true;
    }
  }

  /** The same for the script, since rows may be added before it runs. */
  lateMoves(): string {
    return this.#moves().map(({ sql, isChecked }) => isChecked ? sql : "").join("");
  }

  /**
   * SQL that forgets the rows which belong to skipped rows of their source. They are not saved as skipped
   * either, because the triggers change them when the saved file runs.
   */
  dropOrphans(): string {
    return this.#tables.flatMap(({ change, inserts }) =>
      inserts.filter(({ isOnInsert }) => isOnInsert).flatMap((insert) =>
        SIDES.map((side) => this.#dropSql(change, insert, side))
      )
    ).join("");
  }

  #moves(): readonly Move[] {
    const sourcesOf = ({ inserts }: FilledTable): readonly TableChange[] =>
      inserts.flatMap(({ source }) => findChange(this.#changes, source) ?? []);
    const free = this.#tables.filter(({ rowids }) => rowids === "free").map((each) => ({
      sql: moveFree(each.change),
      isChecked: sourcesOf(each).some((source) => source.has("insert") || source.has("update")),
    }));
    const copying = this.#tables.filter(({ rowids }) => rowids === "copied");
    const copied = [...Map.groupBy(copying, (each) => sourcesOf(each)[0])].flatMap((
      [source, tables],
    ) =>
      source
        ? [{
          source,
          sql: moveTogether(source, tables.map(({ change }) => change)),
          isChecked: source.key.length > 0 && !source.isRowidFixed,
        }]
        : []
    );
    return [...free, ...copied];
  }

  #dropSql(
    change: TableChange,
    { source: name, values }: Insert,
    { side, sources, rows }: typeof SIDES[number],
  ): string {
    const source = findChange(this.#changes, name);
    if (source === undefined) return "";
    const columns = [
      ...source.fields.map((field) => `${field[side]} AS ${field.quoted}`),
      ...ROWID_NAMES.map((each) => `${(source.rowidField ?? source.key[0])?.[side]} AS ${each}`),
    ];
    const select = (items: string, stage: string): string =>
      `SELECT ${items} FROM (SELECT ${columns} FROM ${stage} WHERE ${sources}) AS new`;
    const pairs = change.fields.flatMap((field, at) => {
      const sql = values[at]?.sql;
      // The stage lacks generated columns.
      const isKnown = sql !== undefined &&
        sqlFailureOf(() => this.#now.prepare(select(sql, source.stage)).finalize()) ===
          undefined;
      return isKnown ? [{ own: `quote(${field[side]})`, inserted: `quote(${sql})` }] : [];
    });
    if (pairs.length === 0) return "";
    const [own, inserted] = [
      `${pairs.map((each) => each.own)}`,
      `${pairs.map((each) => each.inserted)}`,
    ];
    const isOrphan = `${rows} AND (${own}) IN (${select(inserted, source.skipped)} EXCEPT ${
      select(inserted, source.stage)
    })`;
    return [change.stage, change.skipped].map((stage) =>
      `DELETE FROM ${stage} WHERE ${isOrphan};\n`
    )
      .join("");
  }
}

function moveFree(change: TableChange): string {
  const { stage } = change;
  return `UPDATE ${stage} AS s SET old0 = id + max(0, ${
    highestIds(change)
  }) WHERE action = 'insert' AND (${change.isKeyTaken()} OR id NOT IN (SELECT min(id) FROM ${stage} WHERE action <> 'delete' GROUP BY old0));\n`;
}

/** Where several rows have had one rowid, their order tells which belong together. */
function moveTogether(source: TableChange, filled: readonly TableChange[]): string {
  const { stage, table, rowid } = source;
  const numbered = (rows: string, column: string): string =>
    `SELECT id, ${column} AS old, row_number() OVER (PARTITION BY ${column} ORDER BY id) AS number FROM ${rows} WHERE action = 'insert'`;
  const highest = [
    `(SELECT ifnull(max(${rowid}), 0) FROM ${table})`,
    `(SELECT ifnull(max(old_rowid), 0) FROM ${stage})`,
    ...filled.map(highestIds),
  ];
  return [
    `CREATE TEMP TABLE dust_undo_moves AS SELECT *, id + max(0, ${highest}) AS new FROM (${
      numbered(stage, "old_rowid")
    }) WHERE id IN (SELECT id FROM ${stage} s WHERE ${source.isRowidTaken()})`,
    ...filled.map((each) =>
      `UPDATE ${each.stage} AS s SET old0 = m.new FROM (${
        numbered(each.stage, "old0")
      }) n JOIN dust_undo_moves m USING(old, number) WHERE n.id = s.id`
    ),
    `UPDATE ${stage} AS s SET old_rowid = m.new FROM dust_undo_moves m WHERE m.id = s.id`,
    "DROP TABLE dust_undo_moves",
  ].map((sql) => `${sql};\n`).join("");
}

/** The highest key in the table, and that in the stage. max() would read a whole full-text table. */
function highestIds({ table, stage, key: [key] }: TableChange): string {
  const id = quoteName(key?.name ?? "rowid");
  return `ifnull((SELECT ${id} FROM ${table} ORDER BY ${id} DESC LIMIT 1), 0), (SELECT ifnull(max(old0), 0) FROM ${stage})`;
}
