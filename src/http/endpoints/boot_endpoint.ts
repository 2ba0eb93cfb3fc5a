/** The /boot endpoint. */
import { isDatabaseFile } from "../../command/parsing/file_head.ts";
import type { AdminPort, DatabasePort } from "../database_port.ts";
import type { Counters } from "../counters.ts";
import type { Exchange } from "../exchange.ts";
import type { BodyReader } from "../request/request_body.ts";
import type { Responses } from "../response/responses.ts";

/** A shorter body gets rqlite's error `EOF`. */
const FILE_BYTES_MIN = 32;

/** A chunk callback makes `BodyReader.readComplete` return bytes even for small bodies. */
const KEPT_AS_BYTES = (): void => {};

/**
 * POST /boot replaces the database of a single-node cluster with the uploaded file. rqlite bypasses
 * the log for this; in Dust it is an ordinary, equally durable write.
 */
export class BootEndpoint {
  readonly #database: DatabasePort;
  readonly #admin: AdminPort;
  readonly #responses: Responses;
  readonly #counters: Counters;
  readonly #bodies: BodyReader;

  constructor(options: {
    readonly database: DatabasePort;
    readonly admin: AdminPort;
    readonly responses: Responses;
    readonly counters: Counters;
    readonly bodies: BodyReader;
  }) {
    this.#database = options.database;
    this.#admin = options.admin;
    this.#responses = options.responses;
    this.#counters = options.counters;
    this.#bodies = options.bodies;
  }

  /** @throws {OperatingError} which `adminErrorResponse` turns into a response. */
  async handle(exchange: Exchange): Promise<Response> {
    this.#counters.add("boot");
    const body = await this.#bodies.readComplete(exchange.request, KEPT_AS_BYTES);
    try {
      const { text: content } = body;
      if (typeof content === "string" || content.length < FILE_BYTES_MIN) {
        return this.#responses.error({ status: 503, message: "EOF" });
      }
      if (!isDatabaseFile(content)) {
        return this.#responses.error({ status: 400, message: "invalid SQLite data" });
      }
      const notSingleNodeError = await this.#notSingleNodeError(exchange);
      if (notSingleNodeError !== undefined) {
        return this.#responses.error({ status: 503, message: notSingleNodeError });
      }
      const { format, dbTimeoutMs: timeoutMs } = exchange.options;
      await this.#database.load({
        ...{ kind: "file", format, timeoutMs, ...exchange.sender },
        content: ReadableStream.from([content]),
        expectedBytes: content.length,
        signal: new AbortController().signal,
      });
      return this.#responses.empty({ status: 200 });
    } finally {
      this.#bodies.release(body.sizeBytes);
    }
  }

  /** Returns rqlite's error text if this is not a single-node cluster, otherwise undefined. */
  async #notSingleNodeError({ options: { timeoutMs } }: Exchange): Promise<string | undefined> {
    if (await this.#admin.leaderUrlFor(undefined, { timeoutMs }) !== undefined) {
      return "not leader";
    }
    const members = await this.#admin.nodes({ timeoutMs, nonVoters: true });
    return members.length > 1 ? "not single-node" : undefined;
  }
}
