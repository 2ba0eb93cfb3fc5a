/** Builds the history service from the `-history` flags. */
import { storageInside } from "../../services/backup/settings.ts";
import { notLeader } from "../../base/errors/errors.ts";
import type { Config } from "../../config/config.ts";
import { readAncestors } from "../../data_directory/ancestry.ts";
import { buildOf } from "../../data_directory/build_record.ts";
import type { OpenedData } from "../../data_directory/data_directory.ts";
import { HistoryService } from "../../services/history/history_service.ts";
import type { HistorySource, StateCopy } from "../../services/history/history_source.ts";
import type { ReplicaHealth } from "../../node/member/health/replica_health.ts";
import type { Node } from "../../node/member/node.ts";
import { DecisionScan } from "../../node/loop/apply/decision_scan.ts";
import type { Clock } from "../../base/os/clock.ts";
import { DenoFileSystem } from "../../base/os/files/deno_file_system.ts";
import { DenoMount } from "../../base/os/files/deno_mount.ts";
import type { Library } from "../../sqlite/library.ts";
import { assertBackupSpace } from "../../state_machine/shared/files/backup_space.ts";
import { encodeCatalog } from "../../state_machine/catalog/catalog_format.ts";
import type { CutChoice } from "../../state_machine/catalog/cut_target.ts";
import type { StateMachine } from "../../state_machine/main/state_machine.ts";
import type { CopiedState } from "../../state_machine/jobs/copy/copied_state.ts";
import { liveFileBytes } from "../../state_machine/shared/files/state_folders.ts";
import type { Logger } from "../../base/telemetry/logger.ts";
import type { PeerPort } from "../network/peer_port.ts";
import { checkFolder, checkRecipients } from "./backups.ts";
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

interface OpenedNode extends Pick<Node, "status" | "writes" | "reads" | "gauges"> {
  readonly data: OpenedData;
  readonly port: PeerPort;
  readonly health: Pick<ReplicaHealth, "divergenceIndex">;
}

/** Creates the service for a node that is open and has not started. */
export type OpenHistory = (node: OpenedNode) => Promise<HistoryService>;

/** @throws {FatalError} (1) if the settings are unreadable or invalid. */
export async function historyOpener(
  options: NonNullable<Config["history"]> & {
    readonly config: Pick<Config, "nodeId" | "dataDirectory">;
    readonly library: Library;
    readonly clock: Clock;
    readonly logger: Logger;
  },
): Promise<OpenHistory> {
  const { path, retentionMs, logBytesMax, config, library, clock } = options;
  const logger = options.logger.forComponent("history");
  const settings = await readHistorySettings(path, { flag: "-history", logger });
  await checkRecipients(settings.recipients, `${path} of -history`);
  checkFolder(storageInside(settings.storage, "base"), logger);
  return async (node) => {
    const clusterId = node.data.log.identity.clusterId.toHex();
    const ancestors = await readAncestors(new DenoFileSystem(), {
      path: config.dataDirectory,
      clusterId,
    });
    const source = sourceOf(node, { clusterId, ancestors, build: buildOf(library) });
    const stop = new AbortController();
    const store = await openHistoryStore(settings, {
      clock,
      logger,
      signal: stop.signal,
      identities: [],
      writer: `${source.clusterId}-${config.nodeId}`,
      fileSystem: new DenoMount(),
      // The directory may be on the disk whose free space the log and the database need.
      assertFreeSpace: (sizeBytes) => assertBackupSpace(config.dataDirectory, sizeBytes),
    });
    const service = new HistoryService({
      source,
      store,
      stop,
      clock,
      logger,
      retentionMs,
      logBytesMax,
      intervalMs: settings.intervalMs,
      isBucket: settings.storage.type !== "file",
    });
    node.data.stateMachine.onDatabaseLoaded((database) => service.onDatabaseLoaded(database));
    if (node.data.health.record.quarantine === undefined) await service.open();
    return service;
  };
}

function sourceOf(
  { data, port, status, writes, reads, gauges, health }: OpenedNode,
  identity: Pick<HistorySource, "clusterId" | "ancestors" | "build">,
): HistorySource {
  const { log, stateMachine } = data;
  return {
    ...identity,
    log,
    applied: () => stateMachine.applied,
    databaseBytes: (id) => liveFileBytes(stateMachine.named.fileOf(id).path),
    costs: stateMachine.costs,
    hasFreeSpace: () => gauges.hasFreeSpace,
    commitIndex: () => Math.min(status.commitIndex, log.lastIndex),
    newDecisionScan: () => new DecisionScan(),
    leaderTerm: () => status.isLeader && status.isReady ? status.term : undefined,
    nowMs: () => writes.timeMs,
    named: stateMachine.named,
    divergenceIndex: () => health.divergenceIndex,
    copyState: (onCopied, omits) => copyState(stateMachine, { onCut: onCopied, omits }),
    copyDatabase: async (database, onCopied) => {
      const { content, stateIndex } = await stateMachine.backup(
        { ...BASE_REQUEST, database },
        { onBegun: onCopied },
      );
      return { content, index: stateIndex };
    },
    onEntryMissing: async (entry) => {
      // A deposed leader may find the entries of its successor.
      await reads.confirm(ASK_TIMEOUT_MS);
      if (status.isLeader) await data.olderCopy.record(entry);
    },
    askLeader: async () => {
      const address = status.isLeader ? undefined : port.addressOfLeader(status.leaderId);
      if (address === undefined) throw notLeader();
      const options = { timeoutMs: ASK_TIMEOUT_MS };
      return (await port.call<"identify">(address, { kind: "identify" }, options)).health;
    },
  };
}

async function copyState(
  stateMachine: StateMachine,
  choice: Required<CutChoice>,
): Promise<StateCopy> {
  const plain = await stateMachine.named.plainCopy(async () => {
    let copied: CopiedState | undefined;
    const { content, stateIndex } = await stateMachine.backup(BASE_REQUEST, {
      onBegun: choice.onCut,
      onCopied: (state) => copied = state,
    });
    return { ...copied, content, index: stateIndex };
  }, ({ content }) => content.cancel());
  if (plain) return { content: plain.content, index: plain.index, timeMs: plain.timeMs ?? 0 };
  const { catalog, content, databases, unavailable, open } = await stateMachine.backupBase(choice);
  const { position: { appliedIndex: index, lastTimeMs: timeMs }, lastId } = catalog;
  const ids = new Set(catalog.databases.map(({ id }) => id));
  return {
    content,
    index,
    timeMs,
    named: { catalog: encodeCatalog(catalog), ids, lastId, databases, unavailable, open },
  };
}
