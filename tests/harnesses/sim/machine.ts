/**
 * One member's simulated hardware: its disk, memory that survives a process crash but not a power
 * cut, and the judge's record of what is durable. A machine outlives its processes.
 */
import type { SyncedWals } from "./databases/synced_wals.ts";
import type { NodeId } from "../../../src/base/names/ids.ts";
import { logIndex, term } from "../../../src/base/names/ids.ts";
import { parseEntryChain, startEntryChain } from "../../../src/base/checksums/entry_chain.ts";
import { SegmentedLog } from "../../../src/log/segmented_log.ts";
import type { Impairment } from "../../../src/node/member/health/impairment.ts";
import { encodeConfiguration } from "../../../src/raft/membership/configuration.ts";
import type { ConfState } from "../../../src/raft/types.ts";
import { DurableFacts } from "./durable_facts.ts";
import { appliedOf, type ModelState } from "./model_state.ts";
import type { CrashFiles } from "./sim_crashes.ts";
import type { SimFileSystem } from "./sim_file_system.ts";
import type { SimProcess } from "./sim_process.ts";
import { generationFile, LOADS_DIRECTORY, STATE_DIRECTORY, writeDurably } from "./state_host.ts";
import { drainMicrotasks } from "./traps.ts";
import { joinPath } from "../../../src/base/os/files/file_system.ts";

/** Paths on every simulated disk. */
export const LOG_DIRECTORY = "/data/log";
/** Holds the node's record of its replica's health. */
export const HEALTH_DIRECTORY = "/data/health";

/** Default disk capacity. */
export const DISK_BYTES = 1_000_000_000;

/** The cluster id in log headers. */
const CLUSTER_ID = new Uint8Array(16).fill(7);

/** What a running machine can suffer from. All but `distant` are impairments (E7). */
export type Sickness = Exclude<Impairment, "disk_full"> | "distant";

export const SICKNESSES = [
  "log_stalled",
  "log_slow",
  "database_stalled",
  "database_slow",
  "network_stalled",
  "network_lossy",
] as const;

export interface Machine {
  readonly id: NodeId;
  readonly mode: "ram" | "disk";
  facts: DurableFacts;
  disk: SimFileSystem;
  readonly wals: SyncedWals;
  ram: ModelState | undefined;
  readonly crashFiles: CrashFiles;
  process: SimProcess | undefined;
  boots: number;
  /** By database, the last entry that any of its processes has acknowledged or shown to a client. */
  readonly seen: Map<number, number>;
  /** The most by which the wall clock of any of its processes has been ahead of the simulated time. */
  wallAheadMsMax: number;
  /** Its next process is the last release (upgrades.ts). */
  isOld: boolean;
  /** A bit on its disk was flipped. It may refuse to start and must be replaced. */
  isSuspect: boolean;
  /** It cannot rejoin as the same member: its disk was wiped, rolled back or found corrupt. */
  isLost: boolean;
  /** Its disk was rolled back to an earlier copy, so peers reject its handshake. */
  isRolledBack: boolean;
  /** Stopped permanently, unless it turns out to be a member. */
  isRetired: boolean;
  /** Its state is known to have diverged: quarantine (V2). */
  isQuarantined: boolean;
  /** The last applied index at which its state was tainted. A drop can remove a taint. */
  taintedIndex: number;
  /** An old copy of its disk. */
  copy: SimFileSystem | undefined;
  /** Power fails at the disk operation with this number. */
  crashAtOperation: number | undefined;
  /** Syncs and writes fail until this simulated time. */
  ioErrorsUntilMs: number;
  slowUntilMs: number;
  /** Syncs take about a second until this time. */
  stalledUntilMs: number;
  /** Applying is slow until this time, so committed changes take effect late on this node. */
  lagsUntilMs: number;
  sickness: Sickness | undefined;
}

/** The initial state of a founding member or, without a configuration, of a joining node. */
export function genesisState(
  configuration: ConfState | undefined,
  featureLevel: number,
): ModelState {
  const isBlank = configuration === undefined;
  return {
    index: logIndex(isBlank ? 0 : 1),
    term: term(isBlank ? 0 : 1),
    chain: isBlank ? startEntryChain(CLUSTER_ID) : parseEntryChain("0123456789abcdef"),
    configuration: encodeConfiguration(
      configuration ??
        { voters: [], votersOutgoing: [], learners: [], learnersNext: [], autoLeave: false },
    ),
    digest: isBlank ? 0 : 1,
    values: new Map(),
    taint: 0,
    featureLevel,
  };
}

/** File names in a directory. Must not be called from within a microtask. */
export function filesIn(disk: SimFileSystem, directory: string): readonly string[] {
  let paths: readonly string[] = [];
  disk.listFiles(directory).then((names) => {
    paths = names.map((name) => joinPath(directory, name));
  }, () => undefined);
  drainMicrotasks();
  return paths;
}

/** Initializes an empty disk in production's order: the state, then the log that refers to it. */
export async function giveBirth(
  disk: SimFileSystem,
  options: {
    readonly id: NodeId;
    readonly state: ModelState;
    /** The state, encoded as the first generation. */
    readonly content: Uint8Array;
    readonly segmentSizeBytes: number;
  },
): Promise<void> {
  const { id, state, content, segmentSizeBytes } = options;
  await disk.makeDirectory(STATE_DIRECTORY);
  await disk.makeDirectory(LOADS_DIRECTORY);
  await writeDurably(disk, generationFile(1), content);
  const log = await SegmentedLog.create({
    fileSystem: disk,
    directory: LOG_DIRECTORY,
    segmentSizeBytes,
    identity: { clusterId: CLUSTER_ID, nodeId: id, incarnation: new Uint8Array(16).fill(id) },
    snapshotPoint: { ...appliedOf(state), generation: 1 },
  });
  await log.close();
}
