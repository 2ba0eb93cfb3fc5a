/**
 * Orderly shutdown of a node. The node leaves service within a fixed time limit. It then takes a
 * snapshot, so that no write is replayed later (clean stop, D7), within a limit that grows with the
 * database. A kill at any point is an ordinary crash.
 */
import { isCode, OperatingError } from "../../base/errors/errors.ts";
import type { Config } from "../../config/config.ts";
import type { Node } from "../../node/member/node.ts";
import type { DenoClock } from "../../base/os/deno_clock.ts";
import type { ServiceManager } from "../../base/os/deno_service_manager.ts";
import { removeRamFolder } from "../../state_machine/main/live/ram_folders.ts";
import { removeGeneration } from "../../state_machine/shared/files/state_folders.ts";
import { RAM_DIRECTORY } from "../../state_machine/startup/open_state.ts";
import type { Logger } from "../../base/telemetry/logger.ts";
import type { HttpPort } from "../node/http_port.ts";
import type { RunningNode } from "./node_start.ts";
import type { BackgroundServices } from "../node/background_services.ts";

/** The limit without the last snapshot: init systems and scripts allow a process 10 s. */
const SHUTDOWN_MS_MAX = 9_500;

/** The limit for the last snapshot: a minute, and a second per MB. Only a stalled disk is slower. */
const SNAPSHOT_MS_MIN = 60_000;
const SNAPSHOT_BYTES_PER_MS_MIN = 1_000;

/** How much longer the service manager is asked to wait, so that the node can log its timeout. */
const MANAGER_MARGIN_MS = 5_000;

/**
 * How long a member fails /readyz before it closes its port. A proxy must not repeat a write whose
 * connection was closed, so it has to stop sending first.
 */
const NOTICE_MS = 400;

/**
 * How long open transactions get before the leadership transfer, which aborts them: `idle` since the
 * last one ended, because those that queue for the write lock run one by one, and `max` in all.
 */
const TRANSACTIONS_MS = { step: 100, idle: 2_000, max: 4_000 } as const;

/** How long a former leader stays, to refer the transactions that it has held back to the new one. */
const REFERRAL_MS = 200;

/**
 * How long in-flight requests and queued writes may take to finish. A slow handover shortens it, so
 * that both together take `withHandover`.
 */
const DRAIN_MS = { min: 2_000, max: 5_000, withHandover: 6_000 } as const;

/** How long the writer may take to finish its batches after that, and to close the database. */
const WRITER_MS_MAX = 2_000;

/** The limit for flushing the CDC position, and for each step of leaving the cluster. */
const LEAVE_MS_MAX = 2_000;

/**
 * The limit for storing the last writes in the history, before the leadership transfer and again after
 * the drain. The next start stores what is left.
 */
const HISTORY_MS_MAX = 1_500;

interface Tools {
  readonly logger: Logger;
  readonly clock: DenoClock;
}

/**
 * Stops the node in the reverse order of startup. In-flight requests are drained first; during that
 * time a running backup removes its partial upload.
 */
