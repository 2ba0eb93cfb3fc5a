/**
 * The writer thread's entry point. Handles requests one at a time (writer_messages.ts).
 *
 * After a fatal error the thread does nothing more: the connection may hold a lock, and a dead
 * worker keeps its locks (Q11) until the process exits.
 */
import { assert, AssertionError, unreachable } from "../../base/assert.ts";
import { entryChainText } from "../../base/entry_chain.ts";
import { APPLY_BATCH_BYTES_MAX } from "../../base/limits.ts";
import { fileBytes } from "../../os/files/deno_disk_space.ts";
import { memoryBytesMax } from "../../os/deno_memory.ts";
import { parentPath } from "../../os/files/file_system.ts";
import { openLibrary } from "../../sqlite/library_location.ts";
import { ApplyBatch } from "./apply_batch.ts";
import type { BatchOutcome, BlockedEntryInfo } from "./batch_runner.ts";
import { WriterHeartbeat } from "../runaway/watchdog.ts";
import {
  DRY_RUN_MEMORY_SHARE,
  MAILBOX_BATCH_BYTES_MAX,
  MAILBOX_CONSECUTIVE_BATCHES_MAX,
  MAILBOX_WAIT_MS,
  SMALL_BATCHES_MIN,
  WAL_GATE_RETRY_MS,
} from "../limits.ts";
import { NO_RUN, ProgressWriter } from "../runaway/progress_file.ts";
import { ReadGate } from "../reader/read_gate.ts";
import { FreeSpaceGuard, ramStateBytesMax } from "./free_space_guard.ts";
import { WalCheckpointer } from "./wal_checkpointer.ts";
import type { SpeculationRequest } from "./speculator.ts";
import { Writer } from "./writer.ts";
import { writerFailure } from "../runaway/writer_failure.ts";
import { WriterMailbox } from "./writer_mailbox.ts";
import {
  type AppliedReply,
  packResults,
  writePlainReply,
  type WriterReply,
  type WriterRequest,
  type WriterState,
  type WriterStats,
} from "./writer_messages.ts";

/** The thread's resources, created by the `open` request. */
interface Opened {
  readonly writer: Writer;
  readonly checkpointer: WalCheckpointer;
  readonly spaceGuard: FreeSpaceGuard;
  readonly mailbox: WriterMailbox;
  readonly progress: ProgressWriter;
  readonly path: string;
  /** Whether the file is on tmpfs. */
  readonly isRam: boolean;
}

const nowMs = (): number => performance.now();
const sleeper = new Int32Array(new SharedArrayBuffer(4));
const sleepMs = (durationMs: number): void => {
  Atomics.wait(sleeper, 0, 0, durationMs);
};

let opened: Opened | undefined;
/** Why apply has stopped, if it has: an entry awaits a decision, or the disk is full. */
let stop:
  | {
    readonly kind: "blocked";
    readonly batch: ApplyBatch;
    readonly at: number;
    readonly blocked: BlockedEntryInfo;
  }
  | { readonly kind: "full" }
  | undefined;
/**
 * Whether the next batch starts with an entry that may use much memory, as after a run decision.
 */
let isHighMemory = false;
let isCheckpointScheduled = false;
/** The number of consecutive small batches. */
let smallBatches = 0;
let configurationSent: Uint8Array | undefined;
let membersSent: Uint8Array | undefined;
let featureLevelSent: number | undefined;
let isBroken = false;

function reply(message: WriterReply, transfer: Transferable[] = []): void {
  self.postMessage(message, { transfer });
}

function handle(request: WriterRequest): void {
  opened?.mailbox.onReceived();
  switch (request.kind) {
    case "open":
      return handleOpen(request);
    case "apply":
      return handleBatches(request.id, new ApplyBatch(request.batch));
    case "try":
      return handleDryRun(request);
    case "speculate":
      return handleSpeculation(request.id, request.request);
    case "block":
      stop = {
        kind: "blocked",
        batch: new ApplyBatch(request.batch),
        at: 0,
        blocked: request.blocked,
      };
      return;
    case "decision":
      stop = undefined;
      isHighMemory = request.decision.decision === "run";
      return require().writer.setDecision(request.decision);
    case "sync":
      return reply({ kind: "synced", id: request.id, index: require().writer.sync() });
    case "stats":
      // Checkpoint here, because no batch arrives while writes are rejected for lack of space.
      if (!require().spaceGuard.hasFreeSpace()) maintain();
      return reply({ kind: "stats", id: request.id, stats: stats() });
    case "close":
      require().writer[Symbol.dispose]();
      require().progress[Symbol.dispose]();
      opened = undefined;
      return reply({ kind: "closed", id: request.id });
    default:
      return unreachable(request);
  }
}

