/**
 * Turns a copy of a state into the initial state of a new cluster, for quorum recovery (M3) or from an archive. Data,
 * index and history are kept; the cluster id, configuration and members are replaced. The file must
 * not be open elsewhere.
 */
import { OperatingError } from "../../../base/errors/errors.ts";
import { encodeGenesis, type Genesis } from "../../../command/genesis.ts";
import { encodeMemberTable } from "../../../command/member_table.ts";
import type { AppliedState } from "../../../node/ports/apply.ts";
import { Connection } from "../../../sqlite/connection.ts";
import { findLibrary } from "../../../sqlite/loader.ts";
import { checkpoint } from "../../../sqlite/wal.ts";
import { stageCatalog } from "../../catalog/staged_catalog.ts";
import { unpackGeneration } from "./exported_cut.ts";
import { checkDatabase } from "../files/database_check.ts";
import { recordNewCluster } from "../../system_tables/cdc_store.ts";
import { appliedState, readState } from "../../system_tables/state_record.ts";
import { writeCopyChecksum } from "../files/copy_checksum.ts";
import { createMembers } from "../../system_tables/member_record.ts";
import { adoptFile, syncGeneration } from "../../shared/files/state_folders.ts";

export interface RecoveredStateOptions {
  /**
   * An export of the old state. It is moved, as there may be no space for two.
   */
  readonly from: string;
  /** The data directory in which to create generation 1. */
  readonly dataDirectory: string;
  /** The operator's choice of libsqlite3, if any. */
  readonly sqliteLibrary: string | undefined;
  readonly clusterId: Uint8Array;
  readonly genesis: Genesis;
  /** Whether to check each database first, as for a backup. */
  readonly isChecked?: boolean;
}

/**
 * Creates generation 1 of the new cluster durably.
 * @throws {SqliteError}
 * @throws {FatalError}
 */
export async function createRecoveredState(options: RecoveredStateOptions): Promise<AppliedState> {
  const { from, dataDirectory, clusterId, genesis } = options;
  const place = { dataDirectory, generation: 1 };
  const { library } = findLibrary({ path: options.sqliteLibrary });
  const path = await adoptFile(from, place);
  const catalog = unpackGeneration(place, (named) => {
    if (options.isChecked === true) checkDatabase(library, { path: named });
    using connection = Connection.open(library, { path: named, mode: "readwrite", noFollow: true });
    connection.exec("PRAGMA synchronous=OFF");
    connection.query("UPDATE sqlite_dust_state SET cluster_id=?", clusterId);
    checkpoint(connection, "truncate");
  });
  if (catalog !== undefined) {
    const { configuration, members } = genesis;
    const [missing] = await stageCatalog(place, {
      ...catalog,
      configuration,
      members: encodeMemberTable(members),
    });
    if (missing !== undefined) {
      throw new OperatingError("bad_request", `it lacks the database ${missing.name}`);
    }
  }
  if (options.isChecked === true) checkDatabase(library, { path });
  let applied: AppliedState;
  {
    using connection = Connection.open(library, { path, mode: "readwrite", noFollow: true });
    connection.exec("PRAGMA synchronous=FULL; BEGIN IMMEDIATE; DELETE FROM sqlite_dust_member");
    connection.query(
      `UPDATE sqlite_dust_state SET cluster_id=?, genesis=?, configuration=?, next_node_id=?`,
      clusterId,
      encodeGenesis(genesis),
      genesis.configuration,
      genesis.members.nextNodeId,
    );
    createMembers(connection, genesis.members.members);
    recordNewCluster(connection);
    connection.exec("COMMIT");
    applied = appliedState(readState(connection));
  }
  // In RAM mode this file stays the durable copy until the next snapshot.
  writeCopyChecksum(place);
  syncGeneration(place);
  return applied;
}
