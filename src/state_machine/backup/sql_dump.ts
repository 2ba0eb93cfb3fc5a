/**
 * A database as SQL text that makes it anew (the wire contract, section 12.1), in one transaction: tables with
 * their rows, then all that looks at them. It loads into Dust, rqlite and SQLite's own shell.
 *
 * Virtual tables are made and filled as their owner did it: the tables that they keep their own data in belong to
 * them, and nobody may write to those. Not here: what is no client's business (user_copy.ts removes it before).
 */
import { OperatingError } from "../../base/errors.ts";
import { Connection } from "../../sqlite/connection.ts";
import { SqliteError } from "../../sqlite/errors.ts";
import { setProgressHandler } from "../../sqlite/hooks/progress_handler.ts";
import { EMPTYING_PRAGMA } from "./empty_database.ts";
import { PROGRESS_STEPS } from "../limits.ts";
import { SOFT_LIMIT_STEPS_DEFAULT, SQL_LIMITS } from "../determinism/replicated_limits.ts";
import { rowidName } from "./rowid_name.ts";
import { literalOf, quoteName } from "./sql_literal.ts";

/** What `PRAGMA table_xinfo` says of a column. */
const HIDDEN = { no: 0, virtual: 1 } as const;

/** Modules of virtual tables that hold rows; all others show what is elsewhere. */
const FULL_TEXT = /^fts[345]$/;
const SPATIAL = /^(?:rtree|rtree_i32|geopoly)$/;
/** Behind the table's name, which may begin with the same word. */
const MODULE =
  /^CREATE\s+VIRTUAL\s+TABLE\s(?:"[^"]*"|'[^']*'|`[^`]*`|\[[^\]]*\]|[^"'`[])+?(?<=[\s"'`\]])USING\s*["'`[]?(\w+)/i;

/** What the tables are called in which those of a module keep their own data, behind their names. */
const SHADOWS: readonly (readonly [module: RegExp, suffixes: readonly string[]])[] = [
  [/^fts3$/, ["content", "segdir", "segments"]],
  [/^fts4$/, ["content", "docsize", "segdir", "segments", "stat"]],
  [/^fts5$/, ["config", "content", "data", "docsize", "idx"]],
  [SPATIAL, ["node", "parent", "rowid"]],
];

/** A full-text index of somebody else's text, or with an empty name of text that is nowhere. FTS3 has its own. */
const HAS_OPTIONS = /^fts[45]$/;
const CONTENT =
  /^content\s*=\s*(?:'((?:[^']|'')*)'|"((?:[^"]|"")*)"|`((?:[^`]|``)*)`|\[([^\]]*)\]|(.*))$/is;

