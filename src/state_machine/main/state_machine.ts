/**
 * The state machine that the node uses (node/ports/). It joins its parts: applier.ts applies entries,
 * snapshots.ts keeps the durable generations, and current_database.ts switches between databases.
 * startup/open_state.ts finds or rebuilds the first one.
 */
import { FatalError } from "../../base/errors/errors.ts";
import type { LogIndex } from "../../base/names/ids.ts";
import type { Backup, BackupRequest } from "../../command/request.ts";
import type {
  AppliedState,
  ApplyEntry,
  ApplyOutcome,
  Decision,
  UsedExtensions,
  WriterActivity,
} from "../../node/ports/apply.ts";
import type { CrashRecordsPort } from "../../node/ports/crash_records.ts";
import type { StateDigest, StateScan } from "../../node/ports/integrity.ts";
import type { WrittenListener, WrittenTables } from "../../node/ports/named_databases.ts";
import type { StateMachineStats } from "../../node/ports/queries.ts";
import type { SnapshotOutcome, StageOptions, StateExport } from "../../node/ports/snapshots.ts";
import type { StateMachinePort } from "../../node/ports/state_machine.ts";
import type { StepOutcome, TransactionStep } from "../../node/ports/step.ts";
import type { Clock } from "../../base/os/clock.ts";
import { Applier } from "./applier.ts";
import { ApplyCosts } from "./apply_costs.ts";
import { Backups, type BaseBackup, type CopyListener } from "./backups.ts";
import { NamedDatabases } from "./catalog/named_databases.ts";
import { CurrentDatabase } from "./live/current_database.ts";
import type { CutChoice } from "../catalog/cut_target.ts";
import { DatabaseCopies } from "./database_copies.ts";
import { PendingWrite } from "./writes/pending_write.ts";
import { Snapshots } from "./snapshots.ts";
import type { CrashRecords } from "./writes/crash_records.ts";
import type { Host, Threads } from "./live/host.ts";
import type { LiveState } from "./storage/live_state.ts";
import type { OutsideReaders } from "./reads/shared_file.ts";
import { Readers } from "./readers.ts";

type Crashes =
  & CrashRecordsPort
  & Pick<CrashRecords, "onApplied" | "onFailed" | "onBlocked" | "onAborted" | "mayAbort">;

export interface StateMachineOptions {
  readonly live: LiveState;
  /** Disposed of when the state machine closes. */
  readonly crashes: Crashes & Disposable;
  /** `--cache-size`; 0 or absent for the default. */
  readonly cacheBytes?: number | undefined;
  readonly clock: Clock;
  readonly onFatal: (error: unknown) => void;
}

/** Created by `openStateMachine`. */
export class StateMachine implements StateMachinePort {
  readonly named: NamedDatabases;
  readonly readers: Readers;
  readonly loads: ReturnType<Host["openLoads"]>;
  readonly copies: DatabaseCopies;
  readonly pending: PendingWrite;
  /**
   * The digest as of a compare entry, for the consistency check (V1). Absent if the SQLite library
   * has no row digest.
   */
  readonly comparison?: (index: LogIndex) => Promise<StateDigest | undefined>;
  readonly #options: StateMachineOptions;
  readonly #host: Host;
  readonly #current: CurrentDatabase;
  readonly #applier: Applier;
  readonly #snapshots: Snapshots;
  readonly #backups: Backups;

