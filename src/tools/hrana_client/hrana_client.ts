/**
 * The client side of one Hrana stream over HTTP, for the shell and the console. It keeps an open
 * transaction from expiring between statements.
 *
 * Invariant: after a request has failed, no statement is sent. It might run outside its transaction.
 */
import { messageOf } from "../../base/errors/errors.ts";

/** With a level, a node with `--local-reads` does not answer from an old copy. */
export const PIPELINE_PATH = "v3/pipeline?infinity&level=weak";

/** Well below the default of `--transaction-idle-timeout`, which a client cannot ask for. */
const KEEP_ALIVE_MS = 1_000;

const ERROR_PREFIX = /^SQL(?:ite error| input error| string could not be parsed): /;

/**
 * The codes that blame a statement. After any other error the node has rolled the transaction back,
 * although it may keep it formally open so that later statements fail.
 */
const STATEMENT_CODE = /^(?:SQL_|SQLITE_(?!BUSY|INTERRUPT)|ARGS_|BLOCKED)/;

/** The outcome of one request. `Result` is Hrana's StmtResult, as the caller parses it. */
export interface Outcome<Result> {
  readonly error?: { readonly message: string; readonly code: string };
  readonly response?: { readonly result?: Result; readonly is_autocommit?: boolean };
}

type Request = { readonly type: string } & Readonly<Record<string, unknown>>;

export interface PipelineResponse<Result> {
  readonly baton: string | null;
  readonly results: readonly Outcome<Result>[];
}

export interface HranaClientOptions<Result> {
  /** Posts JSON to `PIPELINE_PATH`. No user waits for a background request, or can cancel it. */
  readonly post: (
    json: object,
    options: { readonly isBackground: boolean; readonly signal?: AbortSignal | undefined },
  ) => Promise<PipelineResponse<Result>>;
  /** The class of errors that are shown to the user. */
  readonly errorClass: new (message: string) => Error;
  /** Called when a request fails, also between statements. */
  readonly onLost?: () => void;
  /** The `idleBaton` of a lost stream, whose pragmas this one takes over. */
  readonly baton?: string | null;
}

/** The message of an SQL error as /db/request has it. */
export function withoutErrorPrefix(message: string): string {
  return message.replace(ERROR_PREFIX, "");
}

export class HranaClient<Result> {
  readonly #options: HranaClientOptions<Result>;
  #baton: string | null;
  #idleBaton: string | null;
  /** A baton is valid once, so each request waits for the previous one, and shares its failure. */
  #previous: Promise<unknown> = Promise.resolve();
  #timer: ReturnType<typeof setTimeout> | undefined;
  #isInTransaction = false;

  constructor(options: HranaClientOptions<Result>) {
    this.#options = options;
    this.#baton = this.#idleBaton = options.baton ?? null;
  }

  /** The last baton outside a transaction. It has the stream's pragmas, and stays valid on any node. */
  get idleBaton(): string | null {
    return this.#idleBaton;
  }

  /** Whether the stream has a usable transaction. */
  get isInTransaction(): boolean {
    return this.#isInTransaction;
  }

  /** @throws if the stream is lost, now or since the previous statement. */
  execute(sql: string, signal?: AbortSignal): Promise<Outcome<Result>> {
    return this.#enqueue(() => this.#send([{ type: "execute", stmt: { sql } }], signal));
  }

  /**
   * Like `execute`, for a browser, which sends a request again if its connection closes without a
   * response. A stream with a stored text has a baton that is valid once, so the second one runs nothing.
   */
  executeOnce(sql: string, signal?: AbortSignal): Promise<Outcome<Result>> {
    return this.#enqueue(async () => {
      const stored = await this.#send([{ type: "store_sql", sql_id: 0, sql: "" }], signal);
      if (stored.error !== undefined) return stored;
      const requests = [{ type: "execute", stmt: { sql } }, { type: "close_sql", sql_id: 0 }];
      return await this.#send(requests, signal);
    });
  }

  /** Runs a script up to its first error, without results. @throws as `execute` */
  sequence(sql: string): Promise<Outcome<Result>> {
    return this.#enqueue(() => this.#send([{ type: "sequence", sql }]));
  }

  #enqueue(send: () => Promise<Outcome<Result>>): Promise<Outcome<Result>> {
    clearTimeout(this.#timer);
    const sent = this.#previous.then(send);
    this.#previous = sent;
    return sent;
  }

  /** Rolls back any open transaction. If the request fails, the node's idle timeout does that. */
  async close(): Promise<void> {
    await Promise.allSettled([this.#previous]);
    clearTimeout(this.#timer);
    if (this.#baton === null) return;
    const pipeline = { baton: this.#baton, requests: [{ type: "close" }] };
    await Promise.allSettled([this.#options.post(pipeline, { isBackground: true })]);
  }

  async #send(statements: readonly Request[], signal?: AbortSignal): Promise<Outcome<Result>> {
    clearTimeout(this.#timer);
    const { post, errorClass, onLost } = this.#options;
    const requests = [...statements, { type: "get_autocommit" }];
    const isBackground = statements.length === 0;
    try {
      const pipeline = { baton: this.#baton, requests };
      const { baton, results = [] } = await post(pipeline, { isBackground, signal });
      if (results.length !== requests.length) {
        throw new errorClass(`expected ${requests.length} results, got ${results.length}`);
      }
      const [outcome = {}] = results;
      const isAborted = outcome.error !== undefined && !STATEMENT_CODE.test(outcome.error.code);
      const isOpen = results.at(-1)?.response?.is_autocommit === false;
      // A request without a baton would open a new stream, and commit on its own.
      this.#isInTransaction = isOpen && !isAborted && baton !== null;
      this.#baton = baton ?? this.#idleBaton;
      if (!isOpen && statements[0]?.type !== "store_sql") this.#idleBaton = this.#baton;
      if (this.#isInTransaction) this.#timer = setTimeout(() => this.#keepAlive(), KEEP_ALIVE_MS);
      else if (isBackground) throw new errorClass("the node has closed the stream");
      return outcome;
    } catch (error) {
      this.#isInTransaction = false;
      onLost?.();
      throw error;
    }
  }

  #keepAlive(): void {
    this.#previous = this.#send([]);
    // The next statement reports the failure.
    this.#previous.catch(messageOf);
  }
}
