/**
 * `--slow-query-time`: logs slow SQL on the node that has the client, which alone knows the user. The
 * time is that of a whole request, including its waits for other writes and other nodes.
 */
import { parseAuthorization, parseToken } from "../../api/auth/credentials.ts";
import { OperatingError } from "../../base/errors.ts";
import { LARGE_BODY_CHARACTERS } from "../../base/limits.ts";
import { withMembers } from "../../base/with_members.ts";
import { parseStatements } from "../../command/parsing/statement_parser.ts";
import {
  bodyLength,
  type DatabaseResponse,
  decodeBody,
  isTransferred,
  type RequestBody,
} from "../../command/request.ts";
import type { CallerOptions } from "../../api/hrana/stream/caller.ts";
import type { DatabasePort } from "../../api/http/database_port.ts";
import type { DatabasesPort, LockExpiry, StreamsPort } from "../../node/ports/clients.ts";
import type { Clock } from "../../base/os/clock.ts";
import { CUT, SHAPE_CHARACTERS_MAX, shapeOf } from "../../base/sql_text/shape.ts";
import type { Logger } from "../../base/telemetry/logger.ts";

/** A JSON string without its closing quote, which may be cut off. */
const FIRST_STRING = /^[[\s]*("(?:[^"\\]|\\[^u]|\\u\w{4})*)/;

interface Options {
  readonly nameOf: DatabasesPort["nameOf"];
  readonly slowQueryMs: number;
  readonly clock: Clock;
  readonly logger: Logger;
}

interface Sql {
  readonly database?: number | undefined;
  readonly body: RequestBody;
  readonly credentials?: string | undefined;
}

export function withSlowQueryLog(database: DatabasePort, options: Options): DatabasePort {
  if (options.slowQueryMs === 0) return database;
  const timed =
    <Request extends Sql>(run: (request: Request) => Promise<DatabaseResponse>) =>
    (request: Request): Promise<DatabaseResponse> => untilLastRow(request, run, options);
  const begin: StreamsPort["begin"] = (settings) => {
    const transaction = database.streams.begin(settings);
    return withMembers(transaction, {
      run: (request) => {
        const end = startTiming({ ...request, database: settings.database }, options);
        return transaction.run(request).finally(end);
      },
    });
  };
  return withMembers(database, {
    execute: timed((request) => database.execute(request)),
    query: timed((request) => database.query(request)),
    request: timed((request) => database.request(request)),
    streams: withMembers(database.streams, { begin }),
  });
}

async function untilLastRow<Request extends Sql>(
  request: Request,
  run: (request: Request) => Promise<DatabaseResponse>,
  options: Options,
): Promise<DatabaseResponse> {
  const end = startTiming(request, options);
  let isStreamed = false;
  try {
    const response = await run(request);
    if (typeof response.results === "string") return response;
    isStreamed = true;
    const ending = { flush: end, cancel: end };
    return { ...response, results: response.results.pipeThrough(new TransformStream(ending)) };
  } finally {
    if (!isStreamed) end();
  }
}

/** @returns the function to call at the end of the request. */
function startTiming(
  { body, credentials, database: id }: Sql,
  { slowQueryMs, clock, logger, nameOf }: Options,
): () => void {
  const [startedMs, database] = [clock.monotonicMs(), nameOf(id)];
  // A large body moves to another thread, so only the start of its first statement is kept.
  const head = body.kind !== "parsed" && body.text.length > LARGE_BODY_CHARACTERS
    ? decodeBody(body.text.slice(0, SHAPE_CHARACTERS_MAX))
    : undefined;
  const kept = head === undefined && isTransferred(body)
    ? { ...body, text: decodeBody(body.text) }
    : body;
  return () => {
    const durationMs = clock.monotonicMs() - startedMs;
    if (durationMs < slowQueryMs) return;
    const user = userOf(credentials);
    const sql = shapesOf(kept, head);
    logger.warn("Slow SQL", { duration_ms: Math.round(durationMs), user, database, sql });
  };
}

export function logLockExpiry(logger: Logger, expiry: LockExpiry, client: CallerOptions): void {
  logger.warn("Rolled back a transaction that held the write lock", {
    reason: expiry.cause.message,
    held_ms: Math.round(expiry.heldMs),
    waiting: expiry.waitingCount,
    user: userOf(client.credentials),
    database: client.database?.name,
    client: client.address,
    via_member: client.relay,
    last_sql: shapeOf(expiry.lastSql),
  });
}

function userOf(credentials: string | undefined): string | undefined {
  return parseAuthorization(credentials)?.name ?? (parseToken(credentials) && "(token)");
}

/** The different shapes of a request. */
function shapesOf(body: RequestBody, head: string | undefined): string {
  try {
    if (head !== undefined || bodyLength(body) > LARGE_BODY_CHARACTERS) {
      return shapeOf(firstSql(body, head ?? "")) + CUT;
    }
    const all = [...new Set(parseStatements(body).map(({ sql }) => shapeOf(sql)))].join("; ");
    return all.length > SHAPE_CHARACTERS_MAX ? all.slice(0, SHAPE_CHARACTERS_MAX) + CUT : all;
  } catch (error) {
    if (error instanceof OperatingError || error instanceof SyntaxError) return "(malformed)";
    throw error;
  }
}

function firstSql(body: RequestBody, head: string): string {
  if (body.kind === "parsed") return body.statements[0]?.sql.slice(0, SHAPE_CHARACTERS_MAX) ?? "";
  return body.kind === "sql" ? head : JSON.parse(`${FIRST_STRING.exec(head)?.[1] ?? '"'}"`);
}
