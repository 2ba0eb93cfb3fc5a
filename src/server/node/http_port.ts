/**
 * The client port: loads its TLS certificate and starts the HTTP server implementation that
 * supports the configured features.
 */
import type { Config } from "../../config/config.ts";
import { DUST_VERSION } from "../../config/version.ts";
import { HttpApi, type HttpApiOptions } from "../../api/http/http_api.ts";
import { ConnectionCount } from "../../api/http/server/connection_count.ts";
import type { HttpServer, ServerCertificate } from "../../api/http/server/http_server.ts";
import { startHttpServer } from "../../api/http/server/server.ts";
import type { HttpThreads } from "../../api/http_threads/http_threads.ts";
import { httpThreadCount } from "../../api/http_threads/thread_count.ts";
import type { Clock } from "../../base/os/clock.ts";
import { bodyBytesAffordable } from "../../base/os/deno_memory_budget.ts";
import { connectionLimits, DESCRIPTORS_IN_USE } from "../../base/os/deno_connection_limits.ts";
import { memoryBytesMax } from "../../base/os/deno_memory.ts";
import { refusalWarning } from "../../base/telemetry/refusal_warning.ts";
import { TlsFiles, type TlsMaterial } from "../../transport/tls/tls_files.ts";
import { crash } from "../process/crash.ts";
import type { ProcessParts } from "./process_parts.ts";
import { logLockExpiry, withSlowQueryLog } from "../process/slow_query_log.ts";

/** How long to wait for another node that is opening the same port. */
const PORT_LOCK_MS_MAX = 30_000;

interface ClientParts
  extends
    Pick<ProcessParts, "config" | "access" | "database" | "clock" | "entropy" | "logger">,
    Pick<HttpApiOptions, "admin" | "subscriptions"> {
  /** SQL that takes at least this long is logged; undefined for none. */
  readonly slowQueryMs: number | undefined;
}

export interface HttpPort {
  readonly api: HttpApi;
  readonly server: HttpServer;
  /** The same object as `server` if there are several HTTP threads. */
  readonly threads?: HttpThreads;
}

/** Loads the HTTPS certificate, if any. @throws {FatalError} (1) if it is invalid. */
export async function loadHttpTls({ http }: Config): Promise<TlsFiles | undefined> {
  if (http.tls === undefined) return undefined;
  // Imported lazily: only HTTPS needs it.
  const { loadMaterial, TlsFiles } = await import("../../transport/tls/tls_files.ts");
  const paths = { ...http.tls, caPath: http.clientCertificates?.caPath };
  const words = { name: "HTTP port", refusal: "clients will reject this node" };
  return new TlsFiles({ paths, words, material: await loadMaterial(paths) });
}

/**
 * Starts the HTTP server, which reloads its certificate when the files change.
 * @returns undefined, after logging the error, if the address cannot be bound.
 */
export async function listenForClients(
  parts: ClientParts,
  tls: TlsFiles | undefined,
): Promise<HttpPort | undefined> {
  const { config: { http }, clock, logger } = parts;
  try {
    using _lock = await lockPort(http.listen.port, clock);
    const port = await startServer(parts, tls && pemOf(tls.material));
    tls?.onChange((material) => port.server.updateCertificates(pemOf(material)));
    tls?.startReloading({ clock, logger, onBug: crash });
    return port;
  } catch (error) {
    if (!(error instanceof Error)) throw error;
    logger.error("Cannot listen for clients", { address: http.listen.text, error });
    return undefined;
  }
}

