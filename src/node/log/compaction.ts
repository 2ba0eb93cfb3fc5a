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
 * mode a snapshot costs one fsync (durable applied index, D3).
 */
import { runInBackground } from "../../base/background.ts";
import { isCode, OperatingError } from "../../base/errors.ts";
import { type LogIndex, logIndex } from "../../base/ids.ts";
import type { Clock, Timer } from "../../os/clock.ts";
import type { HistoryPort, LogPort, QueryPort, SnapshotOutcome, SnapshotPort } from "../ports.ts";
import { hasSqlEntry } from "./sql_entries.ts";
import { EXPVAR } from "../../telemetry/expvar.ts";

/** The maximum size of the log kept before a snapshot for slightly lagging members. */
export const TRAILING_LOG_BYTES = 256 * 1024 * 1024;

/** The number of polls while waiting for an entry to be applied, and their interval. */
const APPLIED_POLLS_MAX = 50;
const APPLIED_POLL_MS = 20;

/** How long entries that must leave the log wait for the history, which then gets a gap. */
const HISTORY_WAIT_MS_MAX = 60_000;

/** The part of the state machine that compaction uses. */
export type CompactionSource =
  & Pick<SnapshotPort, "applied" | "snapshot" | "releaseGenerations">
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

/** One per node; at most one snapshot runs at a time. */
export class Compaction {
  readonly #log: LogPort;
  readonly #stateMachine: CompactionSource;
  readonly #clock: Clock;
  readonly #policy: CompactionPolicy;
  readonly #saveSnapshotRecord: (snapshotPoint: LogPort["snapshotPoint"]) => Promise<boolean>;
  readonly #heldIndex: () => LogIndex | undefined;
  readonly #history: HistoryPort | undefined;
  readonly #isTrusted: () => boolean;
  readonly #onFatal: (error: unknown) => void;
  #timer: Timer | undefined;
  #running: Promise<boolean> | undefined;
  /** The log's size after the last snapshot. Unknown at startup, so the whole log counts then. */
  #sizeAtSnapshot = 0;
  #stopped = false;
  /** Abandons the wait for the database copy. */
  #abandonCopy = (): void => undefined;
  /** The copy that `stop` abandoned, which may still be running. */
  #abandonedCopy: Promise<SnapshotOutcome> | undefined;
  #snapshotCount = 0;

  constructor(options: {
    readonly log: LogPort;
    readonly stateMachine: CompactionSource;
    readonly clock: Clock;
    readonly policy: CompactionPolicy;
    /**
     * Writes the snapshot record between two appends (no writes during fsync, D6). Resolves to
     * false, having written nothing, if a newer record exists.
     */
    readonly saveSnapshotRecord: (snapshotPoint: LogPort["snapshotPoint"]) => Promise<boolean>;
    /** Entries after this index must be retained; undefined if no member needs them. */
    readonly heldIndex?: () => LogIndex | undefined;
    readonly history?: HistoryPort | undefined;
    /** False in quarantine (V2). The log is then not compacted. */
    readonly isTrusted?: () => boolean;
    readonly onFatal: (error: unknown) => void;
  }) {
    this.#heldIndex = options.heldIndex ?? (() => undefined);
    this.#history = options.history;
    this.#isTrusted = options.isTrusted ?? (() => true);
    this.#log = options.log;
    this.#stateMachine = options.stateMachine;
    this.#clock = options.clock;
    this.#policy = options.policy;
    this.#saveSnapshotRecord = options.saveSnapshotRecord;
    this.#onFatal = options.onFatal;
  }

  /** Snapshots taken since the process started. */
  get snapshotCount(): number {
    return this.#snapshotCount;
  }

