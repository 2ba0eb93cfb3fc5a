/** Starts a state machine on real threads and files. */
import { FatalError, OperatingError } from "../../base/errors/errors.ts";
import { unknownDatabase } from "../../command/database_id.ts";
import type { CostlyWork } from "../../node/ports/apply.ts";
import { hasRowDigest } from "../../sqlite/row_digest.ts";
import type { Logger } from "../../base/telemetry/logger.ts";
import { STATEMENT_COUNTER_MEMORY } from "../../base/telemetry/statement_counters.ts";
import { databasesFolder } from "../shared/files/catalog_paths.ts";
import { connectionBudget } from "../shared/connections/connection_budget.ts";
import { loadExtensionsOf } from "./writes/extensions.ts";
import type { FileDamage } from "../shared/files/file_damage.ts";
import type { Threads } from "./live/host.ts";
import { Comparisons } from "./integrity/comparisons.ts";
import { StateScans } from "./integrity/state_scans.ts";
import { LoadFiles } from "./load/load_files.ts";
import { ReadGate } from "../shared/connections/read_gate.ts";
import { ReadSnapshots } from "./reads/read_snapshots.ts";
import { ReaderPool } from "./reads/reader_pool.ts";
import type { OutsideReaders } from "./reads/shared_file.ts";
import { allowsShortReads, ShortReads } from "./reads/short_reads.ts";
import type { CrashRecords } from "./writes/crash_records.ts";
import type { PendingWrite } from "./writes/pending_write.ts";
import type { LongWriteReport } from "../channels/supervisor.ts";
import { NO_ENTRY, Watchdog, WriterHeartbeat } from "../channels/watchdog.ts";
import { StateMachine, type StateMachineOptions } from "./state_machine.ts";
import { CopyThreads } from "./storage/copy_thread.ts";
import {
  adoptFile,
  liveFileBytes,
  outgoingPath,
  removeOlderGenerations,
  removeUnused,
  requireFile,
} from "../shared/files/state_folders.ts";
import { WriterMailbox } from "../channels/writer_mailbox.ts";
import type { WriterState } from "../channels/writer_messages.ts";
import { startWriterWorker, WriterThread } from "./writes/writer_thread.ts";
import { logNotice, type WriterNotice } from "../channels/writer_notice.ts";

export interface SystemOptions extends StateMachineOptions {
  readonly crashes: CrashRecords;
  /** The first writer thread, if it was started in advance (`startWriterWorker`). */
  readonly writer?: Worker | undefined;
  readonly readers: number;
  readonly logger?: Logger;
  /** Overrides the watchdog settings of limits.ts, for tests. */
  readonly watchdog?: { readonly pollMs: number; readonly pollsMax: number } | undefined;
}

export function startStateMachine(options: SystemOptions): Promise<StateMachine> {
  const unusedWriters = [options.writer];
  const copies = new CopyThreads(options.clock);
  return StateMachine.start(options, {
    startThreads: (live, pending, onDamage) =>
      startThreads({ ...options, live, copies, writer: unusedWriters.pop() }, pending, onDamage),
    openLoads: (parts) => new LoadFiles({ ...parts, logger: options.logger }),
    copyOnThread: (request) => copies.run(request),
    liveFileBytes,
    requireFile,
    outgoingPath,
    adoptFile,
    removeUnused,
    removeOlderGenerations,
  });
}

