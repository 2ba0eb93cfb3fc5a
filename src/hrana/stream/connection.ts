/** A stream's way to the database. It sends parsed statements, and turns their results into outcomes. */
import {
  type ConnectionState,
  STRICT_QUOTES_DECLINED,
  SWITCH,
} from "../../command/connection_state.ts";
import {
  FEATURE_LEVEL_CONNECTIONS,
  FEATURE_LEVEL_DECLINED_QUOTES,
  FEATURE_LEVEL_QUOTES,
} from "../../command/feature_level.ts";
import { decodeResults } from "../../command/hrana/released_forms.ts";
import {
  RecordReader,
  RECORDS_FORMAT,
  type Results,
  type StatementResult,
} from "../../command/hrana/result_records.ts";
import { readStatements } from "../../command/hrana/statements.ts";
import {
  type DatabaseResponse,
  FORMAT,
  type ParsedRequest,
  type QueryRequest,
} from "../../command/request.ts";
import type { DataPort, LockExpiry, StreamsPort } from "../../node/client_ports.ts";
import type { Clock } from "../../os/clock.ts";
import type { Entropy } from "../../os/entropy.ts";
import { mainKeyword } from "../../sql_text/statements.ts";
import { isStatementFailure, requestError } from "../protocol/errors.ts";
import { assertBatchSize, type Stmt } from "../protocol/request.ts";
import { failure, type Outcome, type StreamResult } from "../protocol/response.ts";
import type { Caller, CallerOptions } from "./caller.ts";
import type { CursorStep } from "./cursor.ts";
import { descriptionOf, Outcomes } from "./outcomes.ts";

/** These need not be compiled to know that they write. */
const WRITE_KEYWORDS: ReadonlySet<string> = new Set(
  ["INSERT", "REPLACE", "UPDATE", "DELETE", "CREATE", "DROP", "ALTER"],
);

export interface ConnectionOptions {
  readonly database: DataPort;
  readonly host: Pick<StreamsPort, "featureLevel" | "begin">;
  readonly clock: Clock;
  readonly entropy: Entropy;
  /** Generates the ids by which database requests can be canceled. */
  readonly nextId: () => number;
  /** The limit on the statements of one transaction. */
  readonly bodyBytesMax: number;
  /** `--concurrent-transactions`. */
  readonly isConcurrentByDefault?: boolean;
  /** `--strict-quotes`. */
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
  readonly #options: ConnectionOptions;

  constructor(options: ConnectionOptions, state: ConnectionState) {
    this.#options = options;
    this.state = state;
  }

  /** @throws {OperatingError} `bad_request`; `too_large` */
  bodyOf(stmts: readonly Stmt[]): ParsedRequest {
    return { kind: "parsed", statements: readStatements(stmts), connection: this.#stateToSend() };
  }

  /** Only what every member can read (F1). */
  #stateToSend(): ConnectionState | undefined {
    const { host: { featureLevel }, hasStrictQuotes } = this.#options;
    if (featureLevel < FEATURE_LEVEL_CONNECTIONS) return undefined;
    let { switches } = this.state;
    if ((switches & STRICT_QUOTES_DECLINED) !== 0) switches &= ~STRICT_QUOTES_DECLINED;
    else if (hasStrictQuotes === true) switches |= SWITCH.strict_quotes;
    if (featureLevel < FEATURE_LEVEL_QUOTES) switches &= ~SWITCH.strict_quotes;
    return switches === this.state.switches ? this.state : { ...this.state, switches };
  }

  /** Takes over the state in which the statements have left the connection. */
  adopt({ statements, connection }: Results): readonly StatementResult[] {
    if (connection === undefined) return statements;
    this.state = this.#declinesStrictQuotes(connection)
      ? { ...connection, switches: connection.switches | STRICT_QUOTES_DECLINED }
      : connection;
    return statements;
  }

