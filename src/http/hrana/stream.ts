/** Executes the requests of a Hrana stream. */
import type { OperatingError } from "../../base/errors.ts";
import {
  type CompleteTransaction,
  evaluateCondition,
  findCompleteTransaction,
  mayBeginTransaction,
  type StepOutcome,
  trailingQueriesAt,
} from "./batch.ts";
import type { Caller } from "./caller.ts";
import type { HranaConnection } from "./connection.ts";
import {
  isImmediate,
  isReadOnly,
  mayEndTransaction,
  nextPartLength,
  opensTransaction,
  transactionControlOf,
} from "./control.ts";
import { type Cursor, cursorMember } from "./cursor.ts";
import { NO_STATEMENT, NO_TRANSACTION, NOT_PERMITTED } from "./errors.ts";
import { protocolError, readRequest, type Step, type Stmt, type StreamRequest } from "./request.ts";
import type { HranaSql, ResultSink } from "./sql.ts";
import { statementResult } from "./statement_result.ts";
import { validateStatement } from "./statement_validation.ts";
import type { HranaTransaction } from "./transaction.ts";

/** Limits on the number of SQL texts that a client may store, and on the length of each. */
const TEXTS_MAX = 100;
const TEXT_LENGTH_MAX = 100_000;

/** The result of a statement that is not sent to the database, such as BEGIN. */
const EMPTY_RESULT = '{"cols":[],"rows":[],"affected_row_count":0,"last_insert_rowid":null}';
const DONE = { kind: "ok", result: EMPTY_RESULT } as const;

const NESTED = failed(
  "SQLite error: cannot start a transaction within a transaction",
  "SQLITE_UNKNOWN",
);
const TOO_MANY_STREAMS = failed(
  "Too many streams with a transaction or stored SQL are open on this node: close unused ones",
  "TOO_MANY_STREAMS",
);

/** By step. The steps of a complete transaction share its duration equally. */
interface BatchOutcomes {
  readonly outcomes: readonly StepOutcome[];
  readonly durationsMs: readonly number[];
}

/**
 * A Hrana stream, the equivalent of a database connection. It holds pragmas and counters, stored
 * SQL texts and an open transaction, and runs one request at a time.
 */
export class HranaStream {
  /** If false, requests that would store SQL or begin a transaction fail. */
  mayKeepState = true;
  readonly #sql: HranaSql;
  readonly #connection: HranaConnection;
  readonly #texts = new Map<number, string>();
  /** The ids of the texts that may commit a transaction. */
  readonly #endingTexts = new Set<number>();
  #transaction: HranaTransaction | undefined;
  #isClosed = false;

  /** `connection` is the connection's state, in the form of `connectionText`. */
  constructor(sql: HranaSql, connection: string) {
    this.#sql = sql;
    this.#connection = sql.connect(connection);
  }

  /** Closes the stream and rolls back its transaction. Idempotent. */
  close(): void {
    this.#isClosed = true;
    this.#transaction?.rollback();
  }

  /** Rolls back its transaction, if any, whose next statement then fails with `cause`. */
  abortTransaction(cause: OperatingError): void {
    if (this.isInTransaction) this.#transaction?.abort(cause);
  }

  get isClosed(): boolean {
    return this.#isClosed;
  }

  get connection(): string {
    return this.#connection.state;
  }

