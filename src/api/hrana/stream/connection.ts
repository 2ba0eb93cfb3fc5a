/** A stream's way to the database. It sends parsed statements, and turns their results into outcomes. */
import { InterruptedError, type OperatingError } from "../../../base/errors/errors.ts";
import { isWrite, mayWrite } from "../../../base/sql_text/access.ts";
import { type Eventual, whenKnown } from "../../../base/async/when_known.ts";
import {
  type ConnectionState,
  STRICT_QUOTES_DECLINED,
  SWITCH,
} from "../../../command/connection_state.ts";
import {
  decodeRecords,
  firstPageOf,
  RecordReader,
  RECORDS_FORMAT,
  type Results,
  type StatementResult,
} from "../../../command/hrana/result_records.ts";
import { statementReader } from "../../../command/hrana/statements.ts";
import {
  type AttemptId,
  type DatabaseResponse,
  FORMAT,
  type ParsedRequest,
  type QueryRequest,
  type TransactionRequest,
} from "../../../command/request.ts";
import type { DatabasesPort, DataPort, Lookup, StreamsPort } from "../../../node/ports/clients.ts";
import type { LockExpiry, Transaction } from "../../../node/ports/transaction.ts";
import type { Clock } from "../../../base/os/clock.ts";
import { PIECE_CHARACTERS } from "../../../base/os/deno_large_json.ts";
import { inSlice, mapInSlices } from "../../../base/os/deno_time_slices.ts";
import type { Entropy } from "../../../base/os/entropy.ts";
import { HeldResults } from "../../../base/os/deno_memory_budget.ts";
import {
  isStatementFailure,
  NOT_PERMITTED,
  requestError,
  transactionError,
} from "../protocol/errors.ts";
import { assertBatchSize, type Stmt } from "../protocol/request.ts";
import { type Failure, failure, type Outcome, type StreamResult } from "../protocol/response.ts";
import { type Caller, type CallerOptions, connectionLost, tooLarge } from "./caller.ts";
import { agreeOn, isNoteOfRead } from "./agreed_outcomes.ts";
import { type RowBytes, RowSplitter } from "./row_splitter.ts";
import { writesIn } from "./control.ts";
import type { CursorStep } from "./cursor.ts";
import { descriptionOf, Outcomes } from "./outcomes.ts";

/** Only a pipeline from a node with local reads (E8) is linearizable. */
const RELAYED_READ_TIMEOUT_MS = 30_000;

export interface ConnectionOptions {
  readonly database: DataPort;
  /** An HTTP thread has neither of these two, since it has no transactions, and only databases that refuse nothing. */
  readonly databases?: Pick<DatabasesPort, "refusal">;
  readonly guard?: { check(client: Pick<QueryRequest, "database" | "credentials">): Promise<void> };
  readonly host: Pick<StreamsPort, "newTransaction">;
  readonly clock: Clock;
  readonly entropy: Entropy;
  /** Generates the ids by which database requests can be canceled. */
  readonly nextId: () => number;
  /** The limit on the statements of one transaction. */
  readonly bodyBytesMax: number;
  /** `--concurrent-transactions`. */
  readonly isConcurrentByDefault?: boolean;
  /** `--strict-quotes`; undefined unless it was given. */
  readonly hasStrictQuotes?: boolean | undefined;
  /** Is told who has held the write lock for too long. */
  readonly onLockExpired?: (expiry: LockExpiry, client: CallerOptions) => void;
}

interface RunOptions {
  readonly caller: Caller;
  /** Whether the first error rolls back all statements. */
  readonly transaction?: boolean;
  /** Whether a write is an error. */
  readonly readsOnly?: boolean;
  /** Takes large results while they are read. */
  readonly sink?: CursorStep | undefined;
  /** Whether the outcomes may be stored, and so must be JSON. */
  readonly isStored?: boolean;
}

/** One per stream. */
export class HranaConnection {
  /** Its pragmas and counters (F4). */
  state: ConnectionState;
  /** The wait for the write lock that the running pipeline has asked for. */
  lockWaitMs: number | undefined;
  readonly #options: ConnectionOptions;
  /** The last statement of a transaction, while its client has not fetched all its rows. */
  paged: { readonly stmt: Stmt; readonly rest: StatementResult } | undefined;

  constructor(options: ConnectionOptions, state: ConnectionState) {
    this.#options = options;
    this.state = state;
  }