function handleOpen(request: WriterRequest & { readonly kind: "open" }): void {
  // Force UTC, or 'localtime' would differ between replicas (fault S5).
  Deno.env.set("TZ", "UTC");
  const { path, dataDirectory, synchronous, isRam } = request;
  const walBytes = (): number => fileBytes(`${path}-wal`);
  const spaceGuard = new FreeSpaceGuard({
    directory: parentPath(path),
    isRam,
    nowMs,
    walBytes,
    stateBytes: () => fileBytes(path) + walBytes(),
    stateBytesMax: isRam ? ramStateBytesMax() : Infinity,
  });
  const writer = new Writer({
    library: openLibrary(request.library),
    path,
    synchronous,
    nowMs,
    sleepMs,
    watch: new WriterHeartbeat(request.watch),
    poisonIndexes: request.poisonIndexes,
    freeBytes: () => spaceGuard.freeBytes,
  });
  const checkpointer = new WalCheckpointer({
    connection: writer.connection,
    gate: new ReadGate(request.gate),
    walBytes,
    digestWalBytesMax: () => spaceGuard.digestWalBytesMax(),
    nowMs,
    sleepMs,
    onFull: () => spaceGuard.releaseBallast(),
    onBlockedByReaders: () => reply({ kind: "blocked_by_readers" }),
  });
  if (synchronous !== "off") checkpointer.checkpointAtStartup();
  const mailbox = new WriterMailbox(request.mailbox);
  mailbox.onReceived();
  const progress = new ProgressWriter(dataDirectory);
  opened = { writer, checkpointer, spaceGuard, mailbox, progress, path, isRam };
  reply({ kind: "opened", id: request.id, state: state(writer) });
}

/** Applies a batch that came as a message, then batches from the mailbox while they are small. */
function handleBatches(id: number, first: ApplyBatch): void {
  const { mailbox } = require();
  postApplied(handleApply(id, first));
  maintain();
  for (
    let given = 0;
    given < MAILBOX_CONSECUTIVE_BATCHES_MAX && smallBatches >= SMALL_BATCHES_MIN;
    given++
  ) {
    const next = mailbox.take(MAILBOX_WAIT_MS);
    if (next === undefined) return;
    const applied = handleApply(next.id, new ApplyBatch(next.batch));
    const plain = writePlainReply(applied);
    if (plain === undefined || !mailbox.answer(plain)) {
      mailbox.answer("");
      postApplied(applied);
    }
    maintain();
  }
}

function handleApply(id: number, batch: ApplyBatch): AppliedReply {
  const { writer, spaceGuard, progress } = require();
  const isSmall = batch.bytes.length <= MAILBOX_BATCH_BYTES_MAX;
  smallBatches = isSmall ? smallBatches + 1 : 0;
  // The batch was sent before the main thread knew that apply had stopped. Return it unapplied.
  if (stop !== undefined && !isRetry(batch, writer)) {
    const blocked = stop.kind === "blocked" ? stop.blocked : undefined;
    return appliedReply(id, { answers: [], blocked, isDiskFull: stop.kind === "full" });
  }
  assert(batch.index(0) === writer.record.appliedIndex + 1, "writer_worker: batch is out of order");
  stop = undefined;
  // A large entry needs several times its size in memory.
  isHighMemory ||= batch.count === 1 && batch.bytes.length > APPLY_BATCH_BYTES_MAX;
  const running = {
    first: batch.index(0),
    last: batch.index(batch.count - 1),
    isLarge: isHighMemory,
  };
  progress.note(writer.record.appliedIndex, running);
  const outcome = writer.apply(batch);
  // An interrupted entry may still crash the checkpoint that follows, so it counts as running.
  progress.note(writer.record.appliedIndex, outcome.blocked === undefined ? NO_RUN : running);
  isHighMemory = false;
  if (outcome.isDiskFull) {
    spaceGuard.releaseBallast();
    stop = { kind: "full" };
  } else if (outcome.blocked !== undefined) {
    stop = { kind: "blocked", batch, at: outcome.answers.length, blocked: outcome.blocked };
  }
  return appliedReply(id, outcome);
}

