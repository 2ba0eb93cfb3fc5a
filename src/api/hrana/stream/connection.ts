/** A stream's way to the database. It sends parsed statements, and turns their results into outcomes. */
import type { OperatingError } from "../../../base/errors/errors.ts";
import { type Eventual, whenKnown } from "../../../base/async/when_known.ts";
import {
  type ConnectionState,
  STRICT_QUOTES_DECLINED,
  SWITCH,
} from "../../../command/connection_state.ts";
import {
  decodeRecords,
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
} from "../../../command/request.ts";
import type {
  DatabasesPort,
  DataPort,
  LockExpiry,
  StreamsPort,
} from "../../../node/ports/clients.ts";
import type { Clock } from "../../../base/os/clock.ts";
import { PIECE_CHARACTERS } from "../../../base/os/deno_large_json.ts";
import { inSlice, mapInSlices } from "../../../base/os/deno_time_slices.ts";
import type { Entropy } from "../../../base/os/entropy.ts";
import { HeldResults } from "../../../base/os/deno_memory_budget.ts";
import { isStatementFailure, requestError } from "../protocol/errors.ts";
import { assertBatchSize, type Stmt } from "../protocol/request.ts";
import { failure, type Outcome, type StreamResult } from "../protocol/response.ts";
import { type Caller, type CallerOptions, tooLarge } from "./caller.ts";
import { type RowBytes, RowSplitter } from "./row_splitter.ts";
import { isWrite, writesIn } from "./control.ts";
import type { CursorStep } from "./cursor.ts";
import { descriptionOf, Outcomes } from "./outcomes.ts";

/** Only a pipeline from a node with local reads (E8) is linearizable. */
const RELAYED_READ_TIMEOUT_MS = 30_000;

export interface ConnectionOptions {
  readonly database: DataPort;
  /** An HTTP thread has neither of these two, since it has no transactions, and only databases that refuse nothing. */
  readonly databases?: Pick<DatabasesPort, "refusal">;
  readonly guard?: { check(client: Pick<QueryRequest, "database" | "credentials">): Promise<void> };
  readonly host: Pick<StreamsPort, "begin" | "lookUp" | "timeMs">;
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
}

/** One per stream. */
export class HranaConnection {
  /** Its pragmas and counters (F4). */
  state: ConnectionState;
  /** The wait for the write lock that the running pipeline has asked for. */
  lockWaitMs: number | undefined;
  readonly #options: ConnectionOptions;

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
  async run(stmts: readonly Stmt[], options: RunOptions): Promise<readonly Outcome[]> {
    const { clock, bodyBytesMax } = this.#options;
    const { caller } = options;
    // The leader decides about writes.
    const refusal = this.refusal(caller);
    if (refusal !== undefined) return [failure(requestError(refusal))];
    // Statements can refer to stored texts, so their total can far exceed the size of the body.
    if (options.transaction === true) assertBatchSize(stmts, bodyBytesMax);
    const id = this.#begin(caller);
    const outcomes = new Outcomes(stmts, caller, clock);
    try {
      // After the large results of one write, no other begins.
      caller.assertSpace(0, outcomes);
      const { results, raftIndex } = await this.#send(id, await this.bodyOf(stmts), options);
      outcomes.isWritten = raftIndex > 0;
      const isLarge = typeof results !== "string" || results.length > PIECE_CHARACTERS;
      if (isLarge) await this.#readLarge(results, outcomes, options);
      else for (const result of this.adopt(decodeRecords(results))) outcomes.add(result);
      return outcomes.list;
    } catch (error) {
      if (!isStatementFailure(error)) throw error;
      return [...outcomes.list.slice(0, stmts.length - 1), failure(requestError(error))];
    }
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
      format: RECORDS_FORMAT | (options.caller.usesProtobuf ? FORMAT.protobuf : 0),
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
