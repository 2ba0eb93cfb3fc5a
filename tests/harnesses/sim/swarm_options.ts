/**
 * The parameters that a seed determines before the run starts: cluster size, settings and fault
 * rates. Each kind of fault is disabled in many runs (swarm testing), because faults mask each
 * other and a run with all of them makes no progress.
 */
import type { RaftConfig } from "../../../src/raft/config.ts";
import { type Chance, stream } from "./chance.ts";

/** Mean milliseconds between two faults of a kind, over the whole cluster; 0 for never. */
export interface FaultRates {
  readonly kill: number;
  readonly powerCut: number;
  /** Power fails at a disk operation soon after. */
  readonly diskCrash: number;
  /** Power fails on most of the cluster at once. */
  readonly blackout: number;
  readonly gracefulStop: number;
  readonly partition: number;
  readonly oneWay: number;
  readonly pause: number;
  readonly clockJump: number;
  readonly slowDisk: number;
  readonly ioError: number;
  readonly diskFull: number;
  readonly bitFlip: number;
  readonly wipe: number;
  readonly rollback: number;
  readonly forgetLeader: number;
  /** The leader is cut off and another one elected at once. */
  readonly coup: number;
  /** A living leader's connections are reset, and its address refuses new ones. */
  readonly proxyRestart: number;
  readonly transfer: number;
  readonly membership: number;
  readonly snapshot: number;
  readonly snapshotRequest: number;
}

export interface SwarmOptions {
  readonly seed: number;
  readonly voters: number;
  /** Uses real SQLite instead of the model. Only some seeds do, since it is slower. */
  readonly isSqlite: boolean;
  /** Adds the clients of repeats.ts. */
  readonly hasRepeats?: boolean;
  /** Replaces the length of a generation of request ids (X3), so that a run forgets some. */
  readonly idGenerationMs?: number | undefined;
  /** Named databases, in real folders (databases/). */
  readonly hasDatabases?: boolean;
  /** Total duration of the alternating fault phases (storms) and lulls. */
  readonly durationMs: number;
  readonly stormMs: number;
  /** Length of a lull, a phase with no new faults and little load; 0 for none. */
  readonly lullMs: number;
  readonly raft: Partial<RaftConfig>;
  readonly segmentSizeBytes: number;
  readonly snapshotEntries: number;
  readonly snapshotIntervalMs: number;
  readonly trailingEntries: number;
  /** Share of nodes whose state is in memory. */
  readonly ramShare: number;
  readonly networkMs: readonly [min: number, max: number];
  /** Probability that a message takes up to twenty times as long. */
  readonly late: number;
  readonly loss: number;
  readonly doubling: number;
  /** Whether messages of one stream may overtake each other. */
  readonly reorders: boolean;
  /** Whether partitions may hold messages back instead of losing them. */
  readonly holdsMessages: boolean;
  /** Probability that a client's write is an interactive transaction (F2). */
  readonly transactionShare: number;
  readonly syncMs: readonly [min: number, max: number];
  /** The maximum time to apply a batch. */
  readonly applyMs: number;
  /** Probability that a sync stalls for a second or more. */
  readonly syncStall: number;
  readonly clients: number;
  readonly thinkMs: number;
  readonly payloadBytesMax: number;
  readonly readShare: number;
  /** Probability that a write may need a decision: long writes (A4). */
  readonly heavyShare: number;
  /** `--max-write-time`. */
  readonly maxWriteMs: number;
  /** After how long a call without a response fails, as a connection does; undefined for its timeout. */
  readonly lostCallMs: number | undefined;
  /** Mean milliseconds between restarts with another build; 0 if all nodes start as this build. */
  readonly upgradeMs: number;
  /** In a mixed run, how many nodes are never upgraded. */
  readonly oldNodesMin: number;
  /** Probability of a crash at each disk operation of a start. */
  readonly bootCrash: number;
  readonly restartMs: readonly [min: number, max: number];
  /** Whether peers are notified of dead processes: dead-leader detection (E2). */
  readonly tellsDeath: boolean;
  /**
   * Mean milliseconds between injected divergences, for the consistency check (V1); 0 for never.
   */
  readonly divergenceMs: number;
  /** Mean milliseconds between loads (S6); 0 for never. Only the model supports them. */
  readonly loadMs: number;
  /** `--local-reads` of every node; 0 for none. */
  readonly localReadsMs: number;
  /** `--leader-priority` of each node, by the remainder of its id; empty for none. */
  readonly priorities: readonly number[];
  readonly faults: FaultRates;
}

const SQLITE_SHARE = 0.02;

