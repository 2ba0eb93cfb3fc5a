/**
 * The first pass of an import: detects the format of a CSV, TSV or JSON lines file, validates it,
 * and infers its columns. This folder uses only web APIs, because the console runs it in a browser.
 */
import { numberText, TypeInference } from "./column_type.ts";
import { csvReader } from "./csv_reader.ts";
import { jsonLinesReader } from "./json_lines_reader.ts";
import { foldName, plural, type Row, type TableReader } from "./table_reader.ts";
import { detectEncoding, FormatError, type Source, textChunks } from "./text_chunks.ts";

/** Its message is for the user. */
export class ImportError extends Error {}

export type Cell = string | number | bigint | null;

export interface Column {
  readonly name: string;
  /** INTEGER, REAL or TEXT. */
  readonly type: string;
}

export interface TableFile {
  readonly name: string;
  /** Such as "CSV with semicolons, UTF-16; 1 title line skipped". */
  readonly description: string;
  readonly columns: readonly Column[];
  /** The first rows, at most 20. */
  readonly sample: readonly (readonly Cell[])[];
  readonly rowCount: number;
  /** Reads the file again. Values are in the order of `columns`, and not yet converted. */
  readonly rows: () => AsyncIterable<readonly Row[]>;
}

const SAMPLE_ROWS = 20;

/** The delimiter and the header are detected in this much text. */
const HEAD_CHARACTERS = 128 * 1024;

/**
 * Reads the whole file, so that a late `01234` still makes its column TEXT.
 * @throws {ImportError} for invalid content. Errors of the source pass through.
 */
export async function scanTableFile(source: Source): Promise<TableFile> {
  try {
    return await scan(source);
  } catch (error) {
    throw withFileName(source.name, error);
  }
}

async function scan(source: Source): Promise<TableFile> {
  const encoding = await detectEncoding(source);
  const reader = selectReader(source.name, await readHead(textChunks(source, encoding)));
  const readRows = (): AsyncIterable<readonly Row[]> => reader.rows(textChunks(source, encoding));
  const inferences: TypeInference[] = [];
  const firstRows: Row[] = [];
  let rowCount = 0;
  for await (const batch of readRows()) {
    for (const at of reader.names.keys()) {
      const inference = inferences[at] ??= new TypeInference(reader.delimiter);
      for (const { values } of batch) inference.add(values[at] ?? null);
    }
    firstRows.push(...batch.slice(0, SAMPLE_ROWS - firstRows.length));
    rowCount += batch.length;
  }
  // Spreadsheets save empty columns beside a table.
  const kept = inferences.flatMap(({ type, hasValue }, at) =>
    hasValue || reader.names[at] !== "" ? [{ at, type }] : []
  );
  if (kept.length === 0) throw new FormatError("it has no columns");
  const titles = reader.titleLines > 0
    ? `; ${plural(reader.titleLines, "title line")} skipped`
    : "";
  return {
    name: source.name,
    description: `${reader.format}${encoding === "utf-8" ? "" : ", UTF-16"}${titles}`,
    columns: kept.map(({ at, type }) => ({ name: columnName(reader.names, at), type })),
    sample: firstRows.map(({ values }) =>
      kept.map(({ at, type }) => toCell(values[at] ?? null, type))
    ),
    rowCount,
    async *rows(): AsyncGenerator<readonly Row[]> {
      try {
        for await (const batch of readRows()) {
          yield batch.map(({ line, values }) => ({
            line,
            values: kept.map(({ at }) => values[at] ?? null),
          }));
        }
      } catch (error) {
        throw withFileName(source.name, error);
      }
    },
  };
}

async function readHead(chunks: AsyncIterable<string>): Promise<string> {
  let head = "";
  for await (const chunk of chunks) {
    head += chunk;
    if (head.length >= HEAD_CHARACTERS) return head.slice(0, HEAD_CHARACTERS);
  }
  return head + (head.includes("\r") && !head.includes("\n") ? "\r" : "\n");
}

function selectReader(name: string, head: string): TableReader {
  if (head.trim() === "") throw new FormatError("it is empty");
  if (/^\s*\[\s*[{[\]]/.test(head)) {
    throw new FormatError("it has a JSON array; write one object per line, as jq -c '.[]' does");
  }
  const isJson = /^\s*\{\s*["}]/.test(head) || /\.(json|jsonl|ndjson)$/i.test(name);
  return isJson ? jsonLinesReader() : csvReader(head);
}

/** A column without a name is named after its position. */
function columnName(names: readonly string[], at: number): string {
  if (names[at]) return names[at];
  let name = `column${at + 1}`;
  while (names.some((each) => foldName(each) === name)) name += "_";
  return name;
}

function toCell(value: Cell, type: string): Cell {
  if (value === null) return null;
  if (type === "TEXT") return String(value);
  return typeof value === "string" ? Number(numberText(value)) : value;
}

function withFileName(name: string, error: unknown): unknown {
  if (!(error instanceof FormatError)) return error;
  return new ImportError(`cannot import ${name}: ${error.message}`, { cause: error });
}
