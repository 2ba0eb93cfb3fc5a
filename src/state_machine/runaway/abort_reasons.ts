/**
 * Error messages for runaway writes (A4) that are aborted after a dry run. The leader puts the text
 * into the decision entry, so all replicas return the same one.
 */
import type { DryRunOutcome } from "../writer/vacuum.ts";

const TIMEOUT_REASON = "execute timeout";
const REASONS: { readonly [outcome in DryRunOutcome]: string } = {
  finished: "",
  full_early: "",
  endless: "statement aborted: it exceeded the step limit for a write",
  oversized: "statement aborted: it needs more memory than the smallest node has for a write",
  full: "statement aborted: not enough free space on the leader's disk",
};

/**
 * Returns the reason for a dry run's outcome, or "" if the entry is not to be aborted. `timeoutMs`
 * is the client's timeout, 0 for none.
 */
export function abortReason(outcome: DryRunOutcome, timeoutMs: number): string {
  return outcome === "endless" && timeoutMs > 0 ? TIMEOUT_REASON : REASONS[outcome];
}
