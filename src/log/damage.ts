/**
 * The error for a log that cannot be trusted. The node must not vote or acknowledge entries with
 * such a log: lost log (D5). It is never repaired automatically, because it may hold the only copy
 * of acknowledged entries.
 */
import { FatalError } from "../base/errors/errors.ts";

/** A byte position in a log file. */
export interface LogPosition {
  readonly file: string;
  readonly offset: number;
}

/**
 * `damaged`: durable bytes have changed. `missing`: durable records or files are lost, so the node
 * has forgotten votes or acknowledgments (amnesia). `foreign`: files of another node or cluster.
 */
export type LogDamageKind = "damaged" | "missing" | "foreign";

/**
 * The log on disk differs from what was synced. Exit status 65; the message has file and offset.
 */
export class LogDamageError extends FatalError {
  readonly kind: LogDamageKind;
  readonly place: LogPosition;

  constructor(kind: LogDamageKind, place: LogPosition, reason: string) {
    super(65, `Cannot use log file ${place.file} at offset ${place.offset}: ${reason}`);
    this.kind = kind;
    this.place = place;
  }
}