  /** @throws {OperatingError} `bad_request`; `too_large` */
  bodyOf(stmts: readonly Stmt[]): Eventual<ParsedRequest> {
    return whenKnown(
      mapInSlices(stmts, statementReader(stmts.length)),
      (statements) => ({ kind: "parsed", statements, connection: this.#stateToSend() }),
    );
  }

  #stateToSend(): ConnectionState {
    let { switches } = this.state;
    if ((switches & STRICT_QUOTES_DECLINED) !== 0) switches &= ~STRICT_QUOTES_DECLINED;
    else if (this.#beginsStrict) switches |= SWITCH.strict_quotes;
    const { lockWaitMs } = this;
    if (lockWaitMs !== undefined) return { ...this.state, switches, lockWaitMs };
    return switches === this.state.switches ? this.state : { ...this.state, switches };
  }

  get #beginsStrict(): boolean {
    return this.#options.hasStrictQuotes ?? true;
  }

  /** Takes over the state in which the statements have left the connection. */
  adopt({ statements, connection }: Results): readonly StatementResult[] {
    if (connection === undefined) return statements;
    let { switches } = connection;
    if (this.#declinesStrictQuotes(connection)) switches |= STRICT_QUOTES_DECLINED;
    this.state = switches === connection.switches ? connection : { ...connection, switches };
    return statements;
  }

  /** Whether the client has turned them off, with the statements that led to `next` or earlier. */
  #declinesStrictQuotes(next: ConnectionState): boolean {
    if ((next.switches & SWITCH.strict_quotes) !== 0) return false;
    return this.#beginsStrict ||
      (this.state.switches & (SWITCH.strict_quotes | STRICT_QUOTES_DECLINED)) !== 0;
  }

  /** Why the caller's database refuses all statements, or else the writes in `sql`. */
  refusal({ database }: Caller, sql = ""): OperatingError | undefined {
    return database && this.#options.databases?.refusal(database.id, writesIn(sql));
  }

  /** @throws {OperatingError} if the caller has lost its access to a named database. */
  checkAccess({ database, credentials }: Caller): Promise<void> | undefined {
    return database && this.#options.guard?.check({ database: database.id, credentials });
  }

  /** Runs statements as one read or one log entry. An error is the last outcome. */
  async run(stmts: readonly Stmt[], given: RunOptions): Promise<readonly Outcome[]> {
    const { clock, bodyBytesMax } = this.#options;
    const { caller, transaction } = given;
    if (caller.doubt && stmts.some(({ sql }) => mayWrite(sql))) return [caller.doubt];
    // The leader decides about writes.
    const blocked = this.refusal(caller);
    if (blocked !== undefined) return [failure(requestError(blocked))];
    // Statements can refer to stored texts, so their total can far exceed the size of the body.
    if (transaction === true) assertBatchSize(stmts, bodyBytesMax);
    const isStored = caller.repeatsWriteAfter(transaction ? stmts.length + 2 : 1);
    const options = isStored ? { ...given, isStored } : given;
    const id = this.#begin(caller);
    const outcomes = new Outcomes(stmts, caller, clock);
    let body: ParsedRequest | undefined;
    try {
      // After the large results of one write, no other begins.
      caller.assertSpace(0, outcomes);
      body = await this.bodyOf(stmts);
      const { results, raftIndex } = await this.#send(id, body, options);
      outcomes.isWritten = raftIndex > 0;
      const isLarge = typeof results !== "string" || results.length > PIECE_CHARACTERS;
      if (isLarge) await this.#readLarge(results, outcomes, options);
      else for (const result of this.adopt(decodeRecords(results))) outcomes.add(result);
    } catch (error) {
      if (!isStatementFailure(error)) throw error;
      const list = [...outcomes.list.slice(0, stmts.length - 1), failure(requestError(error))];
      const needsLog = isStored || caller.attempt !== undefined && isNoteOfRead(error.message);
      return needsLog ? await this.#agree(list, caller, { body, refusal: error }) : list;
    }
    return isStored && !outcomes.isWritten
      ? await this.#agree(outcomes.list, caller, { body })
      : outcomes.list;
  }

  /**
   * Runs the first statement in the transaction, and maybe more, up to an error. Several need `isWriting`.
   * @throws as `Transaction.run`, except for the errors of a statement.
   */
  async runIn(
    transaction: Transaction,
    all: readonly Stmt[],
    { caller, mayWrite, isCommit }: {
      readonly caller: Caller;
      readonly mayWrite: boolean;
      readonly isCommit: boolean;
    },
  ): Promise<readonly Outcome[]> {
    // Otherwise only the commit would meet the limits of the database.
    const refusals = all.map(({ sql }) => this.refusal(caller, mayWrite ? sql : ""));
    const [refusal] = transaction.hasFailed || isCommit && !transaction.isWriting ? [] : refusals;
    if (refusal !== undefined && !isCommit) return [failure(requestError(refusal))];
    if (refusal !== undefined) transaction.abort(refusal);
    const stmts = refusals.some((each) => each !== undefined) ? all.slice(0, 1) : all;
    const outcomes = new Outcomes(stmts, caller, this.#options.clock);
    const [first] = stmts;
    const isPaged = first?.paged === true;
    this.paged = undefined;
    const request = { stmts, describes: false, isPaged, isCommit };
    const failed = await this.#sendIn(transaction, { ...request, caller }, (results) => {
      outcomes.isWritten = !transaction.isOpen;
      for (const result of this.adopt(results)) {
        if (isPaged) this.#addPage(outcomes, first, result);
        else outcomes.add(result);
      }
      return undefined;
    });
    return failed === undefined ? outcomes.list : [...outcomes.list, failed];
  }

