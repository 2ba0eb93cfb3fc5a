/** Turns the database's results into what libSQL's server reports, within the limit of a response. */
import {
  type Results,
  rowCharacters,
  type StatementResult,
} from "../../../command/hrana/result_records.ts";
import type { Clock } from "../../../base/os/clock.ts";
import { mainKeyword } from "../../../base/sql_text/statements.ts";
import { PATTERNS } from "../../../base/errors/error_reasons.ts";
import { NO_STATEMENT, statementError } from "../protocol/errors.ts";
import type { Stmt } from "../protocol/request.ts";
import { failure, type Outcome, type StreamResult, type Success } from "../protocol/response.ts";
import { type Caller, tooLarge } from "./caller.ts";
import type { CursorStep } from "./cursor.ts";
import { COMMIT_WITH_INDEX } from "./control.ts";
import { type RowBytes, RowSplitter } from "./row_splitter.ts";

/** About the length of a result without columns and rows. */
const RESULT_CHARACTERS = 64;

const UTF8 = new TextDecoder();

const EMPTY_DESCRIPTION = '{"params":[],"cols":[],"is_explain":false,"is_readonly":true}';

/** The result of a statement that is not sent to the database, such as BEGIN. */
export const DONE: Success = {
  kind: "ok",
  columns: "[]",
  rows: [],
  changeCount: 0,
  rowid: undefined,
  readCount: 0,
  durationMs: 0,
};

/** The result of a commit whose entry has this index. */
export function commitOutcome({ sql }: Stmt, index: number): Success {
  if (sql !== COMMIT_WITH_INDEX) return DONE;
  const rows = [`[{"type":"integer","value":"${index}"}]`];
  return { ...DONE, columns: '[{"name":"log_index","decltype":null}]', rows };
}

/** The outcomes of one database request, up to its first error. */
export class Outcomes {
  readonly list: Outcome[] = [];
  /** Whether the request is a write that has run, and can no longer be rolled back. */
  isWritten = false;
  readonly #stmts: readonly Stmt[];
  readonly #caller: Caller;
  readonly #clock: Clock;
  readonly #startedMs: number;
  /** The current statement's kept rows, their length, and the number of all its rows. */
  #rows: string[] = [];
  #rowBytes: Uint8Array[] | undefined;
  #characters = 0;
  #rowCount = 0;
  /** The length of the earlier statements' kept rows. */
  #earlierCharacters = 0;

  /** Create it when the request starts. */
  constructor(stmts: readonly Stmt[], caller: Caller, clock: Clock) {
    this.#stmts = stmts;
    this.#caller = caller;
    this.#clock = clock;
    this.#startedMs = clock.monotonicMs();
  }

  /** The length of all kept rows. */
  get characters(): number {
    return this.#earlierCharacters + this.#characters;
  }

  /** Undefined after an error, although reads go on. */
  get #current(): Stmt | undefined {
    return this.list.at(-1)?.kind === "error" ? undefined : this.#stmts[this.list.length];
  }

  /** @param page.hasMore if it is a page of a result, and not the last. @throws {OperatingError} `too_large` */
  add(result: StatementResult, { hasMore } = { hasMore: false }): void {
    const stmt = this.#current;
    if (stmt === undefined) return;
    const { rowRecords, columns, error } = result;
    if (error !== undefined && !error.sqlite && PATTERNS.resultsLost.test(error.message)) {
      // The statement itself has succeeded.
      throw tooLarge("what the node can hold in memory", this);
    }
    let { rows } = result;
    if (rowRecords !== undefined && this.#caller.takesRowBytes) {
      for (const part of new RowSplitter().split(rowRecords)) this.addRowBytes(part as RowBytes);
    } else if (rowRecords !== undefined) rows = UTF8.decode(rowRecords.subarray(0, -1)).split("\n");
    this.#rowCount += rows.length;
    for (const row of stmt.want_rows === false ? [] : rows) {
      this.#rows.push(row);
      this.#characters += rowCharacters(row) + 1;
    }
    if (!result.isComplete) return this.#caller.assertSpace(this.#characters, this);
    const rest = RESULT_CHARACTERS + (error?.message ?? columns).length;
    this.#caller.reserveSpace(this.#characters + rest, this);
    const failed = error && failure(statementError(error, this.#caller));
    const outcome = failed ?? this.#successOf(result, stmt);
    this.list.push(hasMore && outcome.kind === "ok" ? { ...outcome, hasMore } : outcome);
    this.#rows = [];
    this.#rowBytes = undefined;
    this.#earlierCharacters += this.#characters;
    this.#characters = this.#rowCount = 0;
  }

  /** For rows that `add` does not get. @throws {OperatingError} `too_large` */
  addRowBytes({ bytes, count, characters }: RowBytes): void {
    const stmt = this.#current;
    if (stmt === undefined) return;
    this.#rowCount += count;
    if (stmt.want_rows === false) return;
    (this.#rowBytes ??= []).push(bytes);
    this.#characters += characters;
    this.#caller.assertSpace(this.#characters, this);
  }

  /** Like `add`, but the rows go to a cursor, and count against no limit. */
  async addToCursor(
    result: StatementResult,
    { cursor, at }: CursorStep,
  ): Promise<void> {
    const stmt = this.#current;
    if (stmt === undefined) return;
    const step = at + this.list.length;
    await cursor.waitForSpace();
    if (stmt.want_rows !== false && result.rows.length > 0) cursor.addRows(step, result);
    this.add({ ...result, rows: [] });
    if (result.isComplete) cursor.endStep(this.list.at(-1), step);
  }

  #successOf({ columns, changeCount, lastInsertRowid }: StatementResult, { sql }: Stmt): Success {
    const keyword = mainKeyword(sql);
    const isInsert = keyword === "INSERT" || keyword === "REPLACE";
    const shareMs = (this.#clock.monotonicMs() - this.#startedMs) / this.#stmts.length;
    return {
      kind: "ok",
      columns,
      rows: this.#rows,
      ...this.#rowBytes && { rowBytes: this.#rowBytes },
      changeCount,
      // It is the connection's latest, even if the INSERT added no row.
      rowid: isInsert ? lastInsertRowid : undefined,
      // Stock SQLite does not count the rows that a statement visits, so this is a lower bound.
      readCount: isInsert ? 0 : Math.max(changeCount, this.#rowCount),
      durationMs: Math.round(shareMs * 1000) / 1000,
    };
  }
}

/** @throws {OperatingError} `too_large` */
export function descriptionOf({ statements: [result] }: Results, caller: Caller): StreamResult {
  if (result === undefined) return NO_STATEMENT;
  const { error, description = EMPTY_DESCRIPTION } = result;
  caller.reserveSpace((error?.message ?? description).length, { isWritten: false });
  return error === undefined ? { kind: "describe", description } : failure(statementError(error));
}
