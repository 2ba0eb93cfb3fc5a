/**
 * `dust serve`: builds a node from its configuration, runs it until it is told to stop, and takes it
 * apart in the opposite order. The HTTP port opens first, so that scripts which poll /status find it
 * while log and state are still being recovered; only SQLite is waited for, which the first start of a
 * source tree compiles.
 * A stop is heeded at every moment. Before the node is open nothing needs an orderly end: what opening
 * writes is made for a crash at any line (server/data_directory/data_directory.ts), and nobody has been promised anything.
 */
import type { AutoBackup } from "../backup/auto_backup.ts";
import type { ChangeFeed } from "../cdc/change_feed.ts";
import { runInBackground } from "../base/background.ts";
import { type Config, parseConfig } from "../config/config.ts";
import { FatalError, OperatingError } from "../base/errors.ts";
import { NO_EXTENSIONS } from "../command/extension_list.ts";
import { DUST_VERSION } from "../config/version.ts";
import type { HttpServer } from "../http/server/server.ts";
import { DenoClock } from "../os/deno_clock.ts";
import { DenoFileSystem } from "../os/files/deno_file_system.ts";
import { DenoNameService } from "../discovery/deno_name_service.ts";
import { ServiceManager } from "../os/deno_service_manager.ts";
import type { Library } from "../sqlite/library.ts";
import { prepareLibrary } from "../sqlite/loader.ts";
import { Logger } from "../telemetry/logger.ts";
import { Upkeep } from "../maintenance/scheduler.ts";
import { loadAccess } from "../server/access.ts";
import { crash, describeError, exitStatusOf } from "../server/crash.ts";
import type { OpenedData } from "../server/data_directory/data_directory.ts";
import { DatabaseService } from "../server/database_service.ts";
import { openDiscovery } from "../discovery/discovery.ts";
import { forgetPledge } from "../server/bootstrap/cluster_bootstrap.ts";
import { listenForClients, loadHttpTls } from "../server/http_port.ts";
import {
  nodeIdentity,
  NodeStart,
  type Parts,
  type Running,
  untilStopped,
} from "../server/node_start.ts";
import type { Registration } from "../server/bootstrap/registration.ts";
import { sqliteFingerprint } from "../server/sqlite_fingerprint.ts";
import { tell } from "../server/output.ts";
import { processVersion } from "./version.ts";

/** How often a node that joins checks whether it may vote. */
const COMPLETE_LOOK_MS = 50;

/** How long a stop may take before the process ends anyway: init systems and scripts give it 10 s. */
const SHUTDOWN_MS_MAX = 9_500;

/** How long requests in flight may take to be answered once a stop has begun. */
const DRAIN_MS_MAX = 5_000;

/** How long the state may take to close after that: the writer may be in a write without end. */
const STATE_CLOSE_MS_MAX = 2_000;

/** How long leaving the cluster, or handing over, may take. */
const LEAVE_MS_MAX = 2_000;

/**
 * Runs a node until SIGINT or SIGTERM.
 * @returns the exit status.
 */
export async function serve(
  argv: readonly string[],
  environment: Readonly<Record<string, string>>,
): Promise<number> {
  const outcome = parseConfig({ argv, environment });
  switch (outcome.kind) {
    case "version":
      tell(Deno.stderr, `${processVersion()}\n`);
      return 0;
    case "help":
      tell(Deno.stdout, outcome.text);
      return 0;
    case "refused":
      tell(Deno.stderr, `${outcome.text}\n`);
      return outcome.status;
    case "run":
      return await runNode(outcome, environment);
  }
}

async function runNode(
  { config, notices }: { readonly config: Config; readonly notices: readonly string[] },
  environment: Readonly<Record<string, string>>,
): Promise<number> {
  const clock = new DenoClock();
  const logger = new Logger({
    level: config.log.level,
    format: config.log.format,
    component: "dust",
    sink: (line) => tell(Deno.stderr, line),
    wallClockMs: () => clock.wallMs(),
  });
  for (const notice of notices) logger.warn(notice);
  const stop = stopSignal(logger);
  try {
    const manager = new ServiceManager({
      environment,
      clock,
      onFailure: (reason) => logger.warn("Cannot tell the service manager", { reason }),
    });
    return await runUntilStopped({ config, clock, logger, stop }, manager);
  } catch (error) {
    tell(Deno.stderr, describeError(error));
    return exitStatusOf(error);
  }
}

