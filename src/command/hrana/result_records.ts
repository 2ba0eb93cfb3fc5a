/**
 * The results of a libSQL client's statements. Threads and nodes pass them on as text, which costs
 * less than cloning objects and can be streamed. Each line begins with its tag:
 *
 *   c[{"name":"a",...}]   the columns, in Hrana's JSON
 *   [{"type":"null"}]     a row, in Hrana's JSON
 *   d1 42                 a statement is done: its number of changes, and the last rowid
 *   e{"message":...}      a statement has failed, possibly after some rows
 *   p{"params":...}       a statement's description, in Hrana's JSON
 *   s0_0_42_1_1           the connection's new state (F4), after the last statement
 *
 * With `FORMAT.protobuf`, columns and descriptions are a message in base64, and a row is:
 *
 *   r16 CgIKAA==          what it counts toward the limit of a response, and its message
 *
 * So clients get the rows as they are. Results that are hashed, stored or sent by another node (X1, F2)
 * are always JSON, and are converted for a Protobuf client.
 */
import { type ConnectionState, parseConnection } from "../connection_state.ts";
import { FORMAT, type ResultFormat } from "../request.ts";

export const RECORD = {
  columns: "c",
  row: "[",
  protobufRow: "r",
  done: "d",
  error: "e",
  description: "p",
  connection: "s",
} as const;

export const RECORDS_FORMAT: ResultFormat = FORMAT.hrana | FORMAT.errorCodes | FORMAT.records;

/** A page ends with the row that passes this size. */
export const PAGE_BYTES = 2 * 1024 * 1024;
const LINE_BREAK = 0x0a;
const ROW = RECORD.row.charCodeAt(0);
const UTF8 = new TextDecoder();

/** The complete result of one statement. A large one is in UTF-8. */
export type Records = string | Uint8Array<ArrayBuffer>;

/** A value in a row. It comes from this cluster, so it is not validated. */
export type JsonValue =
  | { readonly type: "null" }
  | { readonly type: "integer" | "text"; readonly value: string }
  | { readonly type: "float"; readonly value: number }
  | { readonly type: "blob"; readonly base64: string };

interface Column {
  readonly name: string;
  readonly decltype?: string;
}

interface Description {
  readonly params: readonly { readonly name?: string }[];
  readonly cols: readonly Column[];
  readonly is_explain: boolean;
  readonly is_readonly: boolean;
}

export interface SqlError {
  readonly message: string;
  /** Absent if the error is not SQLite's. */
  readonly sqlite?: { readonly code: number; readonly extended_code?: number };
}

/** The result of one statement. Columns, rows and descriptions are encoded, ready to be sent. */
export interface StatementResult {
  columns: string;
  readonly rows: string[];
  /** In place of `rows`: their records, each with its line break. */
  readonly rowRecords?: Uint8Array;
  changeCount: number;
  /** In decimal digits; "0" for none. */
  lastInsertRowid: string;
  description: string | undefined;
  error: SqlError | undefined;
  /** False in a streamed result whose statement has more to come. */
  isComplete: boolean;
}

/** The results of a request, or a part of them if they are streamed. */
export interface Results {
  readonly statements: readonly StatementResult[];
  /** Set if the request has changed it. */
  readonly connection: ConnectionState | undefined;
}

export function newResult(columns = "[]"): StatementResult {
  return {
    columns,
    rows: [],
    changeCount: 0,
    lastInsertRowid: "0",
    description: undefined,
    error: undefined,
    isComplete: true,
  };
}

/** Of a row, columns or a description. */
export function isJson(encoded: string): boolean {
  return encoded[0] === "[" || encoded[0] === "{";
}

/** A row in Protobuf counts no more than it would in JSON. */
export function rowCharacters(row: string): number {
  return isJson(row) ? row.length : Number(row.slice(1, row.indexOf(" ")));
}

export function decodeRow(row: string): readonly JsonValue[] {
  return JSON.parse(row);
}

export function decodeColumns(columns: string): Column[] {
  return JSON.parse(columns, omitNull);
}

export function decodeDescription(description: string): Description {
  return JSON.parse(description, omitNull);
}

function omitNull(_: string, value: unknown): unknown {
  return value ?? undefined;
}

/** Decodes the complete results of a request. */
export function decodeRecords(text: string): Results {
  return new RecordReader().read(text);
}

/** Decodes the result of one statement. Rows in UTF-8 stay as they are. */
export function decodeResult(records: Records): Results {
  if (typeof records === "string") return decodeRecords(`${records}\n`);
  let [from, to] = [0, records.length];
  while (from < to && records[from] !== ROW) from = records.indexOf(LINE_BREAK, from) + 1 || to;
  const lastLineAt = (): number => records.lastIndexOf(LINE_BREAK, to - 2) + 1;
  while (from < to && records[lastLineAt()] !== ROW) to = lastLineAt();
  const others = UTF8.decode(records.subarray(0, from)) + UTF8.decode(records.subarray(to));
  const { statements, connection } = decodeResult(others);
  const withRows = (result: StatementResult): StatementResult =>
    from === to || result.error ? result : { ...result, rowRecords: records.subarray(from, to) };
  return { statements: statements.map(withRows), connection };
}

/** Splits a result into its first page and the rest, if it has more. */
export function firstPageOf(result: StatementResult): [StatementResult, StatementResult?] {
  const { columns, rowRecords } = result;
  if (rowRecords === undefined) return [result];
  const end = rowRecords.indexOf(LINE_BREAK, PAGE_BYTES) + 1 || rowRecords.length;
  // Without a copy, an unread response would keep all pages in memory.
  const page = rowRecords.slice(0, end);
  if (end === rowRecords.length) return [{ ...result, rowRecords: page }];
  const rest = { ...result, rowRecords: rowRecords.subarray(end) };
  return [{ ...newResult(columns), rowRecords: page }, rest];
}

/** Decodes the records of one request. */
export class RecordReader {
  /** The columns of the statement that has not ended. */
  #columns: string | undefined;
  /** The start of a line whose end has not arrived. */
  pending = "";

  /** @param text may begin and end anywhere in a line. */
  read(text: string): Results {
    const lines = text.split("\n");
    lines[0] = this.pending + lines[0];
    this.pending = lines.pop() ?? "";
    const statements: StatementResult[] = [];
    let connection: ConnectionState | undefined;
    let result: StatementResult | undefined;
    for (const line of lines) {
      if (line[0] === RECORD.columns) this.#columns = line.slice(1);
      else if (line[0] === RECORD.connection) connection = parseConnection(line.slice(1));
      else if (line[0] === RECORD.row || line[0] === RECORD.protobufRow) {
        (result ??= newResult(this.#columns)).rows.push(line);
      } else if (line !== "") {
        statements.push(withEnd(result ?? newResult(this.#columns), line));
        result = this.#columns = undefined;
      }
    }
    if (result !== undefined) statements.push({ ...result, isComplete: false });
    return { statements, connection };
  }
}

function withEnd(result: StatementResult, line: string): StatementResult {
  if (line[0] === RECORD.error) result.error = JSON.parse(line.slice(1));
  else if (line[0] === RECORD.description) result.description = line.slice(1);
  else {
    const spaceAt = line.indexOf(" ");
    result.changeCount = Number(line.slice(1, spaceAt));
    result.lastInsertRowid = line.slice(spaceAt + 1);
  }
  return result;
}
