/** Interactive transactions over Hrana. */
import type { OperatingError } from "../../../base/errors.ts";
import type { RecordPages, Results } from "../../../command/hrana/result_records.ts";
import { type TransactionRequest } from "../../../command/request.ts";
import type { Transaction } from "../../../node/ports/clients.ts";
import type { Clock } from "../../../base/os/clock.ts";
import { type Failure, failure, type Outcome, type StreamResult } from "../protocol/response.ts";
import { type Caller, connectionLost } from "./caller.ts";
import type { HranaConnection } from "./connection.ts";
import { accessOf, COMMIT_WITH_INDEX, mayEndTransaction } from "./control.ts";
import {
  isStatementFailure,
  NO_STATEMENT,
  NOT_PERMITTED,
  requestError,
  transactionError,
} from "../protocol/errors.ts";
import type { Stmt } from "../protocol/request.ts";
import { descriptionOf, Outcomes } from "./outcomes.ts";

/**
 * A client's interactive transaction. After an error that ends it, it stays open until the client
 * ends it too, and all statements fail; otherwise they would commit one by one.
 */
export class HranaTransaction {
  readonly #transaction: Transaction;
  readonly #connection: HranaConnection;
  readonly #clock: Clock;
  readonly #isReadOnly: boolean;
  readonly #onLost: (caller: Caller) => void;
  #isOpen = true;
  #failure: Failure | undefined;
  /** The last statement, while its client has not fetched all its rows. */
  #paged: { readonly stmt: Stmt; readonly pages: RecordPages } | undefined;

  constructor(options: {
    readonly transaction: Transaction;
    readonly connection: HranaConnection;
    readonly clock: Clock;
    readonly isReadOnly: boolean;
    /** Called when SQLite has rolled it back because of an error. It is then no longer open. */
    readonly onLost: (caller: Caller) => void;
  }) {
    this.#transaction = options.transaction;
    this.#connection = options.connection;
    this.#clock = options.clock;
    this.#onLost = options.onLost;
    this.#isReadOnly = options.isReadOnly;
  }

  get isOpen(): boolean {
    return this.#isOpen;
  }

  /** Whether it is rolled back, and open only so that its statements fail. */
  get hasFailed(): boolean {
    return this.#failure !== undefined;
  }

  /** @see Transaction.beginWriting @returns the error, after which the transaction is over. */
  async beginWriting(caller: Caller): Promise<Outcome | undefined> {
    try {
      caller.begin(() => this.abort(connectionLost()));
      await this.#transaction.beginWriting();
      return undefined;
    } catch (error) {
      this.#isOpen = false;
      return this.#fail(error);
    }
  }

  /** Runs one SQL string, which may commit the transaction. */
  async run(stmt: Stmt, caller: Caller): Promise<Outcome> {
    return (await this.runAll([stmt], caller))[0] ?? NO_STATEMENT;
  }

