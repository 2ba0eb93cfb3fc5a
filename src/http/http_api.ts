/**
 * The HTTP API as a function from Request to Response. The order is part of the contract: common headers,
 * OPTIONS, the query string, the route, permission, the method, the endpoint.
 *
 * Failures that are expected become answers here or before; anything else goes to `crash`, because
 * the runtime would turn it into a 500 and go on as if nothing had happened.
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
import { DataAnswers } from "./response/data_responses.ts";
import { DataEndpoints } from "./endpoints/data_endpoints.ts";
import { ClusterEndpoints } from "./endpoints/cluster_endpoints.ts";
import type { AdminPort, DatabasePort } from "./database_port.ts";
import type { FactTree } from "../telemetry/status_tree.ts";
import { DelayedCalls } from "./server/delayed_calls.ts";
import { adminErrorAnswer } from "./response/error_response.ts";
import {
  type Client,
  type ClientRequest,
  type Endpoint,
  type Exchange,
  type Route,
  Routes,
  splitUrl,
} from "./exchange.ts";
import { isOfBrowser, isOfForeignPage, isOwnName } from "./server/cross_origin_guard.ts";
import { BODY_IDLE_MS_MAX } from "./limits.ts";
import { HranaEndpoint } from "./hrana/hrana_endpoint.ts";
import { LoadEndpoint } from "./endpoints/load_endpoint.ts";
import { QueryStrings } from "./request/query_string.ts";
import { BodyReader } from "./request/request_body.ts";
import { JSON_TYPE, Responses } from "./response/responses.ts";
import { WriteQueue, type WriteQueueSettings } from "./write_queue.ts";

const FOREIGN_PAGE =
  "Cannot take this from a page of another origin: -http-allow-origin does not name it";

const FOREIGN_NAME =
  "Cannot take this from a browser under that name, which may be a foreign page's: use localhost, or name its origin with " +
  "-http-allow-origin";

/** What the API needs to know and to call. */
export interface HttpApiOptions {
  readonly database: DatabasePort;
  readonly admin: AdminPort;
  readonly clock: Clock;
  /** For what nobody may guess. */
  readonly entropy: Entropy;
  /** The build's version, for `X-RQLITE-VERSION`. */
  readonly version: string;
  /** Where this node says that its API is, `host:port`. */
  readonly advertisedAddress: string;
  /** Where it listens, `host:port`. */
  readonly bindAddress: string;
  /** The value of `Access-Control-Allow-Origin`; undefined for none. */
  readonly allowOrigin: string | undefined;
  /** For a node that only its own machine reaches, and everybody there: its names, in lower case. */
  readonly ownHosts?: readonly string[] | undefined;
  /** Who may do what; undefined: everybody everything. */
  readonly users: Users | undefined;
  /** The files of its certificate, for /status; undefined: none, HTTP in the clear. */
  readonly tls?: {
    readonly certificatePath: string;
    readonly keyPath: string;
    readonly verifiesClients: boolean;
  } | undefined;
  readonly writeQueue: WriteQueueSettings;
  /** Largest body, 1 to BODY_BYTES_MAX bytes; past it, 413. */
  readonly bodyBytesMax: number;
  /** Requests that are read or answered at once, 1 to REQUESTS_IN_FLIGHT_MAX; past it, 503. */
  readonly requestsInFlightMax: number;
  /** The program's own arguments, for /debug/vars. */
  readonly commandLine: readonly string[];
  /** Takes a failure that is a bug or the end of the node; the process should exit. Must not throw. */
  readonly crash: (error: unknown) => void;
}

/** The API of one node. */
export class HttpApi {
  readonly #clock: Clock;
  readonly #responses: Responses;
  readonly #counters = new Counters();
  readonly #queryStrings = new QueryStrings();
  readonly #routes: Routes;
  readonly #users: Users | undefined;
  readonly #allowOrigin: string | undefined;
  readonly #ownHosts: readonly string[] | undefined;
  /** The last one that was good: clients send the same again and again. */
  #goodHost = "";
  readonly #bodies: BodyReader;
  readonly #crash: (error: unknown) => void;
  readonly #inFlightMax: number;
  #inFlight = 0;