  /** @returns undefined if the last statement has no more rows. */
  nextPage(transaction: Transaction, caller: Caller): Outcome | undefined {
    if (this.paged === undefined) return undefined;
    const { stmt, rest } = this.paged;
    const outcomes = new Outcomes([stmt], caller, this.#options.clock);
    try {
      this.#addPage(outcomes, stmt, rest);
      return outcomes.list[0];
    } catch (error) {
      return this.failureIn(transaction, error);
    }
  }

  /** Describes a statement with the schema that the transaction has made. */
  describeIn(transaction: Transaction, sql: string, caller: Caller): Promise<StreamResult> {
    const request = { stmts: [{ sql }], describes: true, caller };
    return this.#sendIn(transaction, request, (results) => descriptionOf(results, caller));
  }

  /** Rolls the transaction back after an error. @throws the error unless it is that of one statement. */
  failureIn(transaction: Transaction, error: unknown): Failure {
    this.paged = undefined;
    if (error instanceof InterruptedError || !isStatementFailure(error)) throw error;
    transaction.abort(error);
    return failure(transactionError(error));
  }

  async describe(sql: string, caller: Caller): Promise<StreamResult> {
    const id = this.#begin(caller);
    try {
      const query = this.#queryOf(id, await this.bodyOf([{ sql }]), { caller });
      const format = query.format | FORMAT.description;
      const { results } = await this.#options.database.query({ ...query, format });
      return descriptionOf(decodeRecords(await new Response(results).text()), caller);
    } catch (error) {
      if (!isStatementFailure(error)) throw error;
      return failure(requestError(error));
    }
  }

  async #sendIn<Answer>(
    transaction: Transaction,
    { stmts, caller, describes, isPaged, isCommit }: Omit<TransactionRequest, "body"> & {
      readonly stmts: readonly Stmt[];
      readonly caller: Caller;
    },
    answerOf: (results: Results) => Answer,
  ): Promise<Answer | Failure> {
    if (transaction.isWriting && !caller.mayWrite) return NOT_PERMITTED;
    try {
      const body = await this.bodyOf(stmts);
      interruptOnDisconnect(transaction, caller);
      const { credentials } = caller;
      const results = await transaction.run(caller, {
        body,
        describes,
        isPaged,
        isCommit,
        credentials,
      });
      // The statement may have waited for its snapshot or for the lock. A commit has no rows.
      if (transaction.isOpen && caller.database !== undefined) await this.checkAccess(caller);
      return answerOf(results);
    } catch (error) {
      return this.failureIn(transaction, error);
    }
  }

