/** What a client hears in place of all results of its request, because of what the log knows (F7). */
import { OperatingError } from "../base/errors/errors.ts";

/**
 *   rolled_back    no attempt can commit the transaction any more
 *   unknown        an attempt may have committed it
 *   expired        this request has had no effect, and cannot continue it
 *   results_lost   it has committed, but the results of the request were not kept
 *   key_reused     the request's id belongs to another request
 */
export type Verdict = "rolled_back" | "unknown" | "expired" | "results_lost" | "key_reused";

export class VerdictError extends OperatingError {
  readonly verdict: Verdict;
  readonly reason: OperatingError;

  constructor(verdict: Verdict, reason: OperatingError | string) {
    const error = typeof reason === "string" ? new OperatingError("conflict", reason) : reason;
    super("bad_request", `Cannot continue the transaction: ${error.message}`);
    this.verdict = verdict;
    this.reason = error;
  }
}

export function keyReused(): VerdictError {
  return new VerdictError("key_reused", "Idempotency-Key was used before, with another request");
}
