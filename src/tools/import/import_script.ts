/** The second pass of an import: turns a scanned file into SQL. */
import { foldName } from "../../base/names/same_name.ts";
import { booleanText, numberText, storedNumber } from "./column_type.ts";
import { quoteText } from "../../base/formats/sql_literals.ts";
import { changedError, type Column, ImportError, type TableFile } from "./table_file.ts";
import { plural } from "../../base/messages/plural.ts";
import { type Blank, type Cell, cellText, type Row } from "./table_reader.ts";
import { quoteName } from "../../base/names/quote_name.ts";

export interface ExistingColumn {
  readonly name: string;
  /** The declared type. */
  readonly type: string;
  readonly isGenerated: boolean;
  readonly isRequired?: boolean;
  /** SQL. */
  readonly defaultValue?: string | undefined;
}

export interface ImportTarget {
  /** Whether to enforce foreign keys; by default as the database does. */
  readonly foreignKeys?: boolean | undefined;
  readonly table: string;
  /** undefined if the table must be created. */
  readonly existingColumns: readonly ExistingColumn[] | undefined;
  /** Whether a foreign key names the table itself, so that a row may come before its parent. */
  readonly refersToItself?: boolean | undefined;
}

/** A column of the file, and the one of an existing table that receives it. */
interface Pair {
  readonly at: number;
  readonly column: Column;
  readonly existing: ExistingColumn | undefined;
}

export interface ImportStatement {
  /** One statement, with its semicolon and a line break. */
  readonly sql: string;
  /** The lines of the file on which an INSERT's first and last rows start. */
  readonly lines?: readonly [number, number];
}

/** An INSERT ends at either limit. Few rows keep the line range of a constraint error narrow. */
const INSERT_ROWS_MAX = 100;
const INSERT_CHARACTERS_MAX = 256 * 1024;

/** These declared types have numeric affinity, but are meant for text. */
const TEXTUAL_TYPE = /^(?:JSONB?|XML|UUID|GUID|ULID|UNIQUEIDENTIFIER|STRING|ENUM)\b/i;
const DATE_TYPE = /DATE|TIME/i;

/**
 * Yields one SQL script, a statement at a time, without BEGIN and COMMIT.
 * @throws {ImportError} if the table lacks a column, a value does not fit its column, or the file has changed.
 */
export async function* importScript(file: TableFile, target: ImportTarget): AsyncIterable<string> {
  for await (const { sql } of importStatements(file, target)) yield sql;
}

/** Like `importScript`, with the origin of each statement. */
export async function* importStatements(
  file: TableFile,
  target: ImportTarget,
): AsyncIterable<ImportStatement> {
  const table = quoteName(target.table);
  const pairs = pairColumns(file, target).filter(({ existing }) => !existing?.isGenerated);
  const names = pairs.map(({ column, existing }) => quoteName((existing ?? column).name));
  if (target.foreignKeys !== undefined) {
    yield { sql: `PRAGMA foreign_keys=${target.foreignKeys};\n` };
  }
  if (target.existingColumns === undefined) {
    const definitions = file.columns.map(({ type }, at) => `${names[at]} ${type}`.trimEnd());
    yield { sql: `CREATE TABLE ${table} (${definitions.join(", ")});\n` };
  }
  if (target.refersToItself) yield { sql: "PRAGMA defer_foreign_keys=ON;\n" };
  const literals = pairs.map((pair) => {
    const convert = converter(pair);
    return ({ values, blanks }: Row): string => {
      const value = values[pair.at] ?? null;
      const sql = value === null ? blankSql(file, pair, blanks?.[pair.at]) : convert(value);
      if (sql === undefined) throw changedError(file.name);
      return sql;
    };
  });
  let tuples: string[] = [];
  let [firstLine, lastLine, characters, rowCount] = [0, 0, 0, 0];
  const takeInsert = (): ImportStatement => {
    const sql = `INSERT INTO ${table} (${names.join(",")}) VALUES ${tuples.join(",")};\n`;
    [tuples, characters] = [[], 0];
    return { sql, lines: [firstLine, lastLine] };
  };
  for await (const batch of file.rows()) {
    for (const row of batch) {
      if (tuples.length === 0) firstLine = row.line;
      lastLine = row.line;
      const tuple = `(${literals.map((literal) => literal(row)).join(",")})`;
      tuples.push(tuple);
      characters += tuple.length;
      if (tuples.length >= INSERT_ROWS_MAX || characters >= INSERT_CHARACTERS_MAX) {
        yield takeInsert();
      }
    }
    rowCount += batch.length;
  }
  if (rowCount !== file.rowCount) throw changedError(file.name);
  if (tuples.length > 0) yield takeInsert();
  // The check of the keys would otherwise blame the lines of the last INSERT.
  if (target.refersToItself) yield { sql: "SELECT 1;\n" };
}

