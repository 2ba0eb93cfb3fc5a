/**
 * The HTTP server of a node with several HTTP threads (`--http-threads`), as the main thread sees
 * it. Each thread listens on the same port, and the kernel spreads connections over them. The main
 * thread accepts none.
 */
import { assertDefined } from "../../base/errors/assert.ts";
import { messageOf, OperatingError } from "../../base/errors/errors.ts";
import { requestFailure } from "../../base/errors/internal_errors.ts";
import type { DatabaseResponse } from "../../command/request.ts";
import { catchProtocolError } from "../hrana/protocol/errors.ts";
import { readPipeline } from "../hrana/protocol/request.ts";
import { Caller } from "../hrana/stream/caller.ts";
import type { HttpApi, HttpApiOptions } from "../http/http_api.ts";
import type {
  HttpServer,
  HttpServerOptions,
  ServerCertificate,
} from "../http/server/http_server.ts";
import type { RequestRouter } from "../../node/requests/request_router.ts";
import type { NodeObserver } from "../../node/member/node.ts";
import type { ConfirmedLevel } from "../../node/member/read/read_confirmations.ts";
import { WorkerThread } from "../../base/os/deno_worker_thread.ts";
import { connectionBudget } from "../../state_machine/shared/connections/connection_budget.ts";
import type { OutsideReaders, SharedFile } from "../../state_machine/main/reads/shared_file.ts";
import { ReadPermit } from "./read_permit.ts";
import { RelayServer } from "./relay_server.ts";
import type { ChannelToThread, MainService, Results, ThreadService } from "./services.ts";
import { SharedCatalog } from "./shared_catalog.ts";
import { OfferedStreams } from "./streams.ts";

export interface HttpThreadsOptions extends HttpServerOptions {
  readonly count: number;
  /** Whether the node keeps its default database in memory. */
  readonly isRam: boolean;
  readonly database: RequestRouter;
  readonly api: HttpApi;
  /** What `api` was built from. */
  readonly apiOptions: HttpApiOptions;
  /** A thread has refused a connection. */
  readonly onRefused: () => void;
}

