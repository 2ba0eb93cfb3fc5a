/** The stored result of a deduplicated write. The error messages are replicated results and must not change. */
import { Buffer } from "node:buffer";
import { assert } from "../../base/errors/assert.ts";
import { DROPPED } from "../../command/results_budget.ts";
import type { EntryResult } from "../../node/ports/apply.ts";
import type { ReadValue } from "../../sqlite/values.ts";
import { KEPT_ANSWER_BYTES_MAX } from "../shared/determinism/replicated_limits.ts";

/** Kinds of stored result. These values are stored on disk and must not change. */
export const OUTCOME = { results: 1, error: 2, tooLarge: 3 } as const;

/** A result in its stored form, with the index of its entry. */
export interface StoredResult {
  readonly index: number;
  readonly outcome: number;
  readonly text: string;
  readonly sizeBytes: number;
}

/** The columns `raft_index`, `outcome` and `answer`. */
export type StoredRow = readonly (ReadValue | undefined)[];

export function keep(index: number, answer: EntryResult): StoredResult {
  assert(typeof answer === "string" || "error" in answer, "keep: a result that was repeated");
  const text = typeof answer === "string" ? answer : answer.error;
  const sizeBytes = text.length > KEPT_ANSWER_BYTES_MAX ? text.length : Buffer.byteLength(text);
  if (answer === DROPPED || sizeBytes > KEPT_ANSWER_BYTES_MAX) return notKept(index);
  const outcome = typeof answer === "string" ? OUTCOME.results : OUTCOME.error;
  return { index, outcome, text, sizeBytes };
}

export function notKept(index: number): StoredResult {
  return { index, outcome: OUTCOME.tooLarge, text: "", sizeBytes: 0 };
}

export function repeat([index, outcome, answer]: StoredRow): EntryResult {
  if (outcome === OUTCOME.results) return { results: String(answer), index: Number(index) };
  if (outcome === OUTCOME.error) return { error: String(answer) };
  assert(outcome === OUTCOME.tooLarge, "repeat: unknown outcome");
  const what = `its answer, over ${KEPT_ANSWER_BYTES_MAX} bytes, was not kept`;
  return { error: `Cannot repeat the answer of entry ${index}: ${what}`, code: "conflict" };
}
