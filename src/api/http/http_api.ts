/** The whole HTTP API as a function from Request to Response: its endpoints and their routes. */
import type { Users } from "../auth/users.ts";
import { Pipelines, type PipelinesOptions } from "../hrana/routing/pipelines.ts";
import type { DataPort } from "../../node/ports/clients.ts";
import type { Traffic } from "../../node/upkeep/status/member_health.ts";
import type { Clock } from "../../base/os/clock.ts";
import type { Entropy } from "../../base/os/entropy.ts";
import type { StatusTree } from "../../base/telemetry/status_tree.ts";
import { AccessGuard } from "./access/access_guard.ts";
import { Counters } from "./shared/counters.ts";
import type { AdminPort, DatabasePort, SubscriptionsPort } from "./shared/database_port.ts";
import { Dispatcher, type DispatcherSettings } from "./dispatcher.ts";
import { ActivityEndpoints } from "./endpoints/activity_endpoints.ts";
import { AdminEndpoints } from "./endpoints/admin_endpoints.ts";
import { BackupEndpoint } from "./endpoints/backup_endpoint.ts";
import { BootEndpoint } from "./endpoints/boot_endpoint.ts";
import { ClusterEndpoints } from "./endpoints/cluster_endpoints.ts";
import {
  CONSOLE_LOCATION,
  consoleLocation,
  type ConsoleOptions,
  serveConsole,
} from "./endpoints/console_endpoint.ts";
import { addDataRoutes, DataEndpoints } from "./endpoints/data_endpoints.ts";
import { addPipelineRoutes, HranaEndpoint } from "./endpoints/hrana_endpoint.ts";
import { LoadEndpoint } from "./endpoints/load_endpoint.ts";
import { NamespaceEndpoints } from "./endpoints/namespace_endpoints.ts";
import { type OptimizeOptions, serveOptimize } from "./endpoints/optimize_endpoint.ts";
import { QueueEndpoint } from "./endpoints/queue_endpoint.ts";
import { refuseReplica } from "./endpoints/replica_refusal.ts";
import { SubscriptionEndpoints } from "./endpoints/subscription_endpoints.ts";
import { Uploads } from "./endpoints/uploads.ts";
import {
  asksForWebSocket,
  type Client,
  type ClientRequest,
  type Endpoint,
  Routes,
} from "./shared/exchange.ts";
import { STREAM_IDLE_MS_DEFAULT } from "./limits.ts";
import { BodyReader } from "./request/request_body.ts";
import { SlowUploads } from "./request/slow_uploads.ts";
import { DataResponses } from "./response/data_responses.ts";
import { JSON_TYPE, Responses } from "./response/responses.ts";
import { SocketEndpoint } from "./websocket/socket_endpoint.ts";
import type { QueueFailure, WriteQueueSettings } from "./queue/write_queue.ts";
import { WriteQueues } from "./queue/write_queues.ts";

/** The API's dependencies and settings. */
export interface HttpApiOptions
  extends
    Omit<DispatcherSettings, "inFlight">,
    Pick<PipelinesOptions, "isConcurrentByDefault" | "hasStrictQuotes" | "onLockExpired"> {
  readonly database: DatabasePort;
  readonly admin: AdminPort;
  readonly subscriptions: SubscriptionsPort;
  readonly clock: Clock;
  /** The source of unguessable values, such as Hrana batons. */
  readonly entropy: Entropy;
  /** The build's version, for `X-RQLITE-VERSION`. */
  readonly version: string;
  /** The API address that this node advertises, `host:port`. */
  readonly advertisedAddress: string;
  /** The address that it listens on, `host:port`. */
  readonly bindAddress: string;
  /** Users and their permissions; undefined if authentication is off. */
  readonly users: Users | undefined;
  /** The certificate files, for /status; undefined for plain HTTP. */
  readonly tls?: {
    readonly certificatePath: string;
    readonly keyPath: string;
    readonly verifiesClients: boolean;
  } | undefined;
  readonly writeQueue: WriteQueueSettings;
  readonly onQueueFailure?: (failure: QueueFailure) => void;
  /** Maximum body size, 1 to BODY_BYTES_MAX bytes; beyond it, 413. */
  readonly bodyBytesMax: number;
  /** How long a libSQL stream with a transaction or stored SQL may be idle. */
  readonly streamIdleMsMax?: number;
}

