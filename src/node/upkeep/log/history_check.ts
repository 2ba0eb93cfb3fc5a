/**
 * The startup check (D4): does the database belong to this log? This file makes the decision and
 * words the errors; the caller only acts on the result.
 */
import { FatalError } from "../../../base/errors/errors.ts";
import type { AppliedState } from "../../ports/apply.ts";
import type { LogPort } from "../../ports/log.ts";

/**
 * Compares a database found on disk or in memory with the log. `memory` is the directory of an
 * in-memory database, which survives when the data directory is restored from a backup.
 * @returns true if the database reflects a prefix of the log's history and can be used; false if it
 * is from another history and must be rebuilt from the latest snapshot.
 * @throws {FatalError} if entries that were once durable are missing. The node must then not vote
 * or acknowledge (lost log, D5), and nothing here repairs that.
 */
export async function matchesLog(
  state: AppliedState,
  log: LogPort,
  memory?: string,
): Promise<boolean> {
  if (state.index > log.lastIndex) {
    const where = memory === undefined ? "the database" : `the database in memory, ${memory},`;
    const remedy = memory === undefined
      ? "restore the log directory or the whole data directory"
      : "restore log/; or, in a cluster, empty the data directory and use -join; or, for a single node to " +
        `continue from a backup, delete ${memory}`;
    throw new FatalError(
      65,
      `Cannot start: ${where} has applied entry ${state.index} but the log ends at ${log.lastIndex}, ` +
        `so durable entries are missing; ${remedy}`,
    );
  }
  if (state.index < log.firstIndex - 1) return false;
  const chain = await log.entryChain(state.index);
  return chain === state.entryChain && log.term(state.index) === state.term;
}

/**
 * Checks a database that cannot be rebuilt.
 * @throws {FatalError} if it is from another history than the log.
 */
export async function assertMatchesLog(state: AppliedState, log: LogPort): Promise<void> {
  if (await matchesLog(state, log)) return;
  throw new FatalError(
    65,
    `Cannot start: the database at entry ${state.index} does not match this log (entries ${log.firstIndex} ` +
      `to ${log.lastIndex}); restore both from the same backup`,
  );
}
