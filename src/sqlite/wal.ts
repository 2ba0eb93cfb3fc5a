/**
 * Checkpoints of the main database's write-ahead log.
 * A successful checkpoint does not prove that anything is durable (durable applied index, D3).
 */
import type { Connection } from "./connection.ts";
import { ResultCode } from "./errors.ts";
import { allocate, MAIN_SCHEMA } from "./library.ts";

const MODES = { passive: 0, full: 1, restart: 2, truncate: 3 } as const;

/** The modes are described at sqlite.org/c3ref/wal_checkpoint_v2.html. */
export type CheckpointMode = keyof typeof MODES;

export interface CheckpointOutcome {
  /** False if readers or a writer prevented it from copying all frames. */
  readonly isComplete: boolean;
  /** Frames in the `-wal` file afterward; -1 if the database is not in WAL mode. */
  readonly logFrameCount: number;
  /** Of these, how many are in the database file. */
  readonly checkpointedFrameCount: number;
}

const LITTLE_ENDIAN = true;
const FIRST = allocate(8);
const FIRST_VIEW = new DataView(FIRST.buffer);
const SECOND = allocate(4);
const SECOND_VIEW = new DataView(SECOND.buffer);

/** Copies frames into the database file. @throws {SqliteError} for anything but BUSY. */
export function checkpoint(connection: Connection, mode: CheckpointMode): CheckpointOutcome {
  const { symbols } = connection.library;
  FIRST_VIEW.setInt32(0, -1, LITTLE_ENDIAN);
  SECOND_VIEW.setInt32(0, -1, LITTLE_ENDIAN);
  const code = symbols.sqlite3_wal_checkpoint_v2(
    connection.pointer,
    MAIN_SCHEMA,
    MODES[mode],
    FIRST,
    SECOND,
  );
  const isBusy = (code & 0xff) === ResultCode.BUSY;
  if (!isBusy) connection.check(code);
  const logFrameCount = FIRST_VIEW.getInt32(0, LITTLE_ENDIAN);
  const checkpointedFrameCount = SECOND_VIEW.getInt32(0, LITTLE_ENDIAN);
  const isComplete = !isBusy && logFrameCount === checkpointedFrameCount;
  return { isComplete, logFrameCount, checkpointedFrameCount };
}

/** Sets the `-wal` size, in frames, at which a commit triggers a checkpoint. 0 disables that. */
export function setAutomaticCheckpoint(connection: Connection, frameCount: number): void {
  const { symbols } = connection.library;
  connection.check(symbols.sqlite3_wal_autocheckpoint(connection.pointer, frameCount));
}