  constructor(options: HttpApiOptions) {
    const { database, admin, clock, entropy, crash, requestsInFlightMax } = options;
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
    const answers = new DataAnswers({ admin, clock, responses, counters, servedBy });
    this.#clock = clock;
    this.#users = options.users;
    this.#allowOrigin = options.allowOrigin;
    this.#ownHosts = options.ownHosts;
    this.#bodies = bodies;
    this.#responses = responses;
    this.#crash = crash;
    this.#inFlightMax = requestsInFlightMax;
    this.#routes = routeTable({
      responses,
      backup: new BackupEndpoint({ admin, clock, responses, counters }),
      boot: new BootEndpoint({ database, admin, responses, counters, bodies }),
      data: new DataEndpoints({
        ...{ database, admin, clock, responses, answers, bodies, counters, queue, nextId },
      }),
      hrana: new HranaEndpoint({ database, clock, counters, entropy, responses, bodies, nextId }),
      load: new LoadEndpoint({ database, answers, bodies, counters }),
      cluster: new ClusterEndpoints({ admin, responses, bodies, servedBy }),
      admin: new AdminEndpoints({
        admin,
        responses,
        counters,
        queue,
        httpFacts: httpFacts(options),
        commandLine: options.commandLine,
      }),
    });
  }

  /** Answers one request. Never rejects. By the address of `client` password checks are limited. */
  async handle(request: ClientRequest, client?: Client): Promise<Response> {
    if (this.#inFlight >= this.#inFlightMax) {
      this.#counters.add("overloaded");
      const message = `Cannot take request: ${this.#inFlight} are in work`;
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

  /** To be called before the server is shut down. */
  onShutdown(): void {
    this.#bodies.onShutdown();
  }

  #dispatch(request: ClientRequest, client: Client | undefined): Response | Promise<Response> {
    const startedMs = this.#clock.monotonicMs();
    const { method } = request;
    if (method === "OPTIONS") return this.#responses.empty({ status: 200 });
    const host = request.headers.get("host") ?? "";
    if (host !== this.#goodHost && !this.#isGoodHost(host, request)) {
      return this.#responses.error({ status: 403, message: FOREIGN_NAME });
    }
    const { path, query } = splitUrl(request.url);
    const options = this.#queryStrings.parse(query ?? "");
    const route = this.#routes.find(path);
    if (route === undefined) return this.#responses.empty({ status: 404 });
    if (isOfForeignPage(request, this.#allowOrigin)) {
      return this.#responses.error({ status: 403, message: FOREIGN_PAGE });
    }
    const exchange = { request, client, path, query, options, startedMs, sender: undefined };
    return this.#users === undefined
      ? this.#serve(route.endpoint, method, exchange)
      : this.#serveUser(this.#users, { route, exchange });
  }

  #isGoodHost(host: string, request: ClientRequest): boolean {
    // The runtime glues host and path together: a slash in the host would move the path's start.
    if (host.includes("/")) {
      throw new OperatingError("bad_request", "Cannot take request: its host holds a slash");
    }
    if (this.#ownHosts !== undefined && !isOwnName(host, this.#ownHosts)) {
      return !isOfBrowser(request);
    }
    this.#goodHost = host;
    return true;
  }

  /** Checks the user before the method. A refusal is an empty 401 with the endpoint's content type. */
  async #serveUser(users: Users, { route, exchange }: {
    readonly route: Route;
    readonly exchange: Exchange;
  }): Promise<Response> {
    const { endpoint, permissions } = route;
    const { client, request: { method, headers } } = exchange;
    if (permissions.length === 0) return await this.#serve(endpoint, method, exchange);
    const credentials = headers.get("authorization") ?? undefined;
    // An idempotency key belongs to its user, also where everybody may write (rule X2).
    const isAllowed = await users.allows(credentials, permissions, client) &&
      (!headers.has("idempotency-key") || await users.isHonest(credentials, client));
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
    if (error instanceof OperatingError) return this.#responses.error(adminErrorAnswer(error));
    // Connections have taken them all. The server lets these go, and answers again in a moment (server/server.ts).
    if (isOutOfFiles(error)) {
      return this.#responses.error({ status: 503, message: "Cannot answer: too many open files" });
    }
    this.#crash(error);
    return this.#responses.error({ status: 500, message: "Cannot answer: the node is stopping" });
  }
}

function httpFacts(options: HttpApiOptions): { readonly [key: string]: FactTree } {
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

/** Every path of the API. */
function routeTable(endpoints: {
  readonly responses: Responses;
  readonly backup: BackupEndpoint;
  readonly boot: BootEndpoint;
  readonly data: DataEndpoints;
  readonly hrana: HranaEndpoint;
  readonly load: LoadEndpoint;
  readonly admin: AdminEndpoints;
  readonly cluster: ClusterEndpoints;
}): Routes {
  const { responses, backup, boot, data, hrana, load, admin, cluster } = endpoints;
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
  return new Routes()
    .prefix("/db/execute", { methods: post, contentType, handle: (each) => data.execute(each) })
    .prefix("/db/query", { methods: getAndPost, contentType, handle: (each) => data.query(each) })
    .prefix("/db/request", { methods: post, contentType, handle: (each) => data.request(each) })
    .prefix("/db/backup", { methods: get, handle: (each) => backup.handle(each) })
    .prefix("/db/load", { methods: post, contentType, handle: (each) => load.handle(each) })
    .prefix("/db/sql", { methods: getAndPost, contentType, handle: (each) => data.sql(each) })
    .exact("/v2", { methods: get, handle: () => hrana.version() })
    .exact("/v3", { methods: get, handle: () => hrana.version() })
    .exact("/v2/pipeline", { methods: post, handle: (each) => hrana.pipeline(each) })
    .exact("/v3/pipeline", { methods: post, handle: (each) => hrana.pipeline(each) })
    .exact("/v3/cursor", { methods: post, handle: (each) => hrana.cursor(each) })
    .exact("", toConsole)
    .exact("/", toConsole)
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
    .prefix("/status", { methods: get, contentType, handle: (each) => admin.status(each) })
    .prefix("/nodes", { methods: get, contentType, handle: (each) => admin.nodes(each) })
    .prefix("/readyz", { methods: get, handle: (each) => admin.readyz(each) })
    .prefix("/debug/pprof", profiler);
}
