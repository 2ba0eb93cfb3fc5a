/** An interactive transaction (F2, F7), as a stream uses it. See docs/contributing/transactions.md. */
import type { OperatingError } from "../../base/errors/errors.ts";
import type { Entropy } from "../../base/os/entropy.ts";
import type { RequestId } from "../../command/deduplication.ts";
import type { Results } from "../../command/hrana/result_records.ts";
import type { AttemptId, RequestClient, TransactionRequest } from "../../command/request.ts";

/** What a request may do, by its SQL alone. */
export interface RequestEffects {
  readonly mayWrite: boolean;
  /** Whether it may commit a transaction, or end one so that later statements commit. */
  readonly mayCommit: boolean;
  /** Whether it may write before or after its transaction. */
  readonly writesOutside: boolean;
}

/** One attempt of a client's request. */
export interface TransactionClient {
  readonly attempt: AttemptId | undefined;
  readonly effects: RequestEffects;
  /** Whether its user has the permission `execute`. */
  readonly mayWrite: boolean;
  /** Adds the user to an id, so that nobody gets the stored results of another. */
  scoped(id: string): string;
}

export interface TransactionOptions extends RequestClient {
  /** False if it was declared read-only, or its user may only read. */
  readonly mayWrite: boolean;
  /** Whether it begins as a writer, as with `BEGIN IMMEDIATE`, instead of on a snapshot. */
  readonly beginsWriting: boolean;
  /** Whether it should do without the write lock (F6). It takes it while the cluster cannot. */
  readonly isConcurrent: boolean;
  /** Whether the transaction only reads and names no level, so that it may be a local read (E8). */
  readonly isLocalRead?: boolean;
  /** Whether the first statement opens the transaction, so that no BEGIN must be added. */
  readonly beginsItself: boolean;
  /** @see ConnectionState.lockWaitMs */
  readonly lockWaitMs?: number | undefined;
  /** The limit on a request, and so on the total size of the transaction's writing statements. */
  readonly sizeBytesMax: number;
  readonly entropy: Entropy;
  readonly onLockExpired: (expiry: LockExpiry) => void;
}

/** Describes a transaction that has lost the write lock because of a timeout. */
export interface LockExpiry {
  readonly cause: OperatingError;
  readonly heldMs: number;
  readonly waitingCount: number;
  readonly lastSql: string;
}

/** An open transaction between two requests, as its baton has it. Any leader can continue from it. */
export interface TransactionCheckpoint extends Pick<RequestId, "id" | "sinceMs"> {
  /** Its statements so far; undefined if they are too large. */
  readonly journal: string | undefined;
  /** Of its statements and their results. */
  readonly digest: string;
  /** Its time, seed and rowids as signed text, once it has written. */
  readonly basis: string | undefined;
  readonly hadLock: boolean;
  readonly mayWrite: boolean;
  readonly hasWritten: boolean;
}

export interface ResumeOptions {
  /** Whether the request only rolls the transaction back, which then need not run again. */
  readonly isLeaving: boolean;
  /** Why it must not continue. */
  readonly loss: OperatingError | undefined;
}

/**
 * Call `begin` or `resume` first, and one method at a time. Before a method reports that the transaction is
 * over, the log has that outcome for all attempts. So besides the errors of a statement, each may throw:
 *
 *   InterruptedError   the request must be repeated on the leader
 *   VerdictError       the client gets this in place of all results of the request
 */
export interface Transaction {
  /** Whether its client has yet to end it. After an error it stays open, or statements would commit one by one. */
  readonly isOpen: boolean;
  /** Whether it is rolled back, and open only so that its statements fail. */
  readonly hasFailed: boolean;
  /** Whether it runs on the writer, where it has a schema of its own and takes several statements at once. */
  readonly isWriting: boolean;
  /** Whether it holds the write lock, and will keep it while its client is idle. */
  readonly keepsLock: boolean;
  /** The index of its log entry; 0 unless it has committed a change. */
  readonly commitIndex: number;
  /** @param id the same in all attempts of the request. @throws an error after which it is not open. */
  begin(client: TransactionClient, id: string): Promise<void>;
  /** Continues a transaction that no node holds any more, or whose request is a repeat. */
  resume(
    client: TransactionClient,
    checkpoint: TransactionCheckpoint,
    options: ResumeOptions,
  ): Promise<void>;
  /**
   * Runs the first SQL string, and maybe more. If that commits the transaction, resolves once the commit is
   * durable. @throws {OperatingError} why it was rolled back.
   */
  run(client: TransactionClient, request: TransactionRequest): Promise<Results>;
  /** Ends it for its client. @returns false if an earlier request has committed it. */
  rollback(client: TransactionClient): Promise<boolean>;
  /**
   * Rolls it back without its client, whose running or next statement fails with `cause`. After an
   * `InterruptedError` it can still be resumed.
   */
  abort(cause: OperatingError): void;
  /** Like `abort`, when the client is about to repeat its request. The write lock stays free for that. */
  interrupt(cause: OperatingError): void;
  /**
   * Call at the end of each request that leaves it open, before the client gets the results.
   * @param request.hasBranched whether a statement of the request has failed or was skipped.
   * @returns undefined if it has failed.
   */
  checkpoint(
    client: TransactionClient,
    request: { readonly hasBranched: boolean },
  ): Promise<TransactionCheckpoint | undefined>;
}
