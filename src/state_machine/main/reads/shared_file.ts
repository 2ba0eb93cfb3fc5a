/** The live file, for threads that read it and do not belong to the state machine. */
import type { LibraryLocation } from "../../../sqlite/library_location.ts";

/** What such a thread needs for short reads. Can be sent with `postMessage`. */
export interface SharedFile {
  readonly location: LibraryLocation;
  readonly path: string;
  /** Where the named databases are. */
  readonly folder: string;
  /** The memory of the `ReadGate`. */
  readonly gate: SharedArrayBuffer;
  /** The counters of /debug/vars (telemetry/statement_counters.ts). */
  readonly counters: SharedArrayBuffer;
}

/** A set of such threads. */
export interface OutsideReaders {
  /** `onFatal` takes their failures, which may mean that the file is damaged. */
  open(file: SharedFile, onFatal: (error: unknown) => void): void;
  /** Resolves once no connection to the file is left. Does nothing if none is open. */
  close(): Promise<void>;
}
