/** The second pass of an import: turns a scanned file into SQL. */
import { numberText } from "./column_type.ts";
import { type Cell, ImportError, type TableFile } from "./table_file.ts";
import { foldName } from "./table_reader.ts";
import { quoteName } from "../base/quote_name.ts";

export interface ImportTarget {
  readonly table: string;
  /** undefined if the table must be created. */
  readonly existingColumns: readonly string[] | undefined;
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

/**
 * Yields one SQL script, a statement at a time, without BEGIN and COMMIT.
 * @throws {ImportError} if the table lacks a column, or the file changed since it was scanned.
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
  const names = targetColumns(file, target).map(quoteName);
  const isNew = target.existingColumns === undefined;
  if (isNew) {
    const definitions = file.columns.map(({ type }, at) => `${names[at]} ${type}`);
    yield { sql: `CREATE TABLE ${table} (${definitions.join(", ")});\n` };
  }
  const literal = (value: Cell, at: number): string => {
    if (value === null) return "NULL";
    if (file.columns[at]?.type === "TEXT") return quoteText(String(value));
    const text = numberText(value);
    if (text === undefined) throw changedError(file);
    return isNew || typeof value !== "string" || keepsSpelling(text) ? text : quoteText(text);
  };
  let tuples: string[] = [];
  let [firstLine, lastLine, characters, rowCount] = [0, 0, 0, 0];
  const takeInsert = (): ImportStatement => {
    const sql = `INSERT INTO ${table} (${names.join(",")}) VALUES ${tuples.join(",")};\n`;
    [tuples, characters] = [[], 0];
    return { sql, lines: [firstLine, lastLine] };
  };
  for await (const batch of file.rows()) {
    for (const { line, values } of batch) {
      if (tuples.length === 0) firstLine = line;
      lastLine = line;
      const tuple = `(${values.map(literal).join(",")})`;
      tuples.push(tuple);
      characters += tuple.length;
      if (tuples.length >= INSERT_ROWS_MAX || characters >= INSERT_CHARACTERS_MAX) {
        yield takeInsert();
      }
    }
    rowCount += batch.length;
  }
  if (rowCount !== file.rowCount) throw changedError(file);
  if (tuples.length > 0) yield takeInsert();
}

/** The table's name for each of the file's columns. */
function targetColumns(file: TableFile, { table, existingColumns }: ImportTarget): string[] {
  return file.columns.map(({ name }) => {
    if (existingColumns === undefined) return name;
    const found = existingColumns.find((each) => foldName(each) === foldName(name));
    if (found !== undefined) return found;
    throw new ImportError(
      `cannot import ${file.name}: table ${table} has no column "${name}"; ` +
        `its columns are ${existingColumns.join(", ")}`,
    );
  });
}

/**
 * Whether SQLite writes the number as the file does. Other numbers, such as 1.10, go to an existing
 * table as text: a numeric column converts them, and a TEXT column keeps their digits.
 */
function keepsSpelling(text: string): boolean {
  return /^-?\d+$/.test(text) || (text.length <= 15 && /^-?(?!0\.000)\d+\.\d*[1-9]$/.test(text));
}

function quoteText(text: string): string {
  if (!text.includes("\0")) return `'${text.replaceAll("'", "''")}'`;
  // A NUL character would end the SQL text.
  const bytes = Array.from(new TextEncoder().encode(text));
  return `CAST(x'${bytes.map((byte) => byte.toString(16).padStart(2, "0")).join("")}' AS TEXT)`;
}

function changedError({ name }: TableFile): ImportError {
  return new ImportError(`cannot import ${name}: it changed while it was being read`);
}
