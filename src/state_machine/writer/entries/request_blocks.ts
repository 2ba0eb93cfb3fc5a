/**
 * Makes a block from BEGIN to COMMIT all or nothing, in a request without a connection. Its client has sent
 * all statements at once, and so cannot react to an error. The first error therefore rolls the block
 * back, and the rest of the block does not run. The messages are replicated results (F3).
 */
import { reasonText } from "../../../base/errors/error_reasons.ts";
import { type Scope, scopeAfterScript } from "../../../base/sql_text/transaction_scope.ts";
import type { UserTransaction } from "./savepoints.ts";

const ROLLED_BACK = "transaction was rolled back";
const NOT_RUN = `${ROLLED_BACK}, so this statement did not run`;

/** What the blocks need of the request's runner. A result's position is that of its SQL string. */
export interface BlockHost {
  /** Runs the current string and adds its result. @returns its error, if any. */
  run(): string | undefined;
  /**
   * Sets the result at position `at` to an error. `at` may be the position after the last result.
   */
  fail(at: number, message: string): void;
}

/** One per request. */
export class RequestBlocks {
  readonly #user: UserTransaction;
  readonly #host: BlockHost;
  /** The position of the next string. */
  #at = 0;
  /**
   * The open transaction, derived from the SQL text alone, so that the end of a failed block is
   * recognized too.
   */
  #scope: Scope;
  /** Where the current block begins. */
  #from = 0;
  #isFailed = false;

  constructor(user: UserTransaction, host: BlockHost) {
    this.#user = user;
    this.#host = host;
  }

  /** Runs or skips the next string, which is not empty. */
  next(sql: string): void {
    const [at, user] = [this.#at++, this.#user];
    if (this.#isFailed) this.#host.fail(at, NOT_RUN);
    else {
      const { commitCount } = user;
      const error = this.#host.run();
      if (this.#scope === undefined || user.commitCount !== commitCount) this.#from = at;
      if (error === undefined && !user.isOpen) return this.#scope = undefined;
      if (error !== undefined) this.#onError(at, error);
    }
    this.#scope = scopeAfterScript(this.#scope, sql);
    this.#isFailed &&= this.#scope !== undefined;
  }

  /** Call after the last string. */
  end(): void {
    if (this.#user.isOpen) this.#rollback(this.#at, reasonText("left_open"));
  }

  #onError(at: number, error: string): void {
    this.#isFailed = true;
    if (this.#from < at) this.#rollback(at, `${ROLLED_BACK}, because a statement failed: ${error}`);
    else if (this.#user.isOpen) this.#rollback(at + 1, `${error}; ${ROLLED_BACK}`);
  }

  /**
   * Rolls back the block, and replaces its results before `to` with errors. Only the first error
   * includes the cause, which may be long.
   */
  #rollback(to: number, message: string): void {
    this.#user.rollback();
    for (let at = this.#from; at < to; at++) {
      this.#host.fail(at, at === this.#from ? message : ROLLED_BACK);
    }
  }
}
