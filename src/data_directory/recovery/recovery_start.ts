/** The steps of quorum recovery (M3) before a node opens. quorum_recovery.ts has the protocol. */
import { FatalError } from "../../base/errors/errors.ts";
import { readingSettings } from "../../base/formats/settings_file.ts";
import { joinPath } from "../../base/os/files/file_system.ts";
import { EXPVAR } from "../../base/telemetry/expvar.ts";
import {
  archiveData,
  hasMemberData,
  markRemoved,
  type OpenedData,
  withDirectoryLock,
} from "../data_directory.ts";
import {
  createRecoveredCluster,
  finishRecovery,
  type ListedPeer,
  readPeersFile,
  readWinner,
  type RecoveryOptions,
  type RecoveryPort,
  RecoveryRound,
  retirePeersFile,
  saveWinner,
  type Winner,
} from "./quorum_recovery.ts";
import type { ReplayOptions } from "./replay.ts";

const CANNOT_RECOVER_QUARANTINED =
  "Cannot recover: this node is quarantined because its database is wrong or has missed a load; list only the other nodes in raft/peers.json, " +
  "or delete state/replica to recover from this database as it is";

const WAITING_FOR_DATA =
  "Quorum recovery: this node has no data, and waits to join a node in raft/peers.json that has";

const REPLICA_BECOMES_VOTER =
  "Quorum recovery: this read replica has the newest log, so it becomes a voter of the new cluster";

export interface RecoveryStartOptions extends RecoveryOptions, Pick<ReplayOptions, "maxWriteMs"> {
  readonly isReadOnly: boolean;
  readonly openData: () => Promise<OpenedData>;
  /** Opens the peer port as the old member, and delivers the others' log positions to `round`. */
  readonly openPort: (
    data: OpenedData,
    round: RecoveryRound,
  ) => Promise<RecoveryPort & { close(): Promise<void> }>;
}

/**
 * Runs quorum recovery if raft/peers.json exists, or resumes it after a crash.
 * @returns the node to join; undefined if this node has created the new cluster, or needs none.
 */
export async function maybeRecover(options: RecoveryStartOptions): Promise<Winner | undefined> {
  const { fileSystem, path, name, logger } = options;
  if (await fileSystem.exists(joinPath(path, "recovery"))) {
    await withDirectoryLock(options, () => finishRecovery(options));
  }
  const saved = await readWinner(fileSystem, path);
  const peers = await readingSettings(() =>
    readPeersFile(fileSystem, path, (text) => logger.warn(text))
  );
  if (peers === undefined) return saved;
  const own = peers.find(({ id }) => id === name);
  if (own === undefined) {
    const names = peers.map(({ id }) => id).join();
    throw new FatalError(2, `Cannot recover: raft/peers.json lists ${names}, and this is ${name}`);
  }
  const isReadOnly = own.isReadOnly === true || options.isReadOnly;
  if (!(await hasMemberData(fileSystem, path))) {
    const addresses = peers.filter((peer) => peer !== own).map(({ address }) => address);
    return await joinListed(options, { addresses, isReadOnly });
  }
  const winner = saved ?? await recoverFromLogs({ ...options, isReadOnly }, peers);
  if (winner === undefined) return undefined;
  // Without its data, this node joins the new cluster.
  await withDirectoryLock(options, async () => {
    await markRemoved(fileSystem, path);
    await retirePeersFile(fileSystem, path);
    await archiveData(options);
  });
  return winner;
}

/** Makes a node without data join whichever listed node creates the new cluster. */
async function joinListed(options: RecoveryOptions, listed: Winner): Promise<Winner> {
  const { fileSystem, path, logger } = options;
  if (listed.addresses.length === 0) {
    throw new FatalError(
      2,
      `Cannot recover ${path}: it holds no data of a member, and raft/peers.json lists no other node; ` +
        "list the nodes that have data, or remove the file",
    );
  }
  await withDirectoryLock(options, async () => {
    await saveWinner(fileSystem, { path, ...listed });
    await retirePeersFile(fileSystem, path);
  });
  logger.warn(WAITING_FOR_DATA, { others: listed.addresses.join() });
  return listed;
}

/** Creates the new cluster if this node has the newest log, or else saves and returns the winner. */
async function recoverFromLogs(
  options: RecoveryStartOptions,
  peers: readonly ListedPeer[],
): Promise<Winner | undefined> {
  const { fileSystem, path, name, isReadOnly, logger } = options;
  const data = await options.openData();
  // The other nodes could archive their data and copy this wrong database.
  if (data.health.record.quarantine !== undefined) {
    throw new FatalError(1, CANNOT_RECOVER_QUARANTINED);
  }
  const { log } = data;
  const own = { name, term: log.term(log.lastIndex) ?? 0, index: log.lastIndex, isReadOnly };
  const round = new RecoveryRound({ own, peers });
  const port = await options.openPort(data, round);
  const others = peers.filter(({ id }) => id !== name);
  if (others.length > 0) {
    logger.warn("Quorum recovery is waiting for all nodes in raft/peers.json to start", {
      others: others.map(({ id, address }) => `${id} at ${address}`).join(),
    });
  }
  const newest = await round.settle(port, options);
  await port.close();
  EXPVAR.store.num_recoveries += 1;
  if (newest.isSelf) {
    if (isReadOnly) logger.warn(REPLICA_BECOMES_VOTER);
    await createRecoveredCluster(options, data);
    return undefined;
  }
  await data.stateMachine.close();
  await log.close();
  data.lock.release();
  const winner = { addresses: [newest.address], isReadOnly };
  await saveWinner(fileSystem, { path, ...winner });
  return winner;
}
