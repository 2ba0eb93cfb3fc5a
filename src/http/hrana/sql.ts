/** Connects Hrana streams to the database. */
import { type DatabaseResponse, FORMAT, type QueryRequest } from "../../command/request.ts";
import type { Entropy } from "../../os/entropy.ts";
import type { DatabasePort } from "../database_port.ts";
import { LINEARIZABLE_TIMEOUT_MS_ON_REQUEST } from "../limits.ts";
import type { StepOutcome } from "./batch.ts";
import type { Caller } from "./caller.ts";
import { HranaConnection } from "./connection.ts";
import { isReadOnly } from "./control.ts";
import { isStatementFailure, NO_STATEMENT, requestError, withPermission } from "./errors.ts";
import { textOf } from "./outcomes.ts";
import { assertBatchSize, type Stmt } from "./request.ts";
import { HranaTransaction } from "./transaction.ts";

export interface HranaSqlOptions {
  readonly database: DatabasePort;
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
   * request is returned as a single error outcome.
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
    { caller, connection }: Client,
    send: (query: QueryRequest) => Promise<DatabaseResponse>,
  ): Promise<readonly (StepOutcome & object)[]> {
    const { database, nextId } = this.#options;
    const id = nextId();
    caller.begin(() => database.cancel(id));
    try {
      const result = await send({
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
      const text = await textOf(result);
      const outcomes = connection.outcomesOf(text);
      caller.reserveSpace(text.length, { isWritten: result.raftIndex > 0 });
      return outcomes;
    } catch (error) {
      if (!isStatementFailure(error)) throw error;
      return [{ kind: "error", error: requestError(error) }];
    }
  }
}