async function startServer(
  parts: ClientParts,
  certificate: ServerCertificate | undefined,
): Promise<HttpPort> {
  const { config, access, database, admin, subscriptions, clock, logger } = parts;
  const { http } = config;
  const apiOptions: HttpApiOptions = {
    database: withSlowQueryLog(database, {
      slowQueryMs: parts.slowQueryMs,
      nameOf: (id) => database.named.nameOf(id),
      clock,
      logger: logger.forComponent("sql"),
    }),
    admin,
    subscriptions,
    clock,
    entropy: parts.entropy,
    version: DUST_VERSION,
    advertisedAddress: http.advertised.text,
    bindAddress: http.listen.text,
    allowOrigin: http.allowOrigin,
    databaseDomain: http.databaseDomain,
    ownHosts: ownHosts(http),
    users: access.users,
    tls: http.tls && { ...http.tls, verifiesClients: http.clientCertificates !== undefined },
    writeQueue: config.writeQueue,
    onQueueFailure: ({ database, count, sequenceNumber, error }) =>
      logger.forComponent("sql").warn("Queued writes failed", {
        database,
        count,
        sequence_number: sequenceNumber,
        error,
      }),
    bodyBytesMax: Math.min(http.bodyBytesMax, bodyBytesAffordable()),
    isConcurrentByDefault: http.isConcurrentByDefault,
    hasStrictQuotes: http.hasStrictQuotes,
    onLockExpired: (expiry, client) => logLockExpiry(logger.forComponent("sql"), expiry, client),
    streamIdleMsMax: http.streamIdleMsMax,
    requestsInFlightMax: http.requestsInFlightMax,
  };
  const { host: hostname, port } = http.listen;
  const api = new HttpApi(apiOptions);
  // HTTP threads run short reads themselves, past the log.
  const logsShortReads = (parts.slowQueryMs ?? Infinity) < 1;
  const { count, warning } = httpThreadCount(logsShortReads ? { ...http, threads: 1 } : http, {
    os: Deno.build.os,
    cores: navigator.hardwareConcurrency,
    memoryBytes: memoryBytesMax(),
  });
  if (warning !== undefined) logger.warn(warning);
  const limits = connectionLimits(count > 1 ? count : 0);
  const onRefused = refusalWarning(
    { logger, clock },
    { port: "clients", ...limits, countMax: limits.clients },
  );
  const connections = new ConnectionCount(
    { countMax: limits.clients, count: DESCRIPTORS_IN_USE },
    onRefused,
  );
  const options = { api, hostname, port, certificate, connections, clock, crash };
  if (count > 1) {
    const { HttpThreads } = await import("../../api/http_threads/http_threads.ts");
    const isRam = config.storage.mode === "ram";
    const threads = await HttpThreads.start({
      ...options,
      apiOptions,
      database,
      count,
      isRam,
      onRefused,
    });
    return { api, server: threads, threads };
  }
  if (http.clientCertificates === undefined && !http.acceptsUpgrades) {
    return { api, server: startHttpServer(options) };
  }
  // Imported lazily: few nodes need it.
  const { startNodejsServer } = await import("../../api/http/server/nodejs_server.ts");
  return { api, server: await startNodejsServer({ ...options, clients: http.clientCertificates }) };
}

/**
 * HTTP threads and TLS listeners share their port, and would as readily share it with another node.
 * Each node therefore checks that the port is free and then listens, while it holds this lock: a
 * socket in Linux's abstract namespace, which like a port belongs to the network namespace.
 */
async function lockPort(port: number, clock: Clock): Promise<Disposable | undefined> {
  if (Deno.build.os !== "linux" || port === 0) return undefined;
  for (const untilMs = clock.monotonicMs() + PORT_LOCK_MS_MAX;; await clock.sleep(20)) {
    try {
      return Deno.listen({ transport: "unix", path: `\0dust-port-${port}` });
    } catch (error) {
      // A sandbox may forbid Unix sockets, which must not keep the node from starting.
      if (!(error instanceof Deno.errors.AddrInUse)) return undefined;
      if (clock.monotonicMs() >= untilMs) throw error;
    }
  }
}

/** The host names that browsers may use, as `isOwnName` takes them. Undefined for any. */
function ownHosts(
  { listen, advertised, allowOrigin, allowedHosts, databaseDomain }: Config["http"],
): string[] | undefined {
  if (allowedHosts.includes("*")) return undefined;
  const originHost = URL.parse(allowOrigin ?? "")?.hostname;
  return [listen.host, advertised.host, originHost, databaseDomain, databaseDomain?.slice(1)]
    .concat(allowedHosts.map((name) => name.replace(/^\*/, "")))
    .flatMap((name) => name?.toLowerCase() ?? []);
}

function pemOf({ certificate, key, ca }: TlsMaterial): ServerCertificate {
  return {
    certificate: certificate.toString(),
    key: key.toString(),
    clientAuthorities: ca?.toString(),
  };
}
