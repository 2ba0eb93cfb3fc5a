/** Connects Hrana streams to the database. */
import { type DatabaseResponse, FORMAT, type QueryRequest } from "../../command/request.ts";
import type { Clock } from "../../os/clock.ts";
import type { Entropy } from "../../os/entropy.ts";
import type { DatabasePort } from "../database_port.ts";
import { LINEARIZABLE_TIMEOUT_MS_ON_REQUEST } from "../limits.ts";
import type { StepOutcome } from "./batch.ts";
import type { Caller } from "./caller.ts";
import { HranaConnection } from "./connection.ts";
import { isReadOnly } from "./control.ts";
import { isStatementFailure, NO_STATEMENT, requestError, withPermission } from "./errors.ts";
import { piecesOf, type Rows } from "./result_pieces.ts";
import { withRows } from "./statement_result.ts";
import { assertBatchSize, type Stmt } from "./request.ts";
import { HranaTransaction } from "./transaction.ts";

export interface HranaSqlOptions {
  readonly database: DatabasePort;
  readonly clock: Clock;
  readonly entropy: Entropy;
  /** Generates the ids by which database requests can be canceled. */
  readonly nextId: () => number;
  /** The limit on the statements of one transaction. */
  readonly bodyBytesMax: number;
}

/** On whose behalf statements run. */
export interface Client {
  readonly caller: Caller;
  readonly connection: HranaConnection;
  /** Without it, large results are collected in memory, up to the limit of a response. */
  readonly sink?: ResultSink | undefined;
}

/** Receives large results while they are read. `at` is the index of a statement in its request. */
export interface ResultSink {
  /** Waits until it can take them. @throws {OperatingError} `canceled` */
  addRows(at: number, rows: Rows): Promise<void>;
  /** The outcome is also returned with those of the other statements. */
  endStatement(at: number, outcome: StepOutcome & object): void;
}

/**
 * Runs Hrana statements through `DatabasePort`, one database request per call. A read-only request
 * runs as a read; any other becomes one log entry.
 */
export class HranaSql {
  readonly #options: HranaSqlOptions;

  constructor(options: HranaSqlOptions) {
    this.#options = options;
  }

  nowMs(): number {
    return this.#options.clock.monotonicMs();
  }

  connect(state: string): HranaConnection {
    return new HranaConnection(this.#options.database.streams, state);
  }

  /**
   * Starts an interactive transaction without a lock. `beginsItself` means that the caller will run
   * `sql` as the transaction's first statement.
   */
  begin(
    sql: string,
    { connection, beginsItself }: {
      readonly connection: HranaConnection;
      readonly beginsItself: boolean;
    },
  ): HranaTransaction {
    const { database, entropy, bodyBytesMax: sizeBytesMax } = this.#options;
    const transaction = database.streams.begin({ beginsItself, sizeBytesMax, entropy });
    return new HranaTransaction({ transaction, connection, isReadOnly: isReadOnly(sql) });
  }

  /** Runs one statement. */
  async one(stmt: Stmt, client: Client): Promise<StepOutcome & object> {
    const [outcome] = await this.all([stmt], { ...client, transaction: false });
    return outcome ?? NO_STATEMENT;
  }

  /**
   * Runs several statements in one request. With `transaction`, the first error rolls back all of
   * them and is the last outcome. With `readsOnly`, a write is an error. A failure of the whole
   * request is the last outcome too.
   */
  async all(
    stmts: readonly Stmt[],
    options: Client & { readonly transaction: boolean; readonly readsOnly?: boolean },
  ): Promise<readonly (StepOutcome & object)[]> {
    const { database, bodyBytesMax } = this.#options;
    const { caller, transaction, readsOnly = false } = options;
    // Statements can refer to stored texts, so their total can far exceed the size of the body.
    if (transaction) assertBatchSize(stmts, bodyBytesMax);
    const method = readsOnly || !caller.mayWrite ? "query" : "request";
    const outcomes = await this.#outcomes(
      stmts,
      options,
      (query) => database[method]({ ...query, transaction }),
    );
    // Reads continue after an error, so drop the outcomes that follow it.
    const failedAt = transaction ? outcomes.findIndex(({ kind }) => kind === "error") : -1;
    return (failedAt === -1 ? outcomes : outcomes.slice(0, failedAt + 1))
      .map((outcome) => withPermission(outcome, caller));
  }

  /** Describes a statement without running it. */
  async describe(sql: string, client: Client): Promise<StepOutcome & object> {
    const { database } = this.#options;
    const [outcome] = await this.#outcomes(
      [{ sql }],
      client,
      (query) => database.query({ ...query, format: query.format | FORMAT.description }),
    );
    return outcome ?? NO_STATEMENT;
  }

  async #outcomes(
    stmts: readonly Stmt[],
    client: Client & { readonly transaction?: boolean },
    send: (query: QueryRequest) => Promise<DatabaseResponse>,
  ): Promise<readonly (StepOutcome & object)[]> {
    const { database, nextId } = this.#options;
    const { caller, connection } = client;
    const outcomes: (StepOutcome & object)[] = [];
    const id = nextId();
    caller.begin(() => database.cancel(id));
    try {
      const { results, raftIndex } = await send({
        id,
        body: connection.bodyOf(stmts),
        transaction: false,
        format: FORMAT.hrana | FORMAT.errorCodes,
        timeoutMs: 0,
        level: "weak",
        freshnessMs: 0,
        freshnessStrict: false,
        linearizableTimeoutMs: LINEARIZABLE_TIMEOUT_MS_ON_REQUEST,
        credentials: caller.credentials,
      });
      const isWritten = raftIndex > 0;
      if (typeof results === "string") {
        const all = connection.outcomesOf(results);
        caller.reserveSpace(results.length, { isWritten });
        return all;
      }
      for await (const outcome of streamedOutcomes(results, { ...client, stmts, isWritten })) {
        outcomes.push(outcome);
      }
      return outcomes;
    } catch (error) {
      if (!isStatementFailure(error)) throw error;
      return [...outcomes.slice(0, stmts.length - 1), {
        kind: "error",
        error: requestError(error),
      }];
    }
  }
}

/** Reads large results. Rows that are unwanted or go to the sink count against no limit. */
async function* streamedOutcomes(
  results: ReadableStream<Uint8Array>,
  { caller, connection, sink, stmts, transaction = false, isWritten }: Client & {
    readonly stmts: readonly Stmt[];
    readonly transaction?: boolean;
    readonly isWritten: boolean;
  },
): AsyncGenerator<StepOutcome & object> {
  let at = 0;
  let rows: string[] = [];
  let characters = 0;
  let omittedRowCount = 0;
  let isRolledBack = false;
  for await (const piece of piecesOf(results)) {
    if (piece.kind === "rows") {
      if (isRolledBack || stmts[at]?.want_rows === false) omittedRowCount += piece.rows.length;
      else if (sink !== undefined) await sink.addRows(at, piece);
      else {
        for (const row of piece.rows) {
          rows.push(row);
          characters += row.length + 1;
        }
        caller.assertSpace(characters, { isWritten });
      }
      continue;
    }
    const [found] = connection.outcomesOf(`[${piece.text}]`);
    if (found === undefined || isRolledBack) continue;
    caller.reserveSpace(characters + piece.text.length, { isWritten });
    const outcome = found.kind === "error"
      ? withPermission(found, caller)
      : { ...found, result: withRows(found.result, rows), omittedRowCount };
    yield outcome;
    sink?.endStatement(at, outcome);
    isRolledBack = transaction && outcome.kind === "error";
    [at, rows, characters, omittedRowCount] = [at + 1, [], 0, 0];
  }
}
