/**
 * The live file: the database file that the state machine's threads use, and the hooks that replace
 * it.
 */
import type { FolderLock } from "../../../base/os/files/deno_folder_lock.ts";
import type { Library } from "../../../sqlite/library.ts";
import type { LibraryLocation } from "../../../sqlite/library_location.ts";
import type { CatalogRecord, ReplayScope } from "../../catalog/catalog.ts";
import type { StateRecord } from "../../system_tables/state_record.ts";

/** A live file that is ready to be opened by the threads. */
export interface LiveState {
  readonly library: Library;
  readonly location: LibraryLocation;
  readonly path: string;
  readonly mode: "ram" | "disk";
  /** Whether the live file is on tmpfs. */
  readonly isRam: boolean;
  /** Lock that keeps the live file's tmpfs directory from being removed. Released on close. */
  readonly hold?: FolderLock | undefined;
  readonly dataDirectory: string;
  /** The generation recorded in the log. */
  readonly generation: number;
  /** RAM mode: the applied index of that generation's copy. Disk mode: 0; it is synced on open. */
  readonly durableIndex: number;
  /** The file's state row, if it was just read. */
  readonly record?: StateRecord | undefined;
  /** The catalog at which the writer starts, if there is one. */
  readonly catalog?: CatalogRecord | undefined;
  /** @see main/live/placeholder.ts */
  readonly isPlaceholder?: boolean;
  readonly replay?: ReplayScope | undefined;
  /** The cluster's genesis record (command/genesis.ts). */
  readonly genesis?: Uint8Array | undefined;
  /**
   * RAM mode: replaces the live file, which must be closed, with a generation's copy.
   * @returns the new location.
   */
  readonly reseed?: ((generation: number) => Promise<Partial<LiveState>>) | undefined;
  /**
   * For a live file in memory: copies it to the data directory, where it is used from then on.
   * @throws {OperatingError} `disk_full`
   */
  readonly spillToDisk?: (() => Promise<Partial<LiveState>>) | undefined;
}
