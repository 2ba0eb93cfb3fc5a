/**
 * Decides whether a fatal error in the writer was caused by the running entries or by the machine
 * (crash-loop breaker, A4b). Only the first kind counts toward aborting an entry.
 */
import { FatalError, isDiskFailure, isOutOfSpace } from "../../base/errors/errors.ts";
import { packError } from "../../base/errors/packed_error.ts";
import { ResultCode, SqliteError } from "../../sqlite/errors.ts";
import { setProgressHandler } from "../../sqlite/hooks/progress_handler.ts";
import { PROGRESS_STEPS } from "../shared/limits.ts";
import { asFatal } from "../shared/files/thread_errors.ts";
import type { FileWriter } from "./file_writer.ts";
import type { WriterFailure } from "../channels/writer_messages.ts";

/** How long the integrity check may delay the exit. A timeout counts as corruption. */
const CHECK_MS_MAX = 20_000;

/** Primary result codes that come from the disk or the file system. */
const MACHINE_CODES: ReadonlySet<number> = new Set([
  ResultCode.PERM,
  ResultCode.READONLY,
  ResultCode.IOERR,
  ResultCode.FULL,
  ResultCode.CANTOPEN,
]);

/** What the integrity check needs. */
export interface FailedWriter {
  readonly writer: Pick<FileWriter, "connection" | "trusted">;
  readonly nowMs: () => number;
}

/**
 * `failed` is undefined when no entry was running. SQLite reports corruption for a corrupt file,
 * but also when a statement hits a bug in an intact one. Treating the latter as corruption would
 * make every replica discard its database.
 */
export function writerFailure(caught: unknown, failed: FailedWriter | undefined): WriterFailure {
  const kind = "fatal";
  const error = packError(asFatal(caught));
  if (failed === undefined || isMachineFault(caught)) return { kind, error, isEntryAtFault: false };
  if (error.kind !== "fatal") return { kind, error, isEntryAtFault: true };
  const isStateDamaged = error.isStateDamaged && !isSound(failed);
  return { kind, error: { ...error, isStateDamaged }, isEntryAtFault: !isStateDamaged };
}

function isMachineFault(error: unknown): boolean {
  if (error instanceof SqliteError) return MACHINE_CODES.has(error.extendedCode & 0xff);
  // If SQLite is not the cause, this build cannot read an entry or lacks a feature level.
  if (error instanceof FatalError) {
    return !(error.cause instanceof SqliteError) || isMachineFault(error.cause);
  }
  return isDiskFailure(error) || isOutOfSpace(error);
}

export function isSound({ writer, nowMs }: FailedWriter): boolean {
  const { connection } = writer;
  const deadlineMs = nowMs() + CHECK_MS_MAX;
  setProgressHandler(connection, PROGRESS_STEPS, () => nowMs() < deadlineMs);
  try {
    return writer.trusted(() => {
      if (!connection.isAutocommit) connection.exec("ROLLBACK");
      // Clients can store rows that fail a CHECK constraint, which is not corruption.
      connection.exec("PRAGMA ignore_check_constraints=ON");
      return connection.query("PRAGMA integrity_check(1)")[0]?.[0] === "ok";
    });
  } catch (error) {
    if (error instanceof SqliteError) return false;
    throw error;
  }
}
