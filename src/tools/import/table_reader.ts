/** The interfaces between a file format and an import or export, and the rules for column names. */
import { foldName } from "../../base/names/same_name.ts";
import type { Literal, SqlValue } from "./sql_value.ts";
import { FormatError } from "./text_chunks.ts";

export type Cell = string | number | bigint | Literal | null;

/** What the user has said about a file. Whatever is undefined is detected. */
export interface ImportOptions {
  /** A label of the WHATWG Encoding Standard. A byte order mark overrides it. */
  readonly encoding?: string | undefined;
  /** `\t` and `tab` stand for a tab. */
  readonly delimiter?: string | undefined;
  /** Whether double quotes enclose fields, as in CSV, or are part of the text. */
  readonly quotes?: "csv" | "text" | undefined;
  /** Whether the first row is data. */
  readonly hasNoHeader?: boolean | undefined;
  /** The number of lines to ignore. The next row is then the header, whatever it looks like. */
  readonly skipLines?: number | undefined;
  /** Texts that mean NULL in every column. */
  readonly nullTexts?: readonly string[] | undefined;
  /** The columns whose values are never numbers. */
  readonly textColumns?: "all" | readonly string[] | undefined;
  readonly decimalMark?: "." | "," | undefined;
  /** The member of a JSON object that has the rows, such as `data` or `data.users`. */
  readonly arrayName?: string | undefined;
}

/** As a word for NULL, or as `""`. */
export type Blank = "null" | "quotes";

export interface Row {
  /** The line of the file on which the row starts, from 1. */
  readonly line: number;
  /** By position in `TableReader.names`. Missing values at the end are NULL. */
  readonly values: readonly Cell[];
  /** By position: how a NULL in `values` was written, unless it was simply left out. */
  readonly blanks?: readonly (Blank | undefined)[] | undefined;
}

export interface TableReader {
  /** Such as "CSV with semicolons". */
  readonly format: string;
  /**
   * `fields` are strings that may spell numbers, `json` tells numbers from strings, and in an
   * export each value has its `exact` type. For JSON, it is known from the first row on.
   */
  readonly typing: "fields" | "json" | "exact";
  /** The delimiter of `fields`. */
  readonly delimiter?: string;
  readonly titleLines: number;
  /** "" for a column without a name. JSON adds to it during the first pass. */
  readonly names: readonly string[];
  /** Parses the file's text into batches of rows. @throws {FormatError} */
  readonly rows: (chunks: AsyncIterable<string>) => AsyncIterable<readonly Row[]>;
}

/** A file is `start`, the text of each row, and `end`. */
export interface TableWriter {
  readonly start: string;
  /** @param index counts from 0. */
  readonly row: (values: readonly SqlValue[], index: number) => string;
  readonly end: string;
}

/** SQLite's default for SQLITE_MAX_COLUMN. */
const COLUMNS_MAX = 2000;

/** Text as it is, and any other value as an SQL literal. */
export function cellText(value: NonNullable<Cell>): string {
  return typeof value === "object" ? value.sql : String(value);
}

/** Appends a column name. @throws {FormatError} if a table could not have that column. */
export function addName(names: string[], name: string, line: number): void {
  if (name.includes("\0")) throw new FormatError(`line ${line} is binary data, not text`);
  if (names.push(name) > COLUMNS_MAX) {
    throw new FormatError(`line ${line} exceeds the limit of ${COLUMNS_MAX} columns`);
  }
}

/** Numbers the repetitions of a name, as in `a`, `a_2`, without taking another column's name. */
export function uniqueNames(names: readonly string[]): string[] {
  const taken = new Set(names.map(foldName));
  const counts = new Map<string, number>();
  return names.map((name) => {
    const folded = foldName(name);
    let count = (counts.get(folded) ?? 0) + 1;
    while (count > 1 && taken.has(`${folded}_${count}`)) count++;
    counts.set(folded, count);
    return count === 1 ? name : `${name}_${count}`;
  });
}
