/**
 * The request context passed to endpoints (`Exchange`), and the routing table. Paths are matched as
 * sent, exactly or by prefix. Only `//` is normalized, and `..` is not.
 */
import type { Permission } from "../../auth/permission.ts";
import type { Grant } from "../../auth/token_claims.ts";
import type { Origin } from "../../auth/users.ts";
import type { NamedDatabase } from "../../../node/ports/named_databases.ts";
import { type MethodPermissions, methodPermissionsOf, permissionsOf } from "./permissions.ts";
import type { RequestOptions } from "./query_string.ts";
import type { SocketUpgrade } from "./websocket.ts";

/**
 * The subset of `Request` that the API uses, so that a server can supply a cheaper implementation
 * (server/nodejs_request.ts). Header names must be passed in lower case.
 */
export interface ClientRequest
  extends Pick<Request, "method" | "url" | "signal" | "body" | "bytes"> {
  readonly headers: Pick<Headers, "get" | "has"> & { entries(): Iterable<[string, string]> };
}

/** The client that sent a request. */
export interface Client extends Origin {
  /**
   * Calls `onHangUp` when the client disconnects. Returns a function that stops watching. Undefined
   * if the server reports every disconnect through the request's signal.
   */
  readonly watch?: (onHangUp: () => void) => () => void;
  /**
   * Call before responding to a request whose body is still arriving. Undefined if the server lets
   * the rest be read after the response.
   */
  readonly discardBody?: (() => void) | undefined;
  /**
   * Accepts the request as a WebSocket handshake. The endpoint must return the response unchanged.
   * @throws {OperatingError} `bad_request`
   */
  readonly upgrade?: ((upgrade: SocketUpgrade) => Response) | undefined;
}

/** A routed request with a valid query string. */
export interface Exchange {
  readonly request: ClientRequest;
  readonly client: Client | undefined;
  /** `/d/NAME`, or "" if the path has none. */
  readonly prefix?: string;
  /** The database that the request names, which may not exist. */
  readonly databaseName?: string | undefined;
  /** On a route for data: the named database that the client may use. */
  readonly database?: NamedDatabase | undefined;
  /** As sent, without the prefix and the query string. */
  readonly path: string;
  /** The text after the question mark; undefined if there is none. */
  readonly query: string | undefined;
  readonly options: RequestOptions;
  /** When the headers arrived, on the monotonic clock. Milliseconds. */
  readonly startedMs: number;
  /** The client's `Authorization`, for forwarding to the leader; undefined if auth is off. */
  readonly sender: { readonly credentials: string } | undefined;
  /** Whether it comes from a web page that only `--http-allow-origin '*'` admits. */
  readonly isFromAnyPage?: boolean;
  /** What the client's token allows, and until when; undefined without one. */
  readonly grant?: Partial<Grant> | undefined;
}

/** The handler of one route. */
export interface Endpoint {
  /** The allowed methods. Others get 405. */
  readonly methods: readonly string[] | "any";
  /** Load balancers probe it, some with OPTIONS, which must then be answered as GET is. */
  readonly isHealthCheck?: boolean;
  /** If the request names a database other than the default, it needs only the permissions for that one's data. */
  readonly isDataIfNamed?: boolean;
  /** It changes nothing, even with POST. */
  readonly isReadOnly?: boolean;
  /** It admits clients to a blocked database, and fails each of their statements. */
  readonly isHrana?: boolean;
  /** Its response is the same whichever database the request names, even an unknown one. */
  readonly ignoresDatabase?: boolean;
  /** A browser's EventSource cannot send a header, so its token may be the parameter `access_token`. */
  readonly isEventSource?: boolean;
  /** The content type to set even on an empty 401 or 405; undefined for none. */
  readonly contentType?: string;
  /** @throws {OperatingError} which `adminErrorResponse` turns into a response. */
  readonly handle: (exchange: Exchange) => Response | Promise<Response>;
}

/** An endpoint and the permissions it requires. */
export interface Route {
  readonly endpoint: Endpoint;
  readonly permissions: readonly Permission[];
  /** These replace `permissions` for some methods. */
  readonly methodPermissions: MethodPermissions;
}

function routeOf(key: string, endpoint: Endpoint): Route {
  return { endpoint, permissions: permissionsOf(key), methodPermissions: methodPermissionsOf(key) };
}

/** The routing table. */
export class Routes {
  readonly #exact = new Map<string, Route>();
  readonly #prefixes: { readonly prefix: string; readonly route: Route }[] = [];

  /** Adds a route that matches exactly `path`. */
  exact(path: string, endpoint: Endpoint): this {
    this.#exact.set(path, routeOf(path, endpoint));
    return this;
  }

  /** Adds a route that matches every path starting with `prefix`. Earlier routes win. */
  prefix(prefix: string, endpoint: Endpoint): this {
    const route = routeOf(`${prefix}*`, endpoint);
    if (!this.#exact.has(prefix)) this.#exact.set(prefix, route);
    this.#prefixes.push({ prefix, route });
    return this;
  }

  find(path: string): Route | undefined {
    return this.#exact.get(path) ??
      this.#prefixes.find((each) => path.startsWith(each.prefix))?.route;
  }
}

/** Whether a request with this method and `Upgrade` header is a WebSocket handshake. */
export function asksForWebSocket(
  method: string | undefined,
  upgrade: string | null | undefined,
): boolean {
  return method === "GET" && upgrade?.toLowerCase() === "websocket";
}

/**
 * Clients add a slash to a base URL that already ends with one. Where the name of a database belongs,
 * two slashes mean an empty name, and the next word must not take its place.
 */
const REPEATED_SLASHES = /(?<!^\/+d|\/v1\/+namespaces)\/{2,}/g;

/** Splits a URL into path and query string. `new URL()` would cost a sixth of a short request. */
export function splitUrl(
  url: string,
): { readonly path: string; readonly query: string | undefined } {
  const authority = url.indexOf("://") + 3;
  const slash = url.indexOf("/", authority);
  const mark = url.indexOf("?", authority);
  const path = slash === -1 ? "" : url.slice(slash, mark === -1 ? url.length : mark);
  return {
    path: path.includes("//") ? path.replace(REPEATED_SLASHES, "/") : path,
    query: mark === -1 ? undefined : url.slice(mark + 1),
  };
}
