/**
 * An interactive transaction of a client. Until its commit it is nothing but the list of its statements and what they
 * have answered: see state_machine/writer/speculator.ts for how that becomes one entry of the log.
 */
import { OperatingError } from "../../base/errors.ts";
import { FORMAT, type TransactionMark } from "../../command/request.ts";
import type { DatabasePort } from "../database_port.ts";
import { TIMEOUT_MS_DEFAULT } from "../limits.ts";
import { outcomesOf, textOf } from "./outcomes.ts";
import type { StepOutcome } from "./batch.ts";
import { NO_STATEMENT, READ_ONLY, transactionError } from "./errors.ts";
import type { Caller, Stmt } from "./request.ts";

/** All statements run again with each new one. */
const STATEMENTS_MAX = 1_000;
const CHARACTERS_MAX = 1024 * 1024;

const BEGIN = JSON.stringify({ sql: "BEGIN" });

/** See the file's header. */
export class HranaTransaction {
  readonly #database: DatabasePort;
  readonly #endTurn: () => void;
  readonly #isReadOnly: boolean;
  readonly #stmts: string[];
  #characters = 0;
  #mark: TransactionMark;
  #hasWritten = false;
  #isOpen = true;
  /** Why it cannot go on. */
  #failure: (StepOutcome & object) | undefined;

  constructor(options: {
    readonly database: DatabasePort;
    /** When it begins, in milliseconds since 1970. */
    readonly nowMs: number;
    readonly seed: TransactionMark["seed"];
    /** Lets the next one write. */
    readonly endTurn: () => void;
    /** Whether the first statement that is run does it itself. */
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

  /** Whether its client has yet to end it. */
  get isOpen(): boolean {
    return this.#isOpen;
  }

  /** Of all its statements. */
  get characters(): number {
    return this.#characters;
  }

  /**
   * Runs a statement behind the others. One that ends the transaction commits it, as a script may, or the release of
   * the savepoint that it began with.
   */
  async run(stmt: Stmt, caller: Caller): Promise<StepOutcome & object> {
    if (this.#failure !== undefined) return this.#failure;
    const text = JSON.stringify(stmt);
    const isTooLong = this.#stmts.length >= STATEMENTS_MAX ||
      this.#characters + text.length > CHARACTERS_MAX;
    if (isTooLong) {
      const limit = `${STATEMENTS_MAX} statements and ${CHARACTERS_MAX} characters`;
      return this.#fail(new OperatingError("too_large", `A transaction may have ${limit}`));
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
      caller.takeRoom(results.length, { isWritten: false });
      const outcome = outcomesOf(results).at(-1) ?? NO_STATEMENT;
      if (isOpen) return outcome;
      const failure = await this.commit(caller);
      return outcome.kind === "error" ? outcome : failure ?? outcome;
    } catch (error) {
      return this.#fail(error);
    }
  }

  /** Makes it happen, if everything still answers the same. @returns why it did not; undefined: it did. */
  async commit(caller: Caller): Promise<StepOutcome> {
    try {
      if (this.#failure !== undefined || !this.#hasWritten) return this.#failure;
      const answer = await this.#database.execute({
        body: this.#body,
        transaction: false,
        replay: this.#mark,
        format: FORMAT.hrana | FORMAT.errorCodes,
        timeoutMs: 0,
        ...caller.sender,
      });
      // What belongs to none of its statements can fail, such as a full-text index when it is written.
      return outcomesOf(await textOf(answer)).find(({ kind }) => kind === "error");
    } catch (error) {
      return this.#fail(error);
    } finally {
      this.rollback();
    }
  }

  /** Forgets it, if it was not committed. Again is allowed. */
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

  /** It stays open to its client, or what comes next would be written by itself. */
  #fail(error: unknown): StepOutcome & object {
    this.#forget();
    if (!(error instanceof OperatingError) || error.code === "bad_request") throw error;
    this.#failure = { kind: "error", error: transactionError(error) };
    return this.#failure;
  }
}
