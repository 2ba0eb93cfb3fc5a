/**
 * What the claims of a token allow, by the rules of libSQL's server. `a` is `ro` or `rw`, and `id`
 * names a namespace. If there is a `p`, it replaces both with lists of namespaces.
 *
 * A named database also needs its `epoch`. Otherwise a token could not be revoked, and would work for a
 * later database of that name.
 */
import { type DatabaseSettings, DEFAULT_NAME } from "../../base/names/named_database.ts";
import type { Permission } from "./permission.ts";

/** In place of a name or an epoch: all named databases. */
export const ANY = "*";

/** The named database that a request is for. It has no settings if it does not exist. */
export interface DatabaseScope {
  readonly name: string;
  readonly settings?: Pick<DatabaseSettings, "epoch" | "acceptsNameTokens">;
}

export type Claims = Readonly<Record<string, unknown>>;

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
const SCOPES = [
  ["rw", WRITE],
  ["rwa", WRITE],
  ["ddl", WRITE],
  ["ro", READ],
  ["roa", READ],
] as const;
const ACCESS: ReadonlyMap<unknown, ReadonlySet<Permission>> = new Map(
  [["rw", WRITE], ["ro", READ], ["roa", READ]],
);

const OTHER_NAMESPACE = refusal("AUTH_NAMESPACE", "The JWT is for another namespace");
const OTHER_EPOCH = refusal(
  "AUTH_NAMESPACE",
  "The JWT was revoked, or lacks the claim epoch of its database (dust db config shows it)",
);

export function refusal(code: string, message: string): Refusal {
  return { kind: "refusal", code, message };
}

export function invalidToken(reason: string): Refusal {
  return refusal("AUTH_JWT_INVALID", `The JWT is invalid: ${reason}`);
}

/** Reads the claims of a token whose signature is verified. A claim that is null is absent. */
export function grantOf(claims: Claims, database?: DatabaseScope): Grant | Refusal {
  const [exp, nbf] = [claims.exp ?? Infinity, claims.nbf ?? -Infinity];
  if (typeof exp !== "number" || typeof nbf !== "number") {
    return invalidToken("its claims exp and nbf must be numbers, in seconds since 1970");
  }
  // RFC 7519 4.1.3: a token for another service must not work here because of a shared key.
  if ((claims.aud ?? undefined) !== undefined) {
    return invalidToken("it has the claim aud, so it is meant for another service");
  }
  const permissions = permissionsOf(
    claims,
    database === undefined ? DEFAULT_NAME : claims.epoch === ANY ? ANY : database.name,
  );
  if ("kind" in permissions) return permissions;
  if (database !== undefined && !hasEpoch(claims, database)) return OTHER_EPOCH;
  return { kind: "grant", permissions, fromMs: nbf * 1000, untilMs: exp * 1000 };
}

function permissionsOf(
  { a, id, p = null }: Claims,
  namespace: string,
): ReadonlySet<Permission> | Refusal {
  const permissions = ACCESS.get(a ?? "rw");
  if (permissions === undefined) return invalidToken('its claim a must be "ro" or "rw"');
  if (p === null) return (id ?? DEFAULT_NAME) === namespace ? permissions : OTHER_NAMESPACE;
  if (typeof p !== "object") return invalidToken("its claim p must be an object");
  for (const [name, granted] of SCOPES) {
    const namespaces: unknown = Object(Object(p)[name]).ns;
    if (Array.isArray(namespaces) && namespaces.includes(namespace)) return granted;
  }
  return OTHER_NAMESPACE;
}

function hasEpoch({ epoch = null }: Claims, { settings }: DatabaseScope): boolean {
  if (settings === undefined || epoch === ANY) return true;
  return epoch === null ? settings.acceptsNameTokens : [epoch].flat().includes(settings.epoch);
}
