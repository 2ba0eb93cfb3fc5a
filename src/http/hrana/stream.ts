/** Executes the requests of a Hrana stream. */
import type { HranaTransaction } from "./transaction.ts";
import { isReadOnly, transactionControlOf } from "./control.ts";
import {
  type CompleteTransaction,
  evaluateCondition,
  findCompleteTransaction,
  type StepOutcome,
} from "./batch.ts";
import { NO_STATEMENT, NO_TRANSACTION } from "./errors.ts";
import { validateStatement } from "./statement_validation.ts";
import {
  type Caller,
  protocolError,
  readRequest,
  type Step,
  type Stmt,
  type StreamRequest,
} from "./request.ts";
import { membersOf } from "./outcomes.ts";
import type { HranaSql } from "./sql.ts";

/** Limits on the number of SQL texts that a client may store, and on the length of each. */
const TEXTS_MAX = 100;
const TEXT_LENGTH_MAX = 100_000;

/** The result of a statement that is not sent to the database, such as BEGIN. */
const EMPTY_RESULT = '{"cols":[],"rows":[],"affected_row_count":0,"last_insert_rowid":null}';
const DONE = { kind: "ok", result: EMPTY_RESULT } as const;

/**
 * A Hrana stream, the equivalent of a database connection. It holds stored SQL texts and an open
 * transaction, and runs one request at a time.
 */
export class HranaStream {
  readonly #sql: HranaSql;
  readonly #texts = new Map<number, string>();
  #transaction: HranaTransaction | undefined;
  #isClosed = false;

  constructor(sql: HranaSql) {
    this.#sql = sql;
  }

  /** Closes the stream and rolls back its transaction. Idempotent. */
  close(): void {
    this.#isClosed = true;
    this.#transaction?.rollback();
  }

  /** Total length of the stored SQL texts and the transaction's statements. */
  get characters(): number {
    let characters = this.#transaction?.characters ?? 0;
    for (const text of this.#texts.values()) characters += text.length;
    return characters;
  }

  /** Whether the stream has no state, and so is equivalent to a new one. */
  get isEmpty(): boolean {
    return this.#isAutocommit && this.#texts.size === 0;
  }

  get #isAutocommit(): boolean {
    return this.#transaction?.isOpen !== true;
  }

  get isClosed(): boolean {
    return this.#isClosed;
  }

