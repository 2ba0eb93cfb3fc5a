/** What healing (V3) needs from the state machine. */
import type { LogIndex } from "../../base/names/ids.ts";
import type { NamedDatabase } from "./named_databases.ts";

/** A checked and synced copy of a named database, as of the entry at `index`. It does not outlive the process. */
export interface ReceivedCopy {
  readonly path: string;
  readonly index: LogIndex;
  readonly entryChain: string;
}

/** What the writer is to do about a database whose file is damaged or missing. */
export type Repair =
  /** Stop apply at the database's next entry, so that a copy that is made now stays current. */
  | { readonly kind: "hold" }
  /** Continue apply without a copy, and without the file of the load or fork at `missedIndex`. */
  | { readonly kind: "release"; readonly missedIndex?: number | undefined }
  /** Skip the database's entries, because an entry up to `index` drops the database. */
  | { readonly kind: "dropped"; readonly index: number }
  /**
   * Install a copy that was requested after `hold`. `fileIndex` is the entry that created the
   * source's file.
   */
  | { readonly kind: "install"; readonly fileIndex: number } & ReceivedCopy;

/** Errors are `OperatingError`s. */
export interface DatabaseCopiesPort {
  /** Copies the database's file, and checks the copy. */
  send(database: NamedDatabase): Promise<ReadableStream<Uint8Array>>;
  /**
   * Stores a copy from another member. The caller must always `discard` the result, even after
   * installing it.
   */
  receive(content: AsyncIterable<Uint8Array>, signal: AbortSignal): Promise<ReceivedCopy>;
  discard(copy: ReceivedCopy): Promise<void>;
  /** @returns false if the copy is outdated, or the disk is full. */
  repair(id: number, repair: Repair): Promise<boolean>;
}
