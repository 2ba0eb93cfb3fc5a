/**
 * What the claims of a token allow, by the rules of libSQL's server. `a` is `ro` or `rw`, and `id`
 * names a namespace. If there is a `p`, it replaces both with lists of namespaces.
 */
import type { Permission } from "./permission.ts";

/** libSQL's name for the namespace of a server with one database. Dust has no other. */
export const NAMESPACE = "default";

/** Why a request is refused, for the client. The codes are those of libSQL, where it has one. */
export interface Refusal {
  readonly kind: "refusal";
  readonly code: string;
  readonly message: string;
}

/** What a token allows, and when: `[fromMs, untilMs)` on the wall clock. Both may be infinite. */
export interface Grant {
  readonly kind: "grant";
  readonly permissions: ReadonlySet<Permission>;
  readonly fromMs: number;
  readonly untilMs: number;
}

/** Not `backup`: a copy of the file may contain deleted rows, which no query returns. */
const READ: ReadonlySet<Permission> = new Set(["query", "dump"]);
const WRITE: ReadonlySet<Permission> = new Set([...READ, "execute"]);

/** The members of `p`, the strongest first. Dust has no ATTACH, so `rwa` and `roa` add nothing. */
const SCOPES = [["rw", WRITE], ["rwa", WRITE], ["ddl", WRITE], ["ro", READ], [
  "roa",
  READ,
]] as const;
const ACCESS: ReadonlyMap<unknown, ReadonlySet<Permission>> = new Map(
  [["rw", WRITE], ["ro", READ], ["roa", READ]],
);

const OTHER_NAMESPACE = refusal(
  "AUTH_NAMESPACE",
  `The JWT is for another namespace: Dust has one database, the namespace "${NAMESPACE}"`,
);

export function refusal(code: string, message: string): Refusal {
  return { kind: "refusal", code, message };
}

export function invalidToken(reason: string): Refusal {
  return refusal("AUTH_JWT_INVALID", `The JWT is invalid: ${reason}`);
}

/** Reads the claims of a token whose signature is verified. A claim that is null is absent. */
export function grantOf(claims: Readonly<Record<string, unknown>>): Grant | Refusal {
  const [exp, nbf] = [claims.exp ?? Infinity, claims.nbf ?? -Infinity];
  if (typeof exp !== "number" || typeof nbf !== "number") {
    return invalidToken("its claims exp and nbf must be numbers, in seconds since 1970");
  }
  // RFC 7519 4.1.3: a token for another service must not work here because of a shared key.
  if ((claims.aud ?? undefined) !== undefined) {
    return invalidToken("it has the claim aud, so it is meant for another service");
  }
  const permissions = permissionsOf(claims);
  if ("kind" in permissions) return permissions;
  return { kind: "grant", permissions, fromMs: nbf * 1000, untilMs: exp * 1000 };
}

function permissionsOf(
  { a, id, p = null }: Readonly<Record<string, unknown>>,
): ReadonlySet<Permission> | Refusal {
  const permissions = ACCESS.get(a ?? "rw");
  if (permissions === undefined) return invalidToken('its claim a must be "ro" or "rw"');
  if (p === null) return (id ?? NAMESPACE) === NAMESPACE ? permissions : OTHER_NAMESPACE;
  if (typeof p !== "object") return invalidToken("its claim p must be an object");
  for (const [name, granted] of SCOPES) {
    const namespaces: unknown = Object(Object(p)[name]).ns;
    if (Array.isArray(namespaces) && namespaces.includes(NAMESPACE)) return granted;
  }
  return OTHER_NAMESPACE;
}
