/**
 * The HTTP API as a function from Request to Response. The order of the steps is part of the API
 * contract: common headers, OPTIONS, query string, route, permissions, method, endpoint.
 *
 * Expected failures become responses, here or in the endpoints. Any other exception goes to
 * `crash`, because Deno would turn it into a 500 and keep running.
 */
import { assert } from "../base/assert.ts";
import type { Users } from "../auth/users.ts";
import { OperatingError } from "../base/errors.ts";
import { REQUESTS_IN_FLIGHT_MAX } from "../base/limits.ts";
import type { Clock } from "../os/clock.ts";
import { isOutOfFiles } from "../os/deno_workarounds/deno_out_of_files.ts";
import type { Entropy } from "../os/entropy.ts";
import { AdminEndpoints } from "./endpoints/admin_endpoints.ts";
import { BackupEndpoint } from "./endpoints/backup_endpoint.ts";
import { BootEndpoint } from "./endpoints/boot_endpoint.ts";
import { serveConsole } from "./endpoints/console_endpoint.ts";
import { Counters } from "./counters.ts";
import { DataResponses } from "./response/data_responses.ts";
import { DataEndpoints } from "./endpoints/data_endpoints.ts";
import { ClusterEndpoints } from "./endpoints/cluster_endpoints.ts";
import type { AdminPort, DatabasePort } from "./database_port.ts";
import type { StatusTree } from "../telemetry/status_tree.ts";
import { DelayedCalls } from "./server/delayed_calls.ts";
import { adminErrorResponse } from "./response/error_response.ts";
import {
  asksForWebSocket,
  type Client,
  type ClientRequest,
  type Endpoint,
  type Exchange,
  type Route,
  Routes,
  splitUrl,
} from "./exchange.ts";
import { isCrossOrigin, isFromBrowser, isOwnName } from "./server/cross_origin_guard.ts";
import { BODY_IDLE_MS_MAX, STREAM_IDLE_MS_DEFAULT } from "./limits.ts";
import { HranaEndpoint } from "./hrana/hrana_endpoint.ts";
import { Pipelines } from "./hrana/pipelines.ts";
import { SocketEndpoint } from "./hrana/socket_endpoint.ts";
import { refuseReplica } from "./endpoints/replica_refusal.ts";
import { LoadEndpoint } from "./endpoints/load_endpoint.ts";
import { Uploads } from "./endpoints/uploads.ts";
import { QueryStrings } from "./request/query_string.ts";
import { BodyReader } from "./request/request_body.ts";
import { JSON_TYPE, Responses } from "./response/responses.ts";
import { WriteQueue, type WriteQueueSettings } from "./write_queue.ts";

const CROSS_ORIGIN_MESSAGE =
  "Cross-origin request rejected: -http-allow-origin does not allow this origin";

const UNKNOWN_HOST_MESSAGE =
  "Browser request for an unknown host name rejected (possible DNS rebinding): use localhost, or allow the origin with " +
  "-http-allow-origin";

/** The API's dependencies and settings. */
export interface HttpApiOptions {
  readonly database: DatabasePort;
  readonly admin: AdminPort;
  readonly clock: Clock;
  /** The source of unguessable values, such as Hrana batons. */
  readonly entropy: Entropy;
  /** The build's version, for `X-RQLITE-VERSION`. */
  readonly version: string;
  /** The API address that this node advertises, `host:port`. */
  readonly advertisedAddress: string;
  /** The address that it listens on, `host:port`. */
  readonly bindAddress: string;
  /** The value of `Access-Control-Allow-Origin`; undefined for none. */
  readonly allowOrigin: string | undefined;
  /** This node's host names in lower case, if it is loopback-only and unauthenticated. */
  readonly ownHosts?: readonly string[] | undefined;
  /** Users and their permissions; undefined if authentication is off. */
  readonly users: Users | undefined;
  /** The certificate files, for /status; undefined for plain HTTP. */
  readonly tls?: {
    readonly certificatePath: string;
    readonly keyPath: string;
    readonly verifiesClients: boolean;
  } | undefined;
  readonly writeQueue: WriteQueueSettings;
  /** Maximum body size, 1 to BODY_BYTES_MAX bytes; beyond it, 413. */
  readonly bodyBytesMax: number;
  /** How long a libSQL stream with a transaction or stored SQL may be idle. */
  readonly streamIdleMsMax?: number;
  /** Maximum concurrent requests, 1 to REQUESTS_IN_FLIGHT_MAX; beyond it, 503. */
  readonly requestsInFlightMax: number;
  /** The process's command line, for /debug/vars. */
  readonly commandLine: readonly string[];
  /** Called with a bug or a fatal error; the process should exit. Must not throw. */
  readonly crash: (error: unknown) => void;
}