  /** Starts checking the policy periodically. */
  start(): void {
    this.#timer = this.#clock.startTimer(this.#policy.intervalMs, () => {
      runInBackground(this.#check(), this.#onFatal);
    });
  }

  /**
   * Stops the timer and waits for a snapshot that is being recorded. One that is still being copied
   * is left to `finish`. Without that call, the next start removes the partial file.
   */
  async stop(): Promise<void> {
    this.#stopped = true;
    this.#abandonCopy();
    this.#timer?.cancel();
    if (this.#running !== undefined) await ignoreDiskFull(this.#running);
  }

  /** Whether a write has been applied since the last snapshot, and the database can be saved. */
  async hasUnsavedWrites(): Promise<boolean> {
    const upTo = this.#stateMachine.applied.index;
    return this.#isTrusted() && await hasSqlEntry(this.#log, { after: 0, upTo });
  }

  /**
   * Takes the last snapshot of a clean stop (D7), unless no write needs one. Call after `stop`, once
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
   * @throws {OperatingError} `not_ready` after `stop`; `disk_full`.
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
   * Takes a snapshot and deletes all of the log that it covers, even entries that peers may need,
   * for example because they are corrupt. Does nothing in quarantine or without space for a copy.
   */
  async dropApplied(): Promise<void> {
    if (this.#stopped || !this.#isTrusted()) return;
    // Only whole segments are deleted. This record starts a new one, and the snapshot must cover
    // everything before it, while writes keep arriving.
    await ignoreDiskFull(this.#saveSnapshotRecord(this.#log.snapshotPoint));
    const { lastIndex } = this.#log;
    await this.#untilApplied(lastIndex);
    const dropped = logIndex(Math.min(lastIndex, this.#stateMachine.applied.index));
    await this.#history?.untilStored(dropped, HISTORY_WAIT_MS_MAX);
    if (this.#stopped || !this.#isTrusted()) return;
    await ignoreDiskFull(this.snapshot({ trailingEntries: 0 }));
    if (this.#stopped || !this.#isTrusted()) return;
    // Purge even if no snapshot was needed, or if it was another caller's that keeps a tail.
    const held = Math.max(dropped, this.#history?.heldIndex ?? Infinity);
    await this.#log.purge(logIndex(Math.min(this.#log.snapshotPoint.index, held)));
  }

  /** Gives up after APPLIED_POLLS_MAX polls; a later `dropApplied` tries again. */
  async #untilApplied(index: LogIndex): Promise<void> {
    for (let poll = 0; poll < APPLIED_POLLS_MAX && !this.#stopped; poll++) {
      if (this.#stateMachine.applied.index >= index) return;
      await this.#clock.sleep(APPLIED_POLL_MS);
    }
  }

  async #check(): Promise<void> {
    if (await this.#isDue() && !this.#stopped) {
      await ignoreDiskFull(this.snapshot({ trailingEntries: this.#trailingEntries() }));
    }
    if (!this.#stopped) this.start();
  }

  /** Limits the tail by size too, because startup reads the whole log. */
  #trailingEntries(): number {
    const { firstIndex, lastIndex, sizeBytes } = this.#log;
    const entryBytes = sizeBytes / Math.max(1, lastIndex - firstIndex + 1);
    return Math.min(this.#policy.trailingEntries, Math.floor(TRAILING_LOG_BYTES / entryBytes));
  }

  async #isDue(): Promise<boolean> {
    const entries = this.#stateMachine.applied.index - this.#log.snapshotPoint.index;
    const bytes = this.#log.sizeBytes - this.#sizeAtSnapshot;
    const { entriesMin, bytesMin, entriesSuffice } = this.#policy;
    if (entries === 0) return false;
    if (entriesSuffice === true && entries >= entriesMin) return true;
    if (entries < entriesMin && (bytesMin === 0 || bytes < bytesMin)) return false;
    const stats = await this.#stateMachine.stats();
    return stats.mode === "disk" || bytes >= stats.databaseBytes;
  }

  async #snapshot(trailingEntries: number): Promise<boolean> {
    if (!this.#isTrusted()) return false;
    if (this.#stateMachine.applied.index <= this.#log.snapshotPoint.index) return false;
    // A new promise for each snapshot: a shared one would retain every race that waited on it.
    const { promise: abandoned, resolve } = Promise.withResolvers<undefined>();
    this.#abandonCopy = () => resolve(undefined);
    const startedMs = this.#clock.monotonicMs();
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
    EXPVAR.store.snapshot_create_duration = Math.round(this.#clock.monotonicMs() - startedMs);
    return true;
  }

  /** Writes the snapshot record and purges the log. @returns false if it did neither. */
  async #record(snapshotPoint: SnapshotOutcome, trailingEntries: number): Promise<boolean> {
    if (!this.#isTrusted() || !(await this.#saveSnapshotRecord(snapshotPoint))) return false;
    const heldIndex = Math.min(this.#heldIndex() ?? Infinity, this.#history?.heldIndex ?? Infinity);
    await this.#log.purge(
      logIndex(Math.max(0, Math.min(snapshotPoint.index - trailingEntries, heldIndex))),
    );
    return true;
  }
}

function shutdownError(): OperatingError {
  return new OperatingError("not_ready", "raft is already shutdown");
}

/**
 * Waits for a snapshot or its record, and ignores a full disk and shutdown. Neither changes
 * anything, and after a full disk the snapshot is due again at the next interval.
 */
async function ignoreDiskFull(snapshot: Promise<boolean>): Promise<void> {
  try {
    await snapshot;
  } catch (error) {
    if (!isCode(error, "disk_full") && !isCode(error, "not_ready")) throw error;
  }
}
