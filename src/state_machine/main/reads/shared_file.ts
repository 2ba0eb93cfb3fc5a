/**
 * Shares the live file with threads that read it but do not belong to the state machine, such as
 * HTTP threads.
 */
import type { LibraryLocation } from "../../../sqlite/library_location.ts";

/**
 * What a thread outside the state machine needs for short reads. Can be sent with `postMessage`.
 */
export interface SharedFile {
  readonly location: LibraryLocation;
  readonly path: string;
  /** The folder of the named databases. */
  readonly folder: string;
  /** The memory of the `ReadGate`. */
  readonly gate: SharedArrayBuffer;
  /** The counters of /debug/vars (telemetry/statement_counters.ts). */
  readonly counters: SharedArrayBuffer;
}

/** The threads outside the state machine that read the live file. */
export interface OutsideReaders {
  /** `onFatal` receives the threads' failures, which may mean that the file is damaged. */
  open(file: SharedFile, onFatal: (error: unknown) => void): void;
  /** Resolves once no connection to the file is left. Does nothing if none is open. */
  close(): Promise<void>;
}
