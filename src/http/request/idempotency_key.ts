/**
 * The `Idempotency-Key` of a request, which names a write so that it happens once (rule X2). Not here: what a key may
 * be (command/deduplication.ts).
 */
import { parseAuthorization } from "../../auth/credentials.ts";
import type { ExecuteRequest } from "../../command/request.ts";
import { checkIdempotencyKey } from "../../command/deduplication.ts";
import type { ClientRequest } from "../exchange.ts";

/**
 * The key with its user, in the form of the database port; undefined without a key. The user is whoever the client
 * says it is, also on a node without users: the write may be sent again to one that has them.
 * @throws {OperatingError} `bad_request`
 */
export function idempotencyKey(
  request: ClientRequest,
): Pick<ExecuteRequest, "idempotencyKey" | "idempotencyUser"> | undefined {
  const key = request.headers.get("idempotency-key");
  if (key === null) return undefined;
  checkIdempotencyKey(key);
  const user = parseAuthorization(request.headers.get("authorization") ?? undefined)?.name;
  return { idempotencyKey: key, ...(user === undefined ? {} : { idempotencyUser: user }) };
}
