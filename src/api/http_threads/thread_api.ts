/**
 * The API of an HTTP thread. It serves the requests that clients send at a high rate with the same
 * endpoints as the main thread, and relays the rest.
 */
import type { Users } from "../auth/users.ts";
import { DEFAULT_NAME } from "../../base/names/named_database.ts";
import type { Counters } from "../http/shared/counters.ts";
import { Dispatcher } from "../http/dispatcher.ts";
import { addDataRoutes, DataEndpoints } from "../http/endpoints/data_endpoints.ts";
import { addPipelineRoutes, HranaEndpoint } from "../http/endpoints/hrana_endpoint.ts";
import { type Client, type ClientRequest, Routes, splitUrl } from "../http/shared/exchange.ts";
import { SMALL_BODY_BYTES_MAX } from "../http/limits.ts";
import { databasePrefix } from "../http/request/namespace.ts";
import { BodyReader } from "../http/request/request_body.ts";
import { DataResponses } from "../http/response/data_responses.ts";
import { Responses } from "../http/response/responses.ts";
import type { ServedApi } from "../http/server/http_server.ts";
import type { DataPort } from "../../node/ports/clients.ts";
import type { NamedDatabase } from "../../node/ports/named_databases.ts";
import type { Clock } from "../../base/os/clock.ts";
import { DenoEntropy } from "../../base/os/deno_entropy.ts";
import { RelayClient } from "./relay_client.ts";
import type { ChannelToMain, ThreadSetup } from "./services.ts";
import type { ThreadCatalog } from "./thread_catalog.ts";
import { SlowUploads } from "../http/request/slow_uploads.ts";
import { ThreadPipelines } from "./thread_pipelines.ts";

/** Each thread takes the ids of its reads from a range of this size. The main thread's is first. */
const IDS_PER_THREAD = 2 ** 45;

/** Matches a query string that may have the key `queue`, which can also be spelled with escapes. */
const MAY_QUEUE = /queue|%/;

export class ThreadApi implements ServedApi {
  readonly relay: RelayClient;
  readonly pipelines: ThreadPipelines;
  readonly #routes: Routes;
  readonly #catalog: ThreadCatalog;
  readonly #bodies: BodyReader;
  readonly #dispatcher: Dispatcher;

  constructor(setup: ThreadSetup, { main, database, users, catalog, counters, clock }: {
    readonly users: Users | undefined;
    readonly catalog: ThreadCatalog;
    readonly counters: Counters;
    readonly main: ChannelToMain;
    readonly database: DataPort;
    readonly clock: Clock;
  }) {
    const responses = new Responses({ ...setup, hasUsers: users !== undefined });
    const bodies = new BodyReader({ clock, bodyBytesMax: setup.bodyBytesMax });
    const dataResponses = new DataResponses({
      ...{ clock, responses, counters, servedBy: setup.advertisedAddress },
      clusterId: () => this.pipelines.clusterId,
      admin: { leaderUrlFor: (level, options) => main.call("leaderUrlFor", { level, ...options }) },
    });
    let count = 0;
    const nextId = (): number => setup.number * IDS_PER_THREAD + count++ % IDS_PER_THREAD;
    const slowUploads = new SlowUploads(database, clock);
    const data = new DataEndpoints({
      database,
      clock,
      dataResponses,
      bodies,
      slowUploads,
      counters,
      nextId,
    });
    const pipelines = this.pipelines = new ThreadPipelines(main, {
      ...{ database, clock, nextId, entropy: new DenoEntropy(), bodyBytesMax: setup.bodyBytesMax },
      hasStrictQuotes: setup.hasStrictQuotes,
    });
    const { unread } = dataResponses;
    const hrana = new HranaEndpoint({
      pipelines,
      clock,
      counters,
      responses,
      unread,
      bodies,
      slowUploads,
      users,
    });
    const routes = this.#routes = addDataRoutes(addPipelineRoutes(new Routes(), hrana), data);
    this.relay = new RelayClient({ main, responses, clock });
    this.#catalog = catalog;
    this.#bodies = bodies;
    this.#dispatcher = new Dispatcher({
      ...setup,
      ...{ routes, users, responses, counters, clock },
    });
  }

  handle(request: ClientRequest, client: Client): Promise<Response> {
    const { path, query = "" } = splitUrl(request.url);
    const prefix = databasePrefix(path);
    const name = isServedHere(request, this.#routes, { path: path.slice(prefix.length), query })
      ? this.#dispatcher.databaseOf(request, prefix)
      : undefined;
    if (name === DEFAULT_NAME) return this.#dispatcher.handle(request, client);
    const serve = (database: NamedDatabase | undefined): Promise<Response> =>
      database === undefined
        ? this.relay.handle(request, client)
        : this.#dispatcher.handle(request, client, database);
    const known = name === undefined ? undefined : this.#catalog.find(name);
    return name === undefined || known !== undefined
      ? serve(known)
      : this.#catalog.fetch(name).then(serve);
  }

  /** The main thread has closed the WebSockets by now. */
  onShutdown(): Promise<void> {
    this.#bodies.onShutdown();
    return Promise.resolve();
  }
}

/** Large bodies are relayed, so that one budget limits them all. */
function isServedHere(
  request: ClientRequest,
  routes: Routes,
  { path, query }: { readonly path: string; readonly query: string },
): boolean {
  const isData = routes.find(path) !== undefined &&
    !(path.startsWith("/db/execute") && MAY_QUEUE.test(query));
  if (!isData || request.method === "GET") return isData;
  return Number(request.headers.get("content-length") ?? Infinity) <= SMALL_BODY_BYTES_MAX;
}
