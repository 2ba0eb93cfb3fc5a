/** Tells from the results of a batch of queued writes which of its requests have failed. */
import { PATTERNS } from "../../../base/errors/error_reasons.ts";
import { OperatingError } from "../../../base/errors/errors.ts";

/** Nothing of a batch was written, maybe because of only one of its requests. */
export class BatchRefusal extends OperatingError {}

/**
 * @param counts how many results each request has, unless the entry ends early.
 * @returns each request's first SQL error, or the error of an entry that was aborted as a long write (A4).
 */
export function errorsIn(
  text: string,
  { counts, transaction }: { readonly counts: readonly number[]; readonly transaction: boolean },
): readonly (string | undefined)[] | BatchRefusal {
  if (!text.includes('"error":')) return [];
  const errors: (string | undefined)[] = JSON.parse(text).map(({ error }: { error?: string }) =>
    error
  );
  const firstOf = (list: typeof errors): string | undefined =>
    list.find((each) => each !== undefined);
  const first = firstOf(errors);
  // An abort yields one error in place of all results. The stored result of a forwarded write (X1)
  // has no other mark.
  const isCutShort = !transaction && counts.reduce((sum, each) => sum + each) > 1;
  if (errors.length === 1 && first !== undefined && (isCutShort || PATTERNS.aborted.test(first))) {
    return new BatchRefusal("internal", first);
  }
  return counts.map((count) => transaction ? first : firstOf(errors.splice(0, count)));
}
