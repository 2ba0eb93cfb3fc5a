/** Finds the delimiter and the header of a CSV or TSV file, and checks its rows against them. */
import {
  type CsvRecord,
  csvRecords,
  type Dialect,
  parseRecords,
  quotedFields,
  quoteError,
} from "./csv_records.ts";
import { plural } from "../../base/messages/plural.ts";
import { addName, type ImportOptions, type Row, type TableReader } from "./table_reader.ts";
import { countOf, FormatError } from "./text_chunks.ts";

/** The number of fields that each row must have. */
interface Shape {
  /** The line that sets it, for messages. */
  readonly source: string;
  readonly width: number;
  /** Empty fields beyond the last named column are optional. */
  readonly widthMin: number;
}

/** In order of preference: values contain commas more often than tabs or semicolons. */
const FORMATS: ReadonlyMap<string, string> = new Map([
  ["\t", "TSV"],
  [";", "CSV with semicolons"],
  [",", "CSV"],
  ["|", "CSV with vertical bars"],
]);

/** Excel's declaration of the delimiter. A spreadsheet that saves it again pads the line. */
const SEP_LINE = /^"?sep=([^\r\n"])"?[,;\t]*[\r\n]/i;

/** A number, date or time. */
const NUMBER = /^-?\d[\d.,:/-]*$/;