export class HttpThreads implements HttpServer, OutsideReaders {
  readonly hostname: string;
  readonly port: number;
  readonly #options: HttpThreadsOptions;
  readonly #threads: readonly ChannelToThread[];
  readonly #permitMemory = ReadPermit.allocate();
  readonly #permit = new ReadPermit(this.#permitMemory);
  readonly #catalog = new SharedCatalog((id) => {
    for (const thread of this.#threads) thread.notify("forgetDatabase", id);
  });
  #onFatal: (error: unknown) => void;

  /** Use `HttpThreads.start`. */
  constructor(options: HttpThreadsOptions) {
    // The threads share the port, and would as readily share it with another process.
    const probe = Deno.listen({ hostname: options.hostname, port: options.port });
    this.hostname = probe.addr.hostname;
    this.port = probe.addr.port;
    // Before the threads start: a client that connects to the probe is reset.
    probe.close();
    this.#options = options;
    this.#onFatal = options.crash;
    this.#threads = Array.from({ length: options.count }, () => this.#startThread());
  }

  /** Resolves once all threads listen. @throws {Error} if they cannot. */
  static async start(options: HttpThreadsOptions): Promise<HttpThreads> {
    const threads = new HttpThreads(options);
    await threads.#listen();
    return threads;
  }

  /** Lets the threads serve reads of the open node. @returns what keeps that permission current. */
  permitReads(): NodeObserver {
    const { database } = this.#options;
    const node = database.require();
    const { clusterId } = node.status;
    for (const thread of this.#threads) thread.notify("onCluster", { clusterId });
    this.#catalog.follow(node.stateMachine.named);
    const update = (): void => {
      this.#catalog.update(node.status.appliedIndex);
      // The first read goes to the main thread, because /readyz depends on whether there was one.
      this.#permit.update(database.hasQueried ? node : undefined);
    };
    update();
    return { onReadRulesChanged: update };
  }

  open(file: SharedFile, onFatal: (error: unknown) => void): void {
    this.#onFatal = onFatal;
    this.#catalog.open();
    for (const thread of this.#threads) thread.notify("openFile", file);
  }

  async close(): Promise<void> {
    this.#catalog.close();
    await Promise.all(this.#threads.map((thread) => thread.call("closeFile", undefined)));
  }

  updateCertificates(certificate: ServerCertificate): void {
    try {
      const { certificate: cert, key } = certificate;
      Deno.listenTls({ hostname: this.hostname, port: 0, cert, key }).close();
    } catch (error) {
      throw new OperatingError("conflict", `Cannot use the new certificate: ${messageOf(error)}`);
    }
    for (const thread of this.#threads) thread.notify("updateCertificates", certificate);
  }

  async shutdown(): Promise<void> {
    await this.#options.api.onShutdown();
    await Promise.all(this.#threads.map((thread) => thread.call("shutdown", undefined)));
  }

  /** For each thread, how many of Deno's resource ids it has used. */
  countResourceIds(): Promise<number[]> {
    return Promise.all(this.#threads.map((thread) => thread.call("countResourceIds", undefined)));
  }

  async #listen(): Promise<void> {
    const { api, apiOptions, hostname, certificate, connections } = this.#options;
    const { version, advertisedAddress, allowOrigin, ownHosts, users } = apiOptions;
    const { bodyBytesMax, requestsInFlightMax } = apiOptions;
    users?.onReplaced(() => {
      const access = { users: users.list, tokenKeys: users.tokens?.keys };
      for (const thread of this.#threads) thread.notify("updateAccess", access);
    });
    await Promise.all(this.#threads.map((thread, place) =>
      thread.call("listen", {
        ...{ number: place + 1, hostname, port: this.port, certificate, users: users?.list },
        hasStrictQuotes: apiOptions.hasStrictQuotes,
        databaseDomain: apiOptions.databaseDomain,
        stamps: this.#catalog.stamps.memory,
        budget: connectionBudget("shortReads", this.#options, this.#threads.length),
        tokenKeys: users?.tokens?.keys,
        ...{ version, advertisedAddress, allowOrigin, ownHosts, bodyBytesMax, requestsInFlightMax },
        ...{ ...api.addThread(), permit: this.#permitMemory, connections: connections.settings },
      })
    ));
  }

  async #confirmReads(timeoutMs: number, level: ConfirmedLevel): Promise<number | undefined> {
    const { database } = this.#options;
    const index = await database.confirmReads(timeoutMs, level);
    if (index !== undefined) this.#catalog.update(database.require().status.appliedIndex);
    return index;
  }

  #startThread(): ChannelToThread {
    const { api, apiOptions: { database, admin, users }, clock, crash, onRefused } = this.#options;
    const streams = new OfferedStreams();
    const toResults = ({ results, raftIndex, stateIndex }: DatabaseResponse): Results => [
      streams.offer(results),
      raftIndex,
      stateIndex,
    ];
    const callers = new Map<number, Caller>();
    const service: MainService = {
      execute: (request) => api.data.execute(request).then(toResults),
      query: (request) => api.data.query(request).then(toResults),
      request: (request) => api.data.request(request).then(toResults),
      lookUp: ({ id, client }) => api.data.lookUp(id, client),
      confirmReads: ({ timeoutMs, level }) => this.#confirmReads(timeoutMs, level),
      shareDatabase: (name) => this.#catalog.share(name),
      pipeline: (call) => {
        const caller = new Caller(call);
        callers.set(call.id, caller);
        return readPipeline(call.body).then((pipeline) => api.pipelines.run(pipeline, caller))
          .catch(catchProtocolError)
          .finally(() => callers.delete(call.id));
      },
      cancel: (id) => callers.has(id) ? callers.get(id)?.disconnect() : database.cancel(id),
      leaderUrlFor: ({ level, timeoutMs }) => admin.leaderUrlFor(level, { timeoutMs }),
      checkHash: ({ check, address }) =>
        assertDefined(users?.hashChecker, "HttpThreads: no users").check(check, address),
      readStream: (id) => streams.read(id),
      cancelStream: (id) => streams.cancel(id),
      relay: (head) => relay.handle(head),
      onDisconnect: (id) => relay.onDisconnect(id),
      onSocketOpen: (id) => relay.socket(id)?.onOpen(),
      onSocketMessage: ({ id, message, unsentBytes }) =>
        relay.socket(id)?.onMessage(message, unsentBytes),
      onSocketClose: (id) => relay.onSocketClose(id),
      onRefused,
      onInternalError: (error) => void requestFailure(error),
    };
    const thread = new WorkerThread<ThreadService, MainService>(
      new URL("./http_worker.ts", import.meta.url),
      { service, clock, onFatal: (error) => this.#onFatal(error) },
    );
    const relay = new RelayServer({ api, thread, streams, crash });
    return thread;
  }
}
