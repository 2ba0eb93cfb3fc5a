/** How a request names its database: by the path `/d/NAME/`, the header `x-namespace` or its host. */
import { type Refusal, refusal } from "../../auth/token_claims.ts";
import { OperatingError } from "../../base/errors.ts";
import { ROUTE_WORDS } from "../../base/named_database.ts";
import type { ClientRequest } from "../exchange.ts";

const PREFIX = /^\/d(?:\/[^/]*|$)/;

/** `/d/NAME`, or "" if the path has none. */
export function databasePrefix(path: string): string {
  return path.startsWith("/db/") ? "" : PREFIX.exec(path)?.[0] ?? "";
}

/** Without the last slash of its URL, a client replaces the name by its route. */
export function slashRefusal(prefix: string, rest: string): Refusal | undefined {
  if (prefix === "" || rest !== "" && !ROUTE_WORDS.has(prefix.slice("/d/".length))) {
    return undefined;
  }
  return refusal(
    "NAMESPACE_NOT_FOUND",
    "The URL of a database must end with a slash, as in /d/NAME/",
  );
}

/** @param domain with a leading dot. */
export function nameInHost({ url }: ClientRequest, domain: string | undefined): string | undefined {
  if (domain === undefined) return undefined;
  const host = /\/\/([^/:?]*?)\.?(?:[/:?]|$)/.exec(url)?.[1]?.toLowerCase() ?? "";
  return host.endsWith(domain) ? host.slice(0, -domain.length) : undefined;
}

/** @throws {OperatingError} `bad_request` if the request has two names. */
export function namedIn(
  request: ClientRequest,
  prefix: string,
  domain: string | undefined,
): string | undefined {
  const header = request.headers.get("x-namespace") ?? undefined;
  if (prefix === "" && domain === undefined) return header;
  const inPath = prefix === "" ? undefined : prefix.slice("/d/".length);
  const [name, other] = new Set(
    [inPath, header, nameInHost(request, domain)].filter((each) => each !== undefined),
  );
  if (other === undefined) return name;
  throw new OperatingError("bad_request", `The request names two databases, ${name} and ${other}`);
}

export function unknownNamespace(name: string): Refusal {
  return refusal("NAMESPACE_NOT_FOUND", `Namespace \`${name}\` doesn't exist`);
}
