/**
 * The file that the threads of the state machine work on, and how another one takes its place.
 */
import type { FolderHold } from "../os/files/deno_folder_lock.ts";
import type { Library } from "../sqlite/library.ts";
import type { LibraryLocation } from "../sqlite/library_location.ts";
import type { StateRecord } from "./system_tables/state_record.ts";

/** A live file that is ready to be opened by the threads. */
export interface LiveState {
  readonly library: Library;
  readonly location: LibraryLocation;
  readonly path: string;
  readonly mode: "ram" | "disk";
  /** Whether the live file lies in memory. */
  readonly isRam: boolean;
  /** Keeps the live file's folder in memory from being removed; released when it is closed. */
  readonly hold?: FolderHold | undefined;
  readonly dataDirectory: string;
  /** The generation that the log names. */
  readonly generation: number;
  /** RAM mode: the index that generation's copy holds. Disk mode: 0, it is synced when opened. */
  readonly durableIndex: number;
  readonly foreignKeys: boolean;
  /** What its row says, where that was just read. */
  readonly record?: StateRecord | undefined;
  /** How the cluster began (command/genesis.ts). */
  readonly genesis?: Uint8Array | undefined;
  /** RAM mode: puts a generation's copy in place of the live file, which nobody has open. @returns where that is now. */
  readonly renew?: ((generation: number) => Promise<Partial<LiveState>>) | undefined;
  /** With a live file in memory: copies it to the data directory, to go on there. @throws {OperatingError} `disk_full` */
  readonly leaveMemory?: (() => Promise<Partial<LiveState>>) | undefined;
}
