/**
 * The replicated state as the node sees it (node/ports.ts): SQLite behind its writer and reader
 * threads, on the main thread only bookkeeping, messages and short reads (short_reads.ts).
 * Not here: how the live file is found or rebuilt (open_state.ts).
 */
import { assert } from "../base/assert.ts";
import { runInBackground } from "../base/background.ts";
import { FatalError, isCode, OperatingError } from "../base/errors.ts";
import { type LogIndex, logIndex } from "../base/ids.ts";
import type {
  Backup,
  BackupRequest,
  ChangesRequest,
  LoadSource,
  QueryRequest,
  RequestBody,
} from "../command/request.ts";
import type {
  AppliedState,
  ApplyEntry,
  ApplyOutcome,
  QueryOutcome,
  SnapshotOutcome,
  SpeculationOutcome,
  StateDigest,
  StateExport,
  StateMachinePort,
  StateMachineStats,
  StateScan,
  UsedExtensions,
} from "../node/ports.ts";
import type { Clock, Timer } from "../os/clock.ts";
import { FileReserve } from "../os/deno_file_reserve.ts";
import { parentPath } from "../os/file_system.ts";
import { hasRowDigest } from "../sqlite/row_digest.ts";
import { appliedState, movedOn } from "./applied_state.ts";
import { isLarge, packBatch, packLargeEntry } from "./apply_batch.ts";
import { Backups } from "./backups.ts";
import { isCompareEntry } from "./comparisons.ts";
import { type CopiedState, copyOnThread } from "./copy_thread.ts";
import type { CopyRequest, CopyTarget } from "./copy_worker.ts";
import { isExtensionsEntry } from "./extensions.ts";
import { MEMORY_FULL_MS_MAX, MEMORY_SHORT_MS_MAX, ROOM_LOOK_MS } from "./limits.ts";
import { emptyRamFolder } from "./ram_folders.ts";
import {
  adoptFile,
  generationPath,
  outgoingPath,
  removeOlderGenerations,
  removeStuckIndex,
  removeUnused,
  requireFile,
} from "./state_folders.ts";
import { STUCK_REASON, voidReason } from "./void_reasons.ts";
import { type AppliedReply, unpackAnswers, type WriterState } from "./writer_messages.ts";
import type { LiveState } from "./live_state.ts";
import type { SpeculationRequest } from "./speculator.ts";
import { startThreads, type Threads } from "./state_threads.ts";
import { startWriterWorker } from "./writer_thread.ts";

/** How to run it. */
export interface StateMachineOptions {
  readonly live: LiveState;
  /** The writer's thread, when it was started ahead of time (`startWriterWorker`). */
  readonly writer?: Worker | undefined;
  readonly readers: number;
  readonly clock: Clock;
  /** How the writer is watched, for tests; as limits.ts has it otherwise. */
  readonly watchdog?: { readonly lookMs: number; readonly looksMax: number } | undefined;
  readonly onFatal: (error: unknown) => void;
}

/** See the file's header. Made by `openStateMachine`. */
export class StateMachine implements StateMachinePort {
  readonly #options: StateMachineOptions;
  #live: LiveState;
  /** Those on the live file; others when another file takes its place. */
  #threads: Threads;
  /** The digest behind a compare entry (rule V1); absent with a library that takes none. */
  readonly comparison?: (index: LogIndex) => Promise<StateDigest | undefined>;
  #applied: AppliedState;
  #durableIndex: LogIndex;
  /** The newest durable one that this state is, or has been copied to. */
  #generation: number;
  #lastGeneration: number;
  /** While another generation takes the place of this one: until it has. */
  #switching: Promise<void> | undefined;
  /** The copies that are being made of the live file. */
  readonly #copying = new Set<Promise<unknown>>();
  readonly #files: FileReserve;
  readonly #backups: Backups;
  /** The entry from which an earlier process did not come back, until it is voided; 0 for none (rule A4b). */
  #stuckIndex = 0;
  #parkedTimeoutMs = 0;
  #isParked = false;
  /** The last of the batches that others wait behind, or that wait: until it has been sent. */
  #turn: Promise<void> | undefined;
  #hasRoom = true;
  /** Since when there has been no room for what the log holds; undefined while there is. */
  #fullSinceMs: number | undefined;
  /** Since when new writes have been refused for lack of room; undefined while they are not. */
  #shortSinceMs: number | undefined;
  #roomTimer: Timer | undefined;
  #isClosed = false;

