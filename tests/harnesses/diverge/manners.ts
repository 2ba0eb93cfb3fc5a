/**
 * The three replica configurations (manners) under which a log is applied, as different as possible
 * in file location, sync mode, batch size, whether results are awaited, actions between batches,
 * and process environment.
 */
import type { Synchronous } from "../../../src/state_machine/channels/writer_messages.ts";
import type { Arrival } from "./decisions.ts";

/** The configuration of one replica. Probabilities are per batch. */
export interface Manner {
  readonly name: string;
  /** The sync mode, for seeds that use a real disk. */
  readonly synchronous: Synchronous;
  /** Entries in a batch, on average. */
  readonly batchSize: number;
  readonly statementsCachedMax: number;
  /** How results are awaited; `timed` results also include each statement's duration. */
  readonly answers: "plain" | "timed" | "unwaited";
  /** Closed and opened again. */
  readonly restart: number;
  /** Abandoned without closing, its files reopened by a new instance: between or within batches. */
  readonly kill: number;
  readonly killWithin: number;
  /** Replaced by a copy of its database, as by the install of a snapshot. */
  readonly copy: number;
  readonly checkpoint: number;
  readonly reads: number;
  /** The batch's first entry is first run in an interactive transaction (F2) and rolled back. */
  readonly speculation: number;
  /** Its clock runs so fast that small writes are long (A4) here, and on no other replica. */
  readonly slowness: number;
  /** When it learns a decision; drawn for each long write. */
  readonly arrivals: readonly Arrival[];
  /**
   * The start of its monotonic clock, and the offset of SQLite's default clock, in milliseconds.
   */
  readonly startMs: number;
  readonly clockOffsetMs: number;
  /** Environment variables of its process. */
  readonly environment: Readonly<Record<string, string>>;
}

const YEAR_MS = 365 * 86_400_000;
/** CPU features disabled in glibc, so that its math functions take different code paths. */
const WITHOUT_FMA = "glibc.cpu.hwcaps=-FMA,-AVX2,-AVX,-FMA4,-AVX2_Usable,-FMA_Usable";

const NEVER = {
  restart: 0,
  kill: 0,
  killWithin: 0,
  copy: 0,
  checkpoint: 0,
  reads: 0,
  speculation: 0,
  slowness: 0,
} as const;

/**
 * Disk syncs take a hundred times as long as all else, so only one in this many seeds uses a disk.
 */
const DISK_EVERY_SEEDS = 20;

/** The file location and sync mode of a configuration for a seed. */
export function placeOf(
  manner: Manner,
  seed: number,
): { readonly parent: string; readonly synchronous: Synchronous } {
  const hasDisk = manner.synchronous !== "off" && seed % DISK_EVERY_SEEDS === 0;
  return hasDisk
    ? { parent: "/tmp", synchronous: manner.synchronous }
    : { parent: "/dev/shm", synchronous: "off" };
}

/**
 * First: the leader; long-lived, in memory, large batches. Second: on disk, often restarted. Third: constantly
 * killed and copied.
 */
export const MANNERS: readonly Manner[] = [
  {
    ...NEVER,
    name: "steady",
    synchronous: "off",
    batchSize: 40,
    statementsCachedMax: 256,
    answers: "plain",
    checkpoint: 0.02,
    arrivals: ["during"],
    startMs: 0,
    clockOffsetMs: 0,
    environment: { TZ: "UTC", LC_ALL: "C" },
  },
  {
    name: "restless",
    synchronous: "normal",
    batchSize: 2,
    statementsCachedMax: 2,
    answers: "unwaited",
    restart: 0.03,
    kill: 0.01,
    killWithin: 0,
    copy: 0.005,
    checkpoint: 0.1,
    reads: 0.05,
    speculation: 0.3,
    slowness: 0.1,
    arrivals: ["during", "after"],
    startMs: 1e9,
    clockOffsetMs: -YEAR_MS,
    environment: { TZ: "America/St_Johns", LC_ALL: "de_DE.UTF-8", GLIBC_TUNABLES: WITHOUT_FMA },
  },
  {
    name: "mortal",
    synchronous: "full",
    batchSize: 12,
    statementsCachedMax: 16,
    answers: "timed",
    restart: 0.02,
    kill: 0.03,
    killWithin: 0.08,
    copy: 0.04,
    checkpoint: 0.2,
    reads: 0.2,
    speculation: 0.1,
    slowness: 0,
    arrivals: ["before", "during", "after"],
    startMs: 5e8,
    clockOffsetMs: YEAR_MS,
    environment: { TZ: "Asia/Kathmandu", LC_ALL: "tr_TR.UTF-8" },
  },
];
