/** Builds the history service from the `-history` flags. */
import { notLeader } from "../../base/errors.ts";
import type { Config } from "../../config/config.ts";
import { HistoryService } from "../../history/history_service.ts";
import type { HistorySource } from "../../history/history_source.ts";
import type { Clock } from "../../os/clock.ts";
import type { Library } from "../../sqlite/library.ts";
import { assertBackupSpace } from "../../state_machine/backup/backup_space.ts";
import type { Logger } from "../../telemetry/logger.ts";
import type { ClusterNode } from "../cluster_node.ts";
import { buildOf } from "../data_directory/build_record.ts";
import type { OpenedData } from "../data_directory/data_directory.ts";
import { checkRecipients } from "./backups.ts";
import { openHistoryStore, readHistorySettings } from "./history_location.ts";

const ASK_TIMEOUT_MS = 2_000;

/** Checked, because the files before a base are deleted on the strength of it. */
const BASE_REQUEST = {
  format: "binary",
  vacuum: false,
  compress: true,
  tables: [],
  isChecked: true,
  isReplica: true,
} as const;

interface OpenedNode {
  readonly data: OpenedData;
  readonly predecessor: string | undefined;
  /** A function, because the node is constructed after the service. */
  readonly cluster: () => ClusterNode;
}

/** Creates the service for a node that is open and has not started. */
export type OpenHistory = (node: OpenedNode) => Promise<HistoryService>;

/** @throws {FatalError} (1) if the settings are unreadable or invalid. */
export async function historyOpener(
  { path, config, library, clock, ...options }: NonNullable<Config["history"]> & {
    readonly config: Pick<Config, "nodeId" | "dataDirectory">;
    readonly library: Library;
    readonly clock: Clock;
    readonly logger: Logger;
  },
): Promise<OpenHistory> {
  const logger = options.logger.forComponent("history");
  const settings = await readHistorySettings(path, { flag: "-history", logger });
  await checkRecipients(settings.recipients, `${path} of -history`);
  return async (node) => {
    const source = sourceOf(node, library);
    const stop = new AbortController();
    const store = await openHistoryStore(settings, {
      ...{ clock, logger, signal: stop.signal, identities: [] },
      writer: `${source.clusterId}-${config.nodeId}`,
      // The directory may be on the disk whose free space the log and the database need.
      assertFreeSpace: (sizeBytes) => assertBackupSpace(config.dataDirectory, sizeBytes),
    });
    const { intervalMs } = settings;
    const tools = { source, store, stop, clock, logger };
    const service = new HistoryService({ ...options, ...tools, intervalMs });
    if (node.data.health.record.quarantine === undefined) await service.open();
    return service;
  };
}

function sourceOf({ data, predecessor, cluster }: OpenedNode, library: Library): HistorySource {
  const { log, stateMachine } = data;
  return {
    ...{ clusterId: log.identity.clusterId.toHex(), predecessor, build: buildOf(library), log },
    applied: () => stateMachine.applied,
    databaseBytes: () => stateMachine.sizeBytes,
    hasFreeSpace: () => cluster().node.hasFreeSpace,
    leadership: () => {
      const { isLeader, isReady, loop } = cluster().node;
      const commitIndex = Math.min(loop.hardState.commit, log.lastIndex);
      return isLeader && isReady ? { term: loop.raft.term, commitIndex } : undefined;
    },
    copyState: async (onCopied) => {
      let timeMs = 0;
      const { content, stateIndex } = await stateMachine.backup(BASE_REQUEST, (state) => {
        timeMs = state.timeMs;
        onCopied();
      });
      return { content, index: stateIndex, timeMs };
    },
    askLeader: async () => {
      const { node, port } = cluster();
      const address = node.isLeader ? undefined : port.addressOfLeader(node.leaderId);
      if (address === undefined) throw notLeader();
      const options = { timeoutMs: ASK_TIMEOUT_MS };
      return (await port.call<"identify">(address, { kind: "identify" }, options)).health;
    },
  };
}
