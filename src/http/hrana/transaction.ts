/** Interactive transactions over Hrana. */
import type { OperatingError } from "../../base/errors.ts";
import { FORMAT, type TransactionRequest } from "../../command/request.ts";
import type { Transaction } from "../../node/transaction/transaction.ts";
import type { StepOutcome } from "./batch.ts";
import type { Caller } from "./caller.ts";
import type { HranaConnection } from "./connection.ts";
import { accessOf } from "./control.ts";
import {
  isStatementFailure,
  NO_STATEMENT,
  NOT_PERMITTED,
  transactionError,
  withPermission,
} from "./errors.ts";
import type { Stmt } from "./request.ts";

type Outcome = StepOutcome & object;

/**
 * A client's interactive transaction. After an error that ends it, it stays open until the client
 * ends it too, and all statements fail; otherwise they would commit one by one.
 */
export class HranaTransaction {
  readonly #transaction: Transaction;
  readonly #connection: HranaConnection;
  readonly #isReadOnly: boolean;
  #isOpen = true;
  #failure: Outcome | undefined;

  constructor(options: {
    readonly transaction: Transaction;
    readonly connection: HranaConnection;
    readonly isReadOnly: boolean;
  }) {
    this.#transaction = options.transaction;
    this.#connection = options.connection;
    this.#isReadOnly = options.isReadOnly;
  }

  get isOpen(): boolean {
    return this.#isOpen;
  }

  /** Waits for the write lock. @returns the error, after which the transaction is over. */
  async lock(caller: Caller): Promise<Outcome | undefined> {
    try {
      caller.begin(() => this.rollback());
      await this.#transaction.lock();
      return undefined;
    } catch (error) {
      this.#isOpen = false;
      return this.#fail(error);
    }
  }

  /** Runs one SQL string, which may commit the transaction. */
  run(stmt: Stmt, caller: Caller): Promise<Outcome> {
    const mayWrite = caller.mayWrite && !this.#isReadOnly;
    return this.#send(stmt, caller, { access: mayWrite ? accessOf(stmt.sql) : "read", format: 0 });
  }

  /** Whether it has a schema of its own, which only `describe` shows. */
  get isWriting(): boolean {
    return this.#transaction.isWriting;
  }

  describe(sql: string, caller: Caller): Promise<Outcome> {
    return this.#send({ sql }, caller, { access: "read", format: FORMAT.description });
  }

  /** As in SQLite, it stays open if a deferred foreign key is violated. @returns the error, if any. */
  async commit(stmt: Stmt, caller: Caller): Promise<Outcome | undefined> {
    const outcome = this.isWriting ? await this.run(stmt, caller) : this.#failure;
    if (!this.isWriting || this.#failure !== undefined) this.rollback();
    return outcome?.kind === "error" ? outcome : undefined;
  }

  /** Idempotent. */
  rollback(): void {
    this.#isOpen = false;
    this.#transaction.rollback();
  }

  /** Rolls it back without the client, which learns of that at its next statement. */
  abort(cause: OperatingError): void {
    if (!this.#transaction.isOpen) return;
    this.#failure ??= { kind: "error", error: transactionError(cause) };
    this.#transaction.rollback(cause);
  }

  async #send(
    stmt: Stmt,
    caller: Caller,
    { access, format }: Pick<TransactionRequest, "access" | "format">,
  ): Promise<Outcome> {
    if (this.#failure !== undefined) return this.#failure;
    if (this.isWriting && !caller.mayWrite) return NOT_PERMITTED;
    try {
      caller.begin(() => this.rollback());
      const results = await this.#transaction.run({
        body: this.#connection.bodyOf([stmt]),
        format: format | FORMAT.hrana | FORMAT.errorCodes,
        access,
        credentials: caller.credentials,
      });
      this.#isOpen &&= this.#transaction.isOpen;
      caller.reserveSpace(results.length, { isWritten: !this.#transaction.isOpen });
      const [outcome = NO_STATEMENT] = this.#connection.outcomesOf(results);
      return withPermission(outcome, caller);
    } catch (error) {
      this.#isOpen &&= this.#transaction.isOpen;
      return this.#fail(error);
    }
  }

  #fail(error: unknown): Outcome {
    this.#transaction.rollback();
    if (!isStatementFailure(error)) throw error;
    this.#failure = { kind: "error", error: transactionError(error) };
    return this.#failure;
  }
}
