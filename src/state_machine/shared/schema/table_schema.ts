/** What the schema says about a table: its columns, and a virtual table's module and shadow tables. */
import { quoteName } from "../../../base/names/quote_name.ts";
import { firstTokens } from "../../../base/sql_text/statements.ts";
import { nextToken, type Token, tokensOf, unquote } from "../../../base/sql_text/tokenizer.ts";
import { Connection } from "../../../sqlite/connection.ts";
import { unlessSqlFails } from "../../../sqlite/errors.ts";

/** Values of the `hidden` column of `PRAGMA table_xinfo`. */
export const HIDDEN = { no: 0, virtual: 1 } as const;

/**
 * The built-in virtual table modules that store rows. The others only expose data held elsewhere.
 */
export const FULL_TEXT = /^fts[345]$/;

export const SPATIAL = /^(?:rtree|rtree_i32|geopoly)$/;

/** For each module, the suffixes that it appends to the table name to name its shadow tables. */
export const SHADOWS: readonly (readonly [module: RegExp, suffixes: readonly string[]])[] = [
  [/^fts3$/, ["content", "segdir", "segments"]],
  [/^fts4$/, ["content", "docsize", "segdir", "segments", "stat"]],
  [/^fts5$/, ["config", "content", "data", "docsize", "idx"]],
  [SPATIAL, ["node", "parent", "rowid"]],
];

/**
 * Modules with a `content=` option, which names an external content table or, if empty, makes the
 * index contentless. FTS3 always stores its own content.
 */
const HAS_OPTIONS = /^fts[45]$/;

/** Options with which a full-text index does not store document sizes. */
const NO_SIZES = /^(?:matchinfo\s*=|columnsize\s*=\s*["'`[]?0)/i;

export interface Table {
  readonly name: string;
  readonly sql: string;
}

export interface Column {
  readonly name: string;
  readonly type: string;
  /** The SQL of its DEFAULT. */
  readonly initial: string;
  readonly isRequired: boolean;
  readonly isKey: boolean;
  readonly hidden: number;
}

/** Tables ordered by name, excluding SQLite's internal tables. */
export function allTables(connection: Connection): readonly Table[] {
  return connection.query(
    `SELECT name, sql FROM sqlite_schema
      WHERE type='table' AND sql NOT NULL AND name NOT LIKE 'sqlite\\_%' ESCAPE '\\' ORDER BY name`,
  ).map(([name, sql]) => ({ name: String(name), sql: String(sql) }));
}

export function hasTable(connection: Connection, name: string): boolean {
  const sql = "SELECT 1 FROM sqlite_schema WHERE name=? COLLATE NOCASE AND type='table'";
  return connection.query(sql, name).length > 0;
}

/** Uses the PRAGMA statement, because a user table can shadow the table-valued pragma function. */
export function columnsOf(connection: Connection, table: string): readonly Column[] {
  return connection.query(`PRAGMA main.table_xinfo(${quoteName(table)})`)
    .map(([, name, type, notNull, initial, key, hidden]) => ({
      name: String(name),
      type: String(type),
      initial: String(initial ?? "NULL"),
      isRequired: notNull !== 0,
      isKey: key !== 0,
      hidden: Number(hidden),
    }));
}

/** The user-declared columns of a full-text index. */
export function declaredColumns(connection: Connection, name: string): readonly string[] {
  const others = new Set([name, "docid", "rank", "__langid"]);
  return columnsOf(connection, name)
    .filter((column) => column.hidden === HIDDEN.no || !others.has(column.name))
    .map((column) => column.name);
}

export function shadowsOf(connection: Connection, table: Table): readonly string[] {
  const module = moduleOf(table);
  if (module === undefined) return [];
  const [, suffixes] = SHADOWS.find(([pattern]) => pattern.test(module)) ?? [];
  if (suffixes === undefined) return extensionShadows(connection, table);
  // If the index does not use one of these shadow tables, a user table may have that name.
  const missing = new Set<string>();
  if (contentOption(table) !== undefined) missing.add("content");
  if (HAS_OPTIONS.test(module) && argumentsOf(table).some((each) => NO_SIZES.test(each))) {
    missing.add("docsize");
  }
  return suffixes.filter((each) => !missing.has(each)).map((suffix) => `${table.name}_${suffix}`);
}

/** Finds the shadow tables of an extension's module by creating the table in an empty database. */
export function extensionShadows(connection: Connection, { name, sql }: Table): readonly string[] {
  using empty = Connection.open(connection.library, { path: ":memory:", mode: "create" });
  // A table that fails here depends on other objects, so it exposes their data and stores none.
  unlessSqlFails(() => empty.exec(sql));
  return empty.query("SELECT name FROM sqlite_schema WHERE type='table' AND name<>?", name)
    .map(([shadow]) => String(shadow));
}

/** The module of a virtual table in lower case; undefined for an ordinary table. */
export function moduleOf({ sql }: Pick<Table, "sql">): string | undefined {
  const module = findModule(sql);
  return module && unquote(module.text).toLowerCase();
}

function findModule(sql: string): Token | undefined {
  if (firstTokens(sql, 2)[1]?.key !== "VIRTUAL") return undefined;
  const using = tokensOf(sql).find(({ key }) => key === "USING");
  return using && nextToken(sql, using.to);
}

/** The comma-separated module arguments of a virtual table, without the comments around them. */
function argumentsOf({ sql }: Table): readonly string[] {
  const found: string[] = [];
  let own: Token[] = [];
  let depth = 0;
  for (const token of tokensOf(sql, findModule(sql)?.to)) {
    if (depth === 1 && (token.key === "," || token.key === ")")) {
      found.push(sql.slice(own[0]?.from ?? 0, own.at(-1)?.to ?? 0));
      own = [];
    } else if (depth > 0) own.push(token);
    if (token.key === "(") depth++;
    else if (token.key === ")") depth--;
  }
  return found;
}

/**
 * The `content=` option of a full-text index: the name of its external content, "" if it is
 * contentless, and undefined for any other table. If the option is repeated, FTS4 uses the last.
 */
export function contentOption(table: Table): string | undefined {
  return HAS_OPTIONS.test(moduleOf(table) ?? "") ? optionOf(table, "content") : undefined;
}

export function optionOf(table: Table, name: "content" | "content_rowid"): string | undefined {
  const option = new RegExp(`^${name}\\s*=\\s*(.*)$`, "is");
  const value = argumentsOf(table).map((each) => option.exec(each)?.[1]).findLast((found) =>
    found !== undefined
  );
  return value === undefined ? undefined : unquote(value);
}

/** Whether an index's external content is an ordinary table, not a view or a virtual table. */
export function isInTable(connection: Connection, table: Table): boolean {
  const sql = "SELECT 1 FROM sqlite_schema WHERE name=? COLLATE NOCASE AND rootpage>0";
  return connection.query(sql, contentOption(table) ?? "").length > 0;
}