async function startThreads(
  options: SystemOptions & { readonly copies: CopyThreads },
  pending: PendingWrite,
  onDamage: (damage: FileDamage) => void,
): Promise<Threads> {
  const { live, crashes, readers, cacheBytes = 0, clock, onFatal } = options;
  const { library, location, path } = live;
  const worker = options.writer ?? startWriterWorker();
  const extensions = await loadExtensionsOf(library, { ...live, library: location, crashes });
  const gate = ReadGate.allocate();
  const file = { location, path, gate };
  const readGate = new ReadGate(gate);
  const pool = new ReaderPool({
    setup: { ...file, library, budget: connectionBudget("reader", live) },
    readers,
    clock,
    onDamage,
    onFatal,
  });
  const snapshots = new ReadSnapshots({ pool, gate: readGate, clock });
  const comparisons = hasRowDigest(library) && live.replay === undefined
    ? new Comparisons({ ...file, clock, onDamage, onFatal })
    : undefined;
  const scans = new StateScans({
    library: location,
    gate,
    cacheBytes,
    extensions: extensions.list,
  }, clock);
  const isPossible = allowsShortReads(library, extensions.list);
  // Raft must not wait for a disk.
  const isCachedOnly = !live.isRam;
  const shortReads = new ShortReads({
    ...options,
    isPossible,
    isCachedOnly,
    gate: readGate,
    budget: connectionBudget("shortReads", live),
  });
  const onBlockedByReaders = (database: number): void => {
    snapshots.end(database, "it held up the write-ahead log");
    pool.interruptOldest(database);
  };
  const { writer, opened } = await openWriter(options, {
    worker,
    pending,
    gate,
    onBlockedByReaders,
  });
  let outsideReaders: OutsideReaders | undefined;
  return {
    opened,
    extensions,
    writer,
    pool,
    shortReads,
    snapshots,
    readGate,
    comparisons,
    scans,
    shareReads: (readers) => {
      outsideReaders = readers;
      if (isPossible) {
        readers?.open({
          ...file,
          counters: STATEMENT_COUNTER_MEMORY,
          folder: databasesFolder(live.dataDirectory),
        }, onFatal);
      }
    },
    forget: ({ kind, database: { id } }) => {
      const isDropped = kind === "dropped";
      snapshots.end(id, `its database was ${isDropped ? "dropped" : "replaced"}`);
      shortReads.forget(id);
      pool.forget(
        id,
        isDropped
          ? unknownDatabase()
          : new OperatingError("not_ready", "The database was replaced"),
      );
    },
    close: async ({ isClean }) => {
      options.copies.endAll();
      await shortReads.close();
      await outsideReaders?.close();
      snapshots.close();
      await scans.close();
      await comparisons?.close();
      await pool.close();
      const closed = isClean
        ? await writer.ask("closed", (id) => ({ kind: "close", id }))
        : undefined;
      writer.end({ isClean });
      return closed?.catalog;
    },
  };
}

async function openWriter(
  { live, crashes, cacheBytes = 0, clock, logger, onFatal, watchdog: settings }: SystemOptions,
  { worker, pending, gate, onBlockedByReaders }: {
    readonly worker: Worker;
    readonly pending: PendingWrite;
    readonly gate: SharedArrayBuffer;
    readonly onBlockedByReaders: (database: number) => void;
  },
): Promise<{ readonly writer: WriterThread; readonly opened: WriterState }> {
  const [watch, mailbox] = [WriterHeartbeat.allocate(), WriterMailbox.allocate()];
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
    onBlockedByReaders,
    onLongWrite: (report: LongWriteReport) => pending.onReport(report),
    onCostlyWork: (work: CostlyWork) => pending.reportCostlyWork(work),
    onNotice: (notice: WriterNotice) => logger && logNotice(logger, notice),
    onEntryAtFault: () => crashes.onWriterFailed(),
    onFatal,
  };
  const writer = new WriterThread(worker, listener, { watchdog, mailbox, clock });
  const { state } = await writer.ask("opened", (id) => ({
    kind: "open",
    id,
    library: live.location,
    path: live.path,
    catalog: live.catalog,
    replay: live.replay,
    dataDirectory: live.dataDirectory,
    synchronous: live.mode === "disk" ? "normal" : "off",
    isRam: live.isRam,
    cacheBytes,
    budget: connectionBudget("writer", live),
    gate,
    watch,
    mailbox,
    counters: STATEMENT_COUNTER_MEMORY,
    signal: pending.signal.memory,
    hold: pending.hold.memory,
    poisonIndexes: crashes.poisonIndexes,
  }));
  return { writer, opened: state };
}
