/**
 * A cluster that begins with the data of a backup: its first state is filled before there is a log that names it. So a
 * crash leaves a birth that has not ended, which begins anew, and no client ever sees a part of the data.
 */
import { logIndex, term } from "../../base/ids.ts";
import type { LogMarker } from "../../node/ports.ts";
import { findLibrary } from "../../sqlite/loader.ts";
import { askThread } from "../thread_call.ts";
import { loadListed } from "../extensions/extensions.ts";
import type { FillJob, FillReply } from "./restore_worker.ts";

/** What to fill, and from what. */
export interface FillOptions {
  readonly dataDirectory: string;
  /** The operator's choice of libsqlite3, if any. */
  readonly sqliteLibrary: string | undefined;
  /** Of the state that `createInitialState` has made. */
  readonly marker: LogMarker;
  /** A database file, from anywhere. */
  readonly from: string;
  /** Of SQLite, that the cluster begins with (command/extension_list.ts): the data may need them. */
  readonly extensions: string;
}

/**
 * Fills it, durably. @returns the marker to begin the log with.
 * @throws {OperatingError} with what is wrong with the file; the state is then to be made anew.
 */
export async function fillState(
  { dataDirectory, sqliteLibrary, marker, from, extensions }: FillOptions,
): Promise<LogMarker> {
  const { library: opened, location: library } = findLibrary({ path: sqliteLibrary });
  loadListed(opened, { dataDirectory, list: extensions });
  const { generation } = marker;
  const job: FillJob = { library, from, extensions, dataDirectory, generation };
  const url = new URL("./restore_worker.ts", import.meta.url);
  const filled = await askThread<FillReply>(url, job);
  return {
    ...marker,
    index: logIndex(filled.index),
    term: term(filled.term),
    entryChain: filled.entryChain,
  };
}