/**
 * What the user should know about the import, one sentence each.
 * @throws {ImportError} if the table lacks a column, or a value does not fit its column.
 */
export function importNotes(file: TableFile, target: ImportTarget): string[] {
  const notes = pairColumns(file, target).flatMap((pair) => {
    const { column: { type, missing, grouped, decimalMark }, existing } = pair;
    const { name } = existing ?? pair.column;
    if (existing?.isGenerated) return [`column ${name} is generated, so its values are ignored`];
    const texts: string[] = [];
    const isNumeric = takesNumbers(pair);
    if (isNumeric && missing.count > 0) {
      texts.push(`${missing.words.join(", ")} read as NULL in ${plural(missing.count, "row")}`);
    }
    if (grouped !== undefined && isNumeric) {
      texts.push(`${grouped} read as ${Number(numberText(grouped, decimalMark))}`);
    } else if (grouped !== undefined && type === "TEXT" && !hasTextAffinity(existing)) {
      texts.push(`${grouped} is ambiguous and read as text; for numbers, set --decimal to . or ,`);
    }
    const { booleanWord, isExact, givenMark, doubtful } = pair.column;
    const isByValue = convertsEachValue(pair);
    const respelled = (isByValue ? doubtful : undefined) ?? pair.column.respelled;
    if (respelled !== undefined && grouped === undefined && !isExact) {
      const number = Number(
        isNumeric ? numberText(respelled, decimalMark) : storedNumber(respelled, givenMark),
      );
      const isConverted = existing === undefined ? isNumeric : hasNumericAffinity(existing);
      if (isConverted && !Number.isNaN(number)) texts.push(`${respelled} read as ${number}`);
    }
    if (booleanWord !== undefined && takesBooleans(pair)) {
      texts.push(`${booleanWord} read as ${booleanText(booleanWord)}`);
    }
    texts.push(...textNotes(pair));
    return texts.map((text) => `column ${name}: ${text}`);
  });
  return [...file.notes, ...notes];
}

/** Finds a row if the table's definition or a trigger may drop inserted rows without an error. */
export function droppingRuleQuery(table: string): string {
  return `SELECT 1 FROM sqlite_schema WHERE tbl_name = ${quoteText(table)} COLLATE NOCASE ` +
    String.raw`AND sql REGEXP '(?i)\bON\s+CONFLICT\s+(IGNORE|REPLACE)\b|\bRAISE\s*\(\s*IGNORE'`;
}

/** Said instead of a count of imported rows, which a load does not return. */
export const MAY_KEEP_FEWER =
  "the table may keep fewer, because it has a rule to ignore or replace rows";

