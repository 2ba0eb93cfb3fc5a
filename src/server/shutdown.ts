/**
 * Orderly shutdown of a node, in the reverse order of startup. Every step has a time limit.
 */
import { OperatingError } from "../base/errors.ts";
import type { Config } from "../config/config.ts";
import type { HttpServer } from "../http/server/server.ts";
import type { DenoClock } from "../os/deno_clock.ts";
import type { Logger } from "../telemetry/logger.ts";
import type { OpenedData } from "./data_directory/data_directory.ts";
import type { Running } from "./node_start.ts";

/** How long a stop may take before the process ends anyway: init systems and scripts give it 10 s. */
const SHUTDOWN_MS_MAX = 9_500;

/** How long requests in flight may take to be answered once a stop has begun. */
const DRAIN_MS_MAX = 5_000;

/** How long the state may take to close after that: the writer may be in a write without end. */
const STATE_CLOSE_MS_MAX = 2_000;

/** How long leaving the cluster, or handing over, may take. */
const LEAVE_MS_MAX = 2_000;

/**
 * Opposite order of the start. Requests in flight are answered first, within their time, in which a backup takes back
 * what it has stored in part.
 */
export async function shutDown(options: {
  readonly config: Config;
  readonly running: Running | undefined;
  readonly server: HttpServer;
  readonly changes: Promise<void>;
  readonly services: readonly Promise<void>[];
  readonly logger: Logger;
  readonly clock: DenoClock;
}): Promise<void> {
  const { config, running, server, changes, services, logger, clock } = options;
  const limit = clock.startTimer(SHUTDOWN_MS_MAX, () => {
    logger.error("Cannot stop in time: ending the process");
    Deno.exit(1);
  });
  // The log hears which changes have arrived while this node leads: the next leader would send them again.
  await Promise.race([changes, clock.sleep(LEAVE_MS_MAX)]);
  if (running !== undefined) await ifPossible(handOver(running, config), logger);
  await Promise.race([Promise.all([server.shutdown(), ...services]), clock.sleep(DRAIN_MS_MAX)]);
  if (running !== undefined) {
    // Not before: what is in flight may need the leader, who talks to members alone.
    if (config.raft.leavesOnShutdown) await ifPossible(leave(running, config), logger);
    await close(running, { logger, clock });
  }
  limit.cancel();
  logger.info("Stopped");
}

/** All but the HTTP port. */
export async function close(
  { cluster, data }: Running,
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

/** A leader does it while it still answers, so that the cluster has no leader for one round trip at most. */
async function handOver({ cluster }: Running, { raft }: Config): Promise<void> {
  const { node, membership, hasPeers } = cluster;
  const isMeant = raft.leavesOnShutdown || raft.stepsDownOnShutdown;
  if (hasPeers && node.isLeader && isMeant) await membership.transfer(undefined);
}

/** Has this node removed from the cluster, unless nobody else leads it. */
async function leave({ cluster }: Running, { nodeId: name }: Config): Promise<void> {
  const { node, membership, port, hasPeers } = cluster;
  if (!hasPeers) return;
  await node.leaderWaits.untilKnown(LEAVE_MS_MAX);
  const { leader } = membership;
  if (leader === undefined || leader.name === name) return;
  const removal = { kind: "remove", name, credentials: undefined } as const;
  await port.call<"remove">(port.addressOf(leader), removal, { timeoutMs: LEAVE_MS_MAX });
}

async function ifPossible(farewell: Promise<void>, logger: Logger): Promise<void> {
  try {
    await farewell;
  } catch (error) {
    if (!(error instanceof OperatingError)) throw error;
    logger.warn("Cannot take leave of the cluster", { reason: error.message });
  }
}

/** A writer that does not finish in time is left in its transaction, as by a crash: the log has everything. */
async function closeState(
  { stateMachine }: OpenedData,
  { logger, clock }: { readonly logger: Logger; readonly clock: DenoClock },
): Promise<void> {
  const closing = stateMachine.close().then(() => true);
  const isClosed = await Promise.race([
    closing,
    clock.sleep(STATE_CLOSE_MS_MAX).then(() => false),
  ]);
  if (!isClosed) logger.warn("A long write is left unfinished: the next start begins it anew");
}
