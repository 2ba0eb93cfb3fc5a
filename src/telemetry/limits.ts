/**
 * Limits of the telemetry module: the length of a log line must not grow with its input.
 */

/** The maximum characters logged per message or field. Longer text is visibly truncated. */
export const LOGGED_TEXT_LENGTH_MAX = 2048;
