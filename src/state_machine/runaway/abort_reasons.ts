/**
 * What an entry is answered with that was tried and voided (rule A4). The words go into the log with the verdict, so all
 * replicas give the same.
 */
import type { TrialOutcome } from "../writer/vacuum.ts";

const TIMEOUT_REASON = "execute timeout";
const REASONS: { readonly [outcome in TrialOutcome]: string } = {
  ended: "",
  full_early: "",
  endless: "statement was ended: it needs more steps than any write may take",
  oversized: "statement was ended: it needs more memory than the smallest node has for a write",
  full: "statement was ended: there is no room for it on the leader's disk",
};

/** For what came of a trial; empty when the entry ended by itself. `timeoutMs`: what its client allows, 0 for any. */
export function voidReason(outcome: TrialOutcome, timeoutMs: number): string {
  return outcome === "endless" && timeoutMs > 0 ? TIMEOUT_REASON : REASONS[outcome];
}
