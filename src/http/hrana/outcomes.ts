/**
 * Answers of the database port as outcomes of steps. Results stay the text that they are: an infinity would not survive
 * being read and written again.
 */
import { OperatingError } from "../../base/errors.ts";
import type { Answer } from "../../command/request.ts";
import type { StepOutcome } from "./batch.ts";
import { statementError } from "./errors.ts";

/** What all results of one HTTP request may have: the whole answer is put together in memory. */
export const RESULT_BYTES_MAX = 16 * 1024 * 1024;

/** None of these can stand in a string, where quotes are escaped. */
const ERROR = '{"error_v2":';
const ERROR_BEHIND_ROWS = '],"error_v2":';

/** The results of an answer. */
export function outcomesOf(text: string): readonly (StepOutcome & object)[] {
  return membersOf(text).map((result) => {
    const error = errorOf(result);
    if (error === undefined) return { kind: "ok", result };
    return { kind: "error", error: statementError(JSON.parse(error)) };
  });
}

/** That of a statement which has failed, maybe behind rows that had been sent. It stands last. */
function errorOf(result: string): string | undefined {
  const at = result.startsWith(ERROR) ? 0 : result.lastIndexOf(ERROR_BEHIND_ROWS) + 1;
  if (at === 0 && !result.startsWith(ERROR)) return undefined;
  return result.slice(at + ERROR.length, -1);
}

/** The members of an array of objects or arrays, as they were written. */
export function membersOf(array: string): readonly string[] {
  const members: string[] = [];
  let from = 1;
  let depth = 0;
  for (const { 0: { [0]: first }, index } of array.matchAll(/"(?:[^"\\]+|\\.)*"|[[{\]}]/g)) {
    if (first === "[" || first === "{") depth++;
    if (first !== "]" && first !== "}") continue;
    depth--;
    if (depth !== 1) continue;
    members.push(array.slice(from, index + 1));
    from = index + 2;
  }
  return members;
}

/** `isWritten`: it is about a write that has happened. */
export function answerTooLarge({ isWritten }: { readonly isWritten: boolean }): OperatingError {
  const limit = `An answer may have ${RESULT_BYTES_MAX} bytes`;
  return new OperatingError(
    "too_large",
    isWritten ? `${limit}, but the write has happened` : limit,
  );
}

/** @throws {OperatingError} `too_large` */
export async function textOf({ results }: Answer): Promise<string> {
  if (typeof results === "string") return results;
  const decoder = new TextDecoder();
  let text = "";
  let sizeBytes = 0;
  for await (const piece of results) {
    sizeBytes += piece.length;
    if (sizeBytes > RESULT_BYTES_MAX) throw answerTooLarge({ isWritten: false });
    text += decoder.decode(piece, { stream: true });
  }
  return text + decoder.decode();
}
