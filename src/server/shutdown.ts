/**
 * Orderly shutdown of a node, within a fixed time limit.
 */
import { OperatingError } from "../base/errors.ts";
import type { Config } from "../config/config.ts";
import type { HttpServer } from "../http/server/server.ts";
import type { DenoClock } from "../os/deno_clock.ts";
import type { Logger } from "../telemetry/logger.ts";
import type { OpenedData } from "./data_directory/data_directory.ts";
import type { RunningNode } from "./node_start.ts";

/** The process exits after this long regardless: init systems and scripts allow it 10 s. */
const SHUTDOWN_MS_MAX = 9_500;

/** How long in-flight requests may take to finish once shutdown has begun. */
const DRAIN_MS_MAX = 5_000;

/** How long closing the database may take after that: the writer may be in an endless write. */
const STATE_CLOSE_MS_MAX = 2_000;

/** The limit for flushing the CDC position, and for each step of leaving the cluster. */
const LEAVE_MS_MAX = 2_000;

/**
 * Stops the node in the reverse order of startup. In-flight requests are drained first; during that
 * time a running backup removes its partial upload.
 */
export async function shutDown(options: {
  readonly config: Config;
  readonly running: RunningNode | undefined;
  readonly server: HttpServer;
  readonly changes: Promise<void>;
  readonly services: readonly Promise<void>[];
  readonly logger: Logger;
  readonly clock: DenoClock;
}): Promise<void> {
  const { config, running, server, changes, services, logger, clock } = options;
  const limit = clock.startTimer(SHUTDOWN_MS_MAX, () => {
    logger.error("Shutdown timed out; exiting");
    Deno.exit(1);
  });
  // Record the CDC delivery position while still leader, or the next leader resends those events.
  await Promise.race([changes, clock.sleep(LEAVE_MS_MAX)]);
  if (running !== undefined) await warnOnFailure(transferLeadership(running, config), logger);
  await Promise.race([Promise.all([server.shutdown(), ...services]), clock.sleep(DRAIN_MS_MAX)]);
  if (running !== undefined) {
    // Only after draining: in-flight requests may need the leader, which serves members only.
    if (config.raft.leavesOnShutdown) await warnOnFailure(leave(running, config), logger);
    await closeNode(running, { logger, clock });
  }
  limit.cancel();
  logger.info("Stopped");
}

/** Closes everything except the HTTP port. */
export async function closeNode(
  { cluster, data }: RunningNode,
  tools: { readonly logger: Logger; readonly clock: DenoClock },
): Promise<void> {
  cluster.leaderWatch.stop();
  cluster.stateScrubber.stop();
  await cluster.scrubber.stop();
  await cluster.node.stop();
  await cluster.port.close();
  await closeState(data, tools);
  await data.log.close();
  data.lock.release();
}

/** Runs while the leader still serves, so the cluster is leaderless for one round trip at most. */
async function transferLeadership({ cluster }: RunningNode, { raft }: Config): Promise<void> {
  const { node, membership, hasPeers } = cluster;
  const isEnabled = raft.leavesOnShutdown || raft.stepsDownOnShutdown;
  if (hasPeers && node.isLeader && isEnabled) await membership.transfer(undefined);
}

/** Asks the leader to remove this node. Does nothing unless another node is the leader. */
async function leave({ cluster }: RunningNode, { nodeId: name }: Config): Promise<void> {
  const { node, membership, port, hasPeers } = cluster;
  if (!hasPeers) return;
  await node.leaderWaiters.untilKnown(LEAVE_MS_MAX);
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

/** A writer that does not finish in time is abandoned mid-transaction; the log can replay it. */
async function closeState(
  { stateMachine }: OpenedData,
  { logger, clock }: { readonly logger: Logger; readonly clock: DenoClock },
): Promise<void> {
  const closing = stateMachine.close().then(() => true);
  const isClosed = await Promise.race([
    closing,
    clock.sleep(STATE_CLOSE_MS_MAX).then(() => false),
  ]);
  if (!isClosed) {
    logger.warn(
      "Stopping with a long write unfinished; it will be applied again at the next start",
    );
  }
}
