/**
 * The permissions that a user can have, under rqlite's names. http/shared/permissions.ts defines which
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
  "optimize",
  "remove",
  "promote",
  "demote",
  "leader-ops",
  "ui",
  "join",
  "join-read-only",
  "join-read-replica",
  // It grants nothing: the progress of CDC travels in the log.
  "cdc-hwm-update",
  "databases",
] as const;

/** Those that are granted for each database on its own. */
export const DATA_PERMISSIONS: readonly Permission[] = [
  "execute",
  "query",
  "load",
  "backup",
  "dump",
  "optimize",
];

/** `dump` is the part of `backup` that tokens have too. The `--auth` file cannot name it. */
export type Permission = typeof PERMISSIONS[number] | "dump";

export function isPermission(text: unknown): text is Permission {
  return PERMISSIONS.some((each) => each === text);
}

/**
 * Expands `given`: `all` implies every permission but `databases`, `backup` implies `dump`, and
 * `join-read-replica` implies `join-read-only`.
 */
export function impliedBy(given: readonly Permission[]): ReadonlySet<Permission> {
  const implied = new Set(given.includes("all") ? PERMISSIONS : given);
  if (!given.includes("databases")) implied.delete("databases");
  if (implied.has("backup")) implied.add("dump");
  if (implied.has("join-read-replica")) implied.add("join-read-only");
  return implied;
}
