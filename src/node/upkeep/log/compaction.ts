/**
 * Keeps the log bounded. Periodically takes a snapshot, writes a snapshot record to the log, and
 * deletes older entries, except for a tail that spares slow followers a snapshot transfer.
 *
 * The order is: make the snapshot durable, make its record durable, purge the log, delete old
 * generations. After a crash between any two steps, startup finds the latest record's database and
 * the log that follows it.
 *
 * In RAM mode a snapshot copies the database, so it also waits until the log has grown by the
 * database's size, unless the operator has set an entry count (RAM-mode snapshots, N4). In disk
 * mode a snapshot costs one fsync (durable applied index, D3). In both, entries that are slow to apply
 * trigger one however small they are, which bounds the replay after a power failure.
 */
import { runInBackground } from "../../../base/async/background.ts";
import { isCode, OperatingError } from "../../../base/errors/errors.ts";
import { type LogIndex, logIndex } from "../../../base/names/ids.ts";
import type { Clock, Timer } from "../../../base/os/clock.ts";
import type { Node, NodeObserver } from "../../member/node.ts";
import type { HistoryPort } from "../../ports/history.ts";
import type { LogPort } from "../../ports/log.ts";
import type { PeersPort } from "../../ports/peers.ts";
import type { QueryPort } from "../../ports/queries.ts";
import type { SnapshotOutcome, SnapshotPort } from "../../ports/snapshots.ts";
import { recordSnapshot } from "../../loop/log/database_switch.ts";
import { hasSqlEntry } from "./sql_entries.ts";
import { EXPVAR } from "../../../base/telemetry/expvar.ts";

/** The maximum size of the log kept before a snapshot for slightly lagging members. */
export const TRAILING_LOG_BYTES = 256 * 1024 * 1024;

/** The time to replay the log that triggers a snapshot; in RAM mode also as a multiple of a copy's. */
const REPLAY_MS_MIN = 5_000;
const REPLAY_COPIES = 4;

/** The number of polls while waiting for an entry to be applied, and their interval. */
const APPLIED_POLLS_MAX = 50;
const APPLIED_POLL_MS = 20;

/** How long entries that must leave the log wait for the history, which then gets a gap. */
const HISTORY_WAIT_MS_MAX = 60_000;

/** The part of the state machine that compaction uses. */
export type CompactionSource =
  & Pick<SnapshotPort, "applied" | "snapshot" | "releaseGenerations" | "costs">
  & Pick<QueryPort, "stats">;

/** When to compact. */
export interface CompactionPolicy {
  /** Entries since the last snapshot that trigger a new one (`--raft-snap`). */
  readonly entriesMin: number;
  /**
   * Set if the operator gave `entriesMin`. It then suffices in RAM mode too, regardless of the
   * database's size (N4).
   */
  readonly entriesSuffice?: boolean;
  /** Log growth since the last snapshot that triggers one (`--raft-snap-wal-size`); 0 for never. */
  readonly bytesMin: number;
  /** How often the two thresholds are checked (`--raft-snap-int`). */
  readonly intervalMs: number;
  /** Entries kept in the log before a snapshot; fewer if they exceed TRAILING_LOG_BYTES. */
  readonly trailingEntries: number;
}

export interface CompactionOptions extends Pick<Node, "runExclusive"> {
  readonly log: LogPort;
  readonly stateMachine: CompactionSource;
  readonly clock: Clock;
  readonly policy: CompactionPolicy;
  readonly peers: Pick<PeersPort, "heldIndex">;
  readonly history: HistoryPort | undefined;
  /** False in quarantine (V2). The log is then not compacted. */
  readonly isTrusted: () => boolean;
  readonly onFatal: (error: unknown) => void;
}

/** One per node; at most one snapshot runs at a time. */
export class Compaction implements NodeObserver {
  readonly #options: CompactionOptions;
  readonly #log: LogPort;
  readonly #stateMachine: CompactionSource;
  #timer: Timer | undefined;
  #running: Promise<boolean> | undefined;
  /** The log's size after the last snapshot. Unknown at startup, so the whole log counts then. */
  #sizeAtSnapshot = 0;
  #stopped = false;
  /** Abandons the wait for the database copy. */
  #abandonCopy = (): void => undefined;
  /** The copy that `onStop` abandoned, which may still be running. */
  #abandonedCopy: Promise<SnapshotOutcome> | undefined;
  #snapshotCount = 0;

  constructor(options: CompactionOptions) {
    this.#options = options;
    this.#log = options.log;
    this.#stateMachine = options.stateMachine;
  }

  /** Snapshots taken since the process started. */
  get snapshotCount(): number {
    return this.#snapshotCount;
  }

