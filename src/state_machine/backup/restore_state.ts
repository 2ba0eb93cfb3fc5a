/**
 * Initializes a new cluster from a backup. The initial state is filled before any log refers to it.
 * A crash therefore leaves an unfinished initialization, which starts again from scratch, and no
 * client ever sees partial data.
 */
import { logIndex, term } from "../../base/ids.ts";
import type { SnapshotPoint } from "../../node/ports.ts";
import { findLibrary } from "../../sqlite/loader.ts";
import { callThread } from "../thread_call.ts";
import { loadExtensionList } from "../extensions/extensions.ts";
import type { FillJob, FillReply } from "./restore_worker.ts";

export interface FillOptions {
  readonly dataDirectory: string;
  /** The operator's choice of libsqlite3, if any. */
  readonly sqliteLibrary: string | undefined;
  /** The snapshot record that `createInitialState` returned. */
  readonly snapshotPoint: SnapshotPoint;
  /** Path of the database file to restore, which is untrusted. */
  readonly from: string;
  /**
   * The cluster's initial SQLite extensions (command/extension_list.ts), which the data may need.
   */
  readonly extensions: string;
}

/**
 * Fills the initial state durably.
 * @returns the snapshot record with which to start the log.
 * @throws {OperatingError} describing what is wrong with the file; the caller must then recreate
 * the state.
 */
export async function fillState(
  { dataDirectory, sqliteLibrary, snapshotPoint, from, extensions }: FillOptions,
): Promise<SnapshotPoint> {
  const { library: opened, location: library } = findLibrary({ path: sqliteLibrary });
  loadExtensionList(opened, { dataDirectory, list: extensions });
  const { generation } = snapshotPoint;
  const job: FillJob = { library, from, extensions, dataDirectory, generation };
  const url = new URL("./restore_worker.ts", import.meta.url);
  const filled = await callThread<FillReply>(url, job);
  return {
    ...snapshotPoint,
    index: logIndex(filled.index),
    term: term(filled.term),
    entryChain: filled.entryChain,
  };
}
