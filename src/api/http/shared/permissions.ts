/**
 * The permissions that each route requires when authentication is on. A user or token needs all
 * that are listed. A route missing from the table fails at startup, so none is public by mistake.
 */
import { assertDefined } from "../../../base/errors/assert.ts";
import { DATA_PERMISSIONS, type Permission } from "../../auth/permission.ts";

/** Keys are exact paths, or prefixes if they end in `*`. */
export const REQUIRED_PERMISSIONS: Readonly<Record<string, readonly Permission[]>> = {
  "": [],
  // A WebSocket is authorized by its `hello` message, like /v2/pipeline.
  "/": [],
  "/activity": ["status"],
  "/activity/*": ["status", "leader-ops"],
  "/boot": ["load"],
  "/console": [],
  "/console*": ["ui"],
  "/db/backup*": ["backup"],
  "/db/changes": ["query"],
  "/db/execute*": ["execute"],
  "/db/live": ["query"],
  "/db/load*": ["load"],
  "/db/optimize": ["optimize"],
  "/db/query*": ["query"],
  "/db/request*": ["query", "execute"],
  "/db/sql*": ["query"],
  "/debug/pprof*": ["status"],
  "/debug/vars": ["status"],
  "/demote": ["demote"],
  "/dump": ["dump"],
  "/export/*": [],
  "/health": [],
  "/history/flush": ["load"],
  "/info": [],
  "/leader": ["leader-ops"],
  "/licenses": ["status"],
  "/metrics": ["status"],
  "/nodes*": ["status"],
  "/promote": ["promote"],
  "/proxy.Proxy/*": [],
  "/readyz*": ["ready"],
  "/reap": ["snapshot"],
  "/remove*": ["remove"],
  // Shows SQL, which may contain data.
  "/running-write": ["status", "query"],
  "/snapshot": ["snapshot"],
  "/statements": ["status", "query"],
  "/status*": ["status"],
  "/sync/*": [],
  "/time": ["leader-ops"],
  "/v1": [],
  // The libSQL routes that need `query` check `execute` for each statement that writes.
  "/v1/batch": ["query"],
  "/v1/execute": ["query"],
  "/v1/namespaces*": ["databases"],
  "/v2": [],
  "/v2/pipeline": ["query"],
  "/v3": [],
  "/v3/cursor": ["query"],
  "/v3/pipeline": ["query"],
  "/v3-protobuf": [],
  "/v3-protobuf/cursor": ["query"],
  "/v3-protobuf/pipeline": ["query"],
  "/version": [],
  "/wal_log.ReplicationLog/*": [],
};

export type MethodPermissions = ReadonlyMap<string, readonly Permission[]>;

/** The methods that need other permissions than the table above gives for their route. */
const METHOD_PERMISSIONS: Readonly<Record<string, MethodPermissions>> = {
  "": new Map([["POST", ["query"]]]),
  "/": new Map([["POST", ["query"]]]),
  "/running-write": new Map([["DELETE", ["leader-ops"]]]),
  "/statements": new Map([["DELETE", ["execute"]]]),
};

/** Returns the exceptions to `permissionsOf`, by method. */
export function methodPermissionsOf(route: string): MethodPermissions {
  return METHOD_PERMISSIONS[route] ?? new Map();
}

/** Returns the permissions that a route requires; empty for a public route. */
export function permissionsOf(route: string): readonly Permission[] {
  return assertDefined(
    REQUIRED_PERMISSIONS[route],
    `permissionsOf: no permissions are defined for ${route}`,
  );
}

/** Whether a route with these permissions works on one database. The others are about the cluster. */
export function isAboutData(permissions: readonly Permission[]): boolean {
  return permissions.length > 0 && permissions.every((each) => DATA_PERMISSIONS.includes(each));
}
