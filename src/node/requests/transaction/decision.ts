/**
 * Decides what an attempt of a request may do with its transaction, and what it may report (F7).
 *
 * The rule: what a client or an operator has heard about a request holds for every attempt of it, whether
 * earlier, later, delayed or at another node. All attempts of a transaction use one id, and the first log
 * entry with that id decides. docs/contributing/transactions.md has this function as a table.
 */

/** What an attempt is about to do. */
export type Step =
  /** Run BEGIN. */
  | "begin"
  /** Run the statements of its baton again, because this node does not hold the transaction. */
  | "resume"
  /** Report an end that has no entry of its own: an error, a rollback, or a commit that changes nothing. */
  | "end"
  /** The same for a ROLLBACK with which the request begins. */
  | "leave"
  /** Tell an operator that it is canceled. */
  | "cancel";

export interface Carried {
  readonly step: Step;
  /** The transaction as the baton of the request has it. With `none`, the request has begun it. */
  readonly baton: "none" | "read_only" | "unwritten" | "written";
  /** Whether this node runs the transaction, and so would know of a commit by an earlier request. */
  readonly isHeld: boolean;
  /** Whether there is no other attempt of the request, if the client gets the response to this one. */
  readonly isFirst: boolean;
  readonly mayWrite: boolean;
  readonly mayCommit: boolean;
}

/** What the log has said about the transaction's id. */
export type Known =
  | "unasked"
  | "nothing"
  /** It has the end that this attempt wants to report. */
  | "own_end"
  | "other_end"
  | "commit"
  /** The id is too old to tell. */
  | "forgotten"
  /** The log takes no entry, as on a full disk. */
  | "refused";

export type Decision =
  /** Ask the log, and decide again. */
  | "look_up"
  /** The same, but the log stores this attempt's end unless it has an outcome. */
  | "record"
  | "run"
  | "report"
  /** Give the client the outcome that the log has. */
  | "repeat"
  /** Report that there is nothing to roll back or cancel. */
  | "too_late"
  /** Report only that this request has had no effect. */
  | "expired"
  | "unknown";

export function decide(known: Known, carried: Carried): Decision {
  const { step, isHeld, isFirst, mayCommit } = carried;
  const asksForRollback = step === "leave" || step === "cancel";
  switch (known) {
    case "unasked":
      return decideUnasked(carried);
    case "nothing":
      return "run";
    case "own_end":
      return "report";
    case "other_end":
      // After an end, a transaction may go on under a new id, which only its client has.
      return step === "leave" ? "report" : step === "cancel" ? "unknown" : "repeat";
    case "commit":
      return asksForRollback ? "too_late" : "repeat";
    case "refused":
      if (step === "end" && isHeld && (isFirst || !mayCommit)) return "report";
      return asksForRollback || mayCommit ? "unknown" : "expired";
    case "forgotten":
      return asksForRollback || mayCommit ? "unknown" : "expired";
  }
}

/** The log is needed only if some attempt could commit a write. */
function decideUnasked({ step, baton, isHeld, isFirst, mayWrite, mayCommit }: Carried): Decision {
  const commitsOwnWrites = mayWrite && mayCommit;
  switch (step) {
    case "begin":
      return commitsOwnWrites && !isFirst ? "look_up" : "run";
    case "resume":
      if (baton === "read_only") return commitsOwnWrites ? "look_up" : "run";
      // The log has no rollback before the first write, and the client may have sent one since.
      return commitsOwnWrites && baton === "unwritten" ? "record" : "look_up";
    case "end":
    case "leave":
      if (commitsOwnWrites || baton === "written") return "record";
      return baton === "unwritten" && !isHeld ? "record" : "report";
    case "cancel":
      return baton === "read_only" ? "report" : "record";
  }
}
