/**
 * Feature levels (F1) identify the entries and apply semantics that a build supports. The cluster's
 * level is stored in the database. An entry raises it once every member, including learners, has
 * announced a higher one, and nothing newer than the cluster's level is written to the log. Nodes
 * can therefore be upgraded one by one, and each can be downgraded until the last is upgraded
 * (docs/upgrading.md).
 *
 *   1   Dust 0.1.0
 *   2   Dust 0.2.0: apply version 2; connections (F4); the write lock of interactive
 *       transactions (F2); loads of files and of scripts (S6)
 *   3   Dust 0.3.0: apply version 3; change events that are kept for subscribers
 *   4   Dust 0.4.0: apply version 4; concurrent transactions and their rowids (F6); consistency
 *       checks by ranges (V1); caches of any size; strict quotes
 *   5   Dust 0.5.0: apply version 5; named databases (D9)
 *   6   Dust 0.6.0: apply version 6; healing of single databases; request ids in the catalog
 *   7   Dust 0.7.0: apply version 7; change events with a future time expire in the order of the
 *       log; page checksums (S7)
 *   8   Dust 0.8.0: apply version 8; leases (E3); strict quotes by default; text parameters that
 *       look like blobs; `case_sensitive_like`; a client's own wait for the write lock; paged results;
 *       stored results as records; request ids (X3)
 *   9   Dust 0.9.0: apply version 9; promotion and demotion by an operator; keys as request ids
 */
import { FatalError } from "../base/errors/errors.ts";
import { FORMAT, type ResultFormat } from "./request.ts";

/** This build's level. Increment it for any entry, flag or semantics that the last build lacks. */
export const FEATURE_LEVEL = 9;

/**
 * The last release's level. Older peers are refused, so a leader raises a lower level without waiting
 * for any member, and accepts no request before. Lower levels remain only in stored data.
 */
export const FEATURE_LEVEL_MIN = 8;

/** The level of a cluster whose genesis names none. */
export const FEATURE_LEVEL_FIRST = 1;

/** In a cluster that was founded below this level, streams have another default for foreign keys. */
export const FEATURE_LEVEL_CONNECTIONS = 2;

/** The first level at which an operator can promote and demote members. Only for Dust 0.8. */
export const FEATURE_LEVEL_ROLES = 9;

/** The first level at which a key without a time (X2) is a request id, like all others. Only for Dust 0.8. */
export const FEATURE_LEVEL_KEY_IDS = 9;

/**
 * Only for Dust 0.8, which would take a request with `FORMAT.bothErrors` for another than the same
 * one without (X2).
 */
export function withKnownFormat<Request extends { readonly format: ResultFormat }>(
  request: Request,
  level: number,
): Request {
  return level >= 9 ? request : { ...request, format: request.format & ~FORMAT.bothErrors };
}

/** The apply version (F3) of new entries in a cluster at `level`. */
export function applyVersionAt(level: number): number {
  return Math.min(level, 9);
}

/** @throws {FatalError} (65), prefixed with `what`, if this build does not support `level`. */
export function assertLevelIsKnown(level: number, what: string): void {
  if (level <= FEATURE_LEVEL) return;
  throw new FatalError(65, `${what}: ${unsupportedLevelMessage(level, FEATURE_LEVEL)}`);
}

/** Explains that a build supporting levels up to `known` cannot serve a cluster at `level`. */
export function unsupportedLevelMessage(level: number, known: number): string {
  return `the cluster has feature level ${level}, and this build knows ${known}; ` +
    "start the version of Dust that its other members run, or a newer one";
}
