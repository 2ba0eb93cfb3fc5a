/**
 * One open database: a live file and the threads that use it, which are the writer, the readers, and
 * the digest, scrub and copy threads. Another file or other extensions need another instance.
 *
 * Not here: the position in the log, and when the database is replaced (state_machine.ts).
 */
import { runInBackground } from "../base/background.ts";
import type { ApplyEntry, ApplyOutcome } from "../node/ports.ts";
import type { Logger } from "../telemetry/logger.ts";
import { Gate } from "./gate.ts";
import type { CopiedState } from "./storage/copied_state.ts";
import { copyOnThread } from "./storage/copy_thread.ts";
import type { CopyTarget } from "./storage/copy_worker.ts";
import { isLarge, packBatch, packLargeEntry } from "./writer/apply_batch.ts";
import { hasRowDigest } from "../sqlite/row_digest.ts";
import { FatalError } from "../base/errors.ts";
import type { Clock } from "../os/clock.ts";
import { Comparisons, isCompareEntry } from "./integrity/comparisons.ts";
import { NO_ENTRY, Watchdog, WriterHeartbeat } from "./runaway/watchdog.ts";
import { type LoadedExtensions, loadExtensionsOf } from "./extensions/extensions.ts";
import { ReadGate } from "./reader/read_gate.ts";
import { ReadSnapshots } from "./reader/read_snapshots.ts";
import { ReaderPool } from "./reader/reader_pool.ts";
import type { OutsideReaders, SharedFile } from "./reader/shared_file.ts";
import { allowsShortReads, ShortReads } from "./reader/short_reads.ts";
import type { CrashRecords } from "./runaway/crash_records.ts";
import type { PendingWrite } from "./runaway/pending_write.ts";
import type { LongWriteReport } from "./runaway/supervisor.ts";
import type { LiveState } from "./live_state.ts";
import { StateScans } from "./integrity/state_scans.ts";
import { WriterMailbox } from "./writer/writer_mailbox.ts";
import type { AppliedReply, WriterState } from "./writer/writer_messages.ts";
import { startWriterWorker, WriterThread } from "./writer/writer_thread.ts";
import { STATEMENT_COUNTER_MEMORY } from "../telemetry/statement_counters.ts";

const QUOTED_STRING =
  "A libSQL client's write has a name in double quotes that is no column, so it " +
  "was used as a string; --strict-quotes makes that an error";

export interface DatabaseOptions {
  readonly live: LiveState;
  /** Disposed of when the state machine closes. */
  readonly crashes: CrashRecords;
  /** The writer thread, if it was started in advance (`startWriterWorker`). */
  readonly writer?: Worker | undefined;
  readonly readers: number;
  /** `--cache-size`; 0 or absent for the default. */
  readonly cacheBytes?: number | undefined;
  readonly clock: Clock;
  readonly logger?: Logger;
  /** Overrides the watchdog settings of limits.ts, for tests. */
  readonly watchdog?: { readonly pollMs: number; readonly pollsMax: number } | undefined;
  readonly onFatal: (error: unknown) => void;
}

/** Called with each reply of the writer, in the order of the batches. */
type OutcomeOf = (reply: AppliedReply) => ApplyOutcome;