export async function shutDown(options: {
  readonly config: Config;
  readonly running: RunningNode | undefined;
  readonly port: HttpPort;
  readonly subscriptions: { stop(): void };
  readonly background: BackgroundServices;
  readonly manager: ServiceManager;
  readonly logger: Logger;
  readonly clock: DenoClock;
}): Promise<void> {
  const { config, running, port, manager, logger, clock } = options;
  const { changes, backups, maintenance } = options.background.ends;
  const onTimeout = (): void => {
    logger.error("Shutdown timed out; exiting. The next start may replay the log");
    Deno.exit(1);
  };
  let limit = clock.startTimer(SHUTDOWN_MS_MAX, onTimeout);
  const allowSnapshot = (sizeBytes: number): void => {
    const limitMs = snapshotMsMax(sizeBytes);
    limit.cancel();
    limit = clock.startTimer(limitMs, onTimeout);
    manager.extendStop(limitMs + MANAGER_MARGIN_MS, "Taking a snapshot before stopping");
  };
  port.api.announceStop();
  if (running !== undefined) running.cluster.node.links.isLeaving = true;
  const noticed = running?.cluster.hasPeers === true ? clock.sleep(NOTICE_MS) : undefined;
  // Record the CDC delivery position while still leader, or the next leader resends those events.
  // The history cannot rely on the next leader either, which may be stopping too.
  const flushed = running?.cluster.parts.history?.flush(HISTORY_MS_MAX);
  await Promise.race([Promise.all([changes, flushed]), clock.sleep(LEAVE_MS_MAX)]);
  const handoverMs = clock.monotonicMs();
  if (running !== undefined) {
    const wasLeader = running.cluster.node.status.isLeader;
    const transferred = transferLeadership(running, config, clock);
    await warnOnFailure(port.api.pipelines.holdTransactions(transferred), logger);
    if (wasLeader && running.cluster.hasPeers) await clock.sleep(REFERRAL_MS);
  }
  await noticed;
  // Any sooner, a proxy would send the subscribers back to this node.
  options.subscriptions.stop();
  const leftMs = handoverMs + DRAIN_MS.withHandover - clock.monotonicMs();
  const drainMs = Math.min(Math.max(leftMs, DRAIN_MS.min), DRAIN_MS.max);
  const drainedMs = clock.monotonicMs() + drainMs;
  await Promise.race([
    Promise.all([port.server.shutdown(), backups, maintenance]),
    clock.sleep(drainMs),
  ]);
  const count = await port.api.flushQueue(Math.max(0, drainedMs - clock.monotonicMs()));
  if (count > 0) {
    logger.error("Stopping with queued writes that may not have been written", { count });
  }
  if (running !== undefined) {
    // Only after draining: in-flight requests may need the leader, which serves members only.
    if (config.raft.leavesOnShutdown) await warnOnFailure(leave(running, config), logger);
    await stopCleanly(running, { config, logger, clock, allowSnapshot });
  }
  limit.cancel();
  logger.info("Stopped");
}

function snapshotMsMax(sizeBytes: number): number {
  return SNAPSHOT_MS_MIN + sizeBytes / SNAPSHOT_BYTES_PER_MS_MIN;
}

/** Closes the data of a removed member, without a snapshot. Call after `leaveService`. */
export async function closeData(running: RunningNode, tools: Tools): Promise<void> {
  const { cluster, data } = running;
  // The next node of this process takes over the directory. A copy may wait for an endless write.
  await Promise.race([
    Promise.all([data.stateMachine.stopBackups(), cluster.compaction.untilCopyEnded()]),
    tools.clock.sleep(snapshotMsMax(data.stateMachine.sizeBytes)),
  ]);
  await waitForWriter(data.stateMachine.close(), tools);
  await data.log.close();
  data.lock.release();
}

/** Leaves service and closes the data. Leaves no write to replay, or logs that it does. */
async function stopCleanly(
  running: RunningNode,
  options: Tools & { readonly config: Config; readonly allowSnapshot: (bytes: number) => void },
): Promise<void> {
  const { cluster: { node, compaction }, data: { log, stateMachine, replay, lock } } = running;
  const { config: { dataDirectory, storage }, logger } = options;
  await leaveService(running);
  const { generation } = log.snapshotPoint;
  // The writer responds to `stats` only once it has nothing else to run.
  const idle = node.apply.drain().then(() => stateMachine.stats());
  const isIdle = await waitForWriter(idle, options);
  // A database in memory is copied beside a busy writer. One on disk is synced by the writer.
  if ((isIdle || storage.mode === "ram") && await compaction.hasUnsavedWrites()) {
    options.allowSnapshot(stateMachine.sizeBytes);
    logger.info("Taking a snapshot before stopping", { index: stateMachine.applied.index });
    await warnWithoutSnapshot(compaction.finish(), logger);
  }
  const isClosed = isIdle && await waitForWriter(stateMachine.close(), options);
  if (await replay.onStopped(log, stateMachine.applied.index)) {
    logger.warn(
      "Stopping with writes that no snapshot covers; the next start may replay the log, " +
        "and must then use the same build of SQLite or a successor",
    );
  } else if (isClosed && storage.mode === "ram") {
    await removeRamFolder({ dataDirectory, ramDirectory: storage.ramDirectory ?? RAM_DIRECTORY });
  }
  await log.close();
  // The next start removes any other unused generation.
  if (log.snapshotPoint.generation !== generation) removeGeneration({ dataDirectory, generation });
  lock.release();
}