  /** Starts checking the policy periodically. */
  onStart(): void {
    this.#timer = this.#options.clock.startTimer(this.#options.policy.intervalMs, () => {
      runInBackground(this.#check(), this.#options.onFatal);
    });
  }

  /**
   * Stops the timer and waits for a snapshot that is being recorded. One that is still being copied
   * is left to `finish`. Without that call, the next start removes the partial file.
   */
  async onStop(): Promise<void> {
    this.#stopped = true;
    this.#abandonCopy();
    this.#timer?.cancel();
    if (this.#running !== undefined) await ignoreDiskFull(this.#running);
  }

  /** Waits until the copy that `onStop` abandoned no longer writes to the data directory. */
  async untilCopyEnded(): Promise<void> {
    await Promise.allSettled([this.#abandonedCopy]);
  }

  /** Whether a write has been applied since the last snapshot, and the database can be saved. */
  async hasUnsavedWrites(): Promise<boolean> {
    const upTo = this.#stateMachine.applied.index;
    return this.#options.isTrusted() && await hasSqlEntry(this.#log, { after: 0, upTo });
  }

  /**
   * Takes the last snapshot of a clean stop (D7), unless no write needs one. Call after `onStop`, once
   * apply has stopped. Old generations are left to the caller, because a snapshot from the leader
   * may still be arriving in one.
   * @throws {OperatingError} `disk_full`
   */
  async finish(): Promise<void> {
    const trailingEntries = this.#trailingEntries();
    // A second copy beside the abandoned one would need twice the space, and may be unnecessary.
    if (this.#abandonedCopy !== undefined) {
      await this.#record(await this.#abandonedCopy, trailingEntries);
    }
    if (!(await this.hasUnsavedWrites())) return;
    await this.#record(await this.#stateMachine.snapshot(), trailingEntries);
  }

  /**
   * Takes a snapshot now, or joins the one in progress.
   * @returns false if nothing was applied since the last one.
   * @throws {OperatingError} `not_ready` after `onStop`; `disk_full`.
   */
  async snapshot(options: { readonly trailingEntries: number }): Promise<boolean> {
    if (this.#stopped) throw shutdownError();
    this.#running ??= this.#snapshot(options.trailingEntries).catch((error) => {
      EXPVAR.store.num_snapshots_failed += 1;
      throw error;
    }).finally(() => {
      this.#running = undefined;
    });
    return await this.#running;
  }

  /**
   * Like `snapshot`, for a caller that would not stop the node after a failure. A periodic snapshot
   * that is running or has just ended is no substitute: it is older, or keeps a longer tail.
   */
  async snapshotOnRequest(
    trailingEntries = this.#options.policy.trailingEntries,
  ): Promise<boolean> {
    try {
      const wasTaken = this.#running !== undefined && await this.#running;
      if (await this.snapshot({ trailingEntries })) return true;
      if (this.#options.isTrusted() && !this.#stopped) await this.#purge(trailingEntries);
      return wasTaken;
    } catch (error) {
      // A request has asked for it, but what failed has touched the log.
      if (!(error instanceof OperatingError)) this.#options.onFatal(error);
      throw error;
    }
  }

  /**
   * Takes a snapshot and deletes all of the log that it covers, even entries that peers may need,
   * for example because they are corrupt. Does nothing in quarantine or without space for a copy.
   */
  async dropApplied(): Promise<void> {
    if (this.#stopped || !this.#options.isTrusted()) return;
    // Only whole segments are deleted. This record starts a new one, and the snapshot must cover
    // everything before it, while writes keep arriving.
    await ignoreDiskFull(this.#saveSnapshotRecord(this.#log.snapshotPoint));
    const { lastIndex } = this.#log;
    await this.#untilApplied(lastIndex);
    const dropped = logIndex(Math.min(lastIndex, this.#stateMachine.applied.index));
    await this.#options.history?.untilStored(dropped, HISTORY_WAIT_MS_MAX);
    if (this.#stopped || !this.#options.isTrusted()) return;
    await ignoreDiskFull(this.snapshot({ trailingEntries: 0 }));
    if (this.#stopped || !this.#options.isTrusted()) return;
    // Purge even if no snapshot was needed, or if it was another caller's that keeps a tail.
    const held = Math.max(dropped, this.#options.history?.heldIndex ?? Infinity);
    await this.#log.purge(logIndex(Math.min(this.#log.snapshotPoint.index, held)));
  }

  /** Gives up after APPLIED_POLLS_MAX polls; a later `dropApplied` tries again. */
  async #untilApplied(index: LogIndex): Promise<void> {
    for (let poll = 0; poll < APPLIED_POLLS_MAX && !this.#stopped; poll++) {
      if (this.#stateMachine.applied.index >= index) return;
      await this.#options.clock.sleep(APPLIED_POLL_MS);
    }
  }

  async #check(): Promise<void> {
    if (await this.#isDue() && !this.#stopped) {
      await ignoreDiskFull(this.snapshot({ trailingEntries: this.#trailingEntries() }));
    }
    if (!this.#stopped) this.onStart();
  }

  /** Limits the tail by size too, because startup reads the whole log. */
  #trailingEntries(): number {
    const { firstIndex, lastIndex, sizeBytes } = this.#log;
    const entryBytes = sizeBytes / Math.max(1, lastIndex - firstIndex + 1);
    return Math.min(
      this.#options.policy.trailingEntries,
      Math.floor(TRAILING_LOG_BYTES / entryBytes),
    );
  }

  async #isDue(): Promise<boolean> {
    const entries = this.#stateMachine.applied.index - this.#log.snapshotPoint.index;
    const bytes = this.#log.sizeBytes - this.#sizeAtSnapshot;
    const { entriesMin, bytesMin, entriesSuffice } = this.#options.policy;
    if (entries === 0) return false;
    if (entriesSuffice === true && entries >= entriesMin) return true;
    const { costs } = this.#stateMachine;
    const replayMs = costs?.replayMs(this.#log.snapshotPoint.index) ?? 0;
    const isLarge = entries >= entriesMin || (bytesMin > 0 && bytes >= bytesMin);
    if (!isLarge && replayMs < REPLAY_MS_MIN) return false;
    const stats = await this.#stateMachine.stats();
    return stats.mode === "disk" || (isLarge && bytes >= stats.databaseBytes) ||
      replayMs >= REPLAY_COPIES * (costs?.copyMs ?? Infinity);
  }

  async #snapshot(trailingEntries: number): Promise<boolean> {
    if (!this.#options.isTrusted()) return false;
    if (this.#stateMachine.applied.index <= this.#log.snapshotPoint.index) return false;
    // A new promise for each snapshot: a shared one would retain every race that waited on it.
    const { promise: abandoned, resolve } = Promise.withResolvers<undefined>();
    this.#abandonCopy = () => resolve(undefined);
    const startedMs = this.#options.clock.monotonicMs();
    const copy = this.#stateMachine.snapshot();
    const snapshotPoint = await Promise.race([copy, abandoned]);
    if (snapshotPoint === undefined) {
      this.#abandonedCopy = copy;
      throw shutdownError();
    }
    if (!(await this.#record(snapshotPoint, trailingEntries))) return false;
    await this.#stateMachine.releaseGenerations(snapshotPoint.generation);
    this.#sizeAtSnapshot = this.#log.sizeBytes;
    this.#snapshotCount += 1;
    EXPVAR.store.snapshot_create_duration = Math.round(
      this.#options.clock.monotonicMs() - startedMs,
    );
    return true;
  }

  /** Writes the snapshot record and purges the log. @returns false if it did neither. */
  async #record(snapshotPoint: SnapshotOutcome, trailingEntries: number): Promise<boolean> {
    if (!this.#options.isTrusted()) return false;
    if (!(await this.#saveSnapshotRecord(snapshotPoint))) return false;
    await this.#purge(trailingEntries);
    return true;
  }

  #purge(trailingEntries: number): Promise<unknown> {
    const { log, peers, history } = this.#options;
    const heldIndex = Math.min(peers.heldIndex ?? Infinity, history?.heldIndex ?? Infinity);
    const upTo = Math.min(log.snapshotPoint.index - trailingEntries, heldIndex);
    return log.purge(logIndex(Math.max(0, upTo)));
  }

  /** @returns false if a newer snapshot record, local or from the leader, was written meanwhile. */
  async #saveSnapshotRecord(snapshotPoint: LogPort["snapshotPoint"]): Promise<boolean> {
    const { log } = this.#options;
    let isSaved = false;
    await this.#options.runExclusive(async () => {
      const { index, generation } = log.snapshotPoint;
      // In disk mode local snapshots keep the generation, so only the index shows which is newer.
      const isOvertaken = snapshotPoint.index < index ||
        snapshotPoint.index === index && snapshotPoint.generation !== generation;
      if (isOvertaken) return;
      await recordSnapshot(log, snapshotPoint);
      isSaved = true;
    });
    return isSaved;
  }
}

function shutdownError(): OperatingError {
  return new OperatingError("not_ready", "raft is already shutdown");
}

/**
 * Waits for a snapshot or its record, and ignores a full disk, a damaged database and shutdown. None
 * changes anything, and the snapshot is due again at the next interval.
 */
async function ignoreDiskFull(snapshot: Promise<boolean>): Promise<void> {
  try {
    await snapshot;
  } catch (error) {
    const codes = ["disk_full", "quarantined", "not_ready"] as const;
    if (!codes.some((code) => isCode(error, code))) throw error;
  }
}