export class OpenDatabase {
  readonly live: LiveState;
  readonly extensions: LoadedExtensions;
  readonly writer: WriterThread;
  readonly pool: ReaderPool;
  /** Runs on the main thread, in front of the pool. */
  readonly shortReads: ShortReads;
  readonly snapshots: ReadSnapshots;
  /** Every read of the file must pass this gate first. */
  readonly readGate: ReadGate;
  /** Undefined if the SQLite library has no row digest. */
  readonly comparisons: Comparisons | undefined;
  readonly scans: StateScans;
  readonly #options: DatabaseOptions;
  readonly #memory = {
    gate: ReadGate.allocate(),
    watch: WriterHeartbeat.allocate(),
    mailbox: WriterMailbox.allocate(),
    counters: STATEMENT_COUNTER_MEMORY,
  };
  /** Closed while a batch takes time to send, because the writer needs consecutive entries. */
  readonly #batchGate = new Gate();
  /** Copies of the file that are in progress. */
  readonly #copies = new Set<Promise<unknown>>();
  /** Undefined if short reads are not possible. */
  readonly #sharedFile: SharedFile | undefined;
  #outsideReaders: OutsideReaders | undefined;

  /** Waits only for the writer. @returns the database, and the state that the writer found in it. */
  static async open(
    options: DatabaseOptions,
    pending: PendingWrite,
  ): Promise<{ readonly database: OpenDatabase; readonly state: WriterState }> {
    const { live, crashes, cacheBytes = 0, writer = startWriterWorker() } = options;
    const { location: library, path, dataDirectory, isRam } = live;
    const extensions = await loadExtensionsOf(live.library, { ...live, library, crashes });
    const database = new OpenDatabase({ ...options, writer }, pending, extensions);
    const { poisonIndexes } = crashes;
    const synchronous = live.mode === "disk" ? "normal" : "off";
    const file = { library, path, dataDirectory, synchronous, isRam, cacheBytes } as const;
    const shared = {
      ...database.#memory,
      signal: pending.signal.memory,
      hold: pending.hold.memory,
    };
    const opening = { kind: "open", ...file, ...shared, poisonIndexes } as const;
    const { state } = await database.writer.ask("opened", (id) => ({ ...opening, id }));
    return { database, state };
  }

  /** Use `OpenDatabase.open`. */
  constructor(
    options: DatabaseOptions & { readonly writer: Worker },
    pending: PendingWrite,
    extensions: LoadedExtensions,
  ) {
    const { live, readers, cacheBytes = 0, clock, onFatal } = this.#options = options;
    const { library, location, path, isRam } = this.live = live;
    const { gate, counters } = this.#memory;
    const file = { location, path, gate };
    this.extensions = extensions;
    this.readGate = new ReadGate(gate);
    this.pool = new ReaderPool({ setup: { ...file, library }, readers, clock, onFatal });
    this.snapshots = new ReadSnapshots({ pool: this.pool, gate: this.readGate, clock });
    this.comparisons = hasRowDigest(library) ? new Comparisons({ ...file, onFatal }) : undefined;
    this.scans = new StateScans({
      library: location,
      gate,
      cacheBytes,
      extensions: extensions.list,
    });
    this.writer = this.#superviseWriter(options.writer, pending);
    const isPossible = allowsShortReads(library, extensions.list);
    // Raft must not wait for a disk.
    const isCachedOnly = !isRam;
    this.shortReads = new ShortReads({ ...options, isPossible, isCachedOnly, gate: this.readGate });
    this.#sharedFile = isPossible ? { ...file, counters } : undefined;
  }

  #superviseWriter(worker: Worker, pending: PendingWrite): WriterThread {
    const { crashes, clock, onFatal, watchdog: settings } = this.#options;
    const { watch, mailbox } = this.#memory;
    const onHung = (index: number): void => {
      // The statement is not in the log, so there is nothing to record for the next start.
      if (index === NO_ENTRY) {
        const text = "A statement of an interactive transaction hung and cannot be interrupted";
        return onFatal(new FatalError(74, text));
      }
      crashes.onWriterHung(index);
      onFatal(new FatalError(74, `Entry ${index} hung the writer; restart the node to abort it`));
    };
    const timeLimitMs = (): number => pending.timeLimitMs;
    const watchdog = new Watchdog({ memory: watch, clock, timeLimitMs, onHung, ...settings });
    const listener = {
      onBlockedByReaders: () => {
        this.snapshots.interrupt();
        this.pool.interruptOldest();
      },
      onLongWrite: (report: LongWriteReport) => pending.onReport(report),
      onQuotedString: (name: string) => this.#options.logger?.warn(QUOTED_STRING, { name }),
      onEntryAtFault: () => crashes.onWriterFailed(),
      onFatal,
    };
    return new WriterThread(worker, listener, { watchdog, mailbox, clock });
  }

  get isCopying(): boolean {
    return this.#copies.size > 0;
  }

  /** Sends a batch to the writer, after all earlier ones. */
  async apply(entries: readonly ApplyEntry[], outcomeOf: OutcomeOf): Promise<ApplyOutcome> {
    if (isLarge(entries) || entries.some(isCompareEntry)) {
      return await this.#applyAlone(entries, outcomeOf);
    }
    if (this.#batchGate.isClosed) await this.#batchGate.wait();
    return outcomeOf(await this.writer.apply(packBatch(entries)));
  }

  /**
   * Later batches wait until this one is sent. After a compare entry, nothing is sent until the
   * digest thread has opened a read transaction on the state as of that entry.
   */
  #applyAlone(entries: readonly ApplyEntry[], outcomeOf: OutcomeOf): Promise<ApplyOutcome> {
    const { promise: outcome, resolve } = Promise.withResolvers<ApplyOutcome>();
    const send = async (batch: ArrayBuffer) => outcomeOf(await this.writer.apply(batch));
    const sent = this.#batchGate.closeFor(async () => {
      const compareAt = entries.findLastIndex(isCompareEntry);
      if (compareAt < 0 || !this.comparisons) return resolve(send(await this.#pack(entries)));
      const first = await send(await this.#pack(entries.slice(0, compareAt + 1)));
      if (first.appliedIndex !== entries[compareAt]?.index) return resolve(first);
      const rest = entries.slice(compareAt + 1);
      if (rest.length === 0) resolve(first);
      await this.comparisons.begin(entries[compareAt]);
      if (rest.length === 0) return;
      const second = await send(await this.#pack(rest));
      resolve({ ...second, results: [...first.results, ...second.results] });
    });
    runInBackground(sent, this.#options.onFatal);
    return outcome;
  }

  async #pack(entries: readonly ApplyEntry[]): Promise<ArrayBuffer> {
    const [first] = entries;
    return isLarge(entries) && entries.length === 1 && first !== undefined
      ? await packLargeEntry(first, () => this.#options.clock.sleep(0))
      : packBatch(entries);
  }

  async copy(target: CopyTarget): Promise<CopiedState> {
    const { location: library, path: from } = this.live;
    this.readGate.beginCopy();
    try {
      return await this.keepFileFor(copyOnThread({ library, from, ...target }));
    } catch (error) {
      // Corruption is fatal here as in any other thread: the next start must not use this file.
      if (error instanceof FatalError && error.isStateDamaged) this.#options.onFatal(error);
      throw error;
    } finally {
      this.readGate.endCopy();
    }
  }

  /** The file is not replaced until `copy` settles. */
  keepFileFor<Result>(copy: Promise<Result>): Promise<Result> {
    this.#copies.add(copy);
    return copy.finally(() => this.#copies.delete(copy));
  }

  /** Waits for the work that closing must not abort: copies, and batches that are not sent yet. */
  async finishWork(): Promise<void> {
    if (this.#batchGate.isClosed) await this.#batchGate.wait();
    await Promise.allSettled(this.#copies);
  }

  /** Gives the queries in flight some time to finish. */
  async finishReads(): Promise<void> {
    await this.shortReads.finish();
    await this.pool.finish();
  }

  /** Lets other threads read the file until it is closed. */
  shareReads(readers: OutsideReaders | undefined): void {
    this.#outsideReaders = readers;
    if (this.#sharedFile !== undefined) readers?.open(this.#sharedFile, this.#options.onFatal);
  }

  /** Aborts all reads and ends the threads. A writer that may have failed is not asked to close. */
  async close({ isClean } = { isClean: true }): Promise<void> {
    this.shortReads.close();
    await this.#outsideReaders?.close();
    this.snapshots.close();
    await this.scans.close();
    await this.comparisons?.close();
    await this.pool.close();
    if (isClean) await this.writer.ask("closed", (id) => ({ kind: "close", id }));
    this.writer.end();
  }
}