const SIZES = [1, 2, 3, 3, 3, 3, 4, 5, 5, 5, 6, 7];

/** The options of `seed`. */
export function swarmOptions(
  seed: number,
  { hasLocalReads = false }: { readonly hasLocalReads?: boolean } = {},
): SwarmOptions {
  const regions = stream(seed, "regions");
  const localReadsMs = regions.pick([500, 3_000, 12_000, 3_600_000]) ?? 0;
  const chance = stream(seed, "options");
  const voters = chance.pick(SIZES) ?? 3;
  const networkMin = chance.pick([0, 0, 1, 5]) ?? 0;
  const ramShare = chance.pick([0, 0.5, 0.5, 1]) ?? 0.5;
  const heavyShare = chance.happens(0.3) ? 0.02 : 0;
  const storms = chance.within(1, 3);
  const stormMs = Math.floor(chance.within(20, 100) * 1000 / storms);
  const lullMs = chance.within(10, 140) * 1000;
  const isSqlite = stream(seed, "state machine").happens(SQLITE_SHARE);
  const upgradeMs = stream(seed, "builds").pick([0, 0, 0, 0, 0, 0, 1500, 5000]) ?? 0;
  return {
    seed,
    voters,
    isSqlite,
    durationMs: storms * (stormMs + lullMs),
    stormMs,
    lullMs,
    raft: raftSettings(chance),
    segmentSizeBytes: chance.pick([4096, 8192, 8192, 16384, 65536]) ?? 8192,
    snapshotEntries: chance.pick([5, 20, 50, 150]) ?? 20,
    snapshotIntervalMs: chance.pick([300, 1000, 3000]) ?? 1000,
    trailingEntries: chance.pick([0, 3, 20, 100]) ?? 3,
    ramShare: isSqlite ? 1 : ramShare,
    networkMs: [networkMin, networkMin + (chance.pick([1, 3, 10, 40]) ?? 1)],
    late: chance.happens(0.4) ? 0.02 : 0,
    loss: chance.pick([0, 0, 0.01, 0.05, 0.15]) ?? 0,
    doubling: chance.pick([0, 0, 0.01, 0.1]) ?? 0,
    reorders: chance.happens(0.5),
    holdsMessages: stream(seed, "held messages").happens(0.5),
    transactionShare: stream(seed, "transactions").pick([0, 0, 0.1, 0.4]) ?? 0,
    syncMs: [0, chance.pick([1, 3, 10, 50]) ?? 1],
    applyMs: chance.pick([3, 3, 3, 30, 200]) ?? 3,
    syncStall: chance.happens(0.2) ? 0.002 : 0,
    clients: chance.within(1, 5),
    thinkMs: chance.pick([20, 100, 100, 400]) ?? 100,
    payloadBytesMax: chance.pick([16, 100, 1000, 3000]) ?? 100,
    readShare: chance.pick([0.1, 0.4, 0.7]) ?? 0.4,
    heavyShare: isSqlite ? 0 : heavyShare,
    // About a third of the finite long writes exceed it.
    maxWriteMs: 1000,
    lostCallMs: 3000,
    upgradeMs: isSqlite ? 0 : upgradeMs,
    oldNodesMin: stream(seed, "old nodes").happens(0.4) ? Math.ceil(voters / 2) : 0,
    bootCrash: chance.pick([0, 0, 0.01, 0.05]) ?? 0,
    restartMs: chance.pick([[50, 500], [100, 3000], [1000, 15_000]] as const) ?? [100, 3000],
    tellsDeath: chance.happens(0.6),
    divergenceMs: 0,
    loadMs: isSqlite ? 0 : stream(seed, "loads").pick([0, 0, 0, 0, 2000, 8000]) ?? 0,
    localReadsMs: regions.happens(0.2) || hasLocalReads ? localReadsMs : 0,
    priorities: regions.happens(0.15) ? [0, 2, 1] : [],
    faults: faultRates(chance),
  };
}

export function priorityOf({ priorities }: SwarmOptions, id: number): number {
  return priorities[id % priorities.length] ?? 0;
}

/** Three nodes of this build with the production Raft settings, for scenario.ts. */
export function calmOptions(): SwarmOptions {
  const cluster = { voters: 3, isSqlite: false, raft: {}, upgradeMs: 0, lostCallMs: undefined };
  const regions = { localReadsMs: 0, priorities: [] };
  return { ...swarmOptions(1), ...cluster, ...regions, networkMs: [0, 1], faults: NEVER };
}

/** Enables divergence. `withDatabases` has it on every fourth seed. */
export function withDivergence(options: SwarmOptions): SwarmOptions {
  const chance = stream(options.seed, "divergence");
  const divergenceMs = chance.pick([2_000, 6_000, 20_000]) ?? 6_000;
  return { ...options, isSqlite: false, divergenceMs };
}