/** About text in a table's numeric column, or else among the numbers of a file's column. */
function textNotes(pair: Pair): string[] {
  const { column: { stray, textValues, isExact }, existing } = pair;
  const type = existing?.type ?? "";
  const advice = "if it means no value, set --null to it";
  if (hasTextAffinity(existing) || TEXTUAL_TYPE.test(type)) return [];
  if (!hasNumericAffinity(existing)) {
    return stray ? [`"${stray.text}" on line ${stray.line} is text among numbers; ${advice}`] : [];
  }
  if (takesNumbers(pair) && !isExact) return [];
  const fits = {
    boolean: takesBooleans(pair),
    number: convertsEachValue(pair),
    date: isDate(existing),
    other: false,
  };
  const unfit = textValues.filter(({ kind }) => !fits[kind]);
  const rows = plural(unfit.reduce((sum, { count }) => sum + count, 0), "row");
  const expected = fits.date ? "a date in SQLite's format" : "a number";
  return unfit.slice(0, 1).map(({ text, line }) => {
    const isFormatted = fits.number &&
      (storedNumber(text, ".") ?? storedNumber(text, ",")) !== undefined;
    const remedy = isFormatted
      ? "set --decimal to the file's decimal mark, . or ,"
      : `correct the file, or ${advice}`;
    return `"${text}" on line ${line} is text, not ${expected}, though the table declares ${type} (${rows} in all); ${remedy}`;
  });
}

function pairColumns(file: TableFile, { table, existingColumns }: ImportTarget): Pair[] {
  const fail = (problem: string): never => {
    throw new ImportError(`cannot import ${file.name}: ${problem}`);
  };
  if (existingColumns === undefined) {
    if (file.columns.length === 0) {
      fail("it has no rows, and so no columns; create the table first");
    }
    // Years are common names of columns.
    const numeric = file.columns.find(({ name, type, decimalMark }) =>
      type !== "TEXT" && numberText(name, decimalMark) !== undefined && !/^(19|20)\d\d$/.test(name)
    );
    if (numeric !== undefined && file.typing === "fields") {
      fail(
        `its header has the number ${numeric.name}; if that line is data, set --no-header, and otherwise create the table first`,
      );
    }
    return file.columns.map((column, at) => ({ at, column, existing: undefined }));
  }
  const listed = `its columns are ${existingColumns.map(({ name }) => name).join(", ")}`;
  const { length } = file.columns;
  const ordered = length === existingColumns.length
    ? existingColumns
    : existingColumns.filter(({ isGenerated }) => !isGenerated);
  if (!file.hasHeader && length !== ordered.length) {
    fail(`it has ${plural(length, "column")}, but table ${table} has ${ordered.length}; ${listed}`);
  }
  return file.columns.map((column, at) => {
    const existing = file.hasHeader
      ? existingColumns.find(({ name }) => foldName(name) === foldName(column.name))
      : ordered[at];
    if (existing === undefined) fail(`table ${table} has no column "${column.name}"; ${listed}`);
    const numeric = hasNumericAffinity(existing) ? column.ifNumeric : undefined;
    const pair = { at, column: numeric ? { ...column, ...numeric } : column, existing };
    const problem = existing?.isGenerated ? undefined : misfitOf(pair);
    return problem === undefined ? pair : fail(`column ${existing?.name}: ${problem}`);
  });
}

/** Why a table's column for numbers would not get the file's values, so that sums would be wrong. */
function misfitOf(pair: Pair): string | undefined {
  const { column: { name, isExact, isText, rounded }, existing } = pair;
  const type = existing?.type ?? "";
  const ambiguous = ambiguousNumber(pair);
  if (ambiguous !== undefined) {
    return `${ambiguous} is ambiguous, and the table declares ${type}; set --decimal to the file's decimal mark, . or ,`;
  }
  if (!hasNumericAffinity(existing)) return undefined;
  if (rounded !== undefined && !/REAL|FLOA|DOUB/i.test(type)) {
    return `${rounded.text} on line ${rounded.line} has more digits than ${type} can store; round it in the file, or declare the column TEXT`;
  }
  const [text] = isExact || isText || isDate(existing) ? [] : textNotes(pair);
  return text && `${text}; to store it as text, set --text=${name}`;
}

function isDate(column: ExistingColumn | undefined): boolean {
  return DATE_TYPE.test(column?.type ?? "") && !isDeclaredNumber(column);
}

/** A value that a numeric column would store as the wrong number, or as text, without `--decimal`. */
function ambiguousNumber(pair: Pair): string | undefined {
  const { column: { givenMark, doubtful, grouped }, existing } = pair;
  if (!convertsEachValue(pair) || givenMark !== undefined) return undefined;
  return doubtful ?? (isDeclaredNumber(existing) ? grouped : undefined);
}