/** A node's HTTP API. */
export class HttpApi {
  readonly pipelines: Pipelines;
  /** Checks the access to a named database again (access_guard.ts). */
  readonly data: DataPort;
  readonly #counters = new Counters();
  readonly #inFlight = new Int32Array(new SharedArrayBuffer(4));
  readonly #admin: HttpApiOptions["admin"];
  readonly #dispatcher: Dispatcher;
  readonly #bodies: BodyReader;
  readonly #sockets: SocketEndpoint;
  readonly #queue: WriteQueues;

  constructor(options: HttpApiOptions) {
    const { database, admin, clock, users } = options;
    const [counters, databases] = [this.#counters, database.named];
    this.#admin = admin;
    const responses = new Responses({ ...options, hasUsers: options.users !== undefined });
    const queue = this.#queue = new WriteQueues({
      database,
      clock,
      counters,
      settings: options.writeQueue,
      onFailure: (failure) => options.onQueueFailure?.(failure),
    });
    const bodies = new BodyReader({ clock, bodyBytesMax: options.bodyBytesMax });
    const servedBy = options.advertisedAddress;
    let lastId = 0;
    const nextId = (): number => lastId = lastId === Number.MAX_SAFE_INTEGER ? 1 : lastId + 1;
    const clusterId = (): Uint8Array => database.streams.clusterId;
    const dataResponses = new DataResponses({
      ...options,
      responses,
      counters,
      servedBy,
      clusterId,
    });
    const { streamIdleMsMax: idleMsMax = STREAM_IDLE_MS_DEFAULT } = options;
    const guard = new AccessGuard({ users, databases });
    const data = this.data = guard.around(database);
    const slowUploads = new SlowUploads(data, clock);
    const pipelines = this.pipelines = new Pipelines({
      ...options,
      database: data,
      guard,
      host: database.streams,
      databases,
      nextId,
      idleMsMax,
    });
    const { unread } = dataResponses;
    this.#bodies = bodies;
    const { bodyBytesMax, version } = options;
    this.#sockets = new SocketEndpoint({
      databases,
      pipelines,
      clock,
      counters,
      bodies,
      users,
      bodyBytesMax,
      unread,
    });
    const uploads = new Uploads({ database, clock, responses, bodies });
    const routes = routeTable({
      responses,
      version,
      page: { admin, responses, users, version },
      optimize: { admin, databases, responses },
      namespaces: new NamespaceEndpoints({
        admin,
        clock,
        databases,
        users,
        responses,
        bodies,
        entropy: options.entropy,
      }),
      sockets: this.#sockets,
      counters,
      guard,
      backup: new BackupEndpoint({ admin, databases, users, clock, responses, counters }),
      boot: new BootEndpoint({ admin, responses, counters, uploads }),
      data: new DataEndpoints({
        database: data,
        clock,
        dataResponses,
        bodies,
        slowUploads,
        counters,
        nextId,
      }),
      queue: new QueueEndpoint({ admin, clock, responses, dataResponses, bodies, counters, queue }),
      hrana: new HranaEndpoint({
        pipelines,
        clock,
        counters,
        responses,
        unread,
        bodies,
        slowUploads,
        users,
      }),
      pipelines,
      load: new LoadEndpoint({ database, admin, dataResponses, bodies, uploads, counters }),
      streams: new SubscriptionEndpoints({ ...options, databases, responses, unread, bodies }),
      cluster: new ClusterEndpoints({ admin, responses, bodies, servedBy }),
      activity: new ActivityEndpoints({ admin, responses }),
      admin: new AdminEndpoints({
        databases,
        streams: database.streams,
        users,
        admin,
        responses,
        counters,
        queue,
        httpStatus: httpStatus(options),
      }),
    });
    const inFlight = this.#inFlight;
    this.#dispatcher = new Dispatcher({
      ...options,
      databases,
      routes,
      responses,
      counters,
      inFlight,
    });
  }

  /** Handles one request. Never rejects. */
  handle(request: ClientRequest, client?: Client): Promise<Response> {
    return this.#dispatcher.handle(request, client);
  }

  /** Must be called before the server shuts down. Resolves once the WebSockets are closed. */
  onShutdown(): Promise<void> {
    this.#bodies.onShutdown();
    this.#queue.onShutdown();
    return this.#sockets.stop();
  }

  /** Fails health checks from now on, and serves all else. */
  announceStop(): void {
    this.#dispatcher.isStopping = true;
  }

  /** @see WriteQueue.flush */
  flushQueue(timeoutMs: number): Promise<number> {
    return this.#queue.flush(timeoutMs);
  }

  /** `reads` has only those that HTTP threads have run themselves. */
  traffic(): Traffic {
    return this.#counters.traffic();
  }

  /** The groups of /debug/vars. */
  variables(): { readonly [name: string]: StatusTree } {
    return { http: this.#counters.variables(), ...this.#admin.variables() };
  }

  /** Returns the shared memory through which a new HTTP thread counts its requests. */
  addThread(): Pick<DispatcherSettings, "inFlight"> & { readonly counters: SharedArrayBuffer } {
    return { inFlight: this.#inFlight, counters: this.#counters.addThread() };
  }
}

function httpStatus(options: HttpApiOptions): { readonly [key: string]: StatusTree } {
  return {
    ...(options.allowOrigin === undefined ? {} : { allow_origin: options.allowOrigin }),
    auth: options.users === undefined ? "disabled" : "enabled",
    bind_addr: options.bindAddress,
    tls: options.tls === undefined ? { enabled: "false" } : {
      enabled: "true",
      cert_file: options.tls.certificatePath,
      key_file: options.tls.keyPath,
      client_auth: options.tls.verifiesClients ? "RequireAndVerifyClientCert" : "NoClientCert",
      next_protos: ["h2", "http/1.1"],
    },
  };
}

/** Builds the routing table of the whole API. */
function routeTable(endpoints: {
  readonly responses: Responses;
  readonly version: string;
  readonly namespaces: NamespaceEndpoints;
  readonly page: ConsoleOptions;
  readonly optimize: OptimizeOptions;
  readonly sockets: SocketEndpoint;
  readonly guard: AccessGuard;
  readonly backup: BackupEndpoint;
  readonly boot: BootEndpoint;
  readonly counters: Counters;
  readonly data: DataEndpoints;
  readonly queue: QueueEndpoint;
  readonly hrana: HranaEndpoint;
  readonly pipelines: Pipelines;
  readonly load: LoadEndpoint;
  readonly streams: SubscriptionEndpoints;
  readonly admin: AdminEndpoints;
  readonly cluster: ClusterEndpoints;
  readonly activity: ActivityEndpoints;
}): Routes {
  const { responses, version, sockets, backup, boot, data, queue, hrana, load, admin, cluster } =
    endpoints;
  const { pipelines, guard } = endpoints;
  const get = ["GET"];
  const post = ["POST"];
  const getAndPost = ["GET", "POST"];
  const contentType = JSON_TYPE;
  const healthCheck = { methods: ["GET", "HEAD", "OPTIONS"], isHealthCheck: true };
  const profiler: Endpoint = {
    methods: "any",
    handle: () =>
      responses.error({
        status: 501,
        message:
          "Dust is not a Go program and has no pprof; start the node with --cpu-profile or " +
          "--mem-profile, or read /metrics",
      }),
  };
  const toConsole: Endpoint = {
    methods: "any",
    handle: ({ request }) => {
      const location = consoleLocation(request);
      const html = `<a href="${location}">Found</a>.\n\n`;
      return responses.redirect({ status: 302, location, ...request.method === "GET" && { html } });
    },
  };
  const root: Endpoint = {
    methods: "any",
    handle: (each) => {
      const { method, headers } = each.request;
      if (method === "POST") return hrana.statements(each);
      const isSocket = asksForWebSocket(method, headers.get("upgrade"));
      return isSocket ? sockets.upgrade(each) : toConsole.handle(each);
    },
  };
  // An embedded replica sends the first label of its host as `x-namespace-bin`.
  const replica: Endpoint = {
    methods: "any",
    ignoresDatabase: true,
    handle: (each) => refuseReplica(each, responses),
  };
  const execute: Endpoint["handle"] = (each) =>
    each.options.queue ? queue.handle(each) : data.execute(each);
  return addDataRoutes(addPipelineRoutes(new Routes(), hrana), data, execute)
    .prefix("/db/backup", {
      methods: get,
      handle: async (each) => guard.release(each, await backup.handle(each)),
    })
    .prefix("/db/load", { methods: post, contentType, handle: (each) => load.handle(each) })
    .exact("/db/optimize", {
      methods: post,
      handle: (each) => serveOptimize(each, endpoints.optimize),
    })
    .prefix("/db/sql", { methods: getAndPost, contentType, handle: (each) => data.sql(each) })
    .exact("/db/changes", {
      methods: get,
      isEventSource: true,
      handle: (each) => endpoints.streams.changes(each),
    })
    .exact("/db/live", {
      methods: getAndPost,
      isReadOnly: true,
      isEventSource: true,
      handle: (each) => endpoints.streams.live(each),
    })
    .exact("/v1", { methods: get, handle: () => hrana.version("JSON") })
    .prefix("/v1/namespaces", {
      methods: "any",
      handle: (each) => endpoints.namespaces.handle(each),
    })
    .exact("/v2", { methods: get, handle: () => hrana.version("JSON") })
    .exact("/v3", { methods: get, handle: () => hrana.version("JSON") })
    .exact("/v3-protobuf", { methods: get, handle: () => hrana.version("Protobuf") })
    .exact("/v3/cursor", {
      methods: post,
      isHrana: true,
      handle: (each) => hrana.cursor(each, pipelines),
    })
    .exact("/v3-protobuf/cursor", {
      methods: post,
      isHrana: true,
      handle: (each) => hrana.binaryCursor(each, pipelines),
    })
    .exact("/health", { ...healthCheck, handle: () => admin.health() })
    .exact("/version", { methods: get, handle: () => responses.text(`dust ${version}`) })
    .exact("/dump", {
      methods: get,
      handle: async (each) => guard.release(each, await backup.dump(each)),
    })
    .exact("", root)
    .exact("/", root)
    .exact("/console", {
      methods: "any",
      handle: () => responses.redirect({ status: 301, location: CONSOLE_LOCATION }),
    })
    .prefix("/console", {
      methods: ["GET", "HEAD"],
      handle: (each) => {
        endpoints.counters.add("ui");
        return serveConsole(each, endpoints.page);
      },
    })
    .exact("/boot", { methods: post, handle: (each) => boot.handle(each) })
    .exact("/snapshot", { methods: post, handle: (each) => admin.snapshot(each) })
    .exact("/history/flush", { methods: post, handle: (each) => admin.flushHistory(each) })
    .exact("/reap", { methods: post, handle: () => admin.reap() })
    .exact("/leader", {
      methods: getAndPost,
      contentType,
      handle: (each) => each.request.method === "GET" ? admin.leader(each) : cluster.stepDown(each),
    })
    .exact("/licenses", { methods: get, handle: () => admin.licenses() })
    .exact("/metrics", { methods: get, handle: () => admin.metrics() })
    .exact("/debug/vars", { methods: "any", handle: (each) => admin.variables(each) })
    .prefix("/remove", { methods: ["DELETE"], handle: (each) => cluster.remove(each) })
    .exact("/promote", { methods: post, handle: (each) => cluster.setRole("promote", each) })
    .exact("/demote", { methods: post, handle: (each) => cluster.setRole("demote", each) })
    .exact("/time", { methods: post, handle: (each) => cluster.setTime(each) })
    .exact("/activity", { methods: get, handle: (each) => endpoints.activity.list(each) })
    .prefix("/activity/", {
      methods: ["DELETE"],
      handle: (each) => endpoints.activity.cancel(each),
    })
    .exact("/running-write", {
      methods: ["GET", "DELETE"],
      handle: (each) =>
        each.request.method === "GET" ? admin.runningWrite(each) : cluster.cancelWrite(each),
    })
    .exact("/statements", {
      isDataIfNamed: true,
      methods: ["GET", "DELETE"],
      handle: (each) => admin.statements(each),
    })
    .prefix("/status", { methods: get, contentType, handle: (each) => admin.status(each) })
    .prefix("/nodes", { methods: get, contentType, handle: (each) => admin.nodes(each) })
    .prefix("/readyz", { ...healthCheck, handle: (each) => admin.readyz(each) })
    .prefix("/debug/pprof", profiler)
    .exact("/info", replica)
    .prefix("/export/", replica)
    .prefix("/sync/", replica)
    .prefix("/wal_log.ReplicationLog/", replica)
    .prefix("/proxy.Proxy/", replica);
}