  /** Runs the first statement, and maybe more, up to an error. Several need `isWriting`. */
  async runAll(all: readonly Stmt[], caller: Caller): Promise<readonly Outcome[]> {
    const mayWrite = caller.mayWrite && !this.#isReadOnly;
    // Otherwise only the commit would meet the limits of the database.
    const refusals = all.map(({ sql }) => this.#connection.refusal(caller, mayWrite ? sql : ""));
    if (refusals[0] !== undefined) return [this.#failure ?? failure(requestError(refusals[0]))];
    const stmts = refusals.some((each) => each !== undefined) ? all.slice(0, 1) : all;
    const access = this.isWriting ? "write" : mayWrite ? accessOf(stmts[0]?.sql ?? "") : "read";
    const outcomes = new Outcomes(stmts, caller, this.#clock);
    const [first] = stmts;
    const isPaged = first?.paged === true && this.#connection.hasPages;
    this.#paged = undefined;
    const request = { stmts, access, describes: false, isPaged };
    const failed = await this.#send(request, caller, (results) => {
      outcomes.isWritten = !this.#transaction.isOpen;
      for (const result of this.#connection.adopt(results)) outcomes.add(result, results);
      this.#paged = first && results.rest && { stmt: first, pages: results.rest };
      return undefined;
    });
    if (!this.#isOpen && !stmts.some(({ sql }) => mayEndTransaction(sql))) this.#onLost(caller);
    return failed === undefined ? outcomes.list : [...outcomes.list, failed];
  }

  /** @returns undefined if the last statement has no more rows. */
  nextPage(caller: Caller): Outcome | undefined {
    if (this.#paged === undefined) return this.#failure;
    const { stmt, pages } = this.#paged;
    const [outcomes, page] = [new Outcomes([stmt], caller, this.#clock), pages.next()];
    if (page.rest === undefined) this.#paged = undefined;
    try {
      for (const result of page.statements) outcomes.add(result, page);
      return outcomes.list[0];
    } catch (error) {
      return this.#fail(error);
    }
  }

  get pagedBytes(): number {
    return this.#paged?.pages.sizeBytes ?? 0;
  }

  /** Whether it has a schema of its own, which only `describe` shows. */
  get isWriting(): boolean {
    return this.#transaction.isWriting;
  }

  get keepsLock(): boolean {
    return this.#transaction.keepsLock;
  }

  describe(sql: string, caller: Caller): Promise<StreamResult> {
    const request = { stmts: [{ sql }], access: "read", describes: true } as const;
    return this.#send(request, caller, (results) => descriptionOf(results, caller));
  }

  /** As in SQLite, it stays open if a deferred foreign key is violated. @returns undefined for no result. */
  async commit(stmt: Stmt, caller: Caller): Promise<Outcome | undefined> {
    const refusal = this.isWriting ? this.#connection.refusal(caller) : undefined;
    if (refusal !== undefined) this.abort(refusal);
    const outcome = this.isWriting ? await this.run(stmt, caller) : this.#failure;
    if (!this.isWriting || this.#failure !== undefined) this.rollback();
    if (outcome?.kind === "error") return outcome;
    if (outcome === undefined || stmt.sql !== COMMIT_WITH_INDEX) return undefined;
    const rows = [`[{"type":"integer","value":"${this.#transaction.commitIndex}"}]`];
    return { ...outcome, columns: '[{"name":"log_index","decltype":null}]', rows };
  }

  /** Idempotent. */
  rollback(): void {
    this.#isOpen = false;
    this.#paged = undefined;
    this.#transaction.rollback();
  }

  /** Rolls it back without the client, which learns of that at its next statement. */
  abort(cause: OperatingError): void {
    if (!this.#transaction.isOpen) return;
    this.#failure ??= { kind: "error", error: transactionError(cause) };
    this.#paged = undefined;
    this.#transaction.rollback(cause);
  }

  async #send<Answer>(
    { stmts, access, describes, isPaged }: Omit<TransactionRequest, "body"> & {
      stmts: readonly Stmt[];
    },
    caller: Caller,
    answerOf: (results: Results) => Answer,
  ): Promise<Answer | Failure> {
    if (this.#failure !== undefined) return this.#failure;
    if (this.isWriting && !caller.mayWrite) return NOT_PERMITTED;
    try {
      caller.begin(() => this.abort(connectionLost()));
      const results = await this.#transaction.run({
        body: await this.#connection.bodyOf(stmts),
        describes,
        isPaged,
        access,
        credentials: caller.credentials,
      });
      // The statement may have waited for its snapshot or for the lock. A commit has no rows.
      if (this.#transaction.isOpen) await this.#connection.checkAccess(caller);
      this.#isOpen &&= this.#transaction.isOpen;
      return answerOf(results);
    } catch (error) {
      this.#isOpen &&= this.#transaction.isOpen;
      return this.#fail(error);
    }
  }

  #fail(error: unknown): Failure {
    this.#paged = undefined;
    this.#transaction.rollback();
    if (!isStatementFailure(error)) throw error;
    this.#failure = { kind: "error", error: transactionError(error) };
    return this.#failure;
  }
}
