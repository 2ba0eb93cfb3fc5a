/**
 * The ratchet: what breaks a tidy rule for a reason. An exception names one file, one rule, the reason
 * and how many places; a place more is a failure, and so is a place less, which must be taken off here.
 */

/** One file's leave to break one rule. */
export interface Exception {
  readonly rule: string;
  readonly path: string;
  /** How many findings, exactly. */
  readonly count: number;
  readonly reason: string;
}

/** All of them. Keep short. */
export const EXCEPTIONS: readonly Exception[] = [
  {
    rule: "database-file",
    path: "src/state_machine/integrity/state_inspection.ts",
    count: 1,
    reason:
      "Bytes of the -wal of a node that does not run; its lock is held and no connection is open",
  },
];