  /** Whether the client has turned them off, with the statements that led to `next` or earlier. */
  #declinesStrictQuotes(next: ConnectionState): boolean {
    const { host, hasStrictQuotes } = this.#options;
    if ((next.switches & SWITCH.strict_quotes) !== 0) return false;
    const hadThem = hasStrictQuotes === true ||
      (this.state.switches & (SWITCH.strict_quotes | STRICT_QUOTES_DECLINED)) !== 0;
    return hadThem && host.featureLevel >= FEATURE_LEVEL_DECLINED_QUOTES;
  }

  /** Runs statements as one read or one log entry. An error is the last outcome. */
  async run(stmts: readonly Stmt[], options: RunOptions): Promise<readonly Outcome[]> {
    const { clock, bodyBytesMax } = this.#options;
    const { caller } = options;
    // Statements can refer to stored texts, so their total can far exceed the size of the body.
    if (options.transaction === true) assertBatchSize(stmts, bodyBytesMax);
    const id = this.#begin(caller);
    const outcomes = new Outcomes(stmts, caller, clock);
    try {
      const { results, raftIndex } = await this.#send(id, stmts, options);
      outcomes.isWritten = raftIndex > 0;
      if (typeof results !== "string") await this.#readStream(results, outcomes, options);
      else for (const result of this.adopt(decodeResults(results))) outcomes.add(result);
      return outcomes.list;
    } catch (error) {
      if (!isStatementFailure(error)) throw error;
      return [...outcomes.list.slice(0, stmts.length - 1), failure(requestError(error))];
    }
  }

  async describe(sql: string, caller: Caller): Promise<StreamResult> {
    const id = this.#begin(caller);
    try {
      const query = this.#queryOf(id, [{ sql }], { caller });
      const format = query.format | FORMAT.description;
      const { results } = await this.#options.database.query({ ...query, format });
      return descriptionOf(decodeResults(await new Response(results).text()), caller);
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

  #send(id: number, stmts: readonly Stmt[], options: RunOptions): Promise<DatabaseResponse> {
    const { database } = this.#options;
    const query = this.#queryOf(id, stmts, options);
    if (options.readsOnly === true || !options.caller.mayWrite) return database.query(query);
    const isWrite = stmts.some(({ sql }) => WRITE_KEYWORDS.has(mainKeyword(sql)));
    if (!isWrite) return database.request(query);
    const { body, transaction, format, timeoutMs, credentials } = query;
    return database.execute({ body, transaction, format, timeoutMs, credentials, rows: true });
  }

  #queryOf(id: number, stmts: readonly Stmt[], options: RunOptions): QueryRequest {
    return {
      id,
      body: this.bodyOf(stmts),
      transaction: options.transaction === true,
      format: RECORDS_FORMAT,
      timeoutMs: 0,
      level: "weak",
      freshnessMs: 0,
      freshnessStrict: false,
      linearizableTimeoutMs: 0,
      credentials: options.caller.credentials,
    };
  }

  async #readStream(
    results: ReadableStream<Uint8Array>,
    outcomes: Outcomes,
    { caller, sink }: RunOptions,
  ): Promise<void> {
    for await (const part of decodeStream(results, (held) => caller.assertSpace(held, outcomes))) {
      for (const result of this.adopt(part)) {
        if (sink !== undefined) await outcomes.addToCursor(result, sink);
        else outcomes.add(result);
      }
    }
  }
}

/**
 * Decodes streamed results. Only records come in parts. Cancels the stream if it ends early.
 * @param onHeld is told the length of the text that cannot be decoded yet, and may throw.
 */
async function* decodeStream(
  results: ReadableStream<Uint8Array>,
  onHeld: (characters: number) => void,
): AsyncGenerator<Results> {
  const decoder = new TextDecoder("utf-8", { ignoreBOM: true });
  const reader = new RecordReader();
  for await (const chunk of results) {
    yield reader.read(decoder.decode(chunk, { stream: true }));
    onHeld(reader.pending.length);
  }
  // The released form has no line break.
  if (reader.pending !== "") yield decodeResults(reader.pending);
}
