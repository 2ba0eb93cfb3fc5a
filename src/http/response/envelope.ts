/**
 * The JSON object that wraps the results of execute, query and request. Its members are, in order:
 * results, error, time, sequence_number, raft_index. The results are already JSON, as a string or a
 * stream, so this module only provides the text before and after them.
 */
import { goSeconds, goString } from "./go_json.ts";

/** The text before the results. */
export const ENVELOPE_HEAD = '{"results":';

/** The envelope's members other than the results. Undefined ones are omitted. */
export interface EnvelopeTail {
  readonly error?: string | undefined;
  /** The whole request's duration in milliseconds. */
  readonly durationMs?: number | undefined;
  readonly sequenceNumber?: bigint | undefined;
  /** Omitted if 0. */
  readonly raftIndex?: number | undefined;
}

/** Returns the text after the results. */
export function envelopeTail(tail: EnvelopeTail): string {
  let text = "";
  if (tail.error !== undefined) text += `,"error":${goString(tail.error)}`;
  if (tail.durationMs !== undefined) text += `,"time":${goSeconds(tail.durationMs)}`;
  if (tail.sequenceNumber !== undefined) text += `,"sequence_number":${tail.sequenceNumber}`;
  if (tail.raftIndex) text += `,"raft_index":${tail.raftIndex}`;
  return `${text}}`;
}
