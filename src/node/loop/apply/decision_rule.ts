/**
 * What the leader decides for a long or blocked entry, from its own run of it (long writes, A4). The
 * reason for an abort goes into the decision entry, so all replicas return the same text.
 */
import { formatDuration } from "../../../base/formats/duration.ts";
import { DEFAULT_NAME, noCopyText } from "../../../base/names/named_database.ts";
import type { Decision, PendingEntry, Shortage } from "../../ports/apply.ts";

const TIMEOUT_REASON = "execute timeout";
const CANCELED_REASON = "statement aborted: an operator canceled it";
const SHORTAGE_REASONS: { readonly [shortage in Shortage]: string } = {
  memory: "statement aborted: it needs more memory than the smallest node has for a write",
  disk: "statement aborted: not enough free space on the leader's disk",
  page: `statement aborted: ${noCopyText(DEFAULT_NAME)}`,
};

export interface DecisionInputs {
  /** The monotonic clock. */
  readonly nowMs: number;
  /** How long a write without a `db_timeout` may run. */
  readonly maxWriteMs: number;
  readonly isCanceled: boolean;
}

/**
 * Returns the decision, or undefined while the write may keep running. Do not call it for a poison
 * entry.
 */
export function decide(entry: PendingEntry, inputs: DecisionInputs): Decision | undefined {
  const { index } = entry;
  if (entry.state === "blocked") {
    const { shortage } = entry;
    return shortage === undefined ? runOf(index) : abortOf(index, SHORTAGE_REASONS[shortage]);
  }
  if (entry.state === "finished") return runOf(index);
  if (!entry.isAbortable) return undefined;
  if (inputs.isCanceled) return abortOf(index, CANCELED_REASON);
  const { timeoutMs, startedMs } = entry;
  if (inputs.nowMs - startedMs < (timeoutMs || inputs.maxWriteMs)) return undefined;
  const overDefault = `statement aborted: it ran longer than ${formatDuration(inputs.maxWriteMs)}` +
    " (--max-write-time); set db_timeout to allow it more time";
  return abortOf(index, timeoutMs > 0 ? TIMEOUT_REASON : overDefault);
}

export function runOf(index: number): Decision {
  return { index, decision: "run", reason: "" };
}

export function abortOf(index: number, reason: string): Decision {
  return { index, decision: "abort", reason };
}
