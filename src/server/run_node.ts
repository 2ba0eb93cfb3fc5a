/**
 * The lifecycle of a node: builds it from its configuration, runs it until a stop signal arrives,
 * and shuts it down (shutdown.ts).
 *
 * The HTTP port opens first, so that scripts can poll /status while the log and the database are
 * still being recovered. It waits only for SQLite, which a source checkout compiles on first start.
 *
 * A stop signal is honored at any time. Until the node is open there is nothing to shut down:
 * opening the data directory is crash-safe at every step (data_directory/data_directory.ts), and no
 * request has been acknowledged.
 */
import type { AutoBackup } from "../services/backup/auto_backup.ts";
import { FatalError } from "../base/errors/errors.ts";
import { readingSettings } from "../base/formats/settings_file.ts";
import { readSlowQueryMs } from "./process/slow_query_log.ts";
import { shellWord } from "../base/messages/shell_word.ts";
import type { ChangeFeed } from "../services/cdc/change_feed.ts";
import { NO_EXTENSIONS } from "../command/extension_list.ts";
import type { Config } from "../config/config.ts";
import { untestedDenoNotice } from "../config/version.ts";
import { otherOwnerOf } from "../data_directory/deno_owner.ts";
import { DenoNameService } from "../services/discovery/deno_name_service.ts";
import { openDiscovery } from "../services/discovery/discovery.ts";
import { RequestRouter } from "../node/requests/request_router.ts";
import type { NodeIdentity } from "../node/upkeep/status/store_status.ts";
import { DenoClock } from "../base/os/deno_clock.ts";
import { embeddedPath } from "../base/os/deno_embedded_files.ts";
import { DenoEntropy } from "../base/os/deno_entropy.ts";
import { keepTrimmingMemory } from "../base/os/deno_memory.ts";
import { ServiceManager } from "../base/os/deno_service_manager.ts";
import { setProcessZone } from "../sqlite/settings.ts";
import { isZoneUtc } from "../base/os/deno_time_zone.ts";
import { DenoFileSystem } from "../base/os/files/deno_file_system.ts";
import type { Library } from "../sqlite/library.ts";
import { prepareLibrary } from "../sqlite/loader.ts";
import { type SubscribedNode, Subscriptions } from "../api/subscriptions/subscriptions.ts";
import type { Logger } from "../base/telemetry/logger.ts";
import { assertAccessControlKept } from "./access/access_control.ts";
import { loadAccess } from "./node/access_files.ts";
import { banner, readyLine } from "./lifecycle/banner.ts";
import { deletePromise } from "./bootstrap/cluster_bootstrap.ts";
import type { Registration } from "./bootstrap/registration.ts";
import type { ClusterNode } from "./node/cluster_node.ts";
import { crash, exitStatusOf, printFatal } from "./process/crash.ts";
import { DatabaseService } from "./node/database_service.ts";
import { type HttpPort, listenForClients, loadHttpTls } from "./node/http_port.ts";
import { NodeLog } from "./process/node_log.ts";
import { NodeStart, type NodeStartOptions, type RunningNode } from "./lifecycle/node_start.ts";
import { type ProcessParts, untilStopped } from "./node/process_parts.ts";
import { BackgroundServices } from "./node/background_services.ts";
import type { OtlpExport, OtlpOptions } from "./process/otlp_export.ts";
import { closeData, leaveService, shutDown } from "./lifecycle/shutdown.ts";
import { handleSignals } from "./process/signals.ts";
import { describeBuild } from "./network/sqlite_fingerprint.ts";

/** How often a joining node checks whether it has been promoted to voter. */
const PROMOTION_POLL_MS = 50;