/** A node's HTTP API. */
export class HttpApi {
  readonly #clock: Clock;
  readonly #responses: Responses;
  readonly #counters = new Counters();
  readonly #queryStrings = new QueryStrings();
  readonly #routes: Routes;
  readonly #users: Users | undefined;
  readonly #allowOrigin: string | undefined;
  readonly #ownHosts: readonly string[] | undefined;
  /** The last Host header that passed validation. Cached because clients repeat it. */
  #lastValidHost = "";
  readonly #bodies: BodyReader;
  readonly #sockets: SocketEndpoint;
  readonly #crash: (error: unknown) => void;
  readonly #inFlightMax: number;
  #inFlight = 0;

  constructor(options: HttpApiOptions) {
    const { database, admin, clock, users, crash, requestsInFlightMax } = options;
    assert(
      requestsInFlightMax >= 1 && requestsInFlightMax <= REQUESTS_IN_FLIGHT_MAX,
      "HttpApi: requestsInFlightMax is out of bounds",
    );
    const counters = this.#counters;
    const responses = new Responses({ ...options, hasUsers: options.users !== undefined });
    const queue = new WriteQueue({
      database,
      clock,
      counters,
      crash,
      settings: options.writeQueue,
    });
    const bodies = new BodyReader({
      stalls: new DelayedCalls({ clock, delayMs: BODY_IDLE_MS_MAX }),
      bodyBytesMax: options.bodyBytesMax,
    });
    const servedBy = options.advertisedAddress;
    let lastId = 0;
    const nextId = (): number => lastId = lastId === Number.MAX_SAFE_INTEGER ? 1 : lastId + 1;
    const dataResponses = new DataResponses({ admin, clock, responses, counters, servedBy });
    const { streamIdleMsMax: idleMsMax = STREAM_IDLE_MS_DEFAULT } = options;
    const pipelines = new Pipelines({ ...options, nextId, idleMsMax });
    this.#clock = clock;
    this.#users = options.users;
    this.#allowOrigin = options.allowOrigin;
    this.#ownHosts = options.ownHosts;
    this.#bodies = bodies;
    this.#responses = responses;
    this.#crash = crash;
    this.#inFlightMax = requestsInFlightMax;
    const { bodyBytesMax, version } = options;
    this.#sockets = new SocketEndpoint({
      pipelines,
      clock,
      counters,
      bodies,
      users,
      bodyBytesMax,
      crash,
    });
    const uploads = new Uploads({ database, clock, responses, bodies, crash });
    this.#routes = routeTable({
      responses,
      version,
      sockets: this.#sockets,
      backup: new BackupEndpoint({ admin, clock, responses, counters }),
      boot: new BootEndpoint({ admin, responses, counters, uploads }),
      data: new DataEndpoints({
        ...{ database, admin, clock, responses, dataResponses, bodies, counters, queue, nextId },
      }),
      hrana: new HranaEndpoint({ pipelines, clock, counters, responses, bodies, users }),
      load: new LoadEndpoint({ database, admin, dataResponses, bodies, uploads, counters }),
      cluster: new ClusterEndpoints({ admin, responses, bodies, servedBy }),
      admin: new AdminEndpoints({
        admin,
        responses,
        counters,
        queue,
        httpStatus: httpStatus(options),
        commandLine: options.commandLine,
      }),
    });
  }

  /** Handles one request. Never rejects. Password checks are limited per `client` address. */
  async handle(request: ClientRequest, client?: Client): Promise<Response> {
    if (this.#inFlight >= this.#inFlightMax) {
      this.#counters.add("overloaded");
      const message = `Too many requests: ${this.#inFlight} are in flight`;
      return this.#responses.error({ status: 503, message });
    }
    this.#inFlight++;
    try {
      return await this.#dispatch(request, client);
    } catch (error) {
      return this.#fail(error);
    } finally {
      this.#inFlight--;
    }
  }

  /** Must be called before the server shuts down. Resolves as `closeSockets` does. */
  onShutdown(): Promise<void> {
    this.#bodies.onShutdown();
    return this.#sockets.stop();
  }

  /** Closes each WebSocket after its running requests, and rolls back its transactions. */
  closeSockets(reason: string): Promise<void> {
    return this.#sockets.closeAll(reason);
  }

  #dispatch(request: ClientRequest, client: Client | undefined): Response | Promise<Response> {
    const startedMs = this.#clock.monotonicMs();
    const { method } = request;
    if (method === "OPTIONS") return this.#responses.empty({ status: 200 });
    const host = request.headers.get("host") ?? "";
    if (host !== this.#lastValidHost && !this.#isValidHost(host, request)) {
      return this.#responses.error({ status: 403, message: UNKNOWN_HOST_MESSAGE });
    }
    const { path, query } = splitUrl(request.url);
    const options = this.#queryStrings.parse(query ?? "");
    const route = this.#routes.find(path);
    if (route === undefined) return this.#responses.empty({ status: 404 });
    if (isCrossOrigin(request, this.#allowOrigin)) {
      return this.#responses.error({ status: 403, message: CROSS_ORIGIN_MESSAGE });
    }
    const exchange = { request, client, path, query, options, startedMs, sender: undefined };
    return this.#users === undefined
      ? this.#serve(route.endpoint, method, exchange)
      : this.#serveUser(this.#users, { route, exchange });
  }

  #isValidHost(host: string, request: ClientRequest): boolean {
    // Deno concatenates host and path into the URL, so a slash in the host would change the path.
    if (host.includes("/")) {
      throw new OperatingError("bad_request", "Invalid request: the Host header contains a slash");
    }
    if (this.#ownHosts !== undefined && !isOwnName(host, this.#ownHosts)) {
      return !isFromBrowser(request);
    }
    this.#lastValidHost = host;
    return true;
  }

  /** Authorizes before checking the method. Rejects with an empty 401 of the endpoint's type. */
  async #serveUser(users: Users, { route, exchange }: {
    readonly route: Route;
    readonly exchange: Exchange;
  }): Promise<Response> {
    const { endpoint } = route;
    const { client, request: { method, headers } } = exchange;
    const permissions = method === "DELETE" ? route.deletePermissions : route.permissions;
    if (permissions.length === 0) return await this.#serve(endpoint, method, exchange);
    const credentials = headers.get("authorization") ?? undefined;
    // Idempotency keys (X2) are scoped to a user, so verify the user even if anyone may write.
    const isAllowed = await users.allows(credentials, permissions, client) &&
      (!headers.has("idempotency-key") || await users.hasValidCredentials(credentials, client));
    if (!isAllowed) {
      this.#counters.add("auth_fail");
      return this.#responses.empty({ status: 401, contentType: endpoint.contentType });
    }
    this.#counters.add("auth_ok");
    const sender = credentials === undefined ? undefined : { credentials };
    return await this.#serve(endpoint, method, { ...exchange, sender });
  }

  #serve(endpoint: Endpoint, method: string, exchange: Exchange): Response | Promise<Response> {
    if (endpoint.methods !== "any" && !endpoint.methods.includes(method)) {
      return this.#responses.empty({ status: 405, contentType: endpoint.contentType });
    }
    return endpoint.handle(exchange);
  }

  #fail(error: unknown): Response {
    if (error instanceof OperatingError) return this.#responses.error(adminErrorResponse(error));
    // Connections have used up the file descriptors. server/server.ts closes them and recovers.
    if (isOutOfFiles(error)) {
      return this.#responses.error({ status: 503, message: "Request failed: too many open files" });
    }
    this.#crash(error);
    return this.#responses.error({ status: 500, message: "Request failed: the node is stopping" });
  }
}