/** Afterwards the node takes no part in the cluster, and sends no more entries to the writer. */
export async function leaveService({ cluster }: RunningNode): Promise<void> {
  await cluster.parts.history?.close(HISTORY_MS_MAX);
  cluster.leaderWatch.stop();
  cluster.stateScrubber.stop();
  await cluster.scrubber.stop();
  await cluster.node.stop();
  await cluster.parts.port.close();
}

/** Runs while the leader still serves, so the cluster is leaderless for one round trip at most. */
async function transferLeadership(
  { cluster }: RunningNode,
  { raft }: Config,
  clock: DenoClock,
): Promise<void> {
  const { node, membership, hasPeers } = cluster;
  const isEnabled = raft.leavesOnShutdown || raft.stepsDownOnShutdown;
  if (!hasPeers || !node.status.isLeader || !isEnabled) return;
  await waitForTransactions(node, clock);
  if (node.status.isLeader) await membership.transfer(undefined);
}

async function waitForTransactions({ writes, status }: Node, clock: DenoClock): Promise<void> {
  const { open } = writes.transactionCounts;
  const { step, idle, max } = TRANSACTIONS_MS;
  const startedMs = clock.monotonicMs();
  let lastEndMs = startedMs;
  while (status.isLeader && clock.monotonicMs() < Math.min(lastEndMs + idle, startedMs + max)) {
    const countBefore = open.size;
    await clock.sleep(step);
    // A load holds the lock without a transaction.
    if (open.size === 0 && !writes.lock.isClosed) return;
    if (open.size < countBefore) lastEndMs = clock.monotonicMs();
  }
}

/** Asks the leader to remove this node. Does nothing unless another node is the leader. */
async function leave({ cluster }: RunningNode, { nodeId: name }: Config): Promise<void> {
  const { node, membership, parts: { port }, hasPeers } = cluster;
  if (!hasPeers) return;
  await node.status.leaderWaiters.untilKnown(LEAVE_MS_MAX);
  const { leader } = membership;
  if (leader === undefined || leader.name === name) return;
  const removal = { kind: "remove", name, credentials: undefined } as const;
  await port.call<"remove">(port.addressOf(leader), removal, { timeoutMs: LEAVE_MS_MAX });
}

async function warnOnFailure(step: Promise<void>, logger: Logger): Promise<void> {
  try {
    await step;
  } catch (error) {
    if (!(error instanceof OperatingError)) throw error;
    logger.warn("Leadership transfer or self-removal failed during shutdown", {
      reason: error.message,
    });
  }
}

async function warnWithoutSnapshot(snapshot: Promise<void>, logger: Logger): Promise<void> {
  try {
    await snapshot;
  } catch (error) {
    if (!isCode(error, "disk_full") && !isCode(error, "quarantined")) throw error;
    logger.warn("Cannot take a snapshot before stopping", { reason: error.message });
  }
}

/**
 * A writer that does not finish in time is abandoned mid-transaction; the log has its entries.
 * @returns whether `step` finished.
 */
async function waitForWriter(step: Promise<unknown>, { logger, clock }: Tools): Promise<boolean> {
  const timeout = clock.sleep(WRITER_MS_MAX).then(() => false);
  if (await Promise.race([step.then(() => true), timeout])) return true;
  logger.warn("Stopping with a long write unfinished; it will be applied again at the next start");
  return false;
}