  /** Use `StateMachine.start`. */
  constructor(options: StateMachineOptions & { readonly files: FileReserve }, threads: Threads) {
    this.#options = options;
    this.#files = options.files;
    const copy = (path: string): Promise<CopiedState> =>
      this.#copy({ to: "file", path, isDurable: false });
    this.#backups = new Backups({ clock: options.clock, files: options.files, copy });
    this.#live = options.live;
    this.#threads = threads;
    if (hasRowDigest(options.live.library)) {
      this.comparison = (index) => this.#threads.comparisons.digest(index);
    }
    this.#generation = options.live.generation;
    this.#lastGeneration = options.live.generation;
    this.#durableIndex = logIndex(options.live.durableIndex);
    const { configuration, members, featureLevel } = threads.state;
    assert(configuration !== undefined && members !== undefined, "StateMachine: no configuration");
    this.#applied = appliedState(threads.state, { configuration, members, featureLevel });
    this.#stuckIndex = threads.stuckIndex;
    this.#forgetStuck();
  }

  /** Starts the threads on a live file. */
  static async start(options: StateMachineOptions): Promise<StateMachine> {
    const { live, clock, writer = startWriterWorker() } = options;
    const files = new FileReserve(clock);
    const threads = await startThreads({ ...options, writer, files });
    const machine = new StateMachine({ ...options, files }, threads);
    // On a full disk the node starts all the same: it can be read.
    if (live.mode === "disk") await machine.#maybeSync();
    return machine;
  }

  get applied(): AppliedState {
    return this.#applied;
  }

  /** How the cluster began (command/genesis.ts). */
  get genesis(): Uint8Array {
    return this.#live.genesis ?? new Uint8Array(0);
  }

  get durableIndex(): LogIndex {
    return this.#durableIndex;
  }

  get extensions(): UsedExtensions {
    return this.#threads.extensions;
  }

  /** False while the live file has little room left to grow: new writes must be refused (rule A3). */
  get hasRoom(): boolean {
    return this.#hasRoom;
  }

  get isReading(): boolean {
    const { pool, shortReads } = this.#threads;
    return pool.inFlight + shortReads.waiting > 0;
  }

