/** How a request names its database: by the path `/d/NAME/`, a header or its host. */
import { Buffer } from "node:buffer";
import { type Refusal, refusal } from "../../auth/token_claims.ts";
import { OperatingError } from "../../../base/errors/errors.ts";
import { ROUTE_WORDS } from "../../../base/names/named_database.ts";
import type { ClientRequest } from "../shared/exchange.ts";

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

/** @throws {OperatingError} `bad_request` if the request has two names, or a malformed one. */
export function namedIn(
  request: ClientRequest,
  prefix: string,
  domain: string | undefined,
): string | undefined {
  const header = request.headers.get("x-namespace") ?? undefined;
  const encoded = request.headers.get("x-namespace-bin");
  if (prefix === "" && domain === undefined && encoded === null) return header;
  const inPath = prefix === "" ? undefined : prefix.slice("/d/".length);
  const decoded = encoded === null ? undefined : decodeName(encoded);
  const [name, other] = new Set(
    [inPath, header, decoded, nameInHost(request, domain)].filter((each) => each !== undefined),
  );
  if (other === undefined) return name;
  throw new OperatingError("bad_request", `The request names two databases, ${name} and ${other}`);
}

/** `x-namespace-bin` is gRPC's binary metadata: Base64, usually without padding. */
function decodeName(encoded: string): string {
  // Buffer skips what is not Base64, so the name must encode to the same text.
  const name = Buffer.from(encoded, "base64").toString();
  const padded = Buffer.from(name).toString("base64");
  if (name !== "" && (encoded === padded || encoded === padded.replaceAll("=", ""))) return name;
  throw new OperatingError(
    "bad_request",
    "The header x-namespace-bin must be one database name in Base64",
  );
}

export function unknownNamespace(name: string): Refusal {
  return refusal("NAMESPACE_NOT_FOUND", `Namespace \`${name}\` doesn't exist`);
}
