/** Interactive transactions over Hrana. */
import { OperatingError } from "../../base/errors.ts";
import { FORMAT, type TransactionProgress } from "../../command/request.ts";
import type { DatabasePort } from "../database_port.ts";
import { TIMEOUT_MS_DEFAULT } from "../limits.ts";
import { outcomesOf, textOf } from "./outcomes.ts";
import type { StepOutcome } from "./batch.ts";
import { NO_STATEMENT, READ_ONLY, transactionError } from "./errors.ts";
import type { Caller, Stmt } from "./request.ts";

/** The limits are low because each new statement reruns all earlier ones. */
const STATEMENTS_MAX = 1_000;
const CHARACTERS_MAX = 1024 * 1024;

const BEGIN = JSON.stringify({ sql: "BEGIN" });

/**
 * A client's interactive transaction. Until it commits, it is only a list of statements and a
 * digest of their results. state_machine/writer/speculator.ts explains how it becomes a log entry.
 */
export class HranaTransaction {
  readonly #database: DatabasePort;
  readonly #endTurn: () => void;
  readonly #isReadOnly: boolean;
  readonly #stmts: string[];
  #characters = 0;
  #mark: TransactionProgress;
  #hasWritten = false;
  #isOpen = true;
  /** The error that aborted the transaction, if any. */
  #failure: (StepOutcome & object) | undefined;

  constructor(options: {
    readonly database: DatabasePort;
    /** The start time, in milliseconds since 1970. */
    readonly nowMs: number;
    readonly seed: TransactionProgress["seed"];
    /** Ends this transaction's write turn. */
    readonly endTurn: () => void;
    /** Whether the first statement opens the transaction, so that no BEGIN must be added. */
    readonly beginsItself: boolean;
    readonly isReadOnly: boolean;
  }) {
    this.#database = options.database;
    this.#endTurn = options.endTurn;
    this.#isReadOnly = options.isReadOnly;
    this.#stmts = options.beginsItself ? [] : [BEGIN];
    const { nowMs, seed } = options;
    this.#mark = { answeredCount: 0, nowMs, seed, digest: "" };
  }

  /** True until the client commits or rolls back. */
  get isOpen(): boolean {
    return this.#isOpen;
  }

  /** Total length of its statements. */
  get characters(): number {
    return this.#characters;
  }

  /**
   * Runs the next statement. If that ends the transaction (a script can, and so can releasing the
   * outermost savepoint), the transaction is committed.
   */
  async run(stmt: Stmt, caller: Caller): Promise<StepOutcome & object> {
    if (this.#failure !== undefined) return this.#failure;
    const text = JSON.stringify(stmt);
    const isTooLong = this.#stmts.length >= STATEMENTS_MAX ||
      this.#characters + text.length > CHARACTERS_MAX;
    if (isTooLong) {
      const limit = `${STATEMENTS_MAX} statements and ${CHARACTERS_MAX} characters`;
      return this.#fail(new OperatingError("too_large", `A transaction is limited to ${limit}`));
    }
    this.#stmts.push(text);
    this.#characters += text.length;
    try {
      const { results, mark, isOpen, hasWritten } = await this.#database.speculate({
        body: this.#body,
        format: FORMAT.hrana | FORMAT.errorCodes,
        mark: this.#mark,
        leaderTimeoutMs: TIMEOUT_MS_DEFAULT,
      });
      if (hasWritten && this.#isReadOnly) {
        this.#stmts.pop();
        this.#characters -= text.length;
        return READ_ONLY;
      }
      this.#mark = mark;
      this.#hasWritten = hasWritten;
      caller.reserveSpace(results.length, { isWritten: false });
      const outcome = outcomesOf(results).at(-1) ?? NO_STATEMENT;
      if (isOpen) return outcome;
      const failure = await this.commit(caller);
      return outcome.kind === "error" ? outcome : failure ?? outcome;
    } catch (error) {
      return this.#fail(error);
    }
  }

  /** Commits if all statements still give the same results. @returns the error, if it failed. */
  async commit(caller: Caller): Promise<StepOutcome> {
    try {
      if (this.#failure !== undefined || !this.#hasWritten) return this.#failure;
      const result = await this.#database.execute({
        body: this.#body,
        transaction: false,
        replay: this.#mark,
        format: FORMAT.hrana | FORMAT.errorCodes,
        timeoutMs: 0,
        ...caller.sender,
      });
      // The commit can fail outside any statement, for example when a full-text index is flushed.
      return outcomesOf(await textOf(result)).find(({ kind }) => kind === "error");
    } catch (error) {
      return this.#fail(error);
    } finally {
      this.rollback();
    }
  }

  /** Discards the transaction, unless it was committed. Idempotent. */
  rollback(): void {
    this.#isOpen = false;
    this.#forget();
  }

  #forget(): void {
    this.#stmts.length = 0;
    this.#characters = 0;
    this.#endTurn();
  }

  get #body(): { readonly kind: "hrana"; readonly text: string } {
    return { kind: "hrana", text: `[${this.#stmts.join()}]` };
  }

  /** Aborts the transaction but leaves it open; otherwise later statements would autocommit. */
  #fail(error: unknown): StepOutcome & object {
    this.#forget();
    if (!(error instanceof OperatingError) || error.code === "bad_request") throw error;
    this.#failure = { kind: "error", error: transactionError(error) };
    return this.#failure;
  }
}
