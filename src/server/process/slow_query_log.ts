/**
 * `--slow-query-time` and `--query-log`: logs slow SQL on the node that has the client, which alone knows the user. The
 * time is that of a whole request, including its waits for other writes and other nodes.
 */
import { userNameOf } from "../../api/auth/credentials.ts";
import { LARGE_BODY_CHARACTERS } from "../../base/limits.ts";
import { readSettingsSource } from "../../base/os/deno_settings_file.ts";
import {
  booleanField,
  durationField,
  InvalidSettingsError,
  parseSettings,
} from "../../base/formats/settings_file.ts";
import type { Config } from "../../config/config.ts";
import { withMembers } from "../../base/collections/with_members.ts";
import { keepSql } from "../../command/parsing/short_sql.ts";
import { bodyLength, type DatabaseResponse, type RequestBody } from "../../command/request.ts";
import type { CallerOptions } from "../../api/hrana/stream/caller.ts";
import type { DatabasePort } from "../../api/http/shared/database_port.ts";
import type { DatabasesPort, StreamsPort } from "../../node/ports/clients.ts";
import type { LockExpiry } from "../../node/ports/transaction.ts";
import type { Clock } from "../../base/os/clock.ts";
import { CUT, SHAPE_CHARACTERS_MAX, shapeOf } from "../../base/sql_text/shape.ts";
import type { Logger } from "../../base/telemetry/logger.ts";

interface Options {
  readonly nameOf: DatabasesPort["nameOf"];
  readonly slowQueryMs: number | undefined;
  readonly clock: Clock;
  readonly logger: Logger;
}

interface Sql {
  readonly database?: number | undefined;
  readonly body: RequestBody;
  readonly credentials?: string | undefined;
}

/** rqlite's default for `min_duration`. */
const SLOW_MS_DEFAULT = 1_000;

/**
 * How long SQL must take to be logged; undefined if none is.
 * @throws {FatalError} (1) if the file of `--query-log` is unreadable or invalid.
 */
export async function readSlowQueryMs(
  { queryLog, slowQueryMs }: Config["http"],
  logger: Logger,
): Promise<number | undefined> {
  if (queryLog === undefined) return slowQueryMs || undefined;
  if (queryLog === "stderr") return 0;
  const source = await readSettingsSource(queryLog, "-query-log", logger);
  return parseSettings(source, ({ json, fields, warn }) => {
    const file = fields(json, "the file", ["min_duration", "no_expanded_sql"]);
    if (!booleanField(file, "no_expanded_sql") && file.no_expanded_sql !== undefined) {
      warn("no_expanded_sql is false, but Dust never logs the values of SQL");
    }
    const durationMs = file.min_duration === 0 ? 0 : durationField(file, "min_duration");
    if (durationMs === undefined || durationMs >= 0) return durationMs ?? SLOW_MS_DEFAULT;
    throw new InvalidSettingsError('min_duration must be nanoseconds, or a duration such as "1s"');
  });
}

export function withSlowQueryLog(database: DatabasePort, options: Options): DatabasePort {
  if (options.slowQueryMs === undefined) return database;
  const timed =
    <Request extends Sql>(run: (request: Request) => Promise<DatabaseResponse>) =>
    (request: Request): Promise<DatabaseResponse> => untilLastRow(request, run, options);
  const newTransaction: StreamsPort["newTransaction"] = (settings) => {
    const transaction = database.streams.newTransaction(settings);
    return withMembers(transaction, {
      run: (client, request) => {
        const end = startTiming({ ...request, database: settings.database }, options);
        return transaction.run(client, request).finally(end);
      },
    });
  };
  return withMembers(database, {
    execute: timed((request) => database.execute(request)),
    query: timed((request) => database.query(request)),
    request: timed((request) => database.request(request)),
    streams: withMembers(database.streams, { newTransaction }),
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
  { slowQueryMs = Infinity, clock, logger, nameOf }: Options,
): () => void {
  const [startedMs, database] = [clock.monotonicMs(), nameOf(id)];
  const [texts, isLarge] = [keepSql(body), bodyLength(body) > LARGE_BODY_CHARACTERS];
  return () => {
    const durationMs = clock.monotonicMs() - startedMs;
    if (durationMs < slowQueryMs) return;
    const user = userNameOf(credentials);
    const sql = shapesOf(texts(), { isLarge });
    logger.warn(slowQueryMs === 0 ? "SQL" : "Slow SQL", {
      duration_ms: Math.round(durationMs),
      user,
      database,
      sql,
    });
  };
}

export function logLockExpiry(logger: Logger, expiry: LockExpiry, client: CallerOptions): void {
  logger.warn("Rolled back a transaction that held the write lock", {
    reason: expiry.cause.message,
    held_ms: Math.round(expiry.heldMs),
    waiting: expiry.waitingCount,
    user: userNameOf(client.credentials),
    database: client.database?.name,
    client: client.address,
    via_member: client.relay,
    last_sql: shapeOf(expiry.lastSql),
  });
}

/** The different shapes of a request; of a large one, only the first. */
function shapesOf(texts: readonly string[], { isLarge }: { readonly isLarge: boolean }): string {
  const [first] = texts;
  if (first === undefined) return "(malformed)";
  if (isLarge) return shapeOf(first.slice(0, SHAPE_CHARACTERS_MAX)) + CUT;
  const all = [...new Set(texts.map((sql) => shapeOf(sql)))].join("; ");
  return all.length > SHAPE_CHARACTERS_MAX ? all.slice(0, SHAPE_CHARACTERS_MAX) + CUT : all;
}
