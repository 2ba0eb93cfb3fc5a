/** POST /db/optimize. Only the leader serves it, as in rqlite. */
import { OperatingError } from "../../../base/errors/errors.ts";
import { DEFAULT_NAME } from "../../../base/names/named_database.ts";
import type { DatabasesPort } from "../../../node/ports/clients.ts";
import type { AdminPort } from "../shared/database_port.ts";
import type { Exchange } from "../shared/exchange.ts";
import { unknownNamespace } from "../request/namespace.ts";
import type { Responses } from "../response/responses.ts";

const LIMIT_DEFAULT = 1_000;
/** SQLite would drop the higher bits. */
const LIMIT_MAX = 2 ** 31 - 1;

export interface OptimizeOptions {
  readonly admin: AdminPort;
  readonly databases: DatabasesPort;
  readonly responses: Responses;
}

export async function serveOptimize(
  exchange: Exchange,
  { admin, databases, responses }: OptimizeOptions,
): Promise<Response> {
  const { request, query, databaseName: name = DEFAULT_NAME, options } = exchange;
  const limit = limitOf(new URLSearchParams(query).get("limit"));
  const database = name === DEFAULT_NAME ? undefined : await databases.find(name);
  if (database !== undefined) databases.assertOpen(database);
  else if (name !== DEFAULT_NAME) return responses.refusal(404, unknownNamespace(name));
  const leaderUrl = await admin.leaderUrlFor(undefined, options);
  if (leaderUrl !== undefined) {
    return options.redirect
      ? responses.toLeader(leaderUrl, { ...exchange, database })
      : responses.error({ status: 503, message: "not leader: ask the leader, or add ?redirect" });
  }
  const count = await admin.optimize({ database, limit, signal: request.signal });
  return responses.json(`{"tables_optimized":${count}}\n`);
}

function limitOf(text: string | null): number {
  if (text === null) return LIMIT_DEFAULT;
  if (/^\d{1,10}$/.test(text) && Number(text) <= LIMIT_MAX) return Number(text);
  throw new OperatingError("bad_request", `limit must be an integer from 0 to ${LIMIT_MAX}`);
}
