/**
 * The permissions that a user can have, under rqlite's names. http/permissions.ts defines which
 * ones each endpoint requires.
 */

export const PERMISSIONS = [
  "all",
  "execute",
  "query",
  "load",
  "backup",
  "status",
  "ready",
  "snapshot",
  "remove",
  "leader-ops",
  "ui",
  "join",
  "join-read-only",
  "join-read-replica",
] as const;

export type Permission = typeof PERMISSIONS[number];

export function isPermission(text: unknown): text is Permission {
  return PERMISSIONS.some((each) => each === text);
}

/**
 * Expands `given`: `all` implies every permission, and `join-read-replica` implies
 * `join-read-only`.
 */
export function impliedBy(given: readonly Permission[]): ReadonlySet<Permission> {
  if (given.includes("all")) return new Set(PERMISSIONS);
  const joins = given.includes("join-read-only") || given.includes("join-read-replica");
  return new Set<Permission>([...given, ...(joins ? ["join-read-only" as const] : [])]);
}
