/**
 * Initializes a new cluster from a backup. The initial state is filled before any log refers to it.
 * A crash therefore leaves an unfinished initialization, which starts again from scratch, and no
 * client ever sees partial data.
 *
 * The file is prepared and installed like any load (S6), by a made-up entry after the genesis. That
 * entry never appears in a log, so a joining node receives a snapshot instead. An archive of several
 * databases keeps its position in the log, as in a quorum recovery.
 */
import { assertDefined } from "../../base/errors/assert.ts";
import { logIndex } from "../../base/names/ids.ts";
import { encodeCommand } from "../../command/command_encoder.ts";
import { decodeGenesis } from "../../command/genesis.ts";
import { stagedName } from "../../command/load_name.ts";
import type { ApplyEntry } from "../../node/ports/apply.ts";
import type { SnapshotPoint } from "../../node/ports/log.ts";
import { parentPath } from "../../base/os/files/file_system.ts";
import type { Logger } from "../../base/telemetry/logger.ts";
import { Connection } from "../../sqlite/connection.ts";
import type { Library } from "../../sqlite/library.ts";
import { findLibrary } from "../../sqlite/loader.ts";
import { isArchive } from "../jobs/cut/archive.ts";
import { loadExtensionList } from "../main/writes/extensions.ts";
import { installOnThread, logWrongIndexes, prepareOnThread } from "../main/load/load_threads.ts";
import { JobControl } from "../channels/prepare_messages.ts";
import type { RecoveredStateOptions } from "../jobs/copy/recovered_state.ts";
import { onStartupThread } from "./startup_thread.ts";
import { generationFolder, generationPath } from "../shared/files/state_folders.ts";
import { recordNewCluster } from "../system_tables/cdc_store.ts";
import { readState } from "../system_tables/state_record.ts";
import { textLiteral } from "../shared/schema/sql_literal.ts";

/** The made-up entry's name for the file. */
const NAME = stagedName(1, "0".repeat(32));

export interface FillOptions {
  readonly dataDirectory: string;
  /** The operator's choice of libsqlite3, if any. */
  readonly sqliteLibrary: string | undefined;
  /** The snapshot record that `createInitialState` returned. */
  readonly snapshotPoint: SnapshotPoint;
  /** The untrusted database file to restore. It is changed in place, and the caller deletes it. */
  readonly from: string;
  /**
   * The cluster's initial SQLite extensions (command/extension_list.ts), which the data may need.
   */
  readonly extensions: string;
  readonly logger?: Logger;
}

/**
 * Fills the initial state durably.
 * @returns the snapshot record with which to start the log.
 * @throws {OperatingError} describing what is wrong with the file; the caller must then recreate
 * the state.
 */
export async function fillState(
  { dataDirectory, sqliteLibrary, snapshotPoint, from, extensions, logger }: FillOptions,
): Promise<SnapshotPoint> {
  const { library: opened, location: library } = findLibrary({ path: sqliteLibrary });
  loadExtensionList(opened, { dataDirectory, list: extensions });
  const place = { dataDirectory, generation: snapshotPoint.generation };
  const statePath = generationPath(place);
  configure(opened, { statePath, extensions, sortFolder: parentPath(generationFolder(place)) });
  if (isArchive(from)) {
    const identity = identityOf(opened, statePath);
    const { index, term, entryChain } = await onStartupThread("createRecoveredState", {
      from,
      dataDirectory,
      sqliteLibrary,
      ...identity,
      isChecked: true,
    });
    return { ...snapshotPoint, index, term, entryChain };
  }
  const control = new JobControl().memory;
  logWrongIndexes(
    logger,
    await prepareOnThread({ library, path: from, script: undefined, control }),
  );
  const { state } = await installOnThread({
    ...{ ...place, library, statePath, path: from, name: NAME },
    entry: loadEntry(snapshotPoint),
    // In RAM mode this file stays the durable copy until the next snapshot.
    isCopy: true,
  });
  return { ...snapshotPoint, index: state.index, term: state.term, entryChain: state.entryChain };
}

function identityOf(
  library: Library,
  path: string,
): Pick<RecoveredStateOptions, "clusterId" | "genesis"> {
  using state = Connection.open(library, { path, mode: "readonly" });
  const { clusterId, genesis } = readState(state).identity;
  return { clusterId, genesis: assertDefined(decodeGenesis(genesis), "fillState: no genesis") };
}

/** Records the extensions and that the data is another cluster's, and sets the process's folder for sorts, as the writer will later. */
function configure(
  library: Library,
  options: { readonly statePath: string; readonly extensions: string; readonly sortFolder: string },
): void {
  using state = Connection.open(library, { path: options.statePath, mode: "readwrite" });
  state.query("UPDATE sqlite_dust_state SET extensions=?", options.extensions);
  recordNewCluster(state);
  state.exec(`PRAGMA temp_store_directory=${textLiteral(options.sortFolder)}`);
}

function loadEntry(genesis: SnapshotPoint): ApplyEntry {
  const payload = encodeCommand({
    kind: "execute",
    options: { transaction: false, rows: false, timeoutMs: 0, loadedFile: NAME },
    ...{ nowMs: 0, elapsedMs: 0, seed: 0n, statements: [] },
  });
  const position = { index: logIndex(genesis.index + 1), term: genesis.term };
  return { ...position, kind: "normal", payload, format: 0, configuration: undefined };
}
