/**
 * Reads the `Idempotency-Key` header. Idempotency keys (X2) ensure that a retried write is applied
 * only once. The key's syntax is defined in command/deduplication.ts.
 */
import { createHash } from "node:crypto";
import { parseAuthorization, scopedId } from "../../auth/credentials.ts";
import type { CatalogKey } from "../../../command/command.ts";
import { attemptAt, type AttemptId, type ExecuteRequest } from "../../../command/request.ts";
import { checkIdempotencyKey } from "../../../command/deduplication.ts";
import type { ClientRequest } from "../shared/exchange.ts";

/** Has the replicated time at which its request was first sent, in milliseconds. */
const TIMED_KEY = /^dust-(\d{13})-./;

/**
 * Returns the key and its user as `ExecuteRequest` fields, or undefined if there is no key. The
 * user name comes from `Authorization` even if this node has authentication off, because the write
 * may be retried on a node that has it on.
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

/** The id (X3) of a request to a libSQL route, without its user. @throws as `idempotencyKey` */
export function attemptOf({ headers }: ClientRequest): AttemptId | undefined {
  const key = headers.get("idempotency-key");
  if (key === null) return undefined;
  checkIdempotencyKey(key);
  const [time, isFirst] = [TIMED_KEY.exec(key)?.[1], headers.has("dust-first-attempt")];
  return time === undefined
    ? { id: key, sinceMs: 0, isFirst }
    : attemptAt(Number(time), key, isFirst);
}

/** For /db/execute and /db/request, where a key with a time is a request id (X3). @throws as `idempotencyKey` */
export function writeKey(
  request: ClientRequest,
): Pick<ExecuteRequest, "idempotencyKey" | "idempotencyUser" | "requestId"> | undefined {
  const attempt = attemptOf(request);
  if (attempt === undefined) return undefined;
  if (attempt.sinceMs === 0) return idempotencyKey(request);
  const id = scopedId(attempt.id, request.headers.get("authorization") ?? undefined);
  return { requestId: { ...attempt, id } };
}

/** The key of a request that changes the catalog, whose `content` a retry must repeat. @throws as `idempotencyKey` */
export function catalogKey(
  request: ClientRequest,
  content: readonly string[],
): CatalogKey | undefined {
  const { idempotencyKey: key, idempotencyUser: user = "" } = idempotencyKey(request) ?? {};
  return key === undefined ? undefined : { id: hashOf([user, key]), hash: hashOf(content) };
}

/** The catalog stores it, so it must not change. */
function hashOf(parts: readonly string[]): string {
  return createHash("sha256").update(JSON.stringify(parts)).digest("hex").slice(0, 32);
}
