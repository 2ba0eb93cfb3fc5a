/**
 * The first pass of an import: detects the format of a CSV, TSV or JSON file, validates it, and
 * infers its columns. This folder uses only web APIs, because the console runs it in a browser.
 */
import { type Encoding, encodingTitle } from "../../base/formats/file_text.ts";
import { foldName } from "../../base/names/same_name.ts";
import { type ColumnType, numberText, TypeInference } from "./column_type.ts";
import { csvReader } from "./csv_reader.ts";
import { exportedCsvReader, NotExportedError } from "./exported_csv.ts";
import { jsonReader } from "./json_reader.ts";
import { chooseArray, readWrapper, textOfArray, type WrappedArray } from "./json_wrapper.ts";
import { plural } from "../../base/messages/plural.ts";
import {
  type Cell,
  cellText,
  type ImportOptions,
  type Row,
  type TableReader,
  uniqueNames,
} from "./table_reader.ts";
import { afterLines, detectEncoding, FormatError, type Source, textChunks } from "./text_chunks.ts";
import { type TextValue, TextValues } from "./text_values.ts";

/** Its message is for the user. */
export class ImportError extends Error {}

export interface Column extends ColumnType {
  readonly name: string;
  readonly textValues: readonly TextValue[];
  readonly rounded?: TextValues["rounded"];
}

export interface TableFile {
  readonly name: string;
  /** Such as "CSV with semicolons, UTF-16; 1 title line skipped". */
  readonly description: string;
  /** Empty for JSON without rows. */
  readonly columns: readonly Column[];
  /** Whether the file names its columns. If not, they match those of a table by position. */
  readonly hasHeader: boolean;
  readonly typing: TableReader["typing"];
  /** What the user should know about the way the file was read, one sentence each. */
  readonly notes: readonly string[];
  /** The first rows, at most 20. */
  readonly sample: readonly (readonly Cell[])[];
  readonly rowCount: number;
  /** Reads the file again. Values are in the order of `columns`, and not yet converted. */
  readonly rows: () => AsyncIterable<readonly Row[]>;
}

/** A file with its options and its encoding. */
interface Input {
  readonly name: string;
  readonly options: ImportOptions;
  readonly encoding: Encoding;
  readonly chunks: () => AsyncIterable<string>;
}

const SAMPLE_ROWS = 20;

/** The delimiter and the header are detected in this much text. */
const HEAD_CHARACTERS = 128 * 1024;

const JSON_NAME = /\.(json|jsonl|ndjson)$/i;

