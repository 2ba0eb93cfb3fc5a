/** The `x-namespace` header, with which a libSQL client selects one of a server's databases. */
import { NAMESPACE, type Refusal, refusal } from "../../auth/token_claims.ts";
import type { ClientRequest } from "../exchange.ts";

/** Refuses all but the default namespace, or tenants would share one database without knowing. */
export function namespaceRefusal({ headers }: ClientRequest): Refusal | undefined {
  const name = headers.get("x-namespace");
  if (name === null || name === NAMESPACE) return undefined;
  return refusal(
    "NAMESPACE_NOT_FOUND",
    `Namespace \`${name}\` doesn't exist: Dust has one database, the namespace "${NAMESPACE}"`,
  );
}
