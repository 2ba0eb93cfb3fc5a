/**
 * A forwarded write in a call of its own, which is how a large one travels. The call lists exactly one
 * write, and its response is `[{"results": "[...]", "index": 7}]` or `[{"code": "...", "error": "..."}]`.
 */
import { receivedError } from "../../../base/errors/error_reasons.ts";
import { type ErrorCode, OperatingError } from "../../../base/errors/errors.ts";
import { requestFailure } from "../../../base/errors/internal_errors.ts";
import type { DatabaseResponse, ResultFormat } from "../../../command/request.ts";
import type { WriteOutcome } from "../../loop/write/proposals.ts";

export interface ForwardedWrite {
  /** An encoded command. */
  readonly payload: Uint8Array;
  readonly format: ResultFormat;
  /** The client's `Authorization` header; undefined for the node's own commands. */
  readonly credentials?: string | undefined;
}

/** The call's body is the payload. */
export type WriteInCall = Omit<ForwardedWrite, "payload"> & { readonly sizeBytes: number };

type WriteResult =
  | { readonly results: string; readonly index: number }
  | { readonly code: ErrorCode; readonly error: string };

/** Reads the response to a call. @throws {OperatingError} the write's. */
export async function resultOfWrite({ results }: DatabaseResponse): Promise<DatabaseResponse> {
  const [answer]: readonly WriteResult[] = JSON.parse(await new Response(results).text());
  if (answer === undefined) {
    const message = "The leader returned no result for a forwarded write";
    throw new OperatingError("outcome_unknown", message);
  }
  if (!("error" in answer)) return { results: answer.results, raftIndex: answer.index };
  throw receivedError(answer.code === "not_ready" ? "not_leader" : answer.code, answer.error);
}

/** Executes the write of a call on the leader. Its error becomes part of the response. */
export async function answerWrite(
  [write, ...others]: readonly WriteInCall[],
  payload: Uint8Array,
  execute: (write: ForwardedWrite) => Promise<WriteOutcome>,
): Promise<DatabaseResponse> {
  let answer: WriteResult;
  try {
    if (write?.sizeBytes !== payload.length || others.length > 0) {
      throw new OperatingError("bad_request", "Cannot accept forwarded write: it has another size");
    }
    const { results, raftIndex: index } = await execute({ ...write, payload });
    answer = { results, index };
  } catch (error) {
    const { code, message } = requestFailure(error);
    answer = { code, error: message };
  }
  return { results: JSON.stringify([answer]), raftIndex: 0 };
}