  /**
   * Runs one request. @returns its Hrana result, as JSON.
   * @throws {OperatingError} `bad_request`, after which the caller must close the stream.
   */
  async handle(value: unknown, caller: Caller): Promise<string> {
    if (this.#isClosed) throw protocolError("The stream was closed");
    const request = readRequest(value, this.#texts);
    const outcome = await this.#run(request, caller);
    if (outcome?.kind === "error") {
      return `{"type":"error","error":${JSON.stringify(outcome.error)}}`;
    }
    const result = outcome === undefined ? "" : `,${outcome.result}`;
    return `{"type":"ok","response":{"type":"${request.type}"${result}}}`;
  }

  /** @returns the JSON members of the response, if it has any. */
  async #run(request: StreamRequest, caller: Caller): Promise<StepOutcome> {
    switch (request.type) {
      case "execute":
        return asResultMember(await this.#single(request.stmt, caller));
      case "batch":
        return asResultMember({
          kind: "ok",
          result: batchResult(await this.#batch(request.steps, caller)),
        });
      case "sequence": {
        // An empty script is valid, unlike an empty statement.
        if (request.sql === "") return undefined;
        const outcome = await this.#statement({ sql: request.sql }, caller);
        return outcome.kind === "error" ? outcome : undefined;
      }
      case "store_sql":
        return this.#store(request.sqlId, request.sql);
      case "close_sql":
        this.#texts.delete(request.sqlId);
        return undefined;
      case "get_autocommit":
        return { kind: "ok", result: `"is_autocommit":${this.#isAutocommit}` };
      case "close":
        this.close();
        return undefined;
      case "describe":
        return asResultMember(await this.#sql.describe(request.sql, caller));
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
    this.#texts.set(id, sql);
    return undefined;
  }

  async #single(stmt: Stmt, caller: Caller): Promise<StepOutcome & object> {
    return validateStatement(stmt) ?? await this.#statement(stmt, caller);
  }

  async #statement(stmt: Stmt, caller: Caller): Promise<StepOutcome & object> {
    caller.assertConnected();
    if (stmt.sql === "") return NO_STATEMENT;
    const control = transactionControlOf(stmt.sql);
    const transaction = this.#isAutocommit ? undefined : this.#transaction;
    if (transaction === undefined) {
      if (control === "commit") return NO_TRANSACTION;
      if (control !== "begin" && control !== "open") return await this.#sql.one(stmt, caller);
      const begun = await this.#sql.begin(stmt.sql, { beginsItself: control === "open" });
      this.#transaction = begun;
      return control === "begin" ? DONE : await begun.run(stmt, caller);
    }
    if (control === "commit") return await transaction.commit(caller) ?? DONE;
    if (control !== "rollback") return await transaction.run(stmt, caller);
    transaction.rollback();
    return DONE;
  }

  /**
   * Runs a batch. @returns the cursor entries for the results of its steps, one per line.
   * @throws {OperatingError} `bad_request`, after which the caller must close the stream.
   */
  async cursor(value: unknown, caller: Caller): Promise<string> {
    if (this.#isClosed) throw protocolError("The stream was closed");
    const request = readRequest({ type: "batch", batch: value }, this.#texts);
    const steps = request.type === "batch" ? request.steps : [];
    const outcomes = await this.#batch(steps, caller);
    return outcomes.flatMap((outcome, step) => cursorLines(outcome, step)).join("");
  }

  async #batch(steps: readonly Step[], caller: Caller): Promise<readonly StepOutcome[]> {
    const outcomes: StepOutcome[] = [];
    while (outcomes.length < steps.length) {
      const at = outcomes.length;
      const step = steps[at] as Step;
      if (!evaluateCondition(step.condition, at, { outcomes, isAutocommit: this.#isAutocommit })) {
        outcomes.push(undefined);
      } else {
        const complete = this.#isAutocommit ? findCompleteTransaction(steps, at) : undefined;
        if (complete === undefined) outcomes.push(await this.#single(step.stmt, caller));
        else outcomes.push(...await this.#runCompleteTransaction(steps, complete, caller));
      }
    }
    return outcomes;
  }

  /** Runs a complete transaction as one database request. */
  async #runCompleteTransaction(
    steps: readonly Step[],
    { begin, commit, end }: CompleteTransaction,
    caller: Caller,
  ): Promise<readonly StepOutcome[]> {
    const stmts = steps.slice(begin + 1, commit).map(({ stmt }) => stmt);
    const readsOnly = isReadOnly(steps[begin]?.stmt.sql ?? "");
    const outcomes = stmts.length === 0
      ? []
      : await this.#sql.all(stmts, { caller, transaction: true, readsOnly });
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

function batchResult(outcomes: readonly StepOutcome[]): string {
  const results = outcomes.map((each) => each?.kind === "ok" ? each.result : "null");
  const errors = outcomes.map((each) =>
    each?.kind === "error" ? JSON.stringify(each.error) : "null"
  );
  return `{"step_results":[${results.join()}],"step_errors":[${errors.join()}]}`;
}

/** Converts a step's outcome into cursor entries. A skipped step has none. */
function cursorLines(outcome: StepOutcome, step: number): readonly string[] {
  if (outcome === undefined) return [];
  if (outcome.kind === "error") {
    return [`{"type":"step_error","step":${step},"error":${JSON.stringify(outcome.error)}}\n`];
  }
  const { result } = outcome;
  // These patterns cannot occur inside a JSON string, where quotes are escaped.
  const rowsAt = result.indexOf('],"rows":[');
  const endAt = result.lastIndexOf('],"affected_row_count":');
  const cols = result.slice('{"cols":'.length, rowsAt + 1);
  const rows = membersOf(result.slice(rowsAt + '],"rows":'.length, endAt + 1));
  return [
    `{"type":"step_begin","step":${step},"cols":${cols}}\n`,
    ...rows.map((row) => `{"type":"row","row":${row}}\n`),
    `{"type":"step_end",${result.slice(endAt + 2)}\n`,
  ];
}

function failed(message: string, code: string): StepOutcome {
  return { kind: "error", error: { message, code } };
}
