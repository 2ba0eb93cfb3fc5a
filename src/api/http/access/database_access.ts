/** Decides whether a client may use the database that it names. Only one that may learns whether it exists. */
import type { Permission } from "../../auth/permission.ts";
import type { Decision, Origin, Users } from "../../auth/users.ts";
import { DEFAULT_NAME } from "../../../base/names/named_database.ts";
import type { DatabasesPort } from "../../../node/ports/clients.ts";
import type { NamedDatabase } from "../../../node/ports/named_databases.ts";
import { unknownNamespace } from "../request/namespace.ts";

export interface AccessRequest {
  /** Undefined for the user's home, or else the default database. */
  readonly name: string | undefined;
  readonly credentials: string | undefined;
  readonly permissions: readonly Permission[];
  readonly origin: Origin | undefined;
  /** @see Endpoint.isHrana */
  readonly isHrana?: boolean | undefined;
}

export interface DatabaseAdmission {
  /** Undefined if it is allowed because authentication is off. */
  readonly decision: Decision | undefined;
  /** Undefined for the default database. */
  readonly database?: NamedDatabase | undefined;
}

export interface DatabaseAccessOptions {
  /** Undefined if authentication is off. */
  readonly users: Users | undefined;
  readonly databases: DatabasesPort;
}

/** @throws {OperatingError} if the database is blocked, or no leader can tell whether it exists. */
export async function admitToDatabase(
  { users, databases }: DatabaseAccessOptions,
  request: AccessRequest,
): Promise<DatabaseAdmission> {
  const { credentials, permissions, origin, name = users?.homeOf(credentials) ?? DEFAULT_NAME } =
    request;
  if (name === DEFAULT_NAME) {
    return { decision: await users?.decide(credentials, permissions, origin) };
  }
  const database = await databases.find(name);
  const decision = database !== undefined || databases.isInUse
    ? await users?.decide(credentials, permissions, origin, database ?? { name })
    : undefined;
  if (decision !== undefined && decision.kind !== "grant") return { decision };
  if (database === undefined) return { decision: unknownNamespace(name) };
  if (request.isHrana === true) databases.assertAdmitted(database);
  else databases.assertOpen(database);
  return { decision, database };
}

/** For the routes that are not about data. Once there are tenants, they tell a stranger of none. */
export async function isOpenlyUnknown(
  { users, databases }: DatabaseAccessOptions,
  name: string,
): Promise<boolean> {
  if (name === DEFAULT_NAME || users !== undefined && databases.isInUse) return false;
  return await databases.find(name) === undefined;
}