async function runUntilStopped(
  { config, clock, logger, stop }: Pick<Parts, "config" | "clock" | "logger" | "stop">,
  manager: ServiceManager,
): Promise<number> {
  const access = await loadAccess(config);
  const tls = await loadHttpTls(config, clock);
  const sqlite = await prepareLibrary({ path: config.storage.sqliteLibrary, signal: stop });
  if (sqlite === undefined) return 0;
  const registration = await openRegistration({ config, clock, logger, stop });
  const discovery = registration ?? await openDiscovery(config, new DenoNameService());
  const autoBackup = await openBackups({ config, clock, logger });
  const changeFeed = await openChanges({ config, clock, logger, library: sqlite.library });
  const service = new DatabaseService({ clock, identity: nodeIdentity(config), discovery, stop });
  const parts = {
    config,
    access,
    discovery,
    registration,
    service,
    clock,
    logger,
    stop,
    sqliteLibrary: sqlite.location.path,
    fingerprint: sqliteFingerprint(sqlite.library),
    extensions: await openExtensions(config, sqlite.library),
  };
  const server = await listenForClients(parts, tls);
  if (server === undefined) return 1;
  let running = await new NodeStart(parts).run();
  if (running?.isRemoved === true && discovery.isGiven) {
    // Found out at the start: whoever says -join again means to come back (rule M4).
    await close(running, { logger, clock });
    running = await new NodeStart(parts).run();
  }
  const upkeep = new Upkeep({ ...config.upkeep, clock, logger });
  let [backups, changes, keeping] = [Promise.resolve(), Promise.resolve(), Promise.resolve()];
  if (running !== undefined) {
    if (changeFeed !== undefined) {
      changes = service.sendChanges(changeFeed, stop);
      runInBackground(changes, crash);
    }
    keeping = service.keepUp(upkeep, stop);
    runInBackground(keeping, crash);
    await untilComplete(running, { clock, stop });
    if (!stop.aborted) await forgetPledge(new DenoFileSystem(), config.dataDirectory);
    if (autoBackup !== undefined) {
      backups = service.backUp(autoBackup, { ...running.data.log.identity, stop });
      runInBackground(backups, crash);
    }
    if (!running.isRemoved && !stop.aborted) {
      manager.ready(`Serves ${nodeIdentity(config).apiUrl}`);
      // Whoever reads the changes there expects nothing else.
      const stream = changeFeed?.place === "stdout" ? Deno.stderr : Deno.stdout;
      tell(stream, banner(config, running.data));
    }
  }
  await untilStopped(stop);
  manager.stopping();
  tls?.close();
  const services = [backups, keeping];
  await shutDown({ config, running, server, changes, services, logger, clock });
  manager.close();
  return 0;
}

async function openBackups(
  { config, clock, logger }: Pick<Parts, "config" | "clock" | "logger">,
): Promise<AutoBackup | undefined> {
  const { autoBackupPath: path, nodeId, dataDirectory } = config;
  if (path === undefined) return undefined;
  // Loaded only where there are to be some.
  const { openAutoBackup } = await import("../server/services/backups.ts");
  return await openAutoBackup(path, { nodeId, dataDirectory, clock, logger });
}

async function openChanges(
  { config, clock, logger, library }: Pick<Parts, "config" | "clock" | "logger"> & {
    readonly library: Library;
  },
): Promise<ChangeFeed | undefined> {
  const { changeEndpoint, nodeId } = config;
  if (changeEndpoint === undefined) return undefined;
  if (!library.isPinned) {
    throw new FatalError(1, "Flag -cdc-config needs Dust's own build of SQLite");
  }
  // Loaded only where somebody wants to hear of changes.
  const { openChangeFeed } = await import("../server/services/cdc.ts");
  return await openChangeFeed(changeEndpoint, { nodeId, clock, logger });
}

/** Where the mode of discovery is a key in a store. @throws {FatalError} (1) when the settings cannot be used. */
async function openRegistration(
  { config, ...tools }: Pick<Parts, "config" | "clock" | "logger" | "stop">,
): Promise<Registration | undefined> {
  const { discovery } = config.cluster;
  if (discovery?.mode !== "etcd-kv" && discovery?.mode !== "consul-kv") return undefined;
  // Loaded only where they are used.
  const { openSharedKey } = await import("../discovery/store_settings.ts");
  const { Registration } = await import("../server/bootstrap/registration.ts");
  const key = await openSharedKey(discovery);
  return new Registration({ ...tools, key, mode: discovery.mode, self: nodeIdentity(config) });
}

/** @returns the list of those that the flags name. */
async function openExtensions(
  { storage: { extensionPaths }, dataDirectory }: Config,
  library: Library,
): Promise<string> {
  if (extensionPaths.length === 0) return NO_EXTENSIONS;
  const { installExtensions } = await import("../server/data_directory/extension_files.ts");
  const fileSystem = new DenoFileSystem();
  return await installExtensions(extensionPaths, { dataDirectory, fileSystem, library });
}

/** Waits until a node that joins may vote (rule M5), unless it is a read replica or is told to stop. */
async function untilComplete(
  { cluster, isRemoved }: Running,
  { clock, stop }: { readonly clock: DenoClock; readonly stop: AbortSignal },
): Promise<void> {
  while (!stop.aborted && !isRemoved && !cluster.view.isComplete) {
    await clock.sleep(COMPLETE_LOOK_MS);
  }
}

/**
 * Opposite order of the start. Requests in flight are answered first, within their time, in which a backup takes back
 * what it has stored in part.
 */
async function shutDown(options: {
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
async function close(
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

/** Aborts at the first signal; a second one ends the process at once. */
function stopSignal(logger: Logger): AbortSignal {
  const stop = new AbortController();
  for (const signal of ["SIGINT", "SIGTERM"] as const) {
    Deno.addSignalListener(signal, () => {
      if (stop.signal.aborted) Deno.exit(1);
      logger.info("Stopping", { signal });
      stop.abort();
    });
  }
  return stop.signal;
}

function banner(config: Config, { stateMachine }: OpenedData): string {
  const { apiUrl } = nodeIdentity(config);
  const curl = config.http.usersPath === undefined ? "curl -s" : "curl -s -u NAME:PASSWORD";
  const url = apiUrl.replace(/^http:\/\//, "");
  return [
    `Dust ${DUST_VERSION} is ready: ${apiUrl}, data in ${config.dataDirectory} (${config.storage.mode} mode)`,
    `Applied up to entry ${stateMachine.applied.index}.`,
    "In a browser, that address is a console. A first query in a terminal:",
    "",
    `  ${curl} '${url}/db/execute' -d '["CREATE TABLE IF NOT EXISTS note(id INTEGER PRIMARY KEY, text)", ["INSERT INTO note(text) VALUES(?)", "hello"]]'`,
    `  ${curl} -G '${url}/db/query' --data-urlencode 'q=SELECT * FROM note'`,
    "",
    "",
  ].join("\n");
}
