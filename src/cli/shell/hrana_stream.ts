/** The client side of one Hrana stream over HTTP, which it keeps from expiring between statements. */
import { ClientError } from "../client/client_error.ts";
import { elementsOf, type Json, memberOf, plainText } from "../client/exact_json.ts";
import { type NodeConnection, parseResponse, statusError } from "../client/responses.ts";

/** Well below the default of `--transaction-idle-timeout`, which a client cannot ask for. */
const KEEP_ALIVE_MS = 1_000;
const BACKGROUND_TIMEOUT_MS = 30_000;

const ERROR_PREFIX = /^SQL(?:ite error| input error| string could not be parsed): /;

const GET_AUTOCOMMIT = { type: "get_autocommit" } as const;

export interface StreamResult {
  /** Hrana's StmtResult; undefined if the statement failed. */
  readonly result: Json | undefined;
  /** The stream's latest rowid, which Hrana reports only for an INSERT. */
  readonly lastInsertId: string;
  readonly error: string | undefined;
  /** Whether the stream has a usable transaction after the statement. */
  readonly isInTransaction: boolean;
}

/** The message of an SQL error as /db/request has it. */
export function withoutErrorPrefix(message: string): string {
  return message.replace(ERROR_PREFIX, "");
}

export class HranaStream {
  readonly #client: NodeConnection;
  #baton: string | null = null;
  /** A baton is valid once, so each request waits for the previous one. */
  #previous: Promise<unknown> = Promise.resolve();
  #timer: ReturnType<typeof setTimeout> | undefined;
  #lastInsertId = "0";
  #isClosed = false;
  /** The error of a failed request. No later statement is sent. */
  #failure: unknown;

  constructor(client: NodeConnection) {
    this.#client = client;
  }

  /** @throws {ClientError} if the stream is lost, now or since the previous statement. */
  async execute(sql: string): Promise<StreamResult> {
    const requests = [{ type: "execute", stmt: { sql } }, GET_AUTOCOMMIT];
    const [executed, state] = await this.#enqueue(() => this.#send(requests));
    const failure = memberOf(executed, "error");
    const error = failure === undefined ? undefined : plainText(memberOf(failure, "message"));
    // The node keeps an aborted transaction formally open, so that later statements fail.
    const isAborted = error?.startsWith("The transaction was rolled back") === true;
    const result = memberOf(memberOf(executed, "response"), "result");
    const rowid = memberOf(result, "last_insert_rowid");
    if (typeof rowid === "string") this.#lastInsertId = rowid;
    return {
      result,
      lastInsertId: this.#lastInsertId,
      error: error && withoutErrorPrefix(error),
      isInTransaction: !isAborted &&
        memberOf(memberOf(state, "response"), "is_autocommit") === false,
    };
  }

  /** Rolls back any open transaction. If the request fails, the node's idle timeout does that. */
  async close(): Promise<void> {
    this.#isClosed = true;
    await this.#previous;
    clearTimeout(this.#timer);
    if (this.#baton === null) return;
    try {
      await this.#send([{ type: "close" }], AbortSignal.timeout(BACKGROUND_TIMEOUT_MS));
    } catch (error) {
      if (!(error instanceof ClientError)) throw error;
    }
  }

  #enqueue(send: () => Promise<readonly Json[]>): Promise<readonly Json[]> {
    const sent = this.#previous.then(async () => {
      clearTimeout(this.#timer);
      if (this.#failure !== undefined) throw this.#failure;
      const results = await send();
      if (!this.#isClosed) this.#timer = setTimeout(() => this.#keepAlive(), KEEP_ALIVE_MS);
      return results;
    });
    this.#previous = sent.catch((error) => this.#failure = error);
    return sent;
  }

  /** The next `execute` reports a failure. */
  #keepAlive(): void {
    if (this.#isClosed) return;
    this.#previous = this.#enqueue(() =>
      this.#send([GET_AUTOCOMMIT], AbortSignal.timeout(BACKGROUND_TIMEOUT_MS))
    ).catch((error) => this.#failure = error);
  }

  async #send(requests: readonly object[], background?: AbortSignal): Promise<readonly Json[]> {
    const response = await this.#client.send({
      method: "POST",
      path: "v3/pipeline?infinity",
      body: JSON.stringify({ baton: this.#baton, requests }),
      ...(background === undefined ? {} : { background }),
    });
    if (response.status === 400 && response.text.startsWith("{")) {
      throw new ClientError(plainText(memberOf(parseResponse(response.text), "message")));
    }
    if (response.status !== 200) throw statusError(response);
    const body = parseResponse(response.text);
    const results = elementsOf(memberOf(body, "results"));
    if (results.length !== requests.length) {
      throw new ClientError(`expected ${requests.length} results, got ${results.length}`);
    }
    const baton = memberOf(body, "baton");
    this.#baton = typeof baton === "string" ? baton : null;
    // A request without a baton would open a new stream, and commit on its own.
    if (this.#baton === null) this.#failure = new ClientError("the node has closed the stream");
    return results;
  }
}