/** A formula behind an apostrophe, or a blob, as an export writes them. */
const EXPORTED_VALUE = /^(?:'[=+\-@]|x'[0-9a-f]*'$)/;

/**
 * Reads the whole file, so that a late `01234` still makes its column TEXT.
 * @throws {ImportError} for invalid content. Errors of the source pass through.
 */
export async function scanTableFile(
  source: Source,
  options: ImportOptions = {},
): Promise<TableFile> {
  try {
    const { skipLines = 0 } = options;
    if (!Number.isInteger(skipLines) || skipLines < 0) {
      throw new FormatError("--skip must be a number of lines");
    }
    const encoding = await detectEncoding(source, options.encoding);
    const chunks = (): AsyncIterable<string> => afterLines(textChunks(source, encoding), skipLines);
    return await scanInput({ name: source.name, options, encoding, chunks });
  } catch (error) {
    throw withFileName(source.name, error);
  }
}

async function scanInput(input: Input): Promise<TableFile> {
  const { options, encoding } = input;
  const head = await readHead(input.chunks());
  const isDescribed = options.hasNoHeader || options.skipLines ||
    options.delimiter !== undefined || options.quotes === "text";
  const exported = isDescribed || JSON_NAME.test(input.name)
    ? undefined
    : exportedCsvReader(head, encoding);
  const notes: string[] = [];
  try {
    if (exported !== undefined) return await scan(input, exported, notes);
  } catch (error) {
    if (!(error instanceof NotExportedError)) throw error;
    if (error.editedLine !== undefined && encoding.hasByteOrderMark) {
      notes.push(`line ${error.editedLine} is not as an export writes it, so types were inferred`);
    }
  }
  const array = await findWrappedArray(input, notes);
  if (array === undefined) return await scan(input, selectReader(input, head), notes);
  notes.push(`the rows are those of the array ${array.name}`);
  const firstLine = (options.skipLines ?? 0) + array.lineCount + 1;
  const chunks = (): AsyncIterable<string> => textOfArray(input.chunks(), array);
  return await scan({ ...input, chunks }, jsonReader({ isArray: true, firstLine }), notes);
}

/** An object on one line is also valid JSON lines, so it is a row unless it has nothing but an array. */
async function findWrappedArray(input: Input, notes: string[]): Promise<WrappedArray | undefined> {
  const { name, options: { arrayName } } = input;
  const { arrays = [], isOneLine, memberCount } = await readWrapper(input.chunks()) ?? {};
  const isRow = isOneLine && (memberCount !== arrays.length || /\.(jsonl|ndjson)$/i.test(name));
  if (arrayName !== undefined || (arrays.length > 0 && !isRow)) {
    return chooseArray(arrays, arrayName);
  }
  if (arrays[0]) {
    notes.push(`the object is one row; for the rows inside it, set --array to ${arrays[0].name}`);
  }
  return undefined;
}

async function scan(input: Input, reader: TableReader, notes: string[]): Promise<TableFile> {
  const { name, options } = input;
  const inferences: TypeInference[] = [];
  const texts: TextValues[] = [];
  const firstRows: Row[] = [];
  let rowCount = 0;
  let lookalike: Row | undefined;
  for await (const batch of readRows(input, reader)) {
    for (const at of reader.names.keys()) {
      const inference = inferences[at] ??= new TypeInference(reader, options);
      const textValues = texts[at] ??= new TextValues(options);
      for (const { values, line } of batch) {
        inference.add(values[at] ?? null, line);
        textValues.add(values[at] ?? null, line);
      }
    }
    if (reader.typing === "fields") {
      lookalike ??= batch.find(({ values }) => values.some(looksExported));
    }
    firstRows.push(...batch.slice(0, SAMPLE_ROWS - firstRows.length));
    rowCount += batch.length;
  }
  const hasHeader = reader.typing !== "fields" || !options.hasNoHeader;
  const kept = columnsOf(reader, { inferences, texts, hasHeader, options, notes });
  if (kept.length === 0 && (rowCount > 0 || reader.typing === "fields")) {
    throw new FormatError("it has no columns");
  }
  if (lookalike !== undefined) {
    notes.push(
      `values such as ${String(lookalike.values.find(looksExported)).slice(0, 20)} on line ` +
        `${lookalike.line} stay as they are; only an unchanged export has its values restored`,
    );
  }
  return {
    name,
    description: describe(reader, input.encoding),
    columns: kept.map(({ column }) => column),
    hasHeader,
    typing: reader.typing,
    notes,
    sample: firstRows.map(({ values }) =>
      kept.map(({ at, column }) => toCell(values[at] ?? null, column))
    ),
    rowCount,
    async *rows(): AsyncGenerator<readonly Row[]> {
      try {
        for await (const batch of readRows(input, reader)) {
          yield batch.map(({ line, values, blanks }) => ({
            line,
            ...blanks?.length ? { blanks: kept.map(({ at }) => blanks[at]) } : {},
            values: kept.map(({ at }) => values[at] ?? null),
          }));
        }
      } catch (error) {
        throw error instanceof NotExportedError ? changedError(name) : withFileName(name, error);
      }
    },
  };
}

async function* readRows(input: Input, reader: TableReader): AsyncGenerator<readonly Row[]> {
  const nulls = new Set(input.options.nullTexts?.map((text) => text.trim()));
  const orNull = (value: Cell): Cell =>
    value !== null && nulls.has(cellText(value).trim()) ? null : value;
  for await (const batch of reader.rows(input.chunks())) {
    yield nulls.size === 0 ? batch : batch.map(({ line, values, blanks }) => ({
      line,
      values: values.map(orNull),
      blanks: values.map((value, at) => value === null ? blanks?.[at] : "null"),
    }));
  }
}

async function readHead(chunks: AsyncIterable<string>): Promise<string> {
  let head = "";
  for await (const chunk of chunks) {
    head += chunk;
    if (head.length >= HEAD_CHARACTERS) return head.slice(0, HEAD_CHARACTERS);
  }
  return head + (head.includes("\r") && !head.includes("\n") ? "\r" : "\n");
}

function selectReader({ name, options }: Input, head: string): TableReader {
  // An export of no rows as JSON lines is an empty file.
  if (head.trim() === "" && !/\.(jsonl|ndjson)$/i.test(name)) throw new FormatError("it is empty");
  const isJson = /^\s*(?:\{\s*["}]|\[\s*[{[\]])/.test(head) || JSON_NAME.test(name);
  if (!isJson || options.delimiter !== undefined) return csvReader(head, options);
  return jsonReader({ isArray: /^\s*\[/.test(head), firstLine: (options.skipLines ?? 0) + 1 });
}

/** The columns to import, with their positions in the file. Adds to `notes`. */
function columnsOf(reader: TableReader, { inferences, texts, hasHeader, options, notes }: {
  readonly inferences: readonly TypeInference[];
  readonly texts: readonly TextValues[];
  readonly hasHeader: boolean;
  readonly options: ImportOptions;
  readonly notes: string[];
}): { readonly at: number; readonly column: Column }[] {
  const isExact = reader.typing === "exact";
  const given = reader.names.map((name, at) => isExact ? name : columnName(reader.names, at));
  const names = uniqueNames(given);
  const isText = textColumnTest(names, options);
  const mayHaveDecimalComma = inferences.some((each) => each.suggestsDecimalComma);
  const kept = inferences.flatMap((inference, at) => {
    // Spreadsheets save empty columns beside a table.
    if (hasHeader && !isExact && !inference.hasValue && reader.names[at] === "") return [];
    const name = names[at] ?? "";
    if (name !== given[at]) {
      notes.push(`column ${at + 1} repeats the name ${given[at]}, and is renamed ${name}`);
    }
    return [{
      at,
      column: {
        name,
        textValues: texts[at]?.found ?? [],
        rounded: texts[at]?.rounded,
        ...inference.result({ isText: isText(name), mayHaveDecimalComma }),
      },
    }];
  });
  return kept;
}

function textColumnTest(
  names: readonly string[],
  { textColumns = [] }: ImportOptions,
): (name: string) => boolean {
  if (textColumns === "all") return () => true;
  const known = new Set(names.map(foldName));
  const unknown = textColumns.find((name) => !known.has(foldName(name)));
  if (unknown !== undefined) {
    throw new FormatError(`--text names "${unknown}", but its columns are ${names.join(", ")}`);
  }
  return (name) => textColumns.some((each) => foldName(each) === foldName(name));
}

/** A column without a name is named after its position. */
function columnName(names: readonly string[], at: number): string {
  if (names[at]) return names[at];
  let name = `column${at + 1}`;
  while (names.some((each) => foldName(each) === name)) name += "_";
  return name;
}

function describe({ format, typing, titleLines }: TableReader, encoding: Encoding): string {
  return format + (typing === "exact" ? " from an export" : "") +
    (encoding.name === "utf-8" ? "" : `, ${encodingTitle(encoding)}`) +
    (titleLines > 0 ? `; ${plural(titleLines, "title line")} skipped` : "");
}

function looksExported(value: Cell): boolean {
  return typeof value === "string" && EXPORTED_VALUE.test(value);
}

/** The value that a new table gets. */
function toCell(value: Cell, { type, isExact, decimalMark }: Column): Cell {
  if (value === null || isExact) return value;
  if (type === "TEXT") return cellText(value);
  if (typeof value !== "string") return value;
  const text = numberText(value, decimalMark);
  return text === undefined ? null : Number(text);
}

export function changedError(name: string): ImportError {
  return new ImportError(`cannot import ${name}: it changed while it was being read`);
}

function withFileName(name: string, error: unknown): unknown {
  if (!(error instanceof FormatError)) return error;
  return new ImportError(`cannot import ${name}: ${error.message}`, { cause: error });
}
