/**
 * Converts `DatabasePort` results into step outcomes. Results stay JSON text, because an infinity
 * would not survive parsing and re-encoding.
 */
import { OperatingError } from "../../base/errors.ts";
import type { StepOutcome } from "./batch.ts";
import { statementError } from "./errors.ts";
import { endOfString } from "./json_shape.ts";

/** Limit on the total results of one HTTP request, because the response is built in memory. */
export const RESULT_BYTES_MAX = 16 * 1024 * 1024;

/** These patterns cannot occur inside a JSON string, where quotes are escaped. */
const ERROR = '{"error_v2":';
const ERROR_AFTER_ROWS = '],"error_v2":';

/** Converts one statement's result. */
export function outcomeOf(result: string): StepOutcome & object {
  const error = errorOf(result);
  if (error === undefined) return { kind: "ok", result };
  return { kind: "error", error: statementError(JSON.parse(error)) };
}

/** Extracts a failed statement's error. It is the last member, and may follow rows already sent. */
function errorOf(result: string): string | undefined {
  const at = result.startsWith(ERROR) ? 0 : result.lastIndexOf(ERROR_AFTER_ROWS) + 1;
  if (at === 0 && !result.startsWith(ERROR)) return undefined;
  return result.slice(at + ERROR.length, -1);
}

/** Splits a JSON array of objects or arrays into the source text of its elements. */
export function membersOf(array: string): readonly string[] {
  const members: string[] = [];
  let from = 1;
  let depth = 0;
  for (let at = 0; at < array.length; at++) {
    const character = array[at];
    if (character === '"') at = endOfString(array, at);
    else if (character === "[" || character === "{") depth++;
    else if ((character === "]" || character === "}") && --depth === 1) {
      members.push(array.slice(from, at + 1));
      from = at + 2;
    }
  }
  return members;
}

/** `isWritten`: the results are those of a write that was applied. */
export function responseTooLarge({ isWritten }: { readonly isWritten: boolean }): OperatingError {
  const limit = `The response exceeds ${RESULT_BYTES_MAX} bytes`;
  return new OperatingError(
    "too_large",
    isWritten ? `${limit}, but the write was applied` : limit,
  );
}