/** One that does not keep how long each text is. */
const NO_SIZES = /^(?:matchinfo\s*=|columnsize\s*=\s*["'`[]?0)/i;

/** Comments, and what may hold `--` and `/*` without beginning one, by what they begin with; and their ends. */
const ENDS: ReadonlyMap<string, string> = new Map([
  ["--", "\n"],
  ["/*", "*/"],
  ["'", "'"],
  ['"', '"'],
  ["`", "`"],
  ["[", "]"],
]);

/**
 * For how long the text of indexes is read to see whether it can be. A table has an end, so its beginning will do. A view
 * may have none, or an error at its end: whatever fills these indexes is one entry, with so many steps for all of them.
 */
const TRIED_TABLE_STEPS = 1_000_000;
const TRIED_VIEWS_STEPS = SOFT_LIMIT_STEPS_DEFAULT;

/** What a version that no client has asked for would be: nothing to write down. */
const NOT_SET = 0;

/** When a statement with many rows has enough of them. */
const GROUP_CHARACTERS = 16 * 1024;

interface Table {
  readonly name: string;
  readonly sql: string;
}

/** What to write, and for whom. */
export interface DumpOptions {
  /** Names of tables; empty for all. */
  readonly tables: readonly string[];
  /** For Dust alone: the database takes the place of what is there, and rows keep the rowids that no column shows. */
  readonly isReplacing?: boolean;
}

/** What a dump begins and ends with: all of it happens, or nothing. */
export const DUMP_HEAD = "PRAGMA foreign_keys=OFF;\nBEGIN TRANSACTION;\n";
export const DUMP_END = "COMMIT;\n";

/**
 * All of a database, or some tables with their indexes and triggers, statement by statement, each with its line end.
 * Names that are none match nothing. @throws {OperatingError} `bad_request` where a table cannot be written as SQL.
 */
export function* dumpDatabase(
  connection: Connection,
  { tables, isReplacing = false }: DumpOptions,
): Generator<string> {
  const wanted = tables.length === 0 ? undefined : new Set(tables);
  const isWanted = (name: string): boolean => wanted?.has(name) ?? true;
  yield DUMP_HEAD;
  if (isReplacing) yield `PRAGMA ${EMPTYING_PRAGMA};\n`;
  if (wanted === undefined) yield* versions(connection);
  const written = userTables(connection).filter(({ name }) => isWanted(name));
  for (const table of written) {
    if (textOf(table) === undefined) yield* dumpTable(connection, { ...table, isReplacing });
  }
  yield* sequences(connection, isWanted);
  if (wanted === undefined) yield* statistics(connection);
  const rest = restOfSchema(connection).filter(({ table }) => isWanted(table));
  for (const { type, sql } of rest) if (type !== "trigger") yield ended(sql);
  yield* indexesOfOthers(connection, written);
  // They would act on rows that are only being put back.
  for (const { type, sql } of rest) if (type === "trigger") yield ended(sql);
  yield DUMP_END;
}

/** A statement of the schema. SQLite keeps the comment that one ends in, which would take the semicolon in. */
function ended(sql: string): string {
  const open = openEnd(sql);
  if (open === "--") return `${sql}\n;\n`;
  return open === "/*" ? `${sql}*/;\n` : `${sql};\n`;
}

interface Enclosed {
  /** What it begins with; one of `ENDS`. */
  readonly start: string;
  readonly from: number;
  /** Behind its end; undefined when it has none. */
  readonly to: number | undefined;
}

/**
 * Comments, texts and quoted names of a statement. Each character is looked at once: one expression for the whole would
 * look for an end behind every `[` of a comment again, which takes hours for a view of 5 MB.
 */
function* enclosedIn(sql: string): Generator<Enclosed> {
  const starts = /--|\/\*|['"`[]/g;
  for (let found = starts.exec(sql); found !== null; found = starts.exec(sql)) {
    const [start] = found;
    const end = ENDS.get(start) ?? "";
    const at = sql.indexOf(end, starts.lastIndex);
    yield { start, from: found.index, to: at < 0 ? undefined : at + end.length };
    if (at < 0) return;
    starts.lastIndex = at + end.length;
  }
}

/** What begins in a statement and has no end there. */
function openEnd(sql: string): string | undefined {
  for (const { start, to } of enclosedIn(sql)) if (to === undefined) return start;
  return undefined;
}

/** Two numbers that are the client's own, and tell migrations how far they are. */
function* versions(connection: Connection): Generator<string> {
  for (const name of ["application_id", "user_version"]) {
    const [[value] = []] = connection.query(`PRAGMA ${name}`);
    if (value !== NOT_SET) yield `PRAGMA ${name}=${value};\n`;
  }
}

/** Tables by name, without SQLite's own and those that belong to a virtual one. */
function userTables(connection: Connection): readonly Table[] {
  const tables = connection.query(
    `SELECT name, sql FROM sqlite_schema
      WHERE type='table' AND sql NOT NULL AND name NOT LIKE 'sqlite\\_%' ESCAPE '\\' ORDER BY name`,
  ).map(([name, sql]) => ({ name: String(name), sql: withoutComments(String(sql)) }));
  const shadows = new Set(tables.flatMap((table) => shadowsOf(connection, table)));
  return tables.filter(({ name }) => !shadows.has(name));
}

/** A virtual table's, which say what it is wherever a blank may stand; others keep theirs. */
function withoutComments(sql: string): string {
  if (!/^CREATE\s+VIRTUAL/i.test(sql)) return sql;
  const parts: string[] = [];
  let done = 0;
  for (const { start, from, to = sql.length } of enclosedIn(sql)) {
    if (start !== "--" && start !== "/*") continue;
    parts.push(sql.slice(done, from), " ");
    done = to;
  }
  return parts.join("") + sql.slice(done);
}

function shadowsOf(connection: Connection, table: Table): readonly string[] {
  const module = moduleOf(table);
  if (module === undefined) return [];
  const [, suffixes] = SHADOWS.find(([pattern]) => pattern.test(module)) ?? [];
  if (suffixes === undefined) return foreignShadows(connection, table);
  // What an index does not have may be a client's table of that name.
  const missing = new Set<string>();
  if (textOf(table) !== undefined) missing.add("content");
  if (HAS_OPTIONS.test(module) && argumentsOf(table).some((each) => NO_SIZES.test(each))) {
    missing.add("docsize");
  }
  return suffixes.filter((each) => !missing.has(each)).map((suffix) => `${table.name}_${suffix}`);
}

/** Of a module that an extension has: those that come into being with a table like it. */
function foreignShadows(connection: Connection, { name, sql }: Table): readonly string[] {
  using empty = Connection.open(connection.library, { path: ":memory:", mode: "create" });
  try {
    empty.exec(sql);
  } catch (error) {
    // It needs what is elsewhere, and shows that.
    if (!(error instanceof SqliteError) || error.class !== "result") throw error;
  }
  return empty.query("SELECT name FROM sqlite_schema WHERE type='table' AND name<>?", name)
    .map(([shadow]) => String(shadow));
}

function* dumpTable(
  connection: Connection,
  table: Table & { readonly isReplacing: boolean },
): Generator<string> {
  yield ended(table.sql);
  const module = moduleOf(table);
  if (module === undefined) {
    const rowid = table.isReplacing ? hiddenRowid(connection, table.name) : undefined;
    const rows = ordinaryRows(connection, table.name, rowid);
    yield* table.isReplacing ? dumpGroups(connection, rows) : dumpRows(connection, rows);
  } else if (SPATIAL.test(module)) {
    yield* dumpRows(connection, spatialRows(connection, { name: table.name, module }));
  } else if (FULL_TEXT.test(module)) yield* dumpFullText(connection, { ...table, module });
  // One without tables of its own shows what is elsewhere.
  else if (foreignShadows(connection, table).length > 0) {
    yield* dumpRows(
      connection,
      namedRows(table.name, shownColumns(connection, table.name)),
    );
  }
}

/** In lower case; undefined for an ordinary table. */
function moduleOf({ sql }: Table): string | undefined {
  return MODULE.exec(sql)?.[1]?.toLowerCase();
}

/** Of the module of a virtual table: what stands between its commas. */
function argumentsOf({ sql }: Table): readonly string[] {
  const text = sql.slice(sql.indexOf("(", MODULE.exec(sql)?.[0].length) + 1, sql.lastIndexOf(")"));
  const found: string[] = [];
  let [from, depth] = [0, 0];
  const lookAt = (part: string, offset: number): void => {
    for (const { 0: sign, index } of part.matchAll(/[(),]/g)) {
      if (sign !== ",") depth += sign === "(" ? 1 : -1;
      else if (depth === 0) {
        found.push(text.slice(from, offset + index).trim());
        from = offset + index + 1;
      }
    }
  };
  let done = 0;
  for (const enclosed of enclosedIn(text)) {
    lookAt(text.slice(done, enclosed.from), done);
    done = enclosed.to ?? text.length;
  }
  lookAt(text.slice(done), done);
  return [...found, text.slice(from).trim()];
}

/** What to read, and what stands before the values that it gives. */
interface Rows {
  readonly select: string;
  readonly insert: string;
}

interface Column {
  readonly name: string;
  readonly isKey: boolean;
  readonly hidden: number;
}

/** Pragmas are asked as statements: a client's table can be called as the table that shows one. */
function columnsOf(connection: Connection, table: string): readonly Column[] {
  return connection.query(`PRAGMA main.table_xinfo(${quoteName(table)})`)
    .map(([, name, , , , key, hidden]) => ({
      name: String(name),
      isKey: key !== 0,
      hidden: Number(hidden),
    }));
}

/** A name for the rowid where a table has one that is none of its columns. */
function hiddenRowid(connection: Connection, table: string): string | undefined {
  const columns = columnsOf(connection, table);
  const hasKeyIndex = connection.query(`PRAGMA main.index_list(${quoteName(table)})`)
    .some(([, , , origin]) => origin === "pk");
  const isShown = columns.some(({ isKey }) => isKey) && !hasKeyIndex;
  // No result has room for one more: such rows get other keys.
  const isFull = columns.length >= SQL_LIMITS.columnCount;
  return isShown || isFull
    ? undefined
    : rowidName(connection, table, columns.map(({ name }) => name));
}

/** Generated columns make themselves. An index that has all columns would give another order of the rows. */
function ordinaryRows(connection: Connection, table: string, rowid?: string): Rows {
  const all = columnsOf(connection, table);
  const stored = all.filter(({ hidden }) => hidden === HIDDEN.no).map(({ name }) =>
    quoteName(name)
  );
  const isPlain = stored.length === all.length && rowid === undefined;
  if (rowid !== undefined) stored.unshift(rowid);
  const list = isPlain ? "" : `(${stored.join(",")})`;
  return {
    select: `SELECT ${stored.join(",")} FROM ${quoteName(table)} NOT INDEXED`,
    insert: `INSERT INTO ${quoteName(table)}${list} VALUES(`,
  };
}

function shownColumns(connection: Connection, table: string): readonly string[] {
  return columnsOf(connection, table).filter(({ hidden }) => hidden === HIDDEN.no)
    .map(({ name }) => name);
}

/** The key of an R-Tree is its first column; that of shapes is none. */
function spatialRows(
  connection: Connection,
  { name: table, module }: { readonly name: string; readonly module: string },
): Rows {
  const columns = columnsOf(connection, table).map(({ name }) => name);
  const rowid = module === "geopoly" ? rowidName(connection, table, columns) : undefined;
  return namedRows(table, rowid === undefined ? columns : [rowid, ...columns]);
}

function namedRows(table: string, columns: readonly string[]): Rows {
  const list = columns.map(quoteName).join(",");
  const name = quoteName(table);
  return { select: `SELECT ${list} FROM ${name}`, insert: `INSERT INTO ${name}(${list}) VALUES(` };
}

function* dumpRows(connection: Connection, rows: Rows): Generator<string> {
  for (const values of valuesOf(connection, rows)) yield `${rows.insert}${values});\n`;
}

/** With many rows in a statement: each of those costs a node several times as much as a small row. */
function* dumpGroups(connection: Connection, rows: Rows): Generator<string> {
  let group: string[] = [];
  let size = 0;
  for (const values of valuesOf(connection, rows)) {
    group.push(values);
    size += values.length;
    if (size < GROUP_CHARACTERS) continue;
    yield `${rows.insert}${group.join("),(")});\n`;
    [group, size] = [[], 0];
  }
  if (group.length > 0) yield `${rows.insert}${group.join("),(")});\n`;
}

function* valuesOf(connection: Connection, { select }: Rows): Generator<string> {
  using rows = connection.prepare(select);
  const values = new Array<string>(rows.columnCount);
  while (rows.step()) {
    for (let column = 0; column < values.length; column++) values[column] = literalOf(rows, column);
    yield values.join(",");
  }
}

function* dumpFullText(
  connection: Connection,
  { name, sql, module }: Table & { readonly module: string },
): Generator<string> {
  const text = textOf({ name, sql });
  if (text === "") {
    throw new OperatingError(
      "bad_request",
      `Cannot write table ${name} as SQL: it is an index of text that it does not keep`,
    );
  }
  const quoted = quoteName(name);
  if (module === "fts5") {
    yield* dumpRows(connection, {
      select: `SELECT k, v FROM ${quoteName(`${name}_config`)} WHERE k<>'version'`,
      insert: `INSERT INTO ${quoted}(${quoted},"rank") VALUES(`,
    });
  }
  // The text is in another table: see `indexesOfOthers`.
  if (text !== undefined) return;
  yield* dumpRows(connection, namedRows(name, ["rowid", ...ownColumns(connection, name)]));
}

/** Those of a full-text index that the client has given it. */
function ownColumns(connection: Connection, name: string): readonly string[] {
  const others = new Set([name, "docid", "rank", "__langid"]);
  return columnsOf(connection, name)
    .filter((column) => column.hidden === HIDDEN.no || !others.has(column.name))
    .map((column) => column.name);
}

/** What holds the text of a full-text index that is of somebody else's; undefined for any other table. FTS4 takes the last. */
function textOf(table: Table): string | undefined {
  if (!HAS_OPTIONS.test(moduleOf(table) ?? "")) return undefined;
  return argumentsOf(table).map((each) => CONTENT.exec(each)).findLast((found) => found !== null)
    ?.slice(1).find((name) => name !== undefined)
    ?.replace(/(["'`])\1/g, "$1");
}

/**
 * Once their text is there, which may be that of a view: some take their columns from it. Clients can drop it, or what the
 * view shows, and then there is nothing to fill them with.
 */
function* indexesOfOthers(connection: Connection, tables: readonly Table[]): Generator<string> {
  const indexes = tables.filter((table) => textOf(table) !== undefined);
  if (indexes.length === 0) return;
  let stepsLeft = Infinity;
  let viewsStepsLeft = TRIED_VIEWS_STEPS;
  setProgressHandler(connection, PROGRESS_STEPS, () => (stepsLeft -= PROGRESS_STEPS) > 0);
  const filled: string[] = [];
  for (const table of indexes) {
    const name = quoteName(table.name);
    // One that cannot say its columns can be neither read nor made anew.
    if (outcomeOf(() => connection.prepare(`SELECT 1 FROM ${name}`).finalize()) !== "done") {
      continue;
    }
    yield* dumpTable(connection, { ...table, isReplacing: false });
    const isStored = isInTable(connection, table);
    stepsLeft = isStored ? TRIED_TABLE_STEPS : viewsStepsLeft;
    const outcome = outcomeOf(() => connection.query(`SELECT count(*) FROM ${name}`));
    if (!isStored) viewsStepsLeft = stepsLeft;
    stepsLeft = Infinity;
    if (outcome === "done" || (outcome === "interrupted" && isStored)) {
      filled.push(fillingOf(connection, { ...table, isStored }));
    }
  }
  // The text of one can be a view of another.
  yield* filled;
}

/** Whether the text of an index is that of a table, and not of a view or a virtual table. */
function isInTable(connection: Connection, table: Table): boolean {
  const sql = "SELECT 1 FROM sqlite_schema WHERE name=? COLLATE NOCASE AND rootpage>0";
  return connection.query(sql, textOf(table) ?? "").length > 0;
}

/** FTS5 rebuilds no index of what a view or a virtual table shows, as that may show another virtual table. */
function fillingOf(
  connection: Connection,
  table: Table & { readonly isStored: boolean },
): string {
  const name = quoteName(table.name);
  if (table.isStored || moduleOf(table) !== "fts5") {
    return `INSERT INTO ${name}(${name}) VALUES('rebuild');\n`;
  }
  const columns = ["rowid", ...ownColumns(connection, table.name).map(quoteName)].join(",");
  return `INSERT INTO ${name}(${columns}) SELECT ${columns} FROM ${name};\n`;
}

/** Whether SQLite can do that, or has not come to its end. What is wrong with a client's SQL is no error here. */
function outcomeOf(work: () => void): "done" | "refused" | "interrupted" {
  try {
    work();
    return "done";
  } catch (error) {
    if (!(error instanceof SqliteError)) throw error;
    if (error.class === "interrupted") return "interrupted";
    if (error.class === "result") return "refused";
    throw error;
  }
}

function hasTable(connection: Connection, name: string): boolean {
  const sql = "SELECT 1 FROM sqlite_schema WHERE name=? COLLATE NOCASE";
  return connection.query(sql, name).length > 0;
}

/** How far AUTOINCREMENT has come: it may be further than the rows. Tables that are not in the dump keep theirs. */
function* sequences(
  connection: Connection,
  isWanted: (name: string) => boolean,
): Generator<string> {
  if (!hasTable(connection, "sqlite_sequence")) return;
  using rows = connection.prepare("SELECT name, seq FROM sqlite_sequence");
  while (rows.step()) {
    if (!isWanted(rows.columnText(0))) continue;
    // Clients can write anything there, also what would be SQL of its own.
    const [name, sequence] = [literalOf(rows, 0), literalOf(rows, 1)];
    yield `DELETE FROM "sqlite_sequence" WHERE name=${name};\n`;
    yield `INSERT INTO "sqlite_sequence" VALUES(${name},${sequence});\n`;
  }
}

/** What ANALYZE has found out: plans stay as they are. */
function* statistics(connection: Connection): Generator<string> {
  if (!hasTable(connection, "sqlite_stat1")) return;
  yield 'ANALYZE "sqlite_master";\n';
  yield* dumpRows(connection, ordinaryRows(connection, "sqlite_stat1"));
}

/** What is no table, in an order in which each finds what it is on. */
function restOfSchema(
  connection: Connection,
): readonly { readonly type: string; readonly table: string; readonly sql: string }[] {
  return connection.query(
    `SELECT type, tbl_name, sql FROM sqlite_schema
      WHERE type IN ('index', 'view', 'trigger') AND sql NOT NULL
      ORDER BY CASE type WHEN 'index' THEN 1 WHEN 'view' THEN 2 ELSE 3 END, rowid`,
  ).map(([type, table, sql]) => ({
    type: String(type),
    table: String(table),
    sql: String(sql),
  }));
}