/** Runs a node until a signal stops it (signals.ts). @returns the exit status. */
export async function runNode(
  { config, notices }: { readonly config: Config; readonly notices: readonly string[] },
  environment: Readonly<Record<string, string>>,
): Promise<number> {
  const clock = new DenoClock({ isZoneUtc: isZoneUtc(environment["TZ"]) });
  const log = new NodeLog(config.log, clock);
  const { logger } = log;
  const stop = handleSignals(logger, clock);
  for (const notice of notices) logger.warn(notice);
  const untested = untestedDenoNotice(Deno.version.deno);
  if (untested !== undefined) logger.warn(untested);
  try {
    const manager = new ServiceManager({
      environment,
      clock,
      onFailure: (reason) => logger.warn("Cannot notify the service manager", { reason }),
    });
    return await runUntilStopped({ config, clock, logger, stop }, { manager, log, environment });
  } catch (error) {
    printFatal(error);
    return exitStatusOf(error);
  }
}

async function runUntilStopped(
  { config, clock, logger, stop }: Pick<ProcessParts, "config" | "clock" | "logger" | "stop">,
  { manager, log, environment }: {
    readonly manager: ServiceManager;
    readonly log: NodeLog;
    readonly environment: Readonly<Record<string, string>>;
  },
): Promise<number> {
  await assertNoFile(config.dataDirectory);
  const owner = await otherOwnerOf(config.dataDirectory);
  if (owner !== undefined) {
    logger.warn(
      "The data belongs to another user; before that user starts the node again, " +
        `run chown -R ${owner} on the data directory and on the history`,
    );
  }
  const fileSystem = new DenoFileSystem();
  await assertAccessControlKept({ config, fileSystem });
  const writeProfiles = await readingSettings(() => openProfiles(config, logger));
  const failingReloads = new Map<string, boolean>();
  const access = await readingSettings(() =>
    loadAccess({ config, clock, logger, stop, failingReloads })
  );
  const tls = await readingSettings(() => loadHttpTls(config));
  if (tls !== undefined || config.cluster.tls !== undefined) {
    // Imported lazily: only TLS needs it.
    const { checkCertificates } = await import("./network/certificate_check.ts");
    const options = { https: tls?.material, wallMs: clock.wallMs() };
    for (const warning of await readingSettings(() => checkCertificates(config, options))) {
      logger.warn(warning);
    }
  }
  const sqlite = await prepareLibrary({ path: config.storage.sqliteLibrary, signal: stop });
  if (sqlite === undefined) return 0;
  setProcessZone(sqlite.library, { isUtc: clock.isZoneUtc !== false });
  const registration = await readingSettings(() =>
    openRegistration({ config, clock, logger, stop })
  );
  const discovery = registration ??
    await readingSettings(() => openDiscovery(config, new DenoNameService(), logger));
  const autoBackup = await readingSettings(() => openBackups({ config, clock, logger }));
  const changeFeed = await readingSettings(() =>
    openCdc({ config, clock, logger, library: sqlite.library })
  );
  keepTrimmingMemory(crash);

  // The HTTP API serves before there is a node, and finds it here once it is open.
  let cluster: ClusterNode | undefined;
  const parts: ProcessParts = {
    config,
    identity: nodeIdentity(config),
    access,
    discovery,
    registration,
    database: new RequestRouter(() => cluster?.opened),
    fileSystem,
    entropy: new DenoEntropy(),
    clock,
    logger,
    stop,
    sqliteLibrary: sqlite.location.path,
    build: describeBuild(sqlite.library),
    extensions: await readingSettings(() => openExtensions(config, sqlite.library)),
    openHistory: await readingSettings(() =>
      prepareHistory({ config, clock, logger, library: sqlite.library })
    ),
  };
  const opened = (): SubscribedNode | undefined => cluster?.subscribed;
  const subscriptions = new Subscriptions({ ...config.subscriptions, clock, opened });
  const background = new BackgroundServices(parts, { changes: changeFeed, backups: autoBackup });
  const foreignNodes = new Map<string, string>();
  const { database, identity, entropy } = parts;
  // A scrape can come before all threads listen.
  let port: HttpPort | undefined = undefined;
  let otlp: OtlpExport | undefined = undefined;
  const admin = new DatabaseService({
    config,
    database,
    identity,
    discovery,
    clock,
    cluster: () => cluster,
    foreignNodes,
    background,
    subscriptions,
    log,
    httpTls: tls,
    failingReloads,
    httpThreads: () => port?.threads,
    otlpStatus: () => otlp?.status(),
    fingerprint: parts.build.fingerprint,
  });
  port = await listenForClients({
    config,
    access,
    database,
    admin,
    subscriptions,
    clock,
    entropy,
    logger,
    slowQueryMs: await readingSettings(() => readSlowQueryMs(config.http, logger)),
  }, tls);
  if (port === undefined) return 1;
  manager.starting(`Not ready yet; see ${identity.apiUrl}/readyz`);
  otlp = await readingSettings(() =>
    openOtlp(parts, { environment, variables: () => port.api.variables() })
  );

  const start: NodeStartOptions = {
    ...parts,
    foreignNodes,
    httpThreads: port.threads,
    traffic: () => port.api.traffic(),
    backupStatus: () => autoBackup?.status(),
    onOpen: (node) => cluster = node,
  };
  let running = await new NodeStart(start).run();
  if (running?.isRemoved === true && discovery.isConfigured) {
    // The node learned of its removal during startup. With -join it rejoins as a new member (M4).
    await leaveService(running);
    // Only now: a forwarded write that is still in flight must not be reported as refused.
    cluster = undefined;
    await closeData(running, { logger, clock });
    running = await new NodeStart(start).run();
  }
  if (running !== undefined) {
    background.startChanges(running.data.olderCopy);
    background.startMaintenance(running.openedMs);
    await untilPromoted(running, { clock, stop });
    if (!stop.aborted) await deletePromise(parts.fileSystem, config.dataDirectory);
    background.startBackups(admin);
    if (!running.isRemoved && !stop.aborted) {
      manager.ready(`Serving ${identity.apiUrl}`);
      const isJson = config.log.format === "json";
      // When change events go to stdout, their consumer expects nothing else there.
      const stream = changeFeed?.place === "stdout" ? "stderr" : "stdout";
      log.printBanner(
        isJson ? readyLine(running, logger) : banner(config, running),
        stream,
      );
    }
  }

  await untilStopped(stop);
  manager.stopping();
  tls?.close();
  const lastExport = otlp?.stop();
  await shutDown({ config, running, port, subscriptions, background, manager, logger, clock });
  await lastExport;
  await writeProfiles?.();
  manager.close();
  return 0;
}

