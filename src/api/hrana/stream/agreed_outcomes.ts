/**
 * Gives all attempts of a pipeline the same outcomes (X3). The log does that for a write. A read or a refusal
 * has no entry, so one is made for it if a write follows: otherwise a repeat would read what that write has
 * left, and a condition could take both of its branches.
 */
import { hash } from "node:crypto";
import { receivedError } from "../../../base/errors/error_reasons.ts";
import { OperatingError } from "../../../base/errors/errors.ts";
import type { Statement } from "../../../command/command.ts";
import { encodeForwardedRead } from "../../../command/hrana/peer_json.ts";
import { keyReused } from "../../../command/verdict.ts";
import type { Lookup } from "../../../node/ports/clients.ts";
import { mayHaveCommitted, requestError, RESULT_LOST } from "../protocol/errors.ts";
import { type Failure, failure, type Outcome } from "../protocol/response.ts";

/** Larger outcomes are not stored. */
const NOTE_CHARACTERS_MAX = 60_000;

const LOST = failure({
  message: "Another attempt of this request has run, but its results were not kept; " +
    "check whether its writes took effect",
  code: RESULT_LOST,
});

const REUSED = failure({ message: keyReused().reason.message, code: "KEY_REUSED" });

export interface Agreement {
  readonly outcomes: readonly Outcome[];
  /** Set if attempts may differ. The later writes of this one then get this error. */
  readonly doubt?: Failure;
}

export async function agreeOn(
  outcomes: readonly Outcome[],
  { statements, refusal, isFirst, nonce, lookUp }: {
    readonly statements: readonly Statement[];
    /** The error that has ended the outcomes, unless it is one of SQL. */
    readonly refusal: OperatingError | undefined;
    readonly isFirst: boolean;
    /** Differs between attempts. */
    readonly nonce: string;
    readonly lookUp: (note: string) => Promise<Lookup>;
  },
): Promise<Agreement> {
  const last = outcomes.at(-1);
  if (last?.kind === "error" && mayHaveCommitted(last.error)) return { outcomes, doubt: last };
  // A refused write is stored as its message, which is what another attempt of the write then gets.
  const note = refusal?.message ?? noteOf(outcomes, { nonce, request: hashOf(statements) });
  let found: Lookup;
  try {
    found = await lookUp(note);
  } catch (error) {
    if (!(error instanceof OperatingError)) throw error;
    if (isFirst) return { outcomes, doubt: failure(requestError(error)) };
    const message = `${error.message}; an earlier attempt of this request may have been applied`;
    return inDoubt(failure(requestError(new OperatingError("outcome_unknown", message))));
  }
  if (found.kind !== "failed") return inDoubt(LOST);
  // A statement that no longer compiles is sent as a write, and gets the note of a read as its error.
  const isOfRead = isNoteOfRead(found.text);
  if (found.text === note && !(isOfRead && refusal)) return { outcomes };
  if (!isOfRead) {
    return { outcomes: [failure(requestError(receivedError("internal", found.text)))] };
  }
  const stored = JSON.parse(found.text);
  if (stored.request !== hashOf(statements)) return inDoubt(REUSED);
  return stored.outcomes === undefined ? inDoubt(LOST) : { outcomes: stored.outcomes };
}

/** A write gets it as its error, if a read has had its id. */
export function isNoteOfRead(text: string): boolean {
  return text.startsWith('{"nonce"');
}

function hashOf(statements: readonly Statement[]): string {
  const text = encodeForwardedRead({ kind: "parsed", statements, connection: undefined });
  return hash("sha256", text, "base64url");
}

function inDoubt(doubt: Failure): Agreement {
  return { outcomes: [doubt], doubt };
}

function noteOf(
  outcomes: readonly Outcome[],
  { nonce, request }: Record<"nonce" | "request", string>,
): string {
  const sizeOf = (each: Outcome): number =>
    each.kind === "error"
      ? 0
      : each.rowBytes || each.readCount > NOTE_CHARACTERS_MAX
      ? Infinity
      : each.rows.reduce((sum, row) => sum + row.length, 0);
  const isSmall = outcomes.reduce((sum, each) => sum + sizeOf(each), 0) <= NOTE_CHARACTERS_MAX;
  return JSON.stringify({ nonce, request, outcomes: isSmall ? outcomes : undefined });
}
