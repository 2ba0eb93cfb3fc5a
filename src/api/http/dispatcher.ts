/**
 * Takes a request to its endpoint. The order of the steps is part of the API contract: common
 * headers, OPTIONS, query string, route, namespace, permissions, method, endpoint.
 *
 * Expected failures become responses, here or in the endpoints. Any other exception fails the
 * request with status 500 (base/errors/internal_errors.ts).
 */
import { parseToken } from "../auth/credentials.ts";
import type { Users } from "../auth/users.ts";
import { assert } from "../../base/errors/assert.ts";
import { OperatingError } from "../../base/errors/errors.ts";
import { requestFailure } from "../../base/errors/internal_errors.ts";
import { REQUESTS_IN_FLIGHT_MAX } from "../../base/limits.ts";
import { DEFAULT_NAME } from "../../base/names/named_database.ts";
import type { DatabasesPort } from "../../node/ports/clients.ts";
import type { NamedDatabase } from "../../node/ports/named_databases.ts";
import type { Clock } from "../../base/os/clock.ts";
import type { Counters } from "./shared/counters.ts";
import {
  admitToDatabase,
  type DatabaseAccessOptions,
  type DatabaseAdmission,
  isOpenlyUnknown,
} from "./access/database_access.ts";
import {
  asksForWebSocket,
  type Client,
  type ClientRequest,
  type Endpoint,
  type Exchange,
  type Route,
  type Routes,
  splitUrl,
} from "./shared/exchange.ts";
import { isAboutData } from "./shared/permissions.ts";
import { databasePrefix, namedIn, slashRefusal, unknownNamespace } from "./request/namespace.ts";
import { QueryStrings } from "./shared/query_string.ts";
import { adminErrorResponse } from "./response/error_response.ts";
import type { Responses } from "./response/responses.ts";
import { isCrossOrigin, isFromBrowser, isOwnName } from "./server/cross_origin_guard.ts";

const CROSS_ORIGIN_MESSAGE =
  "Cross-origin request rejected: -http-allow-origin does not allow this origin";

const ANY_ORIGIN_MESSAGE =
  "Cross-origin request rejected: with -http-allow-origin '*', a page can write only with a token; " +
  "or name its origin in that flag, or this node's host name in -http-allow-host";

const UNKNOWN_HOST_MESSAGE =
  "Browser request for an unknown host name rejected (possible DNS rebinding): use localhost or an IP address, " +
  "or allow the name with -http-allow-host";

/** Can be sent to another thread. */
export interface DispatcherSettings {
  /** The value of `Access-Control-Allow-Origin`; undefined for none. */
  readonly allowOrigin: string | undefined;
  /** The names by which a browser may address this node; undefined for any. @see isOwnName */
  readonly ownHosts?: readonly string[] | undefined;
  /** @see nameInHost */
  readonly databaseDomain?: string | undefined;
  /** Maximum concurrent requests, 1 to REQUESTS_IN_FLIGHT_MAX; beyond it, 503. */
  readonly requestsInFlightMax: number;
  /** Its one element counts the requests in flight on all threads. */
  readonly inFlight: Int32Array<SharedArrayBuffer>;
}

export interface DispatcherOptions extends DispatcherSettings {
  readonly routes: Routes;
  /** An HTTP thread has none, and passes the database to `handle`. */
  readonly databases?: DatabasesPort;
  /** Undefined if authentication is off. */
  readonly users: Users | undefined;
  readonly responses: Responses;
  readonly counters: Counters;
  readonly clock: Clock;
}

/** One per thread that serves HTTP. */
export class Dispatcher {
  isStopping = false;
  readonly #clock: Clock;
  readonly #responses: Responses;
  readonly #counters: Counters;
  readonly #queryStrings = new QueryStrings();
  readonly #routes: Routes;
  readonly #users: Users | undefined;
  readonly #access: DatabaseAccessOptions | undefined;
  readonly #domain: string | undefined;
  readonly #allowOrigin: string | undefined;
  readonly #ownHosts: readonly string[] | undefined;
  /** The last well-formed Host header. Cached because clients repeat it. */
  #lastHost = { text: "", isOwn: true };
  readonly #inFlightMax: number;
  readonly #inFlight: Int32Array<SharedArrayBuffer>;

  constructor(options: DispatcherOptions) {
    const { requestsInFlightMax } = options;
    assert(
      requestsInFlightMax >= 1 && requestsInFlightMax <= REQUESTS_IN_FLIGHT_MAX,
      "Dispatcher: requestsInFlightMax is out of bounds",
    );
    this.#clock = options.clock;
    this.#responses = options.responses;
    this.#counters = options.counters;
    this.#routes = options.routes;
    this.#users = options.users;
    this.#access = options.databases && { users: options.users, databases: options.databases };
    this.#domain = options.databaseDomain;
    this.#allowOrigin = options.allowOrigin;
    this.#ownHosts = options.ownHosts;
    this.#inFlightMax = requestsInFlightMax;
    this.#inFlight = options.inFlight;
  }

