/**
 * One request on its way to its endpoint, and the table of routes that finds it. Paths are matched as they were
 * sent, literally or by prefix: `//` and `..` mean nothing.
 */
import type { Permission } from "../auth/permission.ts";
import type { Origin } from "../auth/users.ts";
import { permissionsOf } from "./permissions.ts";
import type { RequestOptions } from "./request/query_string.ts";

/** What the API uses of a `Request`, which a server may make by itself (server/nodejs_server.ts). Names of headers in lower case. */
export interface ClientRequest
  extends Pick<Request, "method" | "url" | "signal" | "body" | "text" | "bytes"> {
  readonly headers: Pick<Headers, "get" | "has">;
}

/** Who has sent a request. */
export interface Client extends Origin {
  /**
   * Calls `onHangUp` once the client has hung up, unless the function that it returns is called before. Undefined where
   * the signals of all requests tell of that.
   */
  readonly watch?: (onHangUp: () => void) => () => void;
}

/** A request whose query string was good, at its endpoint. */
export interface Exchange {
  readonly request: ClientRequest;
  readonly client: Client | undefined;
  /** As it was sent, without the query string. */
  readonly path: string;
  /** What followed the question mark; undefined without one. */
  readonly query: string | undefined;
  readonly options: RequestOptions;
  /** When its headers had arrived, on the monotonic clock. Milliseconds. */
  readonly startedMs: number;
  /** The client's `Authorization`, sent along when the leader has to answer; undefined on a node without users. */
  readonly sender: { readonly credentials: string } | undefined;
}

/** What answers the requests to one path. */
export interface Endpoint {
  /** Methods it takes, or `any`; all others are answered with 405. */
  readonly methods: readonly string[] | "any";
  /** The content type that even an empty 401 or 405 carries; undefined for none. */
  readonly contentType?: string;
  /** @throws {OperatingError} answered as adminErrorAnswer says. */
  readonly handle: (exchange: Exchange) => Response | Promise<Response>;
}

/** An endpoint, and who may use it. */
export interface Route {
  readonly endpoint: Endpoint;
  readonly permissions: readonly Permission[];
}

/** The table of routes. */
export class Routes {
  readonly #exact = new Map<string, Route>();
  readonly #prefixes: { readonly prefix: string; readonly route: Route }[] = [];

  /** Adds a path that must match whole. */
  exact(path: string, endpoint: Endpoint): this {
    this.#exact.set(path, { endpoint, permissions: permissionsOf(path) });
    return this;
  }

  /** Adds a path whose every continuation matches too; what was added earlier wins. */
  prefix(prefix: string, endpoint: Endpoint): this {
    const route = { endpoint, permissions: permissionsOf(`${prefix}*`) };
    if (!this.#exact.has(prefix)) this.#exact.set(prefix, route);
    this.#prefixes.push({ prefix, route });
    return this;
  }

  /** The route of a path, or undefined. */
  find(path: string): Route | undefined {
    return this.#exact.get(path) ??
      this.#prefixes.find((each) => path.startsWith(each.prefix))?.route;
  }
}

/** Path and query string of a request's URL, by hand: `new URL()` costs a sixth of a short request. */
export function splitUrl(
  url: string,
): { readonly path: string; readonly query: string | undefined } {
  const authority = url.indexOf("://") + 3;
  const slash = url.indexOf("/", authority);
  const mark = url.indexOf("?", authority);
  if (mark === -1) return { path: slash === -1 ? "" : url.slice(slash), query: undefined };
  return {
    path: slash === -1 || slash > mark ? "" : url.slice(slash, mark),
    query: url.slice(mark + 1),
  };
}
