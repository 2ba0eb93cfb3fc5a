/**
 * Cursors, which return a batch's results as a sequence of entries. A cursor runs as a pipeline
 * with one request of Dust's own type `cursor`, so that it can be passed on like any other.
 */
import type { StepOutcome } from "./batch.ts";
import { membersOf } from "./outcomes.ts";
import { type Pipeline, readPipeline } from "./request.ts";

const RESULT_HEAD = '{"type":"ok","response":{"type":"cursor","entries":';

/** Parses the body of POST /v3/cursor. @throws as `readPipeline` */
export function cursorPipeline(text: string): Pipeline {
  const { baton, batch } = readPipeline(text);
  return { baton, requests: [{ type: "cursor", batch }] };
}

/** The member of a cursor request's response that holds its entries. */
export function cursorMember(outcomes: readonly StepOutcome[]): string {
  return `"entries":[${outcomes.flatMap(entriesOf).join()}]`;
}

/** The entries, each in JSON, in the result of a cursor request. */
export function cursorEntriesOf(result: string): readonly string[] {
  // A failure of the whole request has the same form as the entry for it.
  if (!result.startsWith(RESULT_HEAD)) return [result];
  return membersOf(result.slice(RESULT_HEAD.length, -"}}".length));
}

/** A skipped step has no entries. */
function entriesOf(outcome: StepOutcome, step: number): readonly string[] {
  if (outcome === undefined) return [];
  if (outcome.kind === "error") {
    return [`{"type":"step_error","step":${step},"error":${JSON.stringify(outcome.error)}}`];
  }
  const { result } = outcome;
  // These patterns cannot occur inside a JSON string, where quotes are escaped.
  const rowsAt = result.indexOf('],"rows":[');
  const endAt = result.lastIndexOf('],"affected_row_count":');
  const cols = result.slice('{"cols":'.length, rowsAt + 1);
  const rows = membersOf(result.slice(rowsAt + '],"rows":'.length, endAt + 1));
  return [
    `{"type":"step_begin","step":${step},"cols":${cols}}`,
    ...rows.map((row) => `{"type":"row","row":${row}}`),
    `{"type":"step_end",${result.slice(endAt + 2)}`,
  ];
}
