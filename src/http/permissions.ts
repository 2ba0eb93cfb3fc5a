/**
 * The permissions that each route requires when authentication is on (`--auth`). A user needs all
 * that are listed. A route missing from the table fails at startup, so none is public by mistake.
 */
import { assertDefined } from "../base/assert.ts";
import type { Permission } from "../auth/permission.ts";

/** Keys are exact paths, or prefixes if they end in `*`. */
const REQUIRED_PERMISSIONS: Readonly<Record<string, readonly Permission[]>> = {
  "": [],
  "/": [],
  "/boot": ["load"],
  "/console": [],
  "/console*": ["ui"],
  "/db/backup*": ["backup"],
  "/db/execute*": ["execute"],
  "/db/load*": ["load"],
  "/db/query*": ["query"],
  "/db/request*": ["query", "execute"],
  "/db/sql*": ["query"],
  "/debug/pprof*": ["status"],
  "/debug/vars": ["status"],
  "/leader": ["leader-ops"],
  "/licenses": ["status"],
  "/metrics": ["status"],
  "/nodes*": ["status"],
  "/readyz*": ["ready"],
  "/reap": ["snapshot"],
  "/remove*": ["remove"],
  // Shows SQL, which may contain data.
  "/running-write": ["status", "query"],
  "/snapshot": ["snapshot"],
  "/status*": ["status"],
  "/time": ["leader-ops"],
  "/v2": [],
  // These check `execute` for each statement that writes.
  "/v2/pipeline": ["query"],
  "/v3": [],
  "/v3/cursor": ["query"],
  "/v3/pipeline": ["query"],
};

/** Routes on which DELETE needs other permissions than the table above gives. */
const DELETE_PERMISSIONS: Readonly<Record<string, readonly Permission[]>> = {
  "/running-write": ["leader-ops"],
};

/** Returns the permissions that a DELETE request on a route requires. */
export function deletePermissionsOf(route: string): readonly Permission[] {
  return DELETE_PERMISSIONS[route] ?? permissionsOf(route);
}

/** Returns the permissions that a route requires; empty for a public route. */
export function permissionsOf(route: string): readonly Permission[] {
  return assertDefined(
    REQUIRED_PERMISSIONS[route],
    `permissionsOf: no permissions are defined for ${route}`,
  );
}
