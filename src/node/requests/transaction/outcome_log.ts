/** Asks the log about one transaction, as far as decision.ts requires it (F7). */
import { InterruptedError, isCode, isLost, OperatingError } from "../../../base/errors/errors.ts";
import type { RequestId } from "../../../command/deduplication.ts";
import type { Lookup } from "../../ports/clients.ts";
import { type Carried, decide, type Decision, type Known } from "./decision.ts";
import { isCommit } from "./request_note.ts";

export interface Question {
  readonly carried: Carried;
  /** Gives the end that the attempt wants to report. */
  readonly note: () => string;
  /** Sends one entry. @see DataPort.lookUp */
  readonly lookUp: (note: RequestId["note"]) => Promise<Lookup>;
}

export interface Answer {
  readonly decision: Decision;
  readonly found?: Lookup;
  /** Why the log has not helped. */
  readonly refusal?: OperatingError;
}

const TOO_OLD = new OperatingError("outcome_unknown", "it is too old to be looked up");

/** @throws {InterruptedError} if no leader has answered. */
export async function askLog({ carried, note, lookUp }: Question): Promise<Answer> {
  const first = decide("unasked", carried);
  if (first !== "look_up" && first !== "record") return { decision: first };
  const own = first === "record" ? note() : undefined;
  try {
    const found = await lookUp(own);
    return { decision: decide(knownOf(found, own), carried), found, refusal: TOO_OLD };
  } catch (error) {
    if (!(error instanceof OperatingError)) throw error;
    if (isLost(error) || isCode(error, "timeout") || isCode(error, "overloaded")) {
      throw new InterruptedError(error.message, { cause: error });
    }
    return { decision: decide("refused", carried), refusal: error };
  }
}

function knownOf(found: Lookup, own: string | undefined): Known {
  if (found.kind === "none") return "nothing";
  if (found.kind === "forgotten") return "forgotten";
  if (found.kind === "failed" && found.text === own) return "own_end";
  return isCommit(found) ? "commit" : "other_end";
}