/** After a full disk the same entries are sent again. A blocked entry waits for its decision. */
function isRetry(batch: ApplyBatch, writer: Writer): boolean {
  return stop?.kind === "full" && batch.index(0) === writer.record.appliedIndex + 1;
}

function handleDryRun(
  { id, index, othersMemoryBytes }: WriterRequest & { readonly kind: "try" },
): void {
  assert(
    stop?.kind === "blocked" && stop.blocked.index === index,
    "writer_worker: entry not blocked",
  );
  const { writer, progress, path, isRam } = require();
  const stateBytes = isRam ? fileBytes(path) + fileBytes(`${path}-wal`) : 0;
  const leftBytes = Math.max(0, Math.min(memoryBytesMax(), othersMemoryBytes) - stateBytes);
  const options = { memoryBytes: leftBytes * DRY_RUN_MEMORY_SHARE };
  const { batch, at } = stop;
  progress.note(writer.record.appliedIndex, { first: index, last: index, isLarge: true });
  const outcome = writer.try(batch, at, options);
  maintain();
  reply({ kind: "tried", id, outcome });
}

function handleSpeculation(id: number, request: SpeculationRequest): void {
  const outcome = require().writer.speculate(request);
  maintain();
  reply({ kind: "speculated", id, outcome });
}

function postApplied(applied: AppliedReply): void {
  reply(applied, [applied.answers.lengths.buffer]);
}

function appliedReply(id: number, outcome: BatchOutcome): AppliedReply {
  const { writer, spaceGuard } = require();
  const answers = packResults(outcome.answers);
  const { blocked, isDiskFull } = outcome;
  return {
    kind: "applied",
    id,
    state: state(writer),
    answers,
    blocked,
    isDiskFull,
    hasFreeSpace: spaceGuard.hasFreeSpace(),
  };
}

/** Maintains the WAL and the ballast. While reads block truncation, retries on a timer. */
function maintain(): void {
  const { writer, checkpointer, spaceGuard, progress } = require();
  const isLowOnSpace = !spaceGuard.hasFreeSpace();
  checkpointer.maintain({ isLowOnSpace });
  progress.note(writer.record.appliedIndex, NO_RUN);
  // Recreate the ballast immediately, before the next write uses the freed space.
  if (isLowOnSpace) spaceGuard.hasFreeSpace();
  if (!checkpointer.isWaiting || isCheckpointScheduled) return;
  isCheckpointScheduled = true;
  setTimeout(() => {
    isCheckpointScheduled = false;
    guard(() => {
      if (opened !== undefined) maintain();
    });
  }, WAL_GATE_RETRY_MS);
}

function state(writer: Writer): WriterState {
  const { appliedIndex, appliedTerm, entryChain, lastTimeMs, featureLevel } = writer.record;
  const configuration = writer.configuration;
  const isNew = configuration !== configurationSent;
  configurationSent = configuration;
  const { members } = writer;
  const areMembersNew = members !== membersSent;
  membersSent = members;
  const isLevelNew = featureLevel !== featureLevelSent;
  featureLevelSent = featureLevel;
  return {
    index: appliedIndex,
    term: appliedTerm,
    entryChain: entryChainText(entryChain),
    configuration: isNew ? configuration : undefined,
    members: areMembersNew ? members : undefined,
    featureLevel: isLevelNew ? featureLevel : undefined,
    timeMs: lastTimeMs,
  };
}

function stats(): WriterStats {
  const { writer, path, spaceGuard } = require();
  const { lastWriteIndex, foreignKeys, resultChain, lastTimeMs } = writer.record;
  return {
    databaseBytes: fileBytes(path),
    walBytes: fileBytes(`${path}-wal`),
    lastWriteIndex,
    foreignKeys,
    resultChain: entryChainText(resultChain),
    lastTimeMs,
    hasFreeSpace: spaceGuard.hasFreeSpace(),
  };
}

function require(): Opened {
  if (opened === undefined) throw new AssertionError("writer_worker: not open");
  return opened;
}

/** Runs `work`. Any error is fatal, and all later work is skipped. */
function guard(work: () => void): void {
  if (isBroken) return;
  try {
    work();
  } catch (caught) {
    isBroken = true;
    reply(writerFailure(caught, opened?.progress.isRunning ? { ...opened, nowMs } : undefined));
  }
}

self.onmessage = (event: MessageEvent<WriterRequest>) => guard(() => handle(event.data));
