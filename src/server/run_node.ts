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
import type { Config } from "../config/config.ts";
import { FatalError } from "../base/errors.ts";
import { NO_EXTENSIONS } from "../command/extension_list.ts";
import { DUST_VERSION } from "../config/version.ts";
import { DenoClock } from "../os/deno_clock.ts";
import { DenoFileSystem } from "../os/files/deno_file_system.ts";
import { DenoNameService } from "../discovery/deno_name_service.ts";
import { ServiceManager } from "../os/deno_service_manager.ts";
import type { Library } from "../sqlite/library.ts";
import { prepareLibrary } from "../sqlite/loader.ts";
import { Logger } from "../telemetry/logger.ts";
import { Upkeep } from "../maintenance/scheduler.ts";
import { loadAccess } from "./access.ts";
import { crash, describeError, exitStatusOf } from "./crash.ts";
import type { OpenedData } from "./data_directory/data_directory.ts";
import { DatabaseService } from "./database_service.ts";
import { openDiscovery } from "../discovery/discovery.ts";
import { forgetPledge } from "./bootstrap/cluster_bootstrap.ts";
import { listenForClients, loadHttpTls } from "./http_port.ts";
import { nodeIdentity, NodeStart, type Parts, type Running, untilStopped } from "./node_start.ts";
import type { Registration } from "./bootstrap/registration.ts";
import { close, shutDown } from "./shutdown.ts";
import { sqliteFingerprint } from "./sqlite_fingerprint.ts";
import { tell } from "./output.ts";

/** How often a node that joins checks whether it may vote. */
const COMPLETE_LOOK_MS = 50;

/** Runs a node until SIGINT or SIGTERM. @returns the exit status. */
export async function runNode(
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
  const { openAutoBackup } = await import("./services/backups.ts");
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
  const { openChangeFeed } = await import("./services/cdc.ts");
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
  const { Registration } = await import("./bootstrap/registration.ts");
  const key = await openSharedKey(discovery);
  return new Registration({ ...tools, key, mode: discovery.mode, self: nodeIdentity(config) });
}

/** @returns the list of those that the flags name. */
async function openExtensions(
  { storage: { extensionPaths }, dataDirectory }: Config,
  library: Library,
): Promise<string> {
  if (extensionPaths.length === 0) return NO_EXTENSIONS;
  const { installExtensions } = await import("./data_directory/extension_files.ts");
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