/** One storm, with few of the ordinary clients. A real folder cannot be rolled back. */
export function withDatabases(options: SwarmOptions): SwarmOptions {
  return {
    ...options,
    ...{ hasDatabases: true, isSqlite: true, heavyShare: 0, upgradeMs: 0, loadMs: 0 },
    ...{ voters: Math.min(options.voters, 5), clients: 1, thinkMs: 1000 },
    divergenceMs: options.seed % 4 === 0 ? 6_000 : 0,
    ...{ stormMs: 20_000, durationMs: 20_000, faults: { ...options.faults, rollback: 0 } },
  };
}

/** One short storm on a fast network, in which most transactions can finish. */
export function withRepeats(options: SwarmOptions): SwarmOptions {
  return {
    ...options,
    ...{ hasRepeats: true, isSqlite: true, ramShare: 1, heavyShare: 0, upgradeMs: 0, loadMs: 0 },
    ...{ voters: Math.min(options.voters, 5), clients: 1, thinkMs: 1000, applyMs: 3 },
    ...{ stormMs: 15_000, durationMs: 15_000, networkMs: [0, 3], transactionShare: 0 },
    idGenerationMs: options.seed % 2 === 0 ? 2_200 : undefined,
  };
}

/** Usually small limits, so that every limit is reached; sometimes the production values. */
function raftSettings(chance: Chance): Partial<RaftConfig> {
  const settings: Partial<RaftConfig> = {
    batchAppends: chance.happens(0.7),
    checkQuorum: chance.happens(0.85),
    // Without pre-vote only safety is checked, not liveness: see healing.ts.
    preVote: chance.happens(0.9),
  };
  if (chance.happens(0.4)) return settings;
  return {
    ...settings,
    appendSizeBytesMax: chance.pick([100, 500, 5000]) ?? 500,
    inflightAppendsMax: chance.pick([1, 2, 8, 256]) ?? 8,
    inflightBytesMax: chance.pick([200, 2000, 100_000]) ?? 2000,
    entryOverheadBytes: 0,
    uncommittedBytesMax: chance.pick([500, 5000, 1_000_000]) ?? 5000,
    applySizeBytesMax: chance.pick([100, 2000, 1_000_000]) ?? 2000,
  };
}

const NEVER: FaultRates = {
  kill: 0,
  powerCut: 0,
  diskCrash: 0,
  blackout: 0,
  gracefulStop: 0,
  partition: 0,
  oneWay: 0,
  pause: 0,
  clockJump: 0,
  slowDisk: 0,
  ioError: 0,
  diskFull: 0,
  bitFlip: 0,
  wipe: 0,
  rollback: 0,
  forgetLeader: 0,
  coup: 0,
  proxyRestart: 0,
  transfer: 0,
  membership: 0,
  snapshot: 0,
  snapshotRequest: 0,
};

/** For each fault: the probability that a run enables it, and its mean interval. */
const USUAL: readonly (readonly [kind: keyof FaultRates, likely: number, meanMs: number])[] = [
  ["kill", 0.5, 8000],
  ["powerCut", 0.5, 8000],
  ["diskCrash", 0.5, 6000],
  ["blackout", 0.25, 15_000],
  ["gracefulStop", 0.2, 15_000],
  ["partition", 0.5, 6000],
  ["oneWay", 0.5, 6000],
  ["pause", 0.4, 8000],
  ["clockJump", 0.2, 8000],
  ["slowDisk", 0.3, 8000],
  ["ioError", 0.35, 10_000],
  ["diskFull", 0.25, 15_000],
  ["bitFlip", 0.3, 12_000],
  ["wipe", 0.3, 15_000],
  ["rollback", 0.3, 6000],
  ["forgetLeader", 0.4, 2000],
  ["coup", 0.4, 5000],
  ["transfer", 0.35, 3000],
  ["membership", 0.5, 3000],
  ["snapshot", 0.3, 3000],
  ["snapshotRequest", 0.3, 4000],
  ["proxyRestart", 0.4, 5000],
];

function faultRates(chance: Chance): FaultRates {
  const rates: Record<keyof FaultRates, number> = { ...NEVER };
  // Some runs have few faults, to expose bugs that need a long quiet period.
  const mood = chance.pick([0.3, 1, 1, 1, 3]) ?? 1;
  for (const [kind, likely, meanMs] of USUAL) {
    const isOn = chance.happens(likely);
    if (isOn) rates[kind] = Math.round(meanMs * mood);
  }
  return rates;
}