  /**
   * Handles one request. Never rejects. Password checks are limited per `client` address.
   * @param database on an HTTP thread, the named one that `databaseOf` gives. It must refuse nothing.
   */
  async handle(
    request: ClientRequest,
    client?: Client,
    database?: NamedDatabase,
  ): Promise<Response> {
    const inFlight = Atomics.add(this.#inFlight, 0, 1);
    let response: Response;
    try {
      response = inFlight < this.#inFlightMax
        ? await this.#dispatch(request, client, database)
        : this.#refuseOverload(inFlight);
    } catch (error) {
      response = this.#fail(request, requestFailure(error));
    } finally {
      Atomics.sub(this.#inFlight, 0, 1);
    }
    if (response.status >= 400 && mayBePyrqlite(request)) {
      response.headers.set("connection", "close");
    }
    return response;
  }

  #refuseOverload(inFlight: number): Response {
    this.#counters.add("overloaded");
    const message = `Too many requests: ${inFlight} are in flight`;
    return this.#responses.error({ status: 503, message });
  }

  /** The name of the database that a request for data is about; undefined if `handle` would refuse its naming. */
  databaseOf(request: ClientRequest, prefix: string): string | undefined {
    try {
      return namedIn(request, prefix, this.#domain) ??
        this.#users?.homeOf(request.headers.get("authorization") ?? undefined) ?? DEFAULT_NAME;
    } catch (error) {
      if (error instanceof OperatingError) return undefined;
      throw error;
    }
  }

  #dispatch(
    request: ClientRequest,
    client: Client | undefined,
    database: NamedDatabase | undefined,
  ): Response | Promise<Response> {
    const startedMs = this.#clock.monotonicMs();
    const { method } = request;
    if (method === "OPTIONS" && !this.#isProbe(request)) {
      return request.headers.has("access-control-request-method")
        ? this.#responses.preflight()
        : this.#responses.empty({ status: 200 });
    }
    const mayBeRebound = this.#mayBeRebound(request);
    // With `*`, every page may read anyway.
    if (mayBeRebound && this.#allowOrigin !== "*") {
      return this.#responses.error({ status: 403, message: UNKNOWN_HOST_MESSAGE });
    }
    const { path: whole, query } = splitUrl(request.url);
    const prefix = databasePrefix(whole);
    const path = whole.slice(prefix.length);
    const needsSlash = path !== "" || !asksForWebSocket(method, request.headers.get("upgrade"));
    const cut = needsSlash ? slashRefusal(prefix, path) : undefined;
    if (cut !== undefined) return this.#responses.refusal(404, cut);
    const options = this.#queryStrings.parse(query ?? "");
    const route = this.#routes.find(path);
    if (route === undefined) return this.#responses.empty({ status: 404 });
    const isFromAnyPage = mayBeRebound || isCrossOrigin(request, this.#allowOrigin);
    if (isFromAnyPage && !this.#admitsAnyPage(request, route)) {
      const message = this.#allowOrigin === "*" ? ANY_ORIGIN_MESSAGE : CROSS_ORIGIN_MESSAGE;
      return this.#responses.error({ status: 403, message });
    }
    const databaseName = route.endpoint.ignoresDatabase === true
      ? undefined
      : namedIn(request, prefix, this.#domain);
    const exchange = {
      request,
      client,
      prefix,
      databaseName,
      database,
      path,
      query,
      options,
      startedMs,
      isFromAnyPage,
      sender: undefined,
      grant: undefined,
    };
    return this.#users === undefined && databaseName === undefined
      ? this.#serve(route.endpoint, method, exchange)
      : this.#admit(route, exchange);
  }

  /**
   * With `*`, a page may read, and may write with a token, which no browser adds by itself. The token
   * is verified later, as a WebSocket's is in its `hello`; without keys, it would be ignored.
   */
  #admitsAnyPage({ method, headers }: ClientRequest, { endpoint }: Route): boolean {
    if (this.#allowOrigin !== "*") return false;
    const hasKeys = this.#users?.tokens !== undefined;
    if (asksForWebSocket(method, headers.get("upgrade"))) return hasKeys;
    return method === "GET" || method === "HEAD" || endpoint.isReadOnly === true ||
      hasKeys && parseToken(headers.get("authorization") ?? undefined) !== undefined;
  }

  /** Whether an OPTIONS request comes from a load balancer, and is not a CORS preflight. */
  #isProbe({ url, headers }: ClientRequest): boolean {
    const { path } = splitUrl(url);
    return this.#routes.find(path.slice(databasePrefix(path).length))?.endpoint.isHealthCheck ===
        true &&
      !headers.has("access-control-request-method");
  }

  /** @throws {OperatingError} `bad_request` if the Host header is malformed. */
  #mayBeRebound(request: ClientRequest): boolean {
    const text = request.headers.get("host") ?? "";
    if (text !== this.#lastHost.text) {
      // Deno concatenates host and path into the URL, so a slash in the host would change the path.
      if (text.includes("/")) {
        throw new OperatingError(
          "bad_request",
          "Invalid request: the Host header contains a slash",
        );
      }
      const isOwn = this.#ownHosts === undefined || isOwnName(text, this.#ownHosts);
      this.#lastHost = { text, isOwn };
    }
    return !this.#lastHost.isOwn && this.#users?.isPublic !== false && isFromBrowser(request);
  }

  /** Authorizes before checking the method. A 401 is empty unless it is about a token. */
  async #admit(route: Route, exchange: Exchange): Promise<Response> {
    const [{ endpoint }, users] = [route, this.#users];
    const { client, databaseName: name, request: { method, headers } } = exchange;
    const listed = route.methodPermissions.get(method) ?? route.permissions;
    const isNamedReport = endpoint.isDataIfNamed === true &&
      (name ?? DEFAULT_NAME) !== DEFAULT_NAME;
    const permissions = isNamedReport ? listed.filter((each) => isAboutData([each])) : listed;
    const access = name !== undefined || users?.hasHomes === true ? this.#access : undefined;
    const isData = access !== undefined && (isNamedReport || endpoint.isDataIfNamed !== true) &&
      isAboutData(permissions);
    if (access !== undefined && name !== undefined && !isData) {
      // A node's own name may be in the domain of the databases.
      const isByHost = exchange.prefix === "" && !headers.has("x-namespace") &&
        !headers.has("x-namespace-bin");
      if (!isByHost && await isOpenlyUnknown(access, name)) {
        return this.#responses.refusal(404, unknownNamespace(name));
      }
    }
    if (permissions.length === 0) return await this.#serve(endpoint, method, exchange);
    const credentials = headers.get("authorization") ??
      (endpoint.isEventSource === true ? bearerIn(exchange.query) : undefined);
    const { decision, database }: DatabaseAdmission = isData
      ? await admitToDatabase(access, {
        name,
        credentials,
        permissions,
        origin: client,
        isHrana: endpoint.isHrana,
      })
      : {
        decision: await users?.decide(credentials, permissions, client, exchange.database),
        database: exchange.database,
      };
    if (decision === undefined) {
      return await this.#serve(endpoint, method, { ...exchange, database });
    }
    if (decision.kind === "refusal" && decision.code === "NAMESPACE_NOT_FOUND") {
      return this.#responses.refusal(404, decision);
    }
    // Idempotency keys (X2) are scoped to a user, so verify the user even if anyone may write.
    const isAllowed = decision.kind === "grant" &&
      (!headers.has("idempotency-key") || await users?.hasValidCredentials(credentials, client));
    if (!isAllowed) {
      this.#counters.add("auth_fail");
      if (decision.kind === "refusal") return this.#responses.refusal(401, decision);
      return this.#responses.empty({ status: 401, contentType: endpoint.contentType });
    }
    this.#counters.add("auth_ok");
    const sender = credentials === undefined ? undefined : { credentials };
    return await this.#serve(endpoint, method, { ...exchange, sender, grant: decision, database });
  }

  #serve(endpoint: Endpoint, method: string, exchange: Exchange): Response | Promise<Response> {
    if (endpoint.methods !== "any" && !endpoint.methods.includes(method)) {
      return this.#responses.empty({ status: 405, contentType: endpoint.contentType });
    }
    if (this.isStopping && endpoint.isHealthCheck === true) {
      return this.#responses.error({ status: 503, message: "this node is stopping" });
    }
    return endpoint.handle(exchange);
  }

  #fail({ method, url }: ClientRequest, error: OperatingError): Response {
    const { status, message } = adminErrorResponse(error);
    const isRead = method === "GET" || method === "HEAD" ||
      splitUrl(url).path.endsWith("/db/query");
    const isUnknown = error.code === "server_error" && !isRead;
    return this.#responses.error({
      status,
      message: isUnknown ? `${message}; its outcome is unknown` : message,
    });
  }
}

/**
 * Whether the request has the default headers of Python's `http.client`. pyrqlite does not read the body
 * of an error. If that connection stays open, it sends its next statement there, cannot read the response,
 * and sends the statement again. A proxy must close its own connection, as those in docs/ do.
 */
function mayBePyrqlite({ headers }: ClientRequest): boolean {
  return !headers.has("user-agent") && headers.get("accept-encoding") === "identity";
}

/** Only a token, which expires. A password does not belong in a URL. */
function bearerIn(query: string | undefined): string | undefined {
  const credentials = `Bearer ${new URLSearchParams(query).get("access_token")}`;
  return parseToken(credentials) && credentials;
}
