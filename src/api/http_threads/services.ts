/**
 * What the main thread and an HTTP thread offer each other (os/thread_channel.ts). An HTTP thread
 * serves small requests to /db/execute, /db/query, /db/request and Hrana's pipelines itself, and
 * relays all others.
 */
import type { HashCheck } from "../auth/bcrypt_worker.ts";
import type { User } from "../auth/user_file.ts";
import type { ExecuteRequest, MixedRequest, ReadLevel } from "../../command/request.ts";
import type { HranaError } from "../hrana/protocol/errors.ts";
import type { PipelineResponse } from "../hrana/protocol/response.ts";
import type { RequestId } from "../../command/deduplication.ts";
import type { RequestClient } from "../../command/request.ts";
import type { Lookup } from "../../node/ports/clients.ts";
import type { CallerOptions } from "../hrana/stream/caller.ts";
import type { DispatcherSettings } from "../http/dispatcher.ts";
import type { ConnectionCountSettings } from "../http/server/connection_count.ts";
import type { ServerCertificate } from "../http/server/http_server.ts";
import type { SocketMessage, SocketUpgrade } from "../http/shared/websocket.ts";
import type { StreamsPort } from "../../node/ports/clients.ts";
import type { NamedDatabase } from "../../node/ports/named_databases.ts";
import type { ConfirmedLevel } from "../../node/member/read/read_confirmations.ts";
import type { ThreadChannel } from "../../base/os/thread_channel.ts";
import type { ConnectionBudget } from "../../state_machine/shared/connections/connection_budget.ts";
import type { SharedFile } from "../../state_machine/main/reads/shared_file.ts";

export interface ThreadSetup extends DispatcherSettings {
  /** Counts from 1. */
  readonly number: number;
  readonly hostname: string;
  readonly port: number;
  readonly certificate: ServerCertificate | undefined;
  readonly version: string;
  readonly advertisedAddress: string;
  readonly bodyBytesMax: number;
  readonly hasStrictQuotes?: boolean | undefined;
  readonly users: readonly User[] | undefined;
  /** @see Tokens.keys */
  readonly tokenKeys: readonly string[] | undefined;
  /** The memory of this thread's `Counters`. */
  readonly counters: SharedArrayBuffer;
  /** The memory of the node's `ReadPermit`. */
  readonly permit: SharedArrayBuffer;
  /** The memory of its `CatalogStamps`. */
  readonly stamps: SharedArrayBuffer;
  readonly budget: ConnectionBudget;
  readonly connections: ConnectionCountSettings;
}

export type ThreadCluster = Pick<StreamsPort, "clusterId">;

/** Valid while `CatalogStamps` has this stamp for it. */
export interface SharedDatabase extends NamedDatabase {
  readonly stamp: number;
}

/** A string, or the id of a stream for `readStream`. */
export type Content = string | number;

/** A `DatabaseResponse`. Without member names it is cloned in half the time. */
export type Results = readonly [
  results: Content,
  raftIndex: number,
  stateIndex?: number | undefined,
];

/** The head of a relayed request. The main thread fetches the body if it wants it. */
export interface RequestHead {
  /** Also the id of the WebSocket that the request may open. */
  readonly id: number;
  readonly method: string;
  readonly url: string;
  readonly headers: readonly (readonly [string, string])[];
  readonly hostname: string;
  readonly mayUpgrade: boolean;
}

export type RelayedResponse =
  | {
    readonly kind: "response";
    readonly status: number;
    readonly headers: [string, string][];
    readonly body: Content;
    /** The main thread goes on reading the request's body. */
    readonly isReading: boolean;
  }
  | { readonly kind: "upgrade" } & Pick<SocketUpgrade, "protocol" | "messageBytesMax">;

export interface MainService {
  execute(request: ExecuteRequest): Promise<Results>;
  query(request: MixedRequest): Promise<Results>;
  request(request: MixedRequest): Promise<Results>;
  lookUp(question: { readonly id: RequestId; readonly client: RequestClient }): Promise<Lookup>;
  pipeline(
    call: CallerOptions & { readonly id: number; readonly body: string },
  ): Promise<PipelineResponse | HranaError>;
  /** @see ReadRequests.confirmReads */
  confirmReads(
    reads: { readonly timeoutMs: number; readonly level: ConfirmedLevel },
  ): Promise<number | undefined>;
  /** @see SharedCatalog.share */
  shareDatabase(name: string): SharedDatabase | undefined;
  cancel(id: number): void;
  leaderUrlFor(
    request: { readonly level: ReadLevel | undefined; readonly timeoutMs: number },
  ): Promise<string | undefined>;
  checkHash(
    request: { readonly check: HashCheck; readonly address: string | undefined },
  ): Promise<boolean>;
  /** @returns undefined at the end. */
  readStream(id: number): Promise<Uint8Array | undefined>;
  cancelStream(id: number): Promise<void>;
  relay(head: RequestHead): Promise<RelayedResponse>;
  onDisconnect(id: number): void;
  onSocketOpen(id: number): void;
  onSocketMessage(
    event: { readonly id: number; readonly message: SocketMessage; readonly unsentBytes: number },
  ): void;
  /** Also called for a handshake that failed. */
  onSocketClose(id: number): void;
  onRefused(argument: undefined): void;
  onInternalError(error: Error): void;
}

export interface ThreadService {
  /** @throws {OperatingError} if it cannot listen. */
  listen(setup: ThreadSetup): void;
  updateCertificates(certificate: ServerCertificate): void;
  updateAccess(access: Pick<ThreadSetup, "users" | "tokenKeys">): void;
  shutdown(argument: undefined): Promise<void>;
  countResourceIds(argument: undefined): number;
  onCluster(cluster: ThreadCluster): void;
  openFile(file: SharedFile): void;
  closeFile(argument: undefined): Promise<void>;
  /** Precedes any later `SharedDatabase` with this id, whose file may be another. */
  forgetDatabase(id: number): void;
  /** The whole body of a relayed request. */
  readBody(id: number): Promise<Uint8Array<ArrayBuffer>>;
  /** The next part of the body of a relayed request; undefined at its end. */
  readChunk(id: number): Promise<Uint8Array | undefined>;
  cancelBody(id: number): Promise<void>;
  /** @returns the socket's `bufferedAmount`. */
  sendOnSocket(request: { readonly id: number; readonly message: SocketMessage }): number;
  closeSocket(
    request: { readonly id: number; readonly code: number; readonly reason: string },
  ): void;
}

export type ChannelToMain = Pick<ThreadChannel<MainService, ThreadService>, "call" | "notify">;
export type ChannelToThread = Pick<ThreadChannel<ThreadService, MainService>, "call" | "notify">;
