/** The /db/load endpoint. */
import { isCode, OperatingError } from "../../base/errors.ts";
import type { Counters } from "../counters.ts";
import type { DataResponses } from "../response/data_responses.ts";
import type { DatabasePort } from "../database_port.ts";
import { DumpCheck, writesSchema } from "./dump_check.ts";
import type { ClientRequest, Exchange } from "../exchange.ts";
import { idempotencyKey } from "../request/idempotency_key.ts";
import { loadWaitMs, TIMEOUT_MS_DEFAULT } from "../limits.ts";
import type { BodyReader, ReadBody } from "../request/request_body.ts";

const TOO_LARGE_ADVICE =
  "split the dump between statements and load each part, or load a database file with .restore in dust shell";

/**
 * POST /db/load. Whatever the content type, the body is either SQL, run as one string, or a
 * database file, which replaces the whole database. Errors are reported by HTTP status for a file,
 * and in the envelope for SQL.
 */
export class LoadEndpoint {
  readonly #database: DatabasePort;
  readonly #dataResponses: DataResponses;
  readonly #bodies: BodyReader;
  readonly #counters: Counters;

  constructor(options: {
    readonly database: DatabasePort;
    readonly dataResponses: DataResponses;
    readonly bodies: BodyReader;
    readonly counters: Counters;
  }) {
    this.#database = options.database;
    this.#dataResponses = options.dataResponses;
    this.#bodies = options.bodies;
    this.#counters = options.counters;
  }

  /** @throws {OperatingError} which `adminErrorResponse` turns into a response. */
  async handle(exchange: Exchange): Promise<Response> {
    const { request, options: { format, dbTimeoutMs, timeoutMs, redirect } } = exchange;
    this.#counters.add("loads");
    const idempotency = idempotencyKey(request);
    const check = new DumpCheck();
    const body = await this.#read(request, check);
    try {
      check.end();
      const work = { body: undefined, level: undefined };
      const redirected = redirect ? await this.#dataResponses.redirect(exchange, work) : undefined;
      if (redirected !== undefined) return redirected;
      const { text } = body;
      if (typeof text !== "string" && (check.isFile || writesSchema(text))) {
        const result = await this.#database.load({
          ...{ format, timeoutMs: dbTimeoutMs, ...exchange.sender, ...idempotency },
          kind: check.isFile ? "file" : "sql",
          content: ReadableStream.from([text]),
          expectedBytes: text.length,
          signal: new AbortController().signal,
        });
        return this.#dataResponses.respond(exchange, result);
      }
      const result = await this.#database.execute({
        body: { kind: "sql", text },
        transaction: false,
        isScript: true,
        format,
        timeoutMs: dbTimeoutMs,
        leaderTimeoutMs: timeoutMs === TIMEOUT_MS_DEFAULT ? loadWaitMs(dbTimeoutMs) : timeoutMs,
        ...exchange.sender,
        ...idempotency,
      });
      return this.#dataResponses.respond(exchange, result);
    } catch (error) {
      if (check.isFile) throw error;
      return this.#dataResponses.respondWithError(exchange, error);
    } finally {
      this.#bodies.release(body.sizeBytes);
    }
  }

  async #read(request: ClientRequest, check: DumpCheck): Promise<ReadBody> {
    try {
      return await this.#bodies.readComplete(request, (chunk) => check.add(chunk));
    } catch (error) {
      if (!isCode(error, "too_large")) throw error;
      throw new OperatingError("too_large", `${error.message}; ${TOO_LARGE_ADVICE}`, {
        cause: error,
      });
    }
  }
}