  /** Use `StateMachine.start`. */
  constructor(
    options: StateMachineOptions,
    host: Host,
    { pending, named, threads }: Pick<StateMachine, "pending" | "named"> & {
      readonly threads: Threads;
    },
  ) {
    const { live, clock, crashes, cacheBytes, onFatal } = this.#options = options;
    this.#host = host;
    this.pending = pending;
    this.named = named;
    named.defaultDamage.onHopeless = (damage) => this.#rebuildIfCopy(damage);
    const parts = { host, named, pending, clock, onFatal };
    const listener = {
      onSwitched: (): void => this.#applier.onSwitched(),
      onSpilled: (): void => this.#applier.onSpilled(),
    };
    const current = this.#current = new CurrentDatabase({ ...parts, ...listener }, live, threads);
    const loads = this.loads = host.openLoads({
      clock,
      live: () => current.live,
      whileCopying: (id, work) => current.use((database) => database.whileCopying(id, work)),
      explain: (id, error) => current.use((database) => database.explain(id, error)),
      withGeneration: (entry, work) => this.#snapshots.stageLoad(entry, work),
    });
    const applier = this.#applier = new Applier({ ...parts, current, loads, crashes });
    this.#snapshots = new Snapshots({ ...parts, current, applier, cacheBytes });
    this.copies = new DatabaseCopies({ current, applier, host });
    this.readers = new Readers({
      gate: current.gate,
      database: () => current.database,
      named,
      appliedIndex: () => applier.applied.index,
      isClosed: () => current.isClosed,
    });
    this.#backups = new Backups({
      clock,
      copy: (target, id) => current.use((database) => database.copy(target, id)),
      cut: (target) => this.#snapshots.cut(target),
    });
    if (threads.comparisons !== undefined) {
      this.comparison = async (index) => await current.threads.comparisons?.digest(index);
    }
  }

  /** Starts the threads on a live file. */
  static async start(options: StateMachineOptions, host: Host): Promise<StateMachine> {
    const { live, clock } = options;
    const pending = new PendingWrite(clock);
    const named = new NamedDatabases(live.dataDirectory, live.catalog);
    const threads = await host.startThreads(live, pending, named.onDamage);
    const machine = new StateMachine(options, host, { pending, named, threads });
    // The node starts even if the disk is full, so that it can serve reads.
    if (live.mode === "disk") await machine.#snapshots.sync();
    return machine;
  }

  get applied(): AppliedState {
    return this.#applier.applied;
  }

  get costs(): ApplyCosts {
    return this.#applier.costs;
  }

  /** The cluster's genesis record (command/genesis.ts). */
  get genesis(): Uint8Array {
    return this.#current.live.genesis ?? new Uint8Array(0);
  }

  get isPlaceholder(): boolean {
    return this.#current.live.isPlaceholder === true;
  }

  get durableIndex(): LogIndex {
    return this.#snapshots.durableIndex;
  }

  /** The size of the live file and its WAL. Unlike `stats`, it does not wait for the writer. */
  get sizeBytes(): number {
    return this.#host.liveFileBytes(this.#current.live.path);
  }

  get crashes(): Crashes {
    return this.#options.crashes;
  }

  get extensions(): UsedExtensions {
    return this.#current.threads.extensions;
  }

  get hasFreeSpace(): boolean {
    return this.#applier.hasFreeSpace;
  }

  get isCopying(): boolean {
    return this.#current.database.isCopying;
  }

  get verifiedAgeMs(): number | undefined {
    return this.#snapshots.verifiedMs &&
      this.#options.clock.monotonicMs() - this.#snapshots.verifiedMs;
  }

  pollWriter(): WriterActivity {
    return this.pending.awaitsDecision ? "idle" : this.#current.threads.writer.poll();
  }

  /** Lets other threads read the live file. Call this before the first `apply`. */
  shareReads(readers: OutsideReaders): void {
    this.#current.shareReads(readers);
  }

  /** Sets the listener that is called after each batch, when readers can see it. */
  onWritten(listener: WrittenListener): void {
    this.#applier.onWritten = listener;
  }

  /** @see Applier.onDatabaseLoaded */
  onDatabaseLoaded(listener: Applier["onDatabaseLoaded"]): void {
    this.#applier.onDatabaseLoaded = listener;
  }

  takeWritten(): WrittenTables {
    return this.#applier.written.take();
  }

  takeWrittenDatabases(): readonly number[] {
    return this.named.takeWritten();
  }

  apply(entries: readonly ApplyEntry[]): Promise<ApplyOutcome> {
    return this.#applier.apply(entries);
  }

  retry(index: LogIndex): void {
    this.#applier.retry(index);
  }

  runStep(step: TransactionStep): Promise<StepOutcome> {
    return this.#applier.runStep(step);
  }

  rollback(transactionId: number): void {
    this.#applier.rollback(transactionId);
  }

  decision(decision: Decision): void {
    this.#applier.decision(decision);
  }

  stats(): Promise<StateMachineStats> {
    return this.#applier.stats();
  }

  snapshot(): Promise<SnapshotOutcome> {
    return this.#snapshots.take();
  }

  exportState(): Promise<StateExport> {
    return this.#snapshots.exportState();
  }

  exportDatabase(database: number | undefined): Promise<StateExport> {
    return this.#snapshots.exportDatabase(database);
  }

  dropExport(path: string): Promise<void> {
    return this.#host.removeUnused(path);
  }

  stageFile(
    path: string,
    options: StageOptions = { mayKeepFiles: true },
  ): Promise<SnapshotOutcome> {
    return this.#snapshots.stageFile(path, options);
  }

  activateGeneration(generation: number): Promise<void> {
    return this.#snapshots.activate(generation);
  }

  releaseGenerations(generation: number): Promise<void> {
    return this.#snapshots.release(generation);
  }

  scan(): Promise<StateScan | undefined> {
    return this.#snapshots.scan();
  }

  /** @see Backups.makeBase */
  backupBase(choice: CutChoice): Promise<BaseBackup> {
    return this.#backups.makeBase(this.#current.live, choice);
  }

  backup(request: BackupRequest, listener?: CopyListener): Promise<Backup> {
    return this.#current.use((database) => {
      if (request.isWhole === true && this.named.hasCatalog) {
        return this.#backups.makeArchive(database.live, request);
      }
      const live = { ...database.live, path: database.pathOf(request.database) };
      return this.#backups.make(live, request, listener).catch(async (error) => {
        throw await this.#current.use((open) => open.explain(request.database, error));
      });
    });
  }

  /** @see Backups.stop */
  stopBackups(): Promise<void> {
    return this.#backups.stop();
  }

  /** Only the next start can rebuild a live file that is a copy, from its snapshot and the log. */
  #rebuildIfCopy(damage: string): void {
    if (this.#current.live.reseed === undefined) return;
    const text = `The database in memory is damaged, and the next start rebuilds it: ${damage}`;
    this.#options.onFatal(new FatalError(74, text, { isStateDamaged: true }));
  }

  async close(): Promise<void> {
    this.#beginClose();
    this.pending.close();
    await this.#current.use(() => this.#release({ isClean: true }));
    await this.named.untilRemoved();
  }

  /** Stops the threads without a clean shutdown. For use after `onFatal`, just before exit. */
  async abandon(): Promise<void> {
    this.#beginClose();
    await this.#release({ isClean: false });
  }

  #beginClose(): void {
    this.#current.isClosed = true;
    this.#applier.stopPolling();
  }

  async #release(options: { readonly isClean: boolean }): Promise<void> {
    await this.#current.database.close(options);
    this.loads.close();
    this.#backups.close();
    this.#current.spill.release();
    this.#current.live.hold?.release();
    this.#options.crashes[Symbol.dispose]();
  }
}