/** Whether text goes to a column in which SQLite converts whatever looks like a number. */
function convertsEachValue({ column, existing }: Pair): boolean {
  return column.type === "TEXT" && !column.isExact && hasNumericAffinity(existing);
}

/** Returns a function from a value to its SQL, or to undefined if the scan has not seen it. */
function converter(pair: Pair): (value: NonNullable<Cell>) => string | undefined {
  const { column: { isExact, isFormatted, decimalMark, missing }, existing } = pair;
  if (isExact) return (value) => typeof value === "string" ? quoteText(value) : cellText(value);
  const mark = convertsEachValue(pair) ? pair.column.givenMark : undefined;
  const asText = (value: NonNullable<Cell>): string =>
    quoteText(
      typeof value === "string" ? (mark && storedNumber(value, mark)) ?? value : cellText(value),
    );
  if (takesBooleans(pair)) return (value) => booleanText(cellText(value)) ?? asText(value);
  if (!takesNumbers(pair)) return asText;
  const isAlwaysNumber = existing === undefined || isFormatted;
  return (value) => {
    if (typeof value !== "string") return cellText(value);
    const text = numberText(value, decimalMark);
    if (text === undefined) return missing.words.includes(value.trim()) ? "NULL" : undefined;
    return isAlwaysNumber || keepsSpelling(text) ? text : quoteText(text);
  };
}

/** A table's TEXT column keeps `NA` and `1.234,50`, and its numeric column never gets `NA`. */
function takesNumbers({ column, existing }: Pair): boolean {
  if (column.type !== "TEXT") {
    return !((column.isFormatted || column.respelled !== undefined) && hasTextAffinity(existing));
  }
  return column.missing.count > 0 && isDeclaredNumber(existing);
}

/** Types such as DATE and UUID have numeric affinity too. */
function isDeclaredNumber(column: ExistingColumn | undefined): boolean {
  return /INT|REAL|FLOA|DOUB|NUM|DEC/i.test(column?.type ?? "");
}

/** ORMs also declare booleans as integers. There, only the two plain words count. */
function takesBooleans({ column: { booleanWord, isExact }, existing }: Pair): boolean {
  if (booleanWord === undefined || isExact || !hasNumericAffinity(existing)) return false;
  return /BOOL/i.test(existing?.type ?? "") || /^(?:true|false)$/i.test(booleanWord);
}

/** A key that JSON leaves out gets the column's default, and so does an empty field if NULL is not allowed. */
function blankSql({ typing }: TableFile, { existing }: Pair, blank: Blank | undefined): string {
  if (existing === undefined || blank === "null" || typing === "exact") return "NULL";
  const { isRequired, defaultValue = "NULL" } = existing;
  if (typing === "fields" && !isRequired) return "NULL";
  if (blank === "quotes" && !hasNumericAffinity(existing)) return "''";
  // SQLite takes a bare word as a default for text.
  const isWord = /^(?!(?:NULL|TRUE|FALSE|CURRENT_(?:TIME|DATE|TIMESTAMP))$)[a-z_]\w*$/i.test(
    defaultValue,
  );
  return isWord ? quoteText(defaultValue) : defaultValue;
}

export function hasNumericAffinity(column: ExistingColumn | undefined): boolean {
  return !hasTextAffinity(column) && !/^(?:ANY)?$|^(?!.*INT).*BLOB/is.test(column?.type ?? "");
}

function hasTextAffinity(column: ExistingColumn | undefined): boolean {
  return /^(?!.*INT).*(?:CHAR|CLOB|TEXT)/is.test(column?.type ?? "");
}

/**
 * Whether SQLite writes the number as the file does. Other numbers, such as 1.10, go to an existing
 * table as text: a numeric column converts them, and a TEXT column keeps their digits.
 */
function keepsSpelling(text: string): boolean {
  return /^-?\d+$/.test(text) || (text.length <= 15 && /^-?(?!0\.000)\d+\.\d*[1-9]$/.test(text));
}
