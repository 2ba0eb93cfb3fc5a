/**
 * Decides whether a fatal error of the writer is the fault of the entries that were running, or of the machine (crash-loop
 * breaker, A4b). Only the first kind counts towards aborting an entry.
 */
import { FatalError, isDiskFailure, isNoRoom } from "../../base/errors.ts";
import { ResultCode, SqliteError } from "../../sqlite/errors.ts";
import { setProgressHandler } from "../../sqlite/hooks/progress_handler.ts";
import { type FatalReply, fatalReply } from "../fatal_reply.ts";
import { PROGRESS_STEPS } from "../limits.ts";
import type { Writer } from "../writer/writer.ts";

/** How long the integrity check may delay the exit. One that does not finish counts as damage. */
const CHECK_MS_MAX = 20_000;

/** Primary result codes that come from the disk or the file system. */
const MACHINE_CODES: ReadonlySet<number> = new Set([
  ResultCode.PERM,
  ResultCode.READONLY,
  ResultCode.IOERR,
  ResultCode.FULL,
  ResultCode.CANTOPEN,
]);

export interface WriterFailure extends FatalReply {
  readonly isEntryAtFault: boolean;
}

/** What the check of the database needs. */
export interface FailedWriter {
  readonly writer: Pick<Writer, "connection" | "trusted">;
  readonly nowMs: () => number;
}

/**
 * `failed` is undefined when no entry was running. SQLite reports corruption for a damaged file, but also for a bug that one
 * statement meets in a sound one. Taking that for damage would make every replica give up its state.
 */
export function writerFailure(caught: unknown, failed: FailedWriter | undefined): WriterFailure {
  const reply = fatalReply(caught);
  if (failed === undefined || isMachineFault(caught)) return { ...reply, isEntryAtFault: false };
  const isStateDamaged = reply.isStateDamaged && !isSound(failed);
  return { ...reply, isStateDamaged, isEntryAtFault: !isStateDamaged };
}

function isMachineFault(error: unknown): boolean {
  if (error instanceof SqliteError) return MACHINE_CODES.has(error.extendedCode & 0xff);
  // Without a cause in SQLite it is an entry or a feature level that this build cannot read.
  if (error instanceof FatalError) {
    return !(error.cause instanceof SqliteError) || isMachineFault(error.cause);
  }
  return isDiskFailure(error) || isNoRoom(error);
}

function isSound({ writer, nowMs }: FailedWriter): boolean {
  const { connection } = writer;
  const deadlineMs = nowMs() + CHECK_MS_MAX;
  setProgressHandler(connection, PROGRESS_STEPS, () => nowMs() < deadlineMs);
  try {
    return writer.trusted(() => {
      if (!connection.isAutocommit) connection.exec("ROLLBACK");
      return connection.query("PRAGMA integrity_check(1)")[0]?.[0] === "ok";
    });
  } catch (error) {
    if (error instanceof SqliteError) return false;
    throw error;
  }
}
