/** Splits delimited text into records with Papa Parse, and tracks their line numbers. */
import Papa from "papaparse";
import { countOf, FormatError, RECORD_CHARACTERS_MAX } from "./text_chunks.ts";

export interface Dialect {
  readonly delimiter: string;
  /** "\n" also covers CRLF, so a file may mix the two. */
  readonly newline: "\n" | "\r";
  /** Whether a double quote is a character like any other. */
  readonly hasNoQuoting?: boolean;
}

export interface CsvRecord {
  /** The line on which the record starts, from 1. */
  readonly line: number;
  readonly fields: readonly string[];
  readonly hasInvalidQuote: boolean;
  /** The record as the file has it, with its line break. */
  readonly raw: string;
}

/** What `Papa.Parser` passes to `step` for each record. */
interface Step {
  readonly data: readonly [string[]];
  readonly errors: readonly unknown[];
  readonly meta: { readonly cursor: number };
}

interface Parsed {
  readonly records: readonly CsvRecord[];
  /** The incomplete record at the end of the text, and its line. */
  readonly rest: string;
  readonly line: number;
}

/** Parses the complete records of `text`, which starts on `line`. */
export function parseRecords(text: string, dialect: Dialect, line: number): Parsed {
  const records: CsvRecord[] = [];
  let start = 0;
  const step = ({ data: [fields], errors, meta: { cursor } }: Step): void => {
    const raw = text.slice(start, cursor);
    const last = fields.at(-1) ?? "";
    // The CR of a CRLF remains in an unquoted last field.
    const { delimiter } = dialect;
    if (last.endsWith("\r") && (delimiter + raw).endsWith(`${delimiter}${last}\n`)) {
      fields[fields.length - 1] = last.replace(/(?<!\r)\r+$/, "");
    }
    records.push({ line, fields, hasInvalidQuote: errors.length > 0, raw });
    line += countOf(dialect.newline, raw);
    start = cursor;
  };
  // Papa.parse streams only from a File or a Node.js stream; both of its streamers use this class.
  const ignoreLastRow = true;
  const fastMode = dialect.hasNoQuoting || undefined;
  new Papa.Parser({ ...dialect, fastMode, step }).parse(text, 0, ignoreLastRow);
  return { records, rest: text.slice(start), line };
}

/** Yields all records in batches. @throws {FormatError} if a quoted field does not end. */
export async function* csvRecords(
  chunks: AsyncIterable<string>,
  dialect: Dialect,
  firstLine = 1,
): AsyncGenerator<readonly CsvRecord[]> {
  let parsed: Parsed = { records: [], rest: "", line: firstLine };
  let text = "";
  for await (const chunk of chunks) {
    text += chunk;
    // An incomplete record is parsed again only once it has doubled, which keeps the time linear.
    if (text.length < 2 * parsed.rest.length) continue;
    parsed = parseRecords(text, dialect, parsed.line);
    text = parsed.rest;
    yield parsed.records;
    if (text.length > RECORD_CHARACTERS_MAX) {
      throw new FormatError(`the row on line ${parsed.line} is too long, or lacks a closing quote`);
    }
  }
  parsed = parseRecords(text + dialect.newline, dialect, parsed.line);
  yield parsed.records;
  if (parsed.rest !== "") throw quoteError(parsed.line);
}

export function quoteError(line: number): FormatError {
  return new FormatError(
    `line ${line} has a quoted field without a closing quote, or with a quote that is not doubled; ` +
      "if the file does not quote its fields, set --quotes to text",
  );
}

/** For each field, whether the file has it in quotes. */
export function quotedFields({ fields, raw }: CsvRecord, delimiter: string): boolean[] {
  let at = 0;
  return fields.map((field) => {
    const isQuoted = raw[at] === '"';
    at += field.length + delimiter.length + (isQuoted ? 2 + countOf('"', field) : 0);
    return isQuoted;
  });
}