  /** Total length of the stored SQL texts. */
  get characters(): number {
    let characters = 0;
    for (const text of this.#texts.values()) characters += text.length;
    return characters;
  }

  /** Whether `connection` is all its state. */
  get isStateless(): boolean {
    return !this.isInTransaction && this.#texts.size === 0;
  }

  get isInTransaction(): boolean {
    return this.#transaction?.isOpen === true;
  }

  get hasTextThatMayCommit(): boolean {
    return this.#endingTexts.size > 0;
  }

  /** The requests that give another stream the same SQL texts. */
  storeRequests(): readonly unknown[] {
    return [...this.#texts].map(([id, sql]) => ({ type: "store_sql", sql_id: id, sql }));
  }

  /** Validates the next request. @throws {OperatingError} `bad_request` */
  read(value: unknown): StreamRequest {
    if (this.#isClosed) throw protocolError("The stream was closed");
    return readRequest(value, this.#texts);
  }

  /** Whether the request may begin an interactive transaction. */
  wouldBegin(request: StreamRequest): boolean {
    if (this.isInTransaction) return false;
    if ("steps" in request) return mayBeginTransaction(request.steps);
    if (request.type === "execute") return opensTransaction(request.stmt.sql);
    return request.type === "sequence" && opensTransaction(request.sql);
  }

  /**
   * Runs one request. @returns its Hrana result, as JSON.
   * @throws {OperatingError} after which the caller must close the stream.
   */
  async handle(request: StreamRequest, caller: Caller): Promise<string> {
    const outcome = await this.#run(request, caller);
    if (outcome?.kind === "error") {
      return `{"type":"error","error":${JSON.stringify(outcome.error)}}`;
    }
    const result = outcome === undefined ? "" : `,${outcome.result}`;
    return `{"type":"ok","response":{"type":"${request.type}"${result}}}`;
  }

  /**
   * Runs a batch into a cursor, as fast as the client takes its entries. Queries at the end of the
   * batch run on a copy of the stream, which is free for other requests from then on.
   * @throws as `handle`
   */
  async fill(cursor: Cursor, steps: readonly Step[], caller: Caller): Promise<void> {
    const queriesAt = trailingQueriesAt(steps);
    const outcomes: StepOutcome[] = [];
    let copy: HranaStream | undefined;
    while (outcomes.length < steps.length) {
      if (outcomes.length >= queriesAt && !this.isInTransaction) {
        copy ??= new HranaStream(this.#sql, this.connection);
        cursor.isDetached = true;
      }
      await cursor.waitForSpace();
      const next = await (copy ?? this).#nextSteps(steps, outcomes, { caller, cursor });
      for (const outcome of next) {
        const at = outcomes.length;
        cursor.endStep(outcome, { step: steps[at] as Step, at });
        // Conditions need no results, which would add up.
        outcomes.push(outcome?.kind === "ok" ? DONE : outcome);
      }
      caller.releaseSpace();
    }
  }

  /** @returns the JSON members of the response, if it has any. */
  async #run(request: StreamRequest, caller: Caller): Promise<StepOutcome> {
    switch (request.type) {
      case "execute":
        return asResultMember(await this.#execute(request.stmt, caller));
      case "batch":
        return asResultMember({
          kind: "ok",
          result: batchResult(request.steps, await this.#batch(request.steps, caller)),
        });
      case "cursor": {
        const { outcomes } = await this.#batch(request.steps, caller);
        return { kind: "ok", result: cursorMember(request.steps, outcomes) };
      }
      case "sequence":
        return await this.#sequence(request.sql, caller);
      case "store_sql":
        return this.#store(request.sqlId, request.sql);
      case "close_sql":
        this.#texts.delete(request.sqlId);
        this.#endingTexts.delete(request.sqlId);
        return undefined;
      case "get_autocommit":
        return { kind: "ok", result: `"is_autocommit":${!this.isInTransaction}` };
      case "close":
        this.close();
        return undefined;
      case "describe":
        return asResultMember(await this.#describe(request.sql, caller));
    }
  }

  #store(id: number, sql: string): StepOutcome {
    if (this.#texts.has(id)) throw protocolError(`SQL text id ${id} is already in use`);
    if (this.#texts.size >= TEXTS_MAX) {
      return failed(`A stream can store at most ${TEXTS_MAX} SQL texts`, "SQL_STORE_TOO_MANY");
    }
    if (sql.length > TEXT_LENGTH_MAX) {
      return failed(`The SQL text exceeds ${TEXT_LENGTH_MAX} characters`, "SQL_STORE_TOO_LARGE");
    }
    if (!this.mayKeepState) return TOO_MANY_STREAMS;
    this.#texts.set(id, sql);
    if (mayEndTransaction(sql)) this.#endingTexts.add(id);
    return undefined;
  }

  async #execute(stmt: Stmt, caller: Caller): Promise<StepOutcome & object> {
    const startedMs = this.#sql.nowMs();
    const outcome = validateStatement(stmt) ?? await this.#statement(stmt, caller);
    if (outcome.kind === "error") return outcome;
    const durationMs = this.#sql.nowMs() - startedMs;
    return { kind: "ok", result: statementResult(outcome, { stmt, durationMs }) };
  }

  /** Runs a script, which may be empty, up to its first error. */
  async #sequence(script: string, caller: Caller): Promise<StepOutcome> {
    for (let rest = script; rest !== "";) {
      const sql = rest.slice(0, nextPartLength(rest, { isInTransaction: this.isInTransaction }));
      const outcome = await this.#statement({ sql, want_rows: false }, caller);
      if (outcome.kind === "error") return outcome;
      rest = rest.slice(sql.length);
    }
    return undefined;
  }

  #describe(sql: string, caller: Caller): Promise<StepOutcome & object> {
    const transaction = this.#transaction;
    return transaction?.isOpen === true && transaction.isWriting
      ? transaction.describe(sql, caller)
      : this.#sql.describe(sql, { caller, connection: this.#connection });
  }

  async #statement(stmt: Stmt, caller: Caller, sink?: ResultSink): Promise<StepOutcome & object> {
    if (stmt.sql === "") return NO_STATEMENT;
    const control = transactionControlOf(stmt.sql);
    const transaction = this.isInTransaction ? this.#transaction : undefined;
    if (transaction === undefined) {
      if (control === "commit") return NO_TRANSACTION;
      if (control === "begin" || control === "savepoint") {
        return await this.#begin(stmt, control, caller);
      }
      return await this.#sql.one(stmt, { caller, connection: this.#connection, sink });
    }
    if (control === "begin") return NESTED;
    if (control === "commit") return await transaction.commit(stmt, caller) ?? DONE;
    if (control !== "rollback") return await transaction.run(stmt, caller);
    transaction.rollback();
    return DONE;
  }

  async #begin(
    stmt: Stmt,
    control: "begin" | "savepoint",
    caller: Caller,
  ): Promise<StepOutcome & object> {
    if (!this.mayKeepState) return TOO_MANY_STREAMS;
    const { sql } = stmt;
    const beginsItself = control === "savepoint";
    const locks = !isReadOnly(sql) && (beginsItself || isImmediate(sql));
    if (locks && !caller.mayWrite) return NOT_PERMITTED;
    const transaction = this.#sql.begin(sql, { connection: this.#connection, beginsItself });
    this.#transaction = transaction;
    const failure = locks ? await transaction.lock(caller) : undefined;
    return failure ?? (beginsItself ? await transaction.run(stmt, caller) : DONE);
  }

  async #batch(steps: readonly Step[], caller: Caller): Promise<BatchOutcomes> {
    const outcomes: StepOutcome[] = [];
    const durationsMs: number[] = [];
    while (outcomes.length < steps.length) {
      const startedMs = this.#sql.nowMs();
      const next = await this.#nextSteps(steps, outcomes, { caller });
      const durationMs = (this.#sql.nowMs() - startedMs) / next.length;
      for (const outcome of next) {
        outcomes.push(outcome);
        durationsMs.push(durationMs);
      }
    }
    return { outcomes, durationsMs };
  }

  /** Runs the first step that has no outcome yet, or the complete transaction that it begins. */
  async #nextSteps(
    steps: readonly Step[],
    outcomes: readonly StepOutcome[],
    { caller, cursor }: { readonly caller: Caller; readonly cursor?: Cursor },
  ): Promise<readonly StepOutcome[]> {
    const at = outcomes.length;
    const step = steps[at] as Step;
    const isAutocommit = !this.isInTransaction;
    if (!evaluateCondition(step.condition, at, { outcomes, isAutocommit })) return [undefined];
    const complete = isAutocommit ? findCompleteTransaction(steps, at) : undefined;
    if (complete === undefined) {
      const sink = cursor && sinkOf(cursor, steps, at);
      return [validateStatement(step.stmt) ?? await this.#statement(step.stmt, caller, sink)];
    }
    cursor?.endStep(DONE, { step, at });
    const sink = cursor && sinkOf(cursor, steps, at + 1);
    return await this.#runCompleteTransaction(steps, complete, { caller, sink });
  }

  /** Runs a complete transaction as one database request. */
  async #runCompleteTransaction(
    steps: readonly Step[],
    { begin, commit, end }: CompleteTransaction,
    { caller, sink }: { readonly caller: Caller; readonly sink: ResultSink | undefined },
  ): Promise<readonly StepOutcome[]> {
    const stmts = steps.slice(begin + 1, commit).map(({ stmt }) => stmt);
    const connection = this.#connection;
    const readsOnly = isReadOnly(steps[begin]?.stmt.sql ?? "");
    const outcomes = stmts.length === 0
      ? []
      : await this.#sql.all(stmts, { caller, connection, sink, transaction: true, readsOnly });
    const isDone = outcomes.length === stmts.length && outcomes.at(-1)?.kind !== "error";
    const all: StepOutcome[] = [DONE, ...outcomes];
    while (all.length < commit - begin) all.push(undefined);
    all.push(isDone ? DONE : undefined);
    if (end > commit + 1) all.push(isDone ? undefined : DONE);
    return all;
  }
}

/** Wraps a successful outcome as the `result` member of a response. */
function asResultMember(outcome: StepOutcome & object): StepOutcome {
  return outcome.kind === "error" ? outcome : { kind: "ok", result: `"result":${outcome.result}` };
}

/** The sink for a database request whose first statement is step `first`. */
function sinkOf(cursor: Cursor, steps: readonly Step[], first: number): ResultSink {
  return {
    async addRows(at, rows): Promise<void> {
      await cursor.waitForSpace();
      cursor.addRows(first + at, rows);
    },
    endStatement(at, outcome): void {
      cursor.endStep(outcome, { step: steps[first + at] as Step, at: first + at });
    },
  };
}

function batchResult(steps: readonly Step[], { outcomes, durationsMs }: BatchOutcomes): string {
  const results = steps.map(({ stmt }, at) => {
    const outcome = outcomes[at];
    const durationMs = durationsMs[at] ?? 0;
    return outcome?.kind === "ok" ? statementResult(outcome, { stmt, durationMs }) : "null";
  });
  const errors = outcomes.map((each) =>
    each?.kind === "error" ? JSON.stringify(each.error) : "null"
  );
  return `{"step_results":[${results.join()}],"step_errors":[${errors.join()}]}`;
}

function failed(message: string, code: string): StepOutcome & object {
  return { kind: "error", error: { message, code } };
}