function httpStatus(options: HttpApiOptions): { readonly [key: string]: StatusTree } {
  return {
    ...(options.allowOrigin === undefined ? {} : { allow_origin: options.allowOrigin }),
    auth: options.users === undefined ? "disabled" : "enabled",
    bind_addr: options.bindAddress,
    tls: options.tls === undefined ? { enabled: "false" } : {
      enabled: "true",
      cert_file: options.tls.certificatePath,
      key_file: options.tls.keyPath,
      client_auth: options.tls.verifiesClients ? "RequireAndVerifyClientCert" : "NoClientCert",
      next_protos: ["h2", "http/1.1"],
    },
  };
}

/** Builds the routing table of the whole API. */
function routeTable(endpoints: {
  readonly responses: Responses;
  readonly version: string;
  readonly sockets: SocketEndpoint;
  readonly backup: BackupEndpoint;
  readonly boot: BootEndpoint;
  readonly data: DataEndpoints;
  readonly hrana: HranaEndpoint;
  readonly load: LoadEndpoint;
  readonly admin: AdminEndpoints;
  readonly cluster: ClusterEndpoints;
}): Routes {
  const { responses, version, sockets, backup, boot, data, hrana, load, admin, cluster } =
    endpoints;
  const get = ["GET"];
  const post = ["POST"];
  const getAndPost = ["GET", "POST"];
  const contentType = JSON_TYPE;
  const profiler: Endpoint = {
    methods: "any",
    handle: () => responses.error({ status: 501, message: "The profiler is not available yet" }),
  };
  const toConsole: Endpoint = {
    methods: "any",
    handle: ({ request }) =>
      responses.redirect({
        status: 302,
        location: "/console/",
        ...(request.method === "GET" ? { html: '<a href="/console/">Found</a>.\n\n' } : {}),
      }),
  };
  const root: Endpoint = {
    methods: "any",
    handle: (each) =>
      asksForWebSocket(each.request.method, each.request.headers.get("upgrade"))
        ? sockets.upgrade(each)
        : toConsole.handle(each),
  };
  const replica: Endpoint = { methods: "any", handle: (each) => refuseReplica(each, responses) };
  return new Routes()
    .prefix("/db/execute", { methods: post, contentType, handle: (each) => data.execute(each) })
    .prefix("/db/query", { methods: getAndPost, contentType, handle: (each) => data.query(each) })
    .prefix("/db/request", { methods: post, contentType, handle: (each) => data.request(each) })
    .prefix("/db/backup", { methods: get, handle: (each) => backup.handle(each) })
    .prefix("/db/load", { methods: post, contentType, handle: (each) => load.handle(each) })
    .prefix("/db/sql", { methods: getAndPost, contentType, handle: (each) => data.sql(each) })
    .exact("/v1", { methods: get, handle: () => hrana.version("JSON") })
    .exact("/v2", { methods: get, handle: () => hrana.version("JSON") })
    .exact("/v3", { methods: get, handle: () => hrana.version("JSON") })
    .exact("/v3-protobuf", { methods: get, handle: () => hrana.version("Protobuf") })
    .exact("/v1/execute", { methods: post, handle: (each) => hrana.single(each, "execute") })
    .exact("/v1/batch", { methods: post, handle: (each) => hrana.single(each, "batch") })
    .exact("/v2/pipeline", { methods: post, handle: (each) => hrana.pipeline(each) })
    .exact("/v3/pipeline", { methods: post, handle: (each) => hrana.pipeline(each) })
    .exact("/v3/cursor", { methods: post, handle: (each) => hrana.cursor(each) })
    .exact("/v3-protobuf/pipeline", { methods: post, handle: (each) => hrana.binaryPipeline(each) })
    .exact("/v3-protobuf/cursor", { methods: post, handle: (each) => hrana.binaryCursor(each) })
    .exact("/health", { methods: ["GET", "HEAD"], handle: () => responses.empty({ status: 200 }) })
    .exact("/version", { methods: get, handle: () => responses.text(`dust ${version}`) })
    .exact("/dump", { methods: get, handle: (each) => backup.dump(each) })
    .exact("", root)
    .exact("/", root)
    .exact("/console", {
      methods: "any",
      handle: () => responses.redirect({ status: 301, location: "/console/" }),
    })
    .prefix("/console", {
      methods: ["GET", "HEAD"],
      handle: (each) => serveConsole(each, responses),
    })
    .exact("/boot", { methods: post, handle: (each) => boot.handle(each) })
    .exact("/snapshot", { methods: post, handle: (each) => admin.snapshot(each) })
    .exact("/reap", { methods: post, handle: () => admin.reap() })
    .exact("/leader", {
      methods: getAndPost,
      contentType,
      handle: (each) => each.request.method === "GET" ? admin.leader(each) : cluster.stepDown(each),
    })
    .exact("/licenses", { methods: get, handle: () => admin.licenses() })
    .exact("/metrics", { methods: get, handle: () => admin.metrics() })
    .exact("/debug/vars", { methods: "any", handle: (each) => admin.variables(each) })
    .prefix("/remove", { methods: ["DELETE"], handle: (each) => cluster.remove(each) })
    .exact("/time", { methods: post, handle: (each) => cluster.setTime(each) })
    .exact("/running-write", {
      methods: ["GET", "DELETE"],
      handle: (each) =>
        each.request.method === "GET" ? admin.runningWrite(each) : cluster.cancelWrite(each),
    })
    .prefix("/status", { methods: get, contentType, handle: (each) => admin.status(each) })
    .prefix("/nodes", { methods: get, contentType, handle: (each) => admin.nodes(each) })
    .prefix("/readyz", { methods: get, handle: (each) => admin.readyz(each) })
    .prefix("/debug/pprof", profiler)
    .exact("/info", replica)
    .prefix("/export/", replica)
    .prefix("/sync/", replica)
    .prefix("/wal_log.ReplicationLog/", replica)
    .prefix("/proxy.Proxy/", replica);
}