function nodeIdentity({ nodeId: name, raft, http }: Config): NodeIdentity {
  const apiUrl = `${http.tls === undefined ? "http" : "https"}://${http.advertised.text}`;
  return { name, raftAddress: raft.advertised.text, apiUrl };
}

/** SQLite's users expect to name a database file here. @throws {FatalError} (2) */
async function assertNoFile(path: string): Promise<void> {
  // Opening the directory reports every other failure.
  const [found] = await Promise.allSettled([Deno.stat(path)]);
  if (found.status === "rejected" || !found.value.isFile) return;
  throw new FatalError(
    2,
    `Cannot use data directory ${path}: it is a file; to use an SQLite database, start Dust with an ` +
      `empty directory, and load it with dust restore ${shellWord(path)}`,
  );
}

async function openBackups(
  { config, clock, logger }: Pick<ProcessParts, "config" | "clock" | "logger">,
): Promise<AutoBackup | undefined> {
  const { autoBackupPath: path, nodeId, dataDirectory } = config;
  if (path === undefined) return undefined;
  // Imported lazily: most nodes have no automatic backups.
  const { openAutoBackup } = await import("./services/backups.ts");
  return await openAutoBackup(path, { nodeId, dataDirectory, clock, logger });
}

async function prepareHistory(
  { config, library, clock, logger }: Pick<ProcessParts, "config" | "clock" | "logger"> & {
    readonly library: Library;
  },
): Promise<ProcessParts["openHistory"]> {
  if (config.history === undefined) return undefined;
  // Imported lazily: most nodes keep no history.
  const { historyOpener } = await import("./services/history.ts");
  return await historyOpener({ ...config.history, config, library, clock, logger });
}

