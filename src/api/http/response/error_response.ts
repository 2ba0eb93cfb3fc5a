/**
 * Maps the code of an `OperatingError` to an HTTP response. A request that the node cannot serve now, and
 * that has had no effect, gets status 503. A write whose outcome is unknown keeps status 200, because
 * gorqlite and rqlite-js repeat a request after an error status, and could apply it twice.
 */
import { hasReason } from "../../../base/errors/error_reasons.ts";
import type { ErrorCode, OperatingError } from "../../../base/errors/errors.ts";

/** How an error is sent to the client. */
export type ErrorResponse =
  /** Status 200, with `error` beside `results`. `isInResults` repeats it there, where pyrqlite looks. */
  | { readonly kind: "envelope"; readonly message: string; readonly isInResults: boolean }
  /** An error status, with the message as plain text. */
  | { readonly kind: "text"; readonly status: number; readonly message: string };

/** `message` overrides the error's own, where rqlite's API has one fixed text for all causes. */
type Outcome = "envelope" | { readonly status: number; readonly message?: string };

const OUTCOME: { readonly [code in ErrorCode]: Outcome } = {
  bad_request: { status: 400 },
  too_large: { status: 413 },
  not_leader: { status: 503, message: "leader not found" },
  not_ready: { status: 503 },
  overloaded: { status: 503 },
  disk_full: { status: 507 },
  timeout: { status: 503 },
  canceled: { status: 408 },
  stale_read: "envelope",
  outcome_unknown: "envelope",
  unauthorized: { status: 401 },
  conflict: { status: 409 },
  key_reused: { status: 422 },
  keys_full: { status: 429 },
  session_refused: { status: 503 },
  index_not_reached: { status: 408 },
  quarantined: { status: 503 },
  server_error: { status: 500 },
  internal: "envelope",
};

/** Maps an error of `/db/execute`, `/db/query` or `/db/request`. */
export function dataErrorResponse(error: OperatingError): ErrorResponse {
  const outcome = OUTCOME[error.code];
  if (outcome === "envelope") {
    // Clients of rqlite know the bodies of these two, and neither can hide a lost write.
    const isInResults = error.code !== "stale_read" && !hasReason(error, "disallowed_pragma");
    return { kind: "envelope", message: error.message, isInResults };
  }
  return { kind: "text", status: outcome.status, message: outcome.message ?? error.message };
}

/** Maps an error of any other endpoint. These have no envelope, so they use status 500 instead. */
export function adminErrorResponse(
  error: OperatingError,
): { readonly status: number; readonly message: string } {
  const response = dataErrorResponse(error);
  if (response.kind === "text") return response;
  return { status: 500, message: response.message };
}