  #addPage(outcomes: Outcomes, stmt: Stmt, result: StatementResult): void {
    const [page, rest] = firstPageOf(result);
    this.paged = rest && { stmt, rest };
    outcomes.add(page, { hasMore: rest !== undefined });
  }

  async #agree(
    own: readonly Outcome[],
    caller: Caller,
    { body, refusal }: {
      readonly body: ParsedRequest | undefined;
      readonly refusal?: OperatingError;
    },
  ): Promise<readonly Outcome[]> {
    const { database, entropy } = this.#options;
    const { isFirst = false, ...id } = this.#requestIdOf(caller) as AttemptId;
    const client = { database: caller.database?.id, credentials: caller.credentials };
    const lookUp = (note: string): Promise<Lookup> => database.lookUp({ ...id, note }, client);
    const nonce = entropy.bytes(8).toHex();
    const statements = body?.statements ?? [];
    const { outcomes, doubt } = await agreeOn(own, { statements, refusal, isFirst, nonce, lookUp });
    caller.doubt ??= doubt;
    return outcomes;
  }

  /** @returns the id of a request that is canceled if the caller disconnects. */
  #begin(caller: Caller): number {
    const id = this.#options.nextId();
    caller.begin(() => this.#options.database.cancel(id));
    return id;
  }

  #send(id: number, body: ParsedRequest, options: RunOptions): Promise<DatabaseResponse> {
    const { database } = this.#options;
    // It may have left while the body was read.
    options.caller.assertConnected();
    const query = this.#queryOf(id, body, options);
    if (options.readsOnly === true || !options.caller.mayWrite) return database.query(query);
    if (!body.statements.some(({ sql }) => isWrite(sql))) return database.request(query);
    const { transaction, format, timeoutMs, credentials, address, requestId } = query;
    return database.execute({
      body,
      transaction,
      format,
      timeoutMs,
      credentials,
      address,
      requestId,
      database: query.database,
      rows: true,
    });
  }

  #queryOf(id: number, body: ParsedRequest, options: RunOptions): QueryRequest {
    return {
      id,
      body,
      transaction: options.transaction === true,
      format: RECORDS_FORMAT |
        (options.caller.usesProtobuf && !options.isStored ? FORMAT.protobuf : 0),
      timeoutMs: 0,
      level: options.caller.level,
      freshnessMs: 0,
      freshnessStrict: false,
      linearizableTimeoutMs: RELAYED_READ_TIMEOUT_MS,
      database: options.caller.database?.id,
      credentials: options.caller.credentials,
      address: options.caller.address,
      requestId: this.#requestIdOf(options.caller),
    };
  }

  #requestIdOf(caller: Caller): AttemptId | undefined {
    const { attempt } = caller;
    if (attempt === undefined) return undefined;
    const { sinceMs, isFirst } = attempt;
    return { id: caller.scoped(caller.position), sinceMs, isFirst };
  }

  async #readLarge(
    results: DatabaseResponse["results"],
    outcomes: Outcomes,
    { caller, sink }: RunOptions,
  ): Promise<void> {
    const add = (result: StatementResult): void | Promise<void> =>
      sink === undefined || typeof results === "string"
        ? outcomes.add(result)
        : outcomes.addToCursor(result, sink);
    const reader = new RecordReader();
    using held = new HeldResults();
    for await (const piece of piecesOf(results, caller)) {
      if (!held.growTo(typeof results === "string" ? results.length : outcomes.characters)) {
        throw tooLarge("the memory that the node has free now", outcomes);
      }
      if (typeof piece !== "string") {
        outcomes.addRowBytes(piece);
        continue;
      }
      await inSlice(() => mapInSlices(this.adopt(reader.read(piece)), add));
      if (typeof results !== "string") caller.assertSpace(reader.pending.length, outcomes);
    }
  }
}

/** Call before each piece of work in a transaction. */
export function interruptOnDisconnect(transaction: Transaction, caller: Caller): void {
  const interrupt = (): void => transaction.interrupt(connectionLost());
  if (caller.isDisconnected) interrupt();
  else caller.begin(interrupt);
}

/** Cancels a stream if the caller ends early. */
async function* piecesOf(
  results: DatabaseResponse["results"],
  { takesRowBytes }: Caller,
): AsyncGenerator<string | RowBytes> {
  if (typeof results === "string") return yield* slicesOf(results);
  const decoder = new TextDecoder("utf-8", { ignoreBOM: true });
  const splitter = takesRowBytes ? new RowSplitter() : undefined;
  for await (const chunk of results) {
    for (const part of splitter?.split(chunk) ?? [chunk]) {
      if ("count" in part) yield part;
      else yield* slicesOf(decoder.decode(part, { stream: true }));
    }
  }
}

function* slicesOf(text: string): Generator<string> {
  for (let at = 0; at < text.length; at += PIECE_CHARACTERS) {
    yield text.slice(at, at + PIECE_CHARACTERS);
  }
}