/** @returns the function that writes the profiles, if any were asked for. */
async function openProfiles(
  { profiles }: Config,
  logger: Logger,
): Promise<(() => Promise<void>) | undefined> {
  if (profiles.cpuPath === undefined && profiles.memoryPath === undefined) return undefined;
  // Imported lazily: only profiling needs the inspector.
  const embedded = embeddedPath("profiles.ts");
  const { startProfiles }: typeof import("./process/profiles.ts") = embedded === undefined
    ? await import("./process/profiles.ts")
    : await import(`file://${embedded}`);
  return await startProfiles(profiles, logger);
}

async function openOtlp(
  { config: { otlp, nodeId }, clock, logger }: ProcessParts,
  sources: Pick<OtlpOptions, "environment" | "variables">,
): Promise<OtlpExport | undefined> {
  if (otlp === undefined) return undefined;
  // Imported lazily: the SDK is large, and most nodes do not use it.
  const embedded = embeddedPath("otlp_export.ts");
  const { startOtlpExport }: typeof import("./process/otlp_export.ts") = embedded === undefined
    ? await import("./process/otlp_export.ts")
    : await import(`file://${embedded}`);
  return startOtlpExport(otlp, { ...sources, nodeId, clock, logger });
}

async function openCdc(
  { config, clock, logger, library }: Pick<ProcessParts, "config" | "clock" | "logger"> & {
    readonly library: Library;
  },
): Promise<ChangeFeed | undefined> {
  const { changeEndpoint, nodeId, subscriptions } = config;
  if (!library.isPinned && (changeEndpoint !== undefined || subscriptions.changesRetentionMs > 0)) {
    const flag = changeEndpoint === undefined ? "-changes-retention" : "-cdc-config";
    throw new FatalError(1, `Flag ${flag} requires Dust's own build of SQLite`);
  }
  if (changeEndpoint === undefined) return undefined;
  // Imported lazily: most nodes do not use CDC.
  const { openChangeFeed } = await import("./services/cdc.ts");
  return await openChangeFeed(changeEndpoint, { nodeId, clock, logger });
}

/**
 * Sets up discovery through etcd or Consul. @returns undefined in the other discovery modes.
 * @throws {FatalError} (1) if the settings are invalid.
 */
async function openRegistration(
  { config, clock, logger, stop }: Pick<ProcessParts, "config" | "clock" | "logger" | "stop">,
): Promise<Registration | undefined> {
  const { discovery } = config.cluster;
  if (discovery?.mode !== "etcd-kv" && discovery?.mode !== "consul-kv") return undefined;
  // Imported lazily: only these two modes need them.
  const { openSharedKey } = await import("../services/discovery/store_settings.ts");
  const { Registration } = await import("./bootstrap/registration.ts");
  const key = await openSharedKey(discovery, logger);
  return new Registration({
    clock,
    logger,
    stop,
    key,
    mode: discovery.mode,
    self: nodeIdentity(config),
  });
}

/** Installs the SQLite extensions of `-extensions-path`. @returns their list. */
async function openExtensions(
  { storage: { extensionPaths }, dataDirectory }: Config,
  library: Library,
): Promise<string> {
  if (extensionPaths.length === 0) return NO_EXTENSIONS;
  const { installExtensions } = await import("../data_directory/extension_files.ts");
  const fileSystem = new DenoFileSystem();
  return await installExtensions(extensionPaths, { dataDirectory, fileSystem, library });
}

/**
 * Waits for a joining node's promotion to voter (M5). A read replica or a stopping node does not.
 */
async function untilPromoted(
  { cluster, isRemoved }: RunningNode,
  { clock, stop }: { readonly clock: DenoClock; readonly stop: AbortSignal },
): Promise<void> {
  while (!stop.aborted && !isRemoved && !cluster.view.isComplete) {
    await clock.sleep(PROMOTION_POLL_MS);
  }
}