  async apply(entries: readonly ApplyEntry[]): Promise<ApplyOutcome> {
    const outcome = await this.#applyAll(entries);
    const last = entries.at(-1);
    if (isExtensionsEntry(last) && outcome.appliedIndex === last?.index) {
      // The state may have begun to leave the memory meanwhile.
      if (this.#switching !== undefined) await this.#switching;
      // What comes behind it finds other functions. The node sends nothing more until this has ended.
      this.#switching = this.#reopen();
      await this.#switching;
    }
    return outcome;
  }

  async #applyAll(entries: readonly ApplyEntry[]): Promise<ApplyOutcome> {
    assert(entries.length > 0, "StateMachine.apply: no entries");
    if (this.#isMemoryOutgrown()) this.#switching = this.#leaveMemory();
    if (this.#switching !== undefined) await this.#switching;
    if (this.#threads.extensions.isStalled) return this.#stall();
    const compareAt = this.comparison === undefined ? -1 : entries.findLastIndex(isCompareEntry);
    if (compareAt < 0 && !isLarge(entries) && this.#turn === undefined) {
      return this.#outcomeOf(await this.#threads.writer.apply(packBatch(entries)));
    }
    const before = this.#turn;
    const { promise: turn, resolve } = Promise.withResolvers<void>();
    this.#turn = turn;
    const endTurn = (): void => {
      if (this.#turn === turn) this.#turn = undefined;
      resolve();
    };
    await before;
    if (compareAt < 0) return await this.#applyInTurn(entries, endTurn);
    return await this.#applyAndCompare(entries, compareAt, endTurn);
  }

  /** What comes meanwhile goes behind it: the writer wants no gap. */
  async #applyInTurn(entries: readonly ApplyEntry[], endTurn: () => void): Promise<ApplyOutcome> {
    const [first] = entries;
    const { clock } = this.#options;
    const batch = isLarge(entries) && entries.length === 1 && first !== undefined
      ? await packLargeEntry(first, () => clock.sleep(0))
      : packBatch(entries);
    const reply = this.#threads.writer.apply(batch);
    endTurn();
    return this.#outcomeOf(await reply);
  }

  /** Nothing goes to the writer until the digest thread reads what is there behind the entry at `compareAt`. */
  async #applyAndCompare(
    entries: readonly ApplyEntry[],
    compareAt: number,
    endTurn: () => void,
  ): Promise<ApplyOutcome> {
    const stay = (): void => undefined;
    const first = await this.#applyInTurn(entries.slice(0, compareAt + 1), stay);
    if (first.appliedIndex !== entries[compareAt]?.index) {
      endTurn();
      return first;
    }
    const pinned = this.#threads.comparisons.begin(first.appliedIndex);
    const rest = entries.slice(compareAt + 1);
    if (rest.length === 0) {
      runInBackground(pinned.then(endTurn), this.#options.onFatal);
      return first;
    }
    await pinned;
    const second = await this.#applyInTurn(rest, endTurn);
    return { ...second, results: [...first.results, ...second.results] };
  }

  async #reopen(): Promise<void> {
    await this.#threads.shortReads.finish();
    await this.#threads.pool.finish();
    await this.#goOnWith(() => ({}));
    this.#switching = undefined;
  }

  /** What follows a change of extensions waits until there is room for its indexes. Reads go on as before. */
  #stall(): ApplyOutcome {
    this.#fullSinceMs ??= this.#options.clock.monotonicMs();
    return { appliedIndex: this.#applied.index, results: [], parked: undefined, diskFull: true };
  }

  #outcomeOf(reply: AppliedReply): ApplyOutcome {
    this.#advance(reply.state);
    this.#hasRoom = reply.hasRoom;
    this.#watchRoom();
    const { parked, isDiskFull } = reply;
    this.#isParked = parked !== undefined;
    const { clock } = this.#options;
    this.#fullSinceMs = isDiskFull ? this.#fullSinceMs ?? clock.monotonicMs() : undefined;
    if (parked !== undefined) this.#parkedTimeoutMs = parked.timeoutMs;
    return {
      appliedIndex: this.#applied.index,
      results: unpackAnswers(reply.answers),
      parked: parked === undefined
        ? undefined
        : { index: logIndex(parked.index), timeoutMs: parked.timeoutMs },
      diskFull: isDiskFull,
    };
  }

  async tryParked(
    index: LogIndex,
    { othersMemoryBytes } = { othersMemoryBytes: Infinity },
  ): Promise<{ readonly ended: boolean; readonly reason: string }> {
    if (index === this.#stuckIndex) return { ended: false, reason: STUCK_REASON };
    const { outcome } = await this.#threads.writer.ask(
      "tried",
      (id) => ({ kind: "try", id, index, othersMemoryBytes }),
    );
    return { ended: outcome === "ended", reason: voidReason(outcome, this.#parkedTimeoutMs) };
  }

  async speculate(request: SpeculationRequest): Promise<SpeculationOutcome> {
    await this.#switching;
    const { outcome } = await this.#threads.writer.ask(
      "speculated",
      (id) => ({ kind: "speculate", id, request }),
    );
    return outcome;
  }

  isStuckAt(index: LogIndex): boolean {
    return index === this.#stuckIndex;
  }

  verdict(options: {
    readonly index: LogIndex;
    readonly verdict: "run" | "void";
    readonly reason: string;
  }): void {
    this.#threads.writer.tell({ kind: "verdict", verdict: options });
  }

  query(
    request: QueryRequest,
    options: { readonly unified: boolean },
  ): Promise<QueryOutcome> {
    return this.#switching === undefined
      ? this.#threads.shortReads.query(request, options)
      : this.#switching.then(() => this.query(request, options));
  }

  async changes(request: ChangesRequest): Promise<QueryOutcome> {
    if (this.#switching !== undefined) await this.#switching;
    return await this.#threads.pool.changes(request);
  }

  cancelQuery(id: number): void {
    this.#threads.shortReads.cancel(id);
    this.#threads.pool.cancel(id);
  }

  async encodeExecute(options: {
    readonly body: RequestBody;
    readonly transaction: boolean;
    readonly rows: boolean;
    readonly timeoutMs: number;
  }): Promise<Uint8Array | undefined> {
    if (this.#switching !== undefined) await this.#switching;
    return await this.#threads.pool.encode(options);
  }

  async snapshot(): Promise<SnapshotOutcome> {
    // A writer that is being replaced answers nothing more.
    await this.#switching;
    const live = this.#live;
    if (live.mode === "disk") {
      const applied = this.#applied;
      if (await this.#maybeSync()) return { ...applied, generation: this.#generation };
      throw new OperatingError("disk_full", "Cannot sync the state: the disk is full");
    }
    const generation = ++this.#lastGeneration;
    const copied = await this.#copy({
      to: "generation",
      dataDirectory: live.dataDirectory,
      generation,
    });
    // Another generation may have come from a peer meanwhile, which is ahead of this copy.
    if (copied.index >= this.#durableIndex) {
      this.#generation = generation;
      this.#durableIndex = logIndex(copied.index);
    }
    return { ...appliedState(copied, copied), generation };
  }

  async exportState(): Promise<StateExport> {
    const path = outgoingPath(this.#live.dataDirectory, this.#applied.index);
    const copied = await this.#copy({ to: "file", path, isDurable: true });
    return { ...appliedState(copied, copied), path, sizeBytes: requireFile(path) };
  }

  async backup(request: BackupRequest): Promise<Backup> {
    await this.#switching;
    return await this.#backups.make(this.#live, request);
  }

  async readLoad(source: LoadSource): Promise<Uint8Array<ArrayBuffer>> {
    await this.#switching;
    return await this.#backups.read(this.#live, source);
  }

  dropExport(path: string): Promise<void> {
    return removeUnused(path);
  }

  async stageFile(path: string): Promise<SnapshotOutcome> {
    const { dataDirectory, location: library, renew } = this.#live;
    const place = { dataDirectory, generation: ++this.#lastGeneration };
    const from = await adoptFile(path, place);
    const isCopy = renew !== undefined;
    const { list: extensions } = this.extensions;
    const request = { library, from, to: "nowhere", isCopy, extensions, ...place } as const;
    const staged = await this.#onThread(request);
    return { ...appliedState(staged, staged), generation: place.generation };
  }

  async activateGeneration(generation: number): Promise<void> {
    const switching = this.#activate(generation);
    this.#switching = switching;
    await switching;
    this.#switching = undefined;
  }

  async #activate(generation: number): Promise<void> {
    const { renew, dataDirectory } = this.#live;
    const path = generationPath({ dataDirectory, generation });
    await this.#goOnWith(async () => ({ ...(await renew?.(generation) ?? { path }), generation }));
    this.#generation = generation;
    this.#durableIndex = this.#applied.index;
  }

  #isMemoryOutgrown(): boolean {
    if (this.#fullSinceMs === undefined || this.#switching !== undefined) return false;
    const isStalled = this.#threads.extensions.isStalled;
    if (this.#live.leaveMemory === undefined && !isStalled) return false;
    return this.#options.clock.monotonicMs() - this.#fullSinceMs >= MEMORY_FULL_MS_MAX;
  }

  /** Others have more memory, or it was another's: what they have committed must be applied here, too. */
  async #leaveMemory(): Promise<void> {
    const { path, hold, leaveMemory } = this.#live;
    this.#fullSinceMs = undefined;
    this.#shortSinceMs = undefined;
    // Its answer comes behind those to all batches that were sent before.
    await this.#threads.writer.ask("stats", (id) => ({ kind: "stats", id }));
    const place = await leaveMemory?.().catch((error: unknown) => {
      // Writes go on being refused, and it is tried again after the same time.
      if (!isCode(error, "disk_full")) throw error;
    });
    if (place !== undefined) {
      await this.#goOnWith(() => place);
      await emptyRamFolder(parentPath(path));
      hold?.release();
    } else if (this.#threads.extensions.isStalled) await this.#goOnWith(() => ({}));
    this.#switching = undefined;
  }

  async #closeThreads(): Promise<void> {
    const { scans, comparisons, shortReads, pool, writer } = this.#threads;
    shortReads.close();
    await scans.close();
    await comparisons.close();
    await pool.close();
    await writer.ask("closed", (id) => ({ kind: "close", id }));
    writer.end();
  }

  /** `change` is made while nobody has the live file open. */
  async #goOnWith(change: () => Partial<LiveState> | Promise<Partial<LiveState>>): Promise<void> {
    await Promise.allSettled(this.#copying);
    await this.#closeThreads();
    this.#live = { ...this.#live, record: undefined, ...await change() };
    const options = { ...this.#options, live: this.#live, files: this.#files };
    const start = (): Promise<Threads> => startThreads({ ...options, writer: startWriterWorker() });
    this.#threads = await this.#files.lend(start, (started) => started);
    this.#applied = movedOn(this.#applied, this.#threads.state);
  }

  /** Copies the live file, which stays while that goes on. */
  async #copy(target: CopyTarget): Promise<CopiedState> {
    await this.#switching;
    const { location: library, path: from } = this.#live;
    const { gate } = this.#threads;
    gate.beginCopy();
    const copy = this.#onThread({ library, from, ...target });
    this.#copying.add(copy);
    try {
      return await copy;
    } catch (error) {
      // As if a thread of its own had met it: the next start must not go on with this file.
      if (error instanceof FatalError && error.isStateDamaged) this.#options.onFatal(error);
      throw error;
    } finally {
      gate.endCopy();
      this.#copying.delete(copy);
    }
  }

  #onThread(request: CopyRequest): Promise<CopiedState> {
    return this.#files.lend(() => copyOnThread(request), (copy) => copy);
  }

  async scan(): Promise<StateScan | undefined> {
    await this.#switching;
    const { dataDirectory, renew, path: live } = this.#live;
    const generation = this.#generation;
    const isCopy = renew !== undefined;
    const place = { dataDirectory, generation };
    const path = isCopy ? generationPath(place) : live;
    const scanned = await this.#threads.scans.scan(path, isCopy ? place : undefined);
    // What is no longer in use may be gone.
    if (scanned === undefined || generation !== this.#generation) return undefined;
    return { ...scanned, path, isCopy };
  }

  giveUpState(damage: string): void {
    const text = `The state on disk is damaged: ${damage}`;
    this.#options.onFatal(new FatalError(74, text, { isStateDamaged: true }));
  }

  releaseGenerations(generation: number): Promise<void> {
    this.#forgetStuck();
    const { dataDirectory } = this.#options.live;
    const remove = (): Promise<void> => removeOlderGenerations({ dataDirectory, generation });
    // To list a folder takes a file.
    return this.#files.lend(remove, (removed) => removed);
  }

  async stats(): Promise<StateMachineStats> {
    await this.#switching;
    const live = this.#live;
    const { stats } = await this.#threads.writer.ask("stats", (id) => ({ kind: "stats", id }));
    this.#hasRoom = stats.hasRoom;
    this.#watchRoom();
    return {
      path: live.path,
      mode: live.mode,
      databaseBytes: stats.databaseBytes,
      walBytes: stats.walBytes,
      sqliteVersion: live.library.versionText,
      sqlitePinned: live.library.isPinned,
      compileOptions: live.library.compileOptions,
      readers: this.#threads.pool.readers,
      queriesInFlight: this.#threads.pool.inFlight,
      lastWriteIndex: stats.lastWriteIndex,
      foreignKeys: stats.foreignKeys,
    };
  }

  async close(): Promise<void> {
    this.#endWatch();
    await this.#switching;
    await this.#closeThreads();
    this.#live.hold?.release();
  }

  /** Ends the threads as they are, after `onFatal`: the process is about to end too. */
  async abandon(): Promise<void> {
    this.#endWatch();
    this.#threads.scans.abandon();
    this.#threads.comparisons.abandon();
    this.#threads.shortReads.close();
    await this.#threads.pool.close();
    this.#threads.writer.end();
    this.#live.hold?.release();
  }

  /** While writes are refused for lack of room, no batch comes that would tell of more. */
  #watchRoom(): void {
    if (this.hasRoom || this.#isClosed || this.#roomTimer !== undefined) return;
    const { clock, onFatal } = this.#options;
    this.#roomTimer = clock.startTimer(ROOM_LOOK_MS, () => {
      this.#roomTimer = undefined;
      runInBackground(this.#lookForRoom(), onFatal);
    });
  }

  /** A container often has 64 MB of memory for files, and a large disk: writes are not refused for ever there. */
  async #lookForRoom(): Promise<void> {
    await this.stats();
    const nowMs = this.#options.clock.monotonicMs();
    this.#shortSinceMs = this.#hasRoom ? undefined : this.#shortSinceMs ?? nowMs;
    if (nowMs - (this.#shortSinceMs ?? nowMs) < MEMORY_SHORT_MS_MAX) return;
    // Another writer would not know of the entry that this one has parked.
    const isBusy = this.#isParked || this.#switching !== undefined || this.#turn !== undefined;
    if (isBusy || this.#isClosed || this.#live.leaveMemory === undefined) return;
    this.#switching = this.#leaveMemory();
    await this.#switching;
  }

  #endWatch(): void {
    this.#isClosed = true;
    this.#roomTimer?.cancel();
    this.#files[Symbol.dispose]();
  }

  /** @returns false when the disk is full. */
  async #maybeSync(): Promise<boolean> {
    const { index } = await this.#threads.writer.ask("synced", (id) => ({ kind: "sync", id }));
    if (index !== undefined) this.#durableIndex = logIndex(index);
    return index !== undefined;
  }

  #advance(state: WriterState): void {
    if (state.index === this.#applied.index) return;
    this.#applied = movedOn(this.#applied, state);
  }

  /** Not before a start goes on behind the entry: where it is met again it must park, or its verdict is not looked for. */
  #forgetStuck(): void {
    if (this.#stuckIndex === 0 || this.#durableIndex < this.#stuckIndex) return;
    this.#stuckIndex = 0;
    removeStuckIndex(this.#live.dataDirectory);
  }
}
