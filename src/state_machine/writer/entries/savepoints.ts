/**
 * Internal savepoints, and the emulation of client transactions (one commit per entry, A2).
 *
 * `UserTransaction` implements a client's BEGIN, COMMIT, ROLLBACK, SAVEPOINT and RELEASE within one
 * entry as SQLite would in autocommit mode, with the same error messages. Each level is a savepoint
 * inside the batch's transaction. As in SQLite, deferred foreign keys are checked when the
 * outermost level commits (batch independence, A1).
 */
import { unreachable } from "../../../base/errors/assert.ts";
import { reasonText } from "../../../base/errors/error_reasons.ts";
import type { Connection } from "../../../sqlite/connection.ts";
import { ResultCode } from "../../../sqlite/errors.ts";
import { hasDeferredForeignKeys } from "../../../sqlite/settings.ts";
import { SAVEPOINTS_OPEN_MAX } from "../../shared/determinism/replicated_limits.ts";
import type { Control } from "../../sql/sql_authorizer.ts";
import type { InternalStatement, SqlSession } from "../../sql/sql_session.ts";
import { StatementError } from "../../sql/statement_error.ts";

/** SQLite's message for a foreign key violation (code 787). */
export const FOREIGN_KEY_MESSAGE = reasonText("foreign_key");

/** Internal savepoints around a client's statements. Their SQL is prepared on first use. */
export class Savepoints {
  readonly #session: SqlSession;
  readonly #statements = new Map<string, InternalStatement>();

  constructor(session: SqlSession) {
    this.#session = session;
  }

  /** A name may be open more than once. Other methods then refer to the innermost. */
  open(name: string): void {
    this.#run(`SAVEPOINT dust_${name}`);
  }

  /** Closes the savepoint and keeps its changes. */
  release(name: string): void {
    this.#run(`RELEASE dust_${name}`);
  }

  /**
   * Rolls back to the savepoint, which stays open. SQLite discards its cached schema only if the
   * transaction has changed it, possibly in another entry of the batch, so the schema reload (Q5)
   * is forced here.
   */
  undo(name: string): void {
    this.#run(`ROLLBACK TO dust_${name}`);
    if (this.#session.schemaTouched) this.#session.reloadSchema();
  }

  /** Rolls back to the savepoint and closes it. */
  rollback(name: string): void {
    this.undo(name);
    this.release(name);
  }

  #run(sql: string): void {
    let statement = this.#statements.get(sql);
    if (statement === undefined) {
      statement = this.#session.own(sql);
      this.#statements.set(sql, statement);
    }
    statement.run();
  }
}

/** One per writer. Call `reset` for each entry. */
export class UserTransaction {
  commitCount = 0;
  readonly #connection: Connection;
  readonly #savepoints: Savepoints;
  readonly #onEnd: () => void;
  /** The request itself is a transaction, so the client cannot begin or end another. */
  #isEnclosed = false;
  /** Names of open savepoints, outermost first. `undefined` stands for BEGIN, always the first. */
  readonly #levels: (string | undefined)[] = [];

  /** `onEnd` is called after each commit or rollback. An entry may contain several transactions. */
  constructor(connection: Connection, savepoints: Savepoints, onEnd: () => void) {
    this.#connection = connection;
    this.#savepoints = savepoints;
    this.#onEnd = onEnd;
  }

  /** Begins an entry. Levels left open by an interrupted entry were rolled back with the batch. */
  reset(options: { readonly isEnclosed: boolean }): void {
    this.#isEnclosed = options.isEnclosed;
    this.#levels.length = 0;
  }

  /** Whether the client has a transaction open. */
  get isOpen(): boolean {
    return this.#levels.length > 0;
  }

  /** Whether the statement would commit the client's transaction. */
  isCommit({ verb, name }: Control): boolean {
    return this.isOpen && (verb === "commit" || verb === "release" && this.#find(name) === 0);
  }

  /** Executes one control statement. @throws {StatementError} where SQLite would fail it. */
  run(control: Control): void {
    switch (control.verb) {
      case "begin":
        if (this.isOpen || this.#isEnclosed) {
          throw refused("cannot start a transaction within a transaction");
        }
        return this.#push(undefined);
      case "savepoint":
        return this.#push(control.name);
      case "commit":
        if (!this.isOpen) {
          throw refused("cannot commit - no transaction is active");
        }
        return this.#release(0);
      case "rollback":
        if (!this.isOpen) {
          throw refused("cannot rollback - no transaction is active");
        }
        return this.rollback();
      case "release":
        return this.#release(this.#find(control.name));
      case "rollback_to":
        return this.#rollbackTo(this.#find(control.name));
      default:
        return unreachable(control.verb);
    }
  }

  /** Rolls back all open levels. */
  rollback(): void {
    if (!this.isOpen) return;
    this.#savepoints.rollback("user0");
    this.#close(0);
  }

  #push(name: string | undefined): void {
    if (this.#levels.length >= SAVEPOINTS_OPEN_MAX) throw refused("too many savepoints");
    this.#savepoints.open(`user${this.#levels.length}`);
    this.#levels.push(name);
  }

  #release(level: number): void {
    // Releasing the outermost level is a commit, so deferred foreign keys are checked.
    if (level === 0 && !this.#isEnclosed && hasDeferredForeignKeys(this.#connection)) {
      throw foreignKeyViolation();
    }
    this.#savepoints.release(`user${level}`);
    if (level === 0) this.commitCount += 1;
    this.#close(level);
  }

  #close(level: number): void {
    this.#levels.length = level;
    if (level === 0 && !this.#isEnclosed) this.#onEnd();
  }

  #rollbackTo(level: number): void {
    // Replace the savepoint. Otherwise SQLite would restore the same pages on every ROLLBACK TO.
    this.#savepoints.rollback(`user${level}`);
    this.#savepoints.open(`user${level}`);
    this.#levels.length = level + 1;
  }

  #find(name: string): number {
    const level = this.#levels.findLastIndex((open) => open?.toLowerCase() === name.toLowerCase());
    if (level < 0) throw refused(`no such savepoint: ${name}`);
    return level;
  }
}

/** The error for a deferred foreign key that is violated at commit. */
export function foreignKeyViolation(): StatementError {
  return new StatementError(FOREIGN_KEY_MESSAGE, { code: ResultCode.CONSTRAINT_FOREIGNKEY });
}

function refused(message: string): StatementError {
  return new StatementError(message, { code: ResultCode.ERROR });
}
