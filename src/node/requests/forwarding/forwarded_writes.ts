/**
 * Forwarded writes in a call of their own, which is how a large write travels.
 * The response is JSON text with one result per write:
 *
 *   [{"results": "[...]", "index": 7}, {"code": "not_leader", "error": "..."}, ...]
 */
import { receivedError } from "../../../base/error_reasons.ts";
import { type ErrorCode, OperatingError } from "../../../base/errors.ts";
import { requestFailure } from "../../../base/internal_errors.ts";
import type { DatabaseResponse, ResultFormat } from "../../../command/request.ts";
import { RESULTS_DROPPED_MESSAGE, ResultsBudget } from "../../../command/results_budget.ts";

/** One write of a call. The call's body is the concatenation of the payloads. */
export interface WriteInCall {
  readonly format: ResultFormat;
  readonly sizeBytes: number;
  /** The client's `Authorization` header; undefined for the node's own commands. */
  readonly credentials?: string | undefined;
}

/** The result of one write. */
export type WriteResult =
  | { readonly results: string; readonly index: number }
  | { readonly code: ErrorCode; readonly error: string };

/** Reads the response to a call with one write. @throws {OperatingError} the write's. */
export async function resultOfWrite({ results }: DatabaseResponse): Promise<DatabaseResponse> {
  const [answer]: readonly WriteResult[] = JSON.parse(await new Response(results).text());
  if (answer === undefined) {
    const message = "The leader returned no result for a forwarded write";
    throw new OperatingError("outcome_unknown", message);
  }
  if (!("error" in answer)) return { results: answer.results, raftIndex: answer.index };
  throw receivedError(answer.code === "not_ready" ? "not_leader" : answer.code, answer.error);
}

/** Executes a call's writes concurrently on the leader. @returns their results as JSON text. */
export async function executeWrites(
  call: { readonly writes: readonly WriteInCall[]; readonly body: Uint8Array<ArrayBuffer> },
  write: (
    payload: Uint8Array,
    options: Pick<WriteInCall, "format" | "credentials">,
  ) => Promise<{ readonly results: string; readonly raftIndex: number }>,
): Promise<string> {
  let at = 0;
  const budget = new ResultsBudget();
  const answers = call.writes.map(async (options): Promise<WriteResult> => {
    const { sizeBytes } = options;
    const payload = call.body.subarray(at, at + sizeBytes);
    at += sizeBytes;
    try {
      if (payload.length < sizeBytes) {
        throw new OperatingError(
          "bad_request",
          "Cannot accept forwarded write: its payload is truncated",
        );
      }
      const { results, raftIndex: index } = await write(payload, options);
      if (!budget.take(results.length)) {
        throw new OperatingError("conflict", RESULTS_DROPPED_MESSAGE);
      }
      return { results, index };
    } catch (error) {
      const { code, message } = requestFailure(error);
      return { code, error: message };
    }
  });
  return JSON.stringify(await Promise.all(answers));
}