/** @param head the start of the file's text; it ends with a line break if that is all of it. */
export function csvReader(head: string, options: ImportOptions): TableReader {
  const { hasNoHeader = false, skipLines, quotes } = options;
  const firstLine = (skipLines ?? 0) + 1;
  const newline = /^[^\r\n]*\r+[^\r\n]/.test(head.replace(/"[^"]*"/g, "x")) ? "\r" : "\n";
  const declared = SEP_LINE.exec(head)?.[1];
  const lexical = { newline, hasNoQuoting: quotes === "text" } as const;
  const delimiter = givenDelimiter(options) ?? declared ?? detectDelimiter(head, lexical);
  const dialect: Dialect = { ...lexical, delimiter };
  const parsed = parseRecords(head, dialect, firstLine);
  const records = parsed.records.slice(declared === undefined ? 0 : 1);
  const isGuessed = !hasNoHeader && skipLines === undefined;
  const first = isGuessed ? findHeader(records) : records.find((each) => filledCount(each) > 0);
  if (first === undefined) {
    throw parsed.rest.includes('"') ? quoteError(parsed.line) : new FormatError("it has no header");
  }
  const titles = records.filter((each) => each.line < first.line && filledCount(each) > 0);
  const invalid = [...titles, first].find((each) => each.hasInvalidQuote);
  if (invalid !== undefined) throw quoteError(invalid.line);
  if (isGuessed) {
    if (options.delimiter === undefined && declared === undefined) requireTitles(titles, first);
    requireOneHeaderRow(first, records);
    requireNames(first);
  }
  const names: string[] = [];
  for (const field of first.fields) addName(names, hasNoHeader ? "" : field.trim(), first.line);
  const shape: Shape = {
    source: `${hasNoHeader ? "the row" : "the header"} on line ${first.line}`,
    width: names.length,
    widthMin: first.fields.findLastIndex(isFilled) + 1,
  };
  const dataLine = hasNoHeader ? first.line : first.line + 1;
  return {
    format: FORMATS.get(delimiter) ?? `CSV with "${delimiter}"`,
    typing: "fields",
    delimiter,
    titleLines: titles.length,
    names,
    async *rows(chunks): AsyncGenerator<readonly Row[]> {
      for await (const batch of csvRecords(chunks, dialect, firstLine)) {
        const rows = batch.filter((each) => each.line >= dataLine && each.fields.some(isFilled));
        if (quotes === undefined) rows.forEach((each) => requireOneRow(each, shape, dialect));
        yield rows.map((each) => toRow(each, shape, dialect));
      }
    },
  };
}

function givenDelimiter({ delimiter }: ImportOptions): string | undefined {
  if (delimiter === undefined) return undefined;
  if (/^(?:\\t|tab)$/i.test(delimiter)) return "\t";
  if (/^[^"\r\n\ufeff]+$/.test(delimiter)) return delimiter;
  throw new FormatError("--delimiter must not be empty, a double quote or a line break");
}

/**
 * Picks the delimiter that splits the most records into the same number of fields. Papa Parse's
 * own guess looks at ten records, and is misled by titles and decimal commas.
 */
function detectDelimiter(head: string, lexical: Omit<Dialect, "delimiter">): string {
  let best = { delimiter: ",", count: 0, width: 0 };
  for (const delimiter of FORMATS.keys()) {
    const widths = parseRecords(head, { ...lexical, delimiter }, 1).records
      .filter((each) => !each.hasInvalidQuote && filledCount(each) > 0)
      .map((each) => each.fields.length);
    const common = mostCommon(widths);
    // If only the first line has the delimiter, the rows are short and must be reported.
    const [width, count] = common.value > 1 ? [common.value, common.count] : [widths[0] ?? 0, 1];
    if (width > 1 && (count > best.count || (count === best.count && width > best.width))) {
      best = { delimiter, count, width };
    }
  }
  return best.delimiter;
}

/**
 * Skips titles: records above the first full one that have a single value, or that an empty row
 * separates from it. Any other record is the header, even if it lacks names, so that a row of data
 * does not take its place.
 */
function findHeader(records: readonly CsvRecord[]): CsvRecord | undefined {
  const filled = records.filter((each) => filledCount(each) > 0);
  if (mostCommon(filled.map((each) => each.fields.length)).value < 2) return filled[0];
  const fullCount = Math.max(2, mostCommon(filled.map(filledCount)).value);
  const full = records.findIndex((each) => filledCount(each) >= fullCount);
  if (full < 0) return filled[0];
  const start = records.slice(0, full).findLastIndex((each) => filledCount(each) === 0) + 1;
  // `,name` is a header whose index column has no name, as pandas and R write it.
  return records.slice(start).find((each) =>
    filledCount(each) > 1 || (each.fields.length === 2 && !isFilled(each.fields[0] ?? ""))
  );
}

/** In a single column, values such as `Doe, Jane` would make titles of the lines above them. */
function requireTitles(titles: readonly CsvRecord[], header: CsvRecord): void {
  const [first] = titles;
  const isAdjacent = titles.at(-1)?.line === header.line - 1;
  const isProse = header.fields.slice(1).every((field) => field.startsWith(" "));
  if (!first || !isAdjacent || !isProse || titles.some(({ fields }) => fields.length > 1)) return;
  throw new FormatError(
    `line ${first.line} is a title, or the header of one column; ` +
      `for a title, set --skip to ${header.line - 1}, and for one column, set --delimiter to tab`,
  );
}

/** Rejects a row of merged cells above the names, which would otherwise be imported as data. */
function requireOneHeaderRow(header: CsvRecord, records: readonly CsvRecord[]): void {
  const [next, ...rest] = records.filter((each) => each.line > header.line);
  if (next === undefined || next.fields.length !== header.fields.length) return;
  const hasNumber = ({ fields }: CsvRecord): boolean => fields.some((each) => NUMBER.test(each));
  if (filledCount(next) - filledCount(header) < 2 || hasNumber(next) || !rest.some(hasNumber)) {
    return;
  }
  throw new FormatError(
    `lines ${header.line} and ${next.line} both look like a header; ` +
      "name every column, or set --skip to the number of lines above the header",
  );
}

function requireNames({ fields, line }: CsvRecord): void {
  // Later names may be numbers, as in `country,2023,2024`.
  const first = fields.find(isFilled)?.trim() ?? "";
  if (NUMBER.test(first)) {
    throw new FormatError(
      `line ${line} starts with ${first}, not with a column name; if the file has no header, set --no-header`,
    );
  }
}

/** In a file without quoting, two stray quotes would make one value of all rows between them. */
function requireOneRow({ raw, line }: CsvRecord, { width }: Shape, dialect: Dialect): void {
  const { delimiter, newline } = dialect;
  if (raw.indexOf(newline) === raw.length - 1) return;
  const lines = raw.split(newline).filter(isFilled);
  // Real text has commas and semicolons, so a few of its lines may look like rows by chance.
  const linesMin = /[,;]/.test(delimiter) || width === 1 ? 10 : 2;
  if (lines.length < linesMin || lines.some((each) => countOf(delimiter, each) !== width - 1)) {
    return;
  }
  throw new FormatError(
    `lines ${line} to ${line + countOf(newline, raw) - 1} are one row or ${lines.length}, ` +
      "depending on their quotes; set --quotes to csv if quotes enclose fields, or else to text",
  );
}

function toRow(record: CsvRecord, { source, width, widthMin }: Shape, dialect: Dialect): Row {
  const { fields, line } = record;
  if (record.hasInvalidQuote) throw quoteError(line);
  if (fields.length < widthMin || (fields.length > width && fields.slice(width).some(isFilled))) {
    const count = plural(fields.length, "field");
    throw new FormatError(`line ${line} has ${count}, but ${source} has ${width}`);
  }
  const values = fields.map((field) => field === "" ? null : field);
  if (dialect.hasNoQuoting || !record.raw.includes('""')) return { line, values };
  const blanks = quotedFields(record, dialect.delimiter)
    .map((isQuoted) => isQuoted ? "quotes" : undefined);
  return { line, values, blanks };
}

function isFilled(field: string): boolean {
  return field.trim() !== "";
}

function filledCount({ fields }: CsvRecord): number {
  return fields.filter(isFilled).length;
}

/** Of equally common values, the largest wins. */
function mostCommon(values: readonly number[]): { value: number; count: number } {
  const counts = new Map<number, number>();
  for (const value of values) counts.set(value, (counts.get(value) ?? 0) + 1);
  const [value, count] = [...counts].sort((a, b) => b[1] - a[1] || b[0] - a[0])[0] ?? [0, 0];
  return { value, count };
}
