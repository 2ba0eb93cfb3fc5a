/** The interface between a file format and the two passes of an import. */
import { FormatError } from "./text_chunks.ts";

export interface Row {
  /** The line of the file on which the row starts, from 1. */
  readonly line: number;
  /** By position in `TableReader.names`. Missing values at the end are NULL. */
  readonly values: readonly (string | number | bigint | null)[];
}

export interface TableReader {
  /** Such as "CSV with semicolons". */
  readonly format: string;
  /** The CSV delimiter; undefined for JSON lines, whose values have types of their own. */
  readonly delimiter: string | undefined;
  readonly titleLines: number;
  /** "" for a column without a name. JSON lines add to it during the first pass. */
  readonly names: readonly string[];
  /** Parses the file's text into batches of rows. @throws {FormatError} */
  readonly rows: (chunks: AsyncIterable<string>) => AsyncIterable<readonly Row[]>;
}

/** SQLite's default for SQLITE_MAX_COLUMN. */
const COLUMNS_MAX = 2000;

/** SQLite compares names without regard to case, for ASCII letters only. */
export function foldName(name: string): string {
  return name.replace(/[A-Z]+/g, (letters) => letters.toLowerCase());
}

/** Appends a column name. @throws {FormatError} if a table could not have that column. */
export function addName(names: string[], name: string, line: number): void {
  const folded = foldName(name);
  if (name !== "" && names.some((each) => foldName(each) === folded)) {
    throw new FormatError(`line ${line} repeats the column name "${name}"; rename one of them`);
  }
  if (name.includes("\0")) throw new FormatError(`line ${line} is binary data, not text`);
  if (names.push(name) > COLUMNS_MAX) {
    throw new FormatError(`line ${line} exceeds the limit of ${COLUMNS_MAX} columns`);
  }
}

export function plural(count: number, noun: string): string {
  return `${count} ${noun}${count === 1 ? "" : "s"}`;
}
