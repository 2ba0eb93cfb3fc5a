/** The /db/load endpoint. */
import { isDatabaseFile } from "../../../command/parsing/file_head.ts";
import type { DatabaseResponse } from "../../../command/request.ts";
import type { Counters } from "../shared/counters.ts";
import type { DataResponses } from "../response/data_responses.ts";
import type { AdminPort, DatabasePort } from "../shared/database_port.ts";
import type { Exchange } from "../shared/exchange.ts";
import { idempotencyKey } from "../request/idempotency_key.ts";
import { loadWaitMs, TIMEOUT_MS_DEFAULT } from "../limits.ts";
import {
  fileContent,
  type LoadContent,
  sqlContent,
  writesInternals,
} from "../request/load_content.ts";
import type { BodyReader } from "../request/request_body.ts";
import type { UploadedLoad, Uploads } from "./uploads.ts";

export interface LoadEndpointOptions {
  readonly database: DatabasePort;
  readonly admin: AdminPort;
  readonly dataResponses: DataResponses;
  readonly bodies: BodyReader;
  readonly uploads: Uploads;
  readonly counters: Counters;
}

/**
 * POST /db/load. Whatever the content type, the body is either SQL, which runs all or nothing, or a
 * database file, which replaces the whole database. Errors are reported by HTTP status for a file,
 * and in the envelope for SQL.
 */
export class LoadEndpoint {
  readonly #options: LoadEndpointOptions;

  constructor(options: LoadEndpointOptions) {
    this.#options = options;
  }

  /** @throws {OperatingError} which `adminErrorResponse` turns into a response. */
  handle(exchange: Exchange): Promise<Response> {
    const { counters, dataResponses, uploads } = this.#options;
    counters.add("loads");
    const idempotency = idempotencyKey(exchange.request);
    return uploads.serve(exchange, async (body, bodyBytes) => {
      const isFile = isDatabaseFile(body.head);
      try {
        const work = { body: undefined, level: undefined };
        const { redirect } = exchange.options;
        const redirected = redirect ? await dataResponses.redirect(exchange, work) : undefined;
        if (redirected !== undefined) return redirected;
        const result = isFile
          ? this.#load(exchange, { kind: "file", ...fileContent(body, bodyBytes), ...idempotency })
          : this.#runSql(exchange, sqlContent(body, bodyBytes), idempotency);
        return dataResponses.respond(exchange, await result);
      } catch (error) {
        if (isFile) throw error;
        return dataResponses.respondWithError(exchange, error);
      }
    });
  }

  /** SQL becomes an ordinary log entry if it can, because a load copies the whole database. */
  async #runSql(
    exchange: Exchange,
    { content, expectedBytes }: LoadContent,
    idempotency: ReturnType<typeof idempotencyKey>,
  ): Promise<DatabaseResponse> {
    const { database, bodies } = this.#options;
    const load = { kind: "sql", expectedBytes, ...idempotency } as const;
    if (expectedBytes > bodies.bodyBytesMax) {
      return await this.#load(exchange, { ...load, content });
    }
    const { bytes, excess } = await bodies.collect(content, expectedBytes);
    // Saved because `execute` may transfer the bytes to another thread.
    let heldBytes = bytes.length;
    async function* whole(): AsyncGenerator<Uint8Array> {
      yield bytes;
      bodies.release(heldBytes);
      heldBytes = 0;
      if (excess !== undefined) yield excess;
      yield* content;
    }
    try {
      if (excess !== undefined || writesInternals(bytes)) {
        return await this.#load(exchange, { ...load, content: whole() });
      }
      const { format, dbTimeoutMs, timeoutMs } = exchange.options;
      return await database.execute({
        body: { kind: "sql", text: bytes },
        transaction: false,
        isScript: true,
        format,
        timeoutMs: dbTimeoutMs,
        leaderTimeoutMs: timeoutMs === TIMEOUT_MS_DEFAULT ? loadWaitMs(dbTimeoutMs) : timeoutMs,
        database: exchange.database?.id,
        ...exchange.sender,
        ...idempotency,
      });
    } finally {
      bodies.release(heldBytes);
    }
  }

  /** Fails before the upload if there is no leader. `timeout` limits only a follower's wait. */
  async #load(exchange: Exchange, load: UploadedLoad): Promise<DatabaseResponse> {
    const { admin, uploads } = this.#options;
    const { timeoutMs } = exchange.options;
    const isFollower = await admin.leaderUrlFor(undefined, { timeoutMs }) !== undefined;
    const hasLimit = isFollower && timeoutMs !== TIMEOUT_MS_DEFAULT;
    return await uploads.load(exchange, load, hasLimit ? timeoutMs : undefined);
  }
}
