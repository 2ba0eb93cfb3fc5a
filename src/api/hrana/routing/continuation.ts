/**
 * Continues a stream from its baton, when no node holds it any more or its request is a repeat (F7).
 *
 * Invariant: a client hears that a transaction was rolled back only once no attempt of any of its
 * requests can commit it. All attempts commit under one id, so that takes an entry in the log.
 */
import { InterruptedError } from "../../../base/errors/errors.ts";
import { SWITCH } from "../../../command/connection_state.ts";
import type { Lookup } from "../../../node/ports/clients.ts";
import { type HranaError, HranaProtocolError } from "../protocol/errors.ts";
import { type Pipeline, readRequests } from "../protocol/request.ts";
import type { Caller } from "../stream/caller.ts";
import type { ConnectionOptions } from "../stream/connection.ts";
import {
  decideAgainst,
  hasCommitted,
  lookUp,
  mayHaveCommitted,
  rolledBack,
  storedError,
  TOO_OLD,
} from "../stream/decisions.ts";
import { readJournal } from "../stream/journal.ts";
import { HranaStream } from "../stream/stream.ts";
import { committedByOther, type TransactionCheckpoint } from "../stream/transaction_record.ts";
import type { Checkpoint } from "./checkpoint.ts";
import { leavesTransaction, mayWrite } from "./request_effects.ts";

const CHANGED = rolledBack("it was interrupted, and what it has seen has changed since");
const TOO_LARGE = rolledBack("it was interrupted, and is too large to continue");
const UNPROVEN = rolledBack("it was interrupted before a request that both writes and commits");
const REFUSES_WRITES = "its database refuses writes";
const ENDED = rolledBack("an earlier request has ended it");

interface Request {
  readonly pipeline: Pipeline;
  readonly caller: Caller;
  /** Set if this node has seen the baton expire unused. */
  readonly expiry: HranaProtocolError | undefined;
}

/** One per node. */
export class Continuation {
  readonly #options: ConnectionOptions;

  constructor(options: ConnectionOptions) {
    this.#options = options;
  }

  /** @returns the stream on which the pipeline can run. @throws {HranaProtocolError|InterruptedError} */
  async restore(checkpoint: Checkpoint, request: Request): Promise<HranaStream> {
    const { transaction, journal, isRolledBack } = checkpoint;
    const { pipeline, caller, expiry } = request;
    const isLeaving = leavesTransaction(pipeline.requests);
    if (transaction === undefined) {
      const refusal = expiry ??
        (isRolledBack ? thrown(ENDED) : journal === undefined && tooManyTexts());
      if (refusal && !isLeaving) throw refusal;
      return await this.#outside(checkpoint, caller, { isLost: isRolledBack });
    }
    const question = { host: this.#options.host, caller, sinceMs: caller.attempt?.sinceMs ?? 0 };
    // A rollback before the first write is not logged, and this request may have been sent before one.
    const isUnproven = transaction.mayWrite && !transaction.hasWritten && caller.mayCommit() &&
      mayWrite(readRequests(pipeline));
    let error = expiry
      ? { message: expiry.message, code: expiry.hranaCode }
      : isLeaving
      ? ENDED
      : isUnproven
      ? UNPROVEN
      : TOO_LARGE;
    let found: Lookup | undefined;
    if (expiry === undefined && !isLeaving && !isUnproven && journal !== undefined) {
      found = transaction.mayWrite ? await lookUp(transaction, question) : undefined;
      if (found === undefined || found.kind === "none") {
        const replayed = await this.#replay(journal, transaction, request);
        if (replayed instanceof HranaStream) return replayed;
        [error, found] = [replayed, undefined];
      }
    }
    if (transaction.mayWrite) found ??= await decideAgainst(transaction, question, error);
    // An earlier request with this baton may have been a COMMIT.
    if (isLeaving && transaction.mayWrite && !found) throw mayHaveCommitted(REFUSES_WRITES);
    if (isLeaving || hasCommitted(found)) {
      const stream = await this.#outside(checkpoint, caller, { isLost: !hasCommitted(found) });
      // A ROLLBACK then fails, as on a stream that never had a transaction.
      stream.isNew = hasCommitted(found);
      if (!isLeaving && found !== undefined) stream.repeatCommit(found);
      return stream;
    }
    if (found?.kind === "failed") throw storedError(found);
    if (expiry !== undefined || !transaction.mayWrite) throw thrown(error);
    if (caller.mayCommit()) throw mayHaveCommitted(found ? TOO_OLD : REFUSES_WRITES);
    throw new HranaProtocolError(`The stream has expired: ${TOO_OLD}`, "STREAM_EXPIRED");
  }

  /**
   * Call after a pipeline has run, before its client gets the results.
   * @throws {InterruptedError} if the pipeline must be repeated; {HranaProtocolError}
   */
  async settle(stream: HranaStream, caller: Caller): Promise<void> {
    if (stream.repeatsCommit) throw committedByOther();
    for (const transaction of stream.used) {
      const { record, isOpen, hasFailed, error = ENDED } = transaction;
      if (record.isDecided || !record.mayWrite) continue;
      const isOver = !isOpen || hasFailed;
      // Another attempt of this request may run without the error, and commit.
      if (!(isOver && record.isReplayable || record.hasError && caller.mayCommit())) continue;
      const found = await decideAgainst(record, { host: this.#options.host, caller }, error);
      if (hasCommitted(found)) throw new InterruptedError("another attempt has committed it");
      if (isOver) record.isDecided = true;
      else [record.id, record.isLasting] = [`${caller.attempt?.id},rest`, false];
    }
  }

  /** @returns the error if the transaction cannot continue. */
  async #replay(
    journal: string,
    checkpoint: TransactionCheckpoint,
    { pipeline, caller }: Request,
  ): Promise<HranaStream | HranaError> {
    const stream = new HranaStream(this.#options, checkpoint.start);
    stream.lockWaitMs = pipeline.lockWaitMs;
    let isSame = false;
    try {
      isSame = await stream.replay(readJournal(journal), { checkpoint, caller });
      return isSame ? stream : stream.used[0]?.error ?? CHANGED;
    } finally {
      if (!isSame) stream.close();
    }
  }

  /** A stream with the checkpoint's connection and SQL texts, but without its transaction. */
  async #outside(
    { connection, journal = "" }: Checkpoint,
    caller: Caller,
    { isLost }: { readonly isLost: boolean },
  ): Promise<HranaStream> {
    const switches = connection.switches & ~(isLost ? SWITCH.defer_foreign_keys : 0);
    const stream = new HranaStream(
      this.#options,
      { ...connection, switches },
      isLost ? {} : undefined,
    );
    for (const item of readJournal(journal)) {
      if (item.type !== "execute") await stream.handle(item, caller);
    }
    return stream;
  }
}

function thrown({ message, code }: HranaError): HranaProtocolError {
  return new HranaProtocolError(message, code);
}

function tooManyTexts(): HranaProtocolError {
  const message =
    "The stream has expired: its node was lost, and it had stored too much SQL to continue";
  return new HranaProtocolError(message, "STREAM_EXPIRED");
}
