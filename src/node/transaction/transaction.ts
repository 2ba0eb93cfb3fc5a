/** The interface through which src/http runs an interactive transaction. */
import type { OperatingError } from "../../base/errors.ts";
import type { TransactionRequest } from "../../command/request.ts";

/** An interactive transaction (F2). It runs one request at a time. */
export interface Transaction {
  /** False once a statement has committed it or rolled it back. */
  readonly isOpen: boolean;
  /** Whether it has run anything with write access. If not, it needs no COMMIT. */
  readonly isWriting: boolean;
  /** Waits for the write lock, as BEGIN IMMEDIATE does. @throws as `run`. */
  lock(): Promise<void>;
  /**
   * Runs one SQL string. If that commits the transaction, resolves once the commit is durable.
   * @returns the results, as the text of a JSON array.
   * @throws {OperatingError} after rolling back. With `conflict` or `not_leader`, a new attempt at
   * the transaction may succeed. With `outcome_unknown`, it may have committed.
   */
  run(request: TransactionRequest): Promise<string>;
  /** Rolls it back, and fails its running request with `cause`. Idempotent. */
  rollback(cause?: OperatingError): void;
}
