/**
 * The states of apply and their transitions. Entries go to the state machine only while `applying`.
 * architecture.md has the diagram.
 */

export type ApplyState =
  | "applying"
  /** The writer runs a long write (A4), or keeps it open for its decision. */
  | "long_write"
  /** The next entry is a poison write (A4b) or has run out of space, and needs a decision. */
  | "blocked"
  /**
   * The next entry loads a file (S6), which requests/load/load_switch.ts installs, or waits for
   * healing (V3).
   */
  | "loading"
  /**
   * A pause before the next attempt: the disk is full (A3), or an in-memory database must move to
   * disk.
   */
  | "no_space"
  /** Waiting for the batches in flight to return unapplied. Their entries are then sent again. */
  | "rewinding"
  /** The database is about to be replaced (S2, V2). */
  | "draining"
  | "stopped";

interface Transition {
  readonly from: readonly ApplyState[];
  readonly to: ApplyState;
}

const RUNNING = ["applying", "long_write", "rewinding", "no_space"] as const;
const WAITING = ["blocked", "loading"] as const;

const TRANSITIONS = {
  long_write_began: { from: ["applying"], to: "long_write" },
  long_write_ended: { from: ["long_write"], to: "applying" },
  batch_cut_short: { from: ["applying", "long_write"], to: "rewinding" },
  batches_returned: { from: ["rewinding"], to: "applying" },
  needs_decision: { from: RUNNING, to: "blocked" },
  decided: { from: ["blocked"], to: "rewinding" },
  needs_file: { from: RUNNING, to: "loading" },
  loaded: { from: ["loading"], to: "applying" },
  file_settled: { from: ["loading"], to: "rewinding" },
  needs_space: { from: RUNNING, to: "no_space" },
  pause_over: { from: ["no_space"], to: "rewinding" },
  drain: { from: [...RUNNING, ...WAITING], to: "draining" },
  resume: { from: ["draining"], to: "applying" },
  stop: { from: [...RUNNING, ...WAITING, "draining"], to: "stopped" },
} as const satisfies Record<string, Transition>;

export type ApplyEvent = keyof typeof TRANSITIONS;

/**
 * An event changes nothing outside its `from` states, because batches, timers and decisions can all
 * arrive late.
 */
export function stateAfter(state: ApplyState, event: ApplyEvent): ApplyState {
  const { from, to }: Transition = TRANSITIONS[event];
  return from.includes(state) ? to : state;
}
