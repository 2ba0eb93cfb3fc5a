/** GET /v1/namespaces: the named databases with their settings, and with `sort` also their sizes and activity. */
import { OperatingError } from "../../../base/errors/errors.ts";
import {
  DATABASE_ORDERS,
  type DatabaseOrder,
  DATABASES_MAX,
} from "../../../base/names/named_database.ts";
import type { DatabasesPort } from "../../../node/ports/clients.ts";
import type { NamedDatabase } from "../../../node/ports/named_databases.ts";
import type { Clock } from "../../../base/os/clock.ts";
import { databaseActivity } from "../../../base/telemetry/statement_counters.ts";
import type { AdminPort } from "../shared/database_port.ts";
import type { Exchange } from "../shared/exchange.ts";
import { settingsJson } from "../request/database_settings.ts";

const PAGE_LENGTH = 1_000;

const FORK_POLL_MS = 200;
const FORK_WAIT_MS_MAX = 10 * 60_000;
const MEMBER_TIMEOUT_MS = 5_000;

export interface NamespaceListOptions {
  readonly databases: DatabasesPort;
  readonly admin: Pick<AdminPort, "nodes">;
  readonly clock: Clock;
}

/** @throws {OperatingError} */
export async function listNamespaces(
  { query }: Exchange,
  options: NamespaceListOptions,
): Promise<object> {
  const parameters = new URLSearchParams(query);
  const [after, sort] = [parameters.get("after") ?? "", parameters.get("sort")];
  const limit = Number(parameters.get("limit") ?? PAGE_LENGTH);
  const limitMax = sort === null ? PAGE_LENGTH : DATABASES_MAX;
  if (!Number.isInteger(limit) || limit < 1 || limit > limitMax) {
    throw new OperatingError("bad_request", `limit must be from 1 to ${limitMax}`);
  }
  const order = DATABASE_ORDERS.find((each) => each === sort);
  if (sort !== null && order === undefined) {
    throw new OperatingError("bad_request", `sort must be one of ${DATABASE_ORDERS.join(", ")}`);
  }
  if (parameters.has("after_forks")) await untilForked(options);
  const rest = (await options.databases.list()).filter(({ name }) => name > after)
    .sort((left, right) => left.name < right.name ? -1 : 1);
  const namespaces = order === undefined
    ? rest.slice(0, limit).map(entryOf)
    : await withUsage(rest, { order, limit }, options.databases);
  const hasNext = rest.length > limit && (order ?? "name") === "name";
  return { namespaces, next: hasNext ? rest[limit - 1]?.name : null };
}

function entryOf({ name, settings }: NamedDatabase): object {
  return { name, ...settingsJson(settings) };
}

/** The greatest first. Only an order by size has to measure more than one page. */
async function withUsage(
  all: readonly NamedDatabase[],
  { order, limit }: { readonly order: DatabaseOrder; readonly limit: number },
  databases: DatabasesPort,
): Promise<readonly object[]> {
  const activity = databaseActivity().list();
  const allSizes = order === "size" ? await databases.sizes(all) : undefined;
  const keyOf = {
    name: () => 0,
    size: ({ id }: NamedDatabase) => Number(allSizes?.get(id)) || 0,
    quota: ({ settings }: NamedDatabase) => settings.sizeBytesMax,
    requests: ({ id }: NamedDatabase) => activity.get(id)?.requestCount ?? 0,
    time: ({ id }: NamedDatabase) => activity.get(id)?.timeMs ?? 0,
  }[order];
  const page = all.toSorted((left, right) => keyOf(right) - keyOf(left)).slice(0, limit);
  const sizes = allSizes ?? await databases.sizes(page);
  return page.map((database) => {
    const [size, recent] = [sizes.get(database.id), activity.get(database.id)];
    return {
      ...entryOf(database),
      ...typeof size === "number"
        ? { size_bytes: size }
        : { size_bytes: null, size_error: size?.message },
      recent_requests: recent?.requestCount ?? 0,
      recent_seconds: Math.round((recent?.timeMs ?? 0) * 1e3) / 1e6,
    };
  });
}

/** Waits for the forks that reachable members have begun. A fork is listed long after its source was copied. */
async function untilForked({ admin, clock }: NamespaceListOptions): Promise<void> {
  for (const startedMs = clock.monotonicMs();; await clock.sleep(FORK_POLL_MS)) {
    const waitedMs = clock.monotonicMs() - startedMs;
    const members = await admin.nodes({ timeoutMs: MEMBER_TIMEOUT_MS, nonVoters: true });
    const busy = members.find(({ contact }) =>
      contact.reachable && (contact.health?.forkAgeMs ?? -1) >= waitedMs
    );
    if (busy === undefined) return;
    if (waitedMs > FORK_WAIT_MS_MAX) {
      throw new OperatingError("timeout", `A fork on node ${busy.id} has not finished`);
    }
  }
}
