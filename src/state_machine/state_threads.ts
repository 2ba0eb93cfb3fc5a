/**
 * Starts the threads that use one live file: the writer, the readers, and the digest and scrub
 * threads. Startup waits only for the writer. The state machine handles their results.
 */
import { FatalError } from "../base/errors.ts";
import type { Clock } from "../os/clock.ts";
import { Comparisons } from "./integrity/comparisons.ts";
import { NO_ENTRY, Watchdog, WriterHeartbeat } from "./runaway/watchdog.ts";
import { type LoadedExtensions, loadExtensionsOf } from "./extensions/extensions.ts";
import { ReadGate } from "./reader/read_gate.ts";
import { ReadSnapshots } from "./reader/read_snapshots.ts";
import { ReaderPool } from "./reader/reader_pool.ts";
import type { SharedFile } from "./reader/shared_file.ts";
import { ShortReads, shortReadThreads } from "./reader/short_reads.ts";
import type { CrashRecords } from "./runaway/crash_records.ts";
import type { PendingWrite } from "./runaway/pending_write.ts";
import type { LongWriteReport } from "./runaway/supervisor.ts";
import type { LiveState } from "./live_state.ts";
import { StateScans } from "./integrity/state_scans.ts";
import { WriterMailbox } from "./writer/writer_mailbox.ts";
import type { WriterState } from "./writer/writer_messages.ts";
import { WriterThread } from "./writer/writer_thread.ts";
import { STATEMENT_COUNTER_MEMORY } from "../telemetry/statement_counters.ts";

export interface StateMachineOptions {
  readonly live: LiveState;
  /** Disposed of when the state machine closes. */
  readonly crashes: CrashRecords;
  /** The writer thread, if it was started in advance (`startWriterWorker`). */
  readonly writer?: Worker | undefined;
  readonly readers: number;
  readonly clock: Clock;
  /** Overrides the watchdog settings of limits.ts, for tests. */
  readonly watchdog?: { readonly pollMs: number; readonly pollsMax: number } | undefined;
  readonly onFatal: (error: unknown) => void;
}

/** The running threads of a live file. */
export interface Threads {
  readonly writer: WriterThread;
  readonly pool: ReaderPool;
  /** Runs on the main thread, in front of the pool. */
  readonly shortReads: ShortReads;
  /** Undefined if short reads are not possible. */
  readonly sharedFile: SharedFile | undefined;
  readonly snapshots: ReadSnapshots;
  /** Every read of the file must pass this gate first. */
  readonly gate: ReadGate;
  readonly comparisons: Comparisons;
  readonly scans: StateScans;
  readonly state: WriterState;
  readonly extensions: LoadedExtensions;
}

/** Opens the file on new threads. No read is served before the writer is ready. */
export async function startThreads(
  options: StateMachineOptions & {
    readonly writer: Worker;
    readonly pending: PendingWrite;
  },
): Promise<Threads> {
  const { live, crashes, readers, clock, pending, onFatal } = options;
  const { library, location, path, isRam } = live;
  const gate = ReadGate.allocate();
  const setup = { library, location, path, gate };
  const pool = new ReaderPool({ setup, readers, clock, onFatal });
  const readGate = new ReadGate(gate);
  const snapshots = new ReadSnapshots({ location, path, gate: readGate, clock, onFatal });
  const comparisons = new Comparisons({ location, path, gate, onFatal });
  const { dataDirectory } = live;
  const extensions = await loadExtensionsOf(library, { ...live, library: location, crashes });
  const scans = new StateScans({ location, gate, extensions: extensions.list });
  const watch = WriterHeartbeat.allocate();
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
  const watchdog = new Watchdog({ memory: watch, clock, timeLimitMs, onHung, ...options.watchdog });
  const listener = {
    onBlockedByReaders: () => {
      snapshots.interrupt();
      pool.interruptOldest();
    },
    onLongWrite: (report: LongWriteReport) => pending.onReport(report),
    onEntryAtFault: () => crashes.onWriterFailed(),
    onFatal,
  };
  const mailbox = WriterMailbox.allocate();
  const writer = new WriterThread(options.writer, listener, { watchdog, mailbox });
  const { poisonIndexes } = crashes;
  const synchronous = live.mode === "disk" ? "normal" as const : "off" as const;
  const file = { library: location, path, dataDirectory, synchronous, isRam } as const;
  const shared = { gate, watch, mailbox, signal: pending.signal.memory, hold: pending.hold.memory };
  const opening = { kind: "open", ...file, ...shared, poisonIndexes } as const;
  const counters = STATEMENT_COUNTER_MEMORY;
  const { state } = await writer.ask("opened", (id) => ({ ...opening, counters, id }));
  const readingThreads = shortReadThreads(live, extensions.list);
  const shortReads = new ShortReads({
    ...{ live, clock, onFatal },
    isPossible: readingThreads === "all",
    gate: readGate,
  });
  const threads = { writer, pool, shortReads, snapshots, gate: readGate, comparisons, scans };
  const sharedFile = readingThreads === "none" ? undefined : { location, path, gate, counters };
  return { ...threads, sharedFile, state, extensions };
}
