/** Connects Hrana streams to the database. */
import { OperatingError } from "../../base/errors.ts";
import { BODY_BYTES_DEFAULT } from "../../base/limits.ts";
import { type DatabaseResponse, FORMAT, type QueryRequest } from "../../command/request.ts";
import type { Clock } from "../../os/clock.ts";
import type { Entropy } from "../../os/entropy.ts";
import type { DatabasePort } from "../database_port.ts";
import { LINEARIZABLE_TIMEOUT_MS_ON_REQUEST } from "../limits.ts";
import { outcomesOf, textOf } from "./outcomes.ts";
import type { StepOutcome } from "./batch.ts";
import { isReadOnly } from "./control.ts";
import { NO_STATEMENT, requestError } from "./errors.ts";
import type { Caller, Stmt } from "./request.ts";
import { HranaTransaction } from "./transaction.ts";
import { WriteTurns } from "./write_turns.ts";

const DEFERRED = /\bDEFERRED\b/i;

/**
 * Runs Hrana statements through `DatabasePort`, one database request per call. A read-only request
 * runs as a read; any other becomes one log entry.
 */
export class HranaSql {
  readonly #database: DatabasePort;
  readonly #clock: Clock;
  readonly #entropy: Entropy;
  readonly #nextId: () => number;
  readonly #turns: WriteTurns;

  constructor(options: {
    readonly database: DatabasePort;
    readonly clock: Clock;
    readonly entropy: Entropy;
    /** Generates the ids by which database requests can be canceled. */
    readonly nextId: () => number;
  }) {
    this.#database = options.database;
    this.#clock = options.clock;
    this.#entropy = options.entropy;
    this.#nextId = options.nextId;
    this.#turns = new WriteTurns(options.clock);
  }

  /**
   * Starts an interactive transaction. It waits for a write turn unless it is READONLY or DEFERRED.
   * `beginsItself` means that the caller will run `sql` as the transaction's first statement.
   */
  async begin(
    sql: string,
    { beginsItself }: { readonly beginsItself: boolean },
  ): Promise<HranaTransaction> {
    const readsOnly = isReadOnly(sql);
    const skipsTurn = readsOnly || DEFERRED.test(sql);
    const endTurn = skipsTurn ? () => {} : await this.#turns.take();
    const [low, high] = [this.#entropy.below(2 ** 32), this.#entropy.below(2 ** 32)];
    const nowMs = this.#clock.wallMs();
    const database = this.#database;
    const mark = { nowMs, seed: [low, high] } as const;
    return new HranaTransaction({
      ...{ database, ...mark, endTurn, beginsItself },
      isReadOnly: readsOnly,
    });
  }

  /** Runs one statement. */
  async one(stmt: Stmt, caller: Caller): Promise<StepOutcome & object> {
    const [outcome] = await this.all([stmt], { caller, transaction: false });
    return outcome ?? NO_STATEMENT;
  }

  /**
   * Runs several statements in one request. With `transaction`, the first error rolls back all of
   * them and is the last outcome. With `readsOnly`, a write is an error. A failure of the whole
   * request is returned as a single error outcome.
   */
  async all(
    stmts: readonly Stmt[],
    { caller, transaction, readsOnly = false }: {
      readonly caller: Caller;
      readonly transaction: boolean;
      readonly readsOnly?: boolean;
    },
  ): Promise<readonly (StepOutcome & object)[]> {
    // Statements can refer to stored texts, so their total can far exceed the size of the body.
    const characters = stmts.reduce((sum, { sql }) => sum + sql.length, 0);
    if (transaction && characters > BODY_BYTES_DEFAULT) {
      const message = `Request too large: a batch has over ${BODY_BYTES_DEFAULT} bytes of SQL`;
      throw new OperatingError("too_large", message);
    }
    const query = { ...this.#query(stmts, caller), transaction };
    const send = (): Promise<DatabaseResponse> =>
      this.#database[readsOnly ? "query" : "request"](query);
    const outcomes = await this.#outcomes(send, caller);
    // Reads continue after an error, so drop the outcomes that follow it.
    const failedAt = transaction ? outcomes.findIndex(({ kind }) => kind === "error") : -1;
    return failedAt === -1 ? outcomes : outcomes.slice(0, failedAt + 1);
  }

  /** Describes a statement without running it. */
  async describe(sql: string, caller: Caller): Promise<StepOutcome & object> {
    const query = this.#query([{ sql }], caller);
    const format = query.format | FORMAT.description;
    const send = (): Promise<DatabaseResponse> => this.#database.query({ ...query, format });
    const [outcome] = await this.#outcomes(send, caller);
    return outcome ?? NO_STATEMENT;
  }

  #query(stmts: readonly Stmt[], caller: Caller): QueryRequest {
    const id = this.#nextId();
    caller.begin(id);
    return {
      id,
      body: { kind: "hrana", text: JSON.stringify(stmts) },
      transaction: false,
      format: FORMAT.hrana | FORMAT.errorCodes,
      timeoutMs: 0,
      level: "weak",
      freshnessMs: 0,
      freshnessStrict: false,
      linearizableTimeoutMs: LINEARIZABLE_TIMEOUT_MS_ON_REQUEST,
      ...caller.sender,
    };
  }

  async #outcomes(
    send: () => Promise<DatabaseResponse>,
    caller: Caller,
  ): Promise<readonly (StepOutcome & object)[]> {
    try {
      const result = await send();
      const text = await textOf(result);
      caller.reserveSpace(text.length, { isWritten: result.raftIndex > 0 });
      return outcomesOf(text);
    } catch (error) {
      if (!(error instanceof OperatingError) || error.code === "bad_request") throw error;
      return [{ kind: "error", error: requestError(error) }];
    }
  }
}
