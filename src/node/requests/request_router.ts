/**
 * Where both protocols hand their requests to the node. Sends each to read_requests.ts, write_requests.ts,
 * a transaction or a load. It exists before the node is open, so that the HTTP port can respond from the
 * start. The content of /status, /nodes and /readyz is in upkeep/status/node_report.ts.
 */
import { isCode, notLeader, OperatingError } from "../../base/errors/errors.ts";
import type { LogIndex, NodeId } from "../../base/names/ids.ts";
import { LARGE_BODY_CHARACTERS } from "../../base/limits.ts";
import { EXPVAR } from "../../base/telemetry/expvar.ts";
import type { Eventual } from "../../base/async/when_known.ts";
import type { RequestId } from "../../command/deduplication.ts";
import { decodeForwardedRead } from "../../command/hrana/peer_json.ts";
import {
  type Backup,
  type BackupRequest,
  type DatabaseResponse,
  decodeBody,
  type ExecuteRequest,
  type LoadRequest,
  type MixedRequest,
  type QueryRequest,
  type RequestClient,
} from "../../command/request.ts";
import { Activities } from "./activities.ts";
import { DatabaseAdmin } from "./databases/database_admin.ts";
import { answerWrite } from "./forwarding/forwarded_writes.ts";
import type { ForwardedWork } from "./forwarding/forwarding.ts";
import { FORWARD_TIMEOUT_MS_DEFAULT } from "../limits.ts";
import type { OpenedNode } from "./opened_node.ts";
import type { DatabasesPort, Lookup } from "../ports/clients.ts";
import { ReadRequests } from "./read_requests.ts";
import type { ConfirmedLevel } from "../member/read/read_confirmations.ts";
import { StreamHost } from "./transaction/stream_host.ts";
import {
  type ForwardGuard,
  UNGUARDED,
  type WriteAuthorizer,
  WriteRequests,
} from "./write_requests.ts";
import type { WriteOutcome } from "../loop/write/proposals.ts";

/** The first id for reads forwarded by other nodes. Local ids count from 1 and never reach it. */
const FORWARDED_IDS_MIN = 2 ** 52;

const HEALING_POLL_MS = 250;

interface BackupOptions {
  readonly isStale: boolean;
  readonly timeoutMs: number;
}

interface HealingWait extends Pick<QueryRequest, "database"> {
  readonly timeoutMs: number;
}

const UTF8 = new TextDecoder();

/** One per process. */
export class RequestRouter {
  readonly activities: Activities = new Activities(() => this.require().status.clock);
  readonly streams: StreamHost = new StreamHost({
    activities: this.activities,
    opened: () => this.require(),
    catchUp: () => this.catchUp(FORWARD_TIMEOUT_MS_DEFAULT),
    readsLocally: (database) =>
      this.#reads.searchLeader().then(() => this.#reads.readsLocally(database)),
    lookUp: (id, client) => this.lookUp(id, client),
    untilLocalRead: (database) => this.#reads.untilLocalRead(database),
  });
  readonly named: DatabasesPort = new DatabaseAdmin({
    opened: () => this.require(),
    catchUp: () => this.catchUp(FORWARD_TIMEOUT_MS_DEFAULT),
    query: (request) => this.query(request),
    whenHealed: ({ database }, work) =>
      this.#whenHealed({ database, timeoutMs: FORWARD_TIMEOUT_MS_DEFAULT }, work),
  });
  readonly #opened: () => OpenedNode | undefined;
  readonly #writes = new WriteRequests(() => this.require(), this);
  readonly #reads = new ReadRequests(() => this.require(), {
    named: this.named,
    activities: this.activities,
    writes: this.#writes,
  });
  #lastForwardedId = FORWARDED_IDS_MIN;

  /** @param opened returns undefined while the node starts. */
  constructor(opened: () => OpenedNode | undefined) {
    this.#opened = opened;
  }

  get hasQueried(): boolean {
    return this.#reads.hasQueried;
  }

  get readCount(): number {
    return this.#reads.count;
  }

  execute(request: ExecuteRequest): Promise<DatabaseResponse> {
    return this.#writes.write(request, { rows: request.rows === true });
  }

  lookUp(id: RequestId, client: RequestClient): Promise<Lookup> {
    return this.#writes.lookUp(id, client);
  }

  writeRefusal(
    ...write: Parameters<WriteRequests["refusal"]>
  ): Eventual<OperatingError | undefined> {
    return this.#opened() && this.#writes.refusal(...write);
  }

  acceptForwardedWrite(
    ...write: Parameters<WriteRequests["acceptForwarded"]>
  ): Promise<WriteOutcome> {
    return this.#writes.acceptForwarded(...write);
  }

  /**
   * Executes a request that another node has forwarded to this one as the leader.
   * @param authorize rejects writes of unauthorized clients; undefined if all clients may write.
   */
  async executeForwarded(
    work: ForwardedWork,
    body: Uint8Array<ArrayBuffer>,
    { from, signal, authorize, credentials, guard = UNGUARDED }: {
      readonly from: NodeId;
      readonly signal: AbortSignal;
      readonly credentials?: string | undefined;
      readonly guard?: ForwardGuard;
      readonly authorize?: WriteAuthorizer | undefined;
    },
  ): Promise<DatabaseResponse> {
    const { status, reads } = this.require();
    if (work.kind === "load") {
      if (work.call.step === "run") EXPVAR.cluster.num_load_req += 1;
      return await this.require().loads.serve(work.call, signal);
    }
    if (work.kind === "stream") {
      const call = {
        body: UTF8.decode(body),
        credentials,
        hops: work.hops,
        database: work.database,
        signal,
      };
      const results = await this.streams.serve(call, from);
      return { results, raftIndex: 0, stateIndex: reads.shownIndex };
    }
    if (work.kind === "find_database") {
      if (!status.isLeader) throw notLeader();
      const database = await this.named.latest(JSON.parse(UTF8.decode(body)));
      return { results: JSON.stringify(database ?? null), raftIndex: 0 };
    }
    if (work.kind === "executes") {
      return await answerWrite(
        work.writes,
        body,
        (write) => this.acceptForwardedWrite(write, authorize, guard),
      );
    }
    EXPVAR.cluster[work.kind === "query" ? "num_query_req" : "num_request_req"] += 1;
    if (!status.isLeader) throw notLeader();
    const id = ++this.#lastForwardedId;
    const text = body.length > LARGE_BODY_CHARACTERS ? body : UTF8.decode(body);
    const kind = work.bodyKind;
    const content = kind === "hrana" ? decodeForwardedRead(decodeBody(text)) : { kind, text };
    const request = { ...work.request, id, body: content };
    const cancel = (): void => this.cancel(id);
    signal.addEventListener("abort", cancel, { once: true });
    try {
      return await guard.run(
        { database: request.database, credentials },
        () => this.#reads.readLocally(work.kind, request),
      );
    } finally {
      signal.removeEventListener("abort", cancel);
    }
  }

  query(request: QueryRequest): Promise<DatabaseResponse> {
    return this.#reads.read("query", request);
  }

  /**
   * Runs mixed statements: as a read if all are read-only and there is no idempotency key,
   * otherwise as one log entry.
   */
  request(request: MixedRequest): Promise<DatabaseResponse> {
    // A retry would be classified as a read or a write by the current schema, which may differ from
    // that of the first attempt.
    return request.idempotencyKey === undefined
      ? this.#reads.read("request", request)
      : this.#writes.write(request, { rows: true });
  }

  cancel(id: number): void {
    if (this.#opened() !== undefined) this.#reads.cancel(id);
  }

  catchUp(timeoutMs: number): Promise<void> {
    return this.#reads.catchUp(timeoutMs);
  }

  /** Whether a read of the default database that names no level would run without the leader. */
  get readsLocally(): boolean {
    return this.#reads.readsLocally(undefined);
  }

  confirmReads(timeoutMs: number, level: ConfirmedLevel): Promise<LogIndex | undefined> {
    return this.#reads.confirmReads(timeoutMs, level);
  }

  /**
   * Backs up this node's own database, once it has applied all acknowledged writes. That costs the
   * leader no more than a read. With `isStale`, the data is taken as it is and no leader is needed.
   * A damaged database is healed first, if that takes less than `timeoutMs`.
   */
  backup(request: BackupRequest, options: BackupOptions): Promise<Backup> {
    const { database } = request;
    return this.#whenHealed({ ...options, database }, () => this.#backUpOnce(request, options));
  }

  /** Repeats work that needs this node's own file, and that fails without any effect while it is damaged. */
  async #whenHealed<Result>(source: HealingWait, work: () => Promise<Result>): Promise<Result> {
    const { status: { clock }, reads, stateMachine: { named } } = this.require();
    const deadlineMs = clock.monotonicMs() + source.timeoutMs;
    for (let hasWaited = false;; hasWaited = true) {
      try {
        return await work();
      } catch (error) {
        // The quarantine ends a moment after the damage.
        const isHealed = reads.isQuarantinedForDamage && named.defaultDamage.cause === undefined;
        const isEnding = isCode(error, "quarantined") && (isHealed || hasWaited && reads.isBehind);
        // The default database has the catalog, so its healing holds up all others.
        const mayWait = isEnding || this.#reads.awaitsHealing(error, source) ||
          this.#reads.awaitsHealing(error, {});
        if (!mayWait || clock.monotonicMs() >= deadlineMs) throw error;
      }
      await clock.sleep(HEALING_POLL_MS);
    }
  }

  async #backUpOnce(
    request: BackupRequest,
    { isStale, timeoutMs }: BackupOptions,
  ): Promise<Backup> {
    const { reads, stateMachine } = this.require();
    if (isStale) await reads.untilApplied(reads.answeredIndex, timeoutMs);
    else await this.catchUp(timeoutMs);
    const backup = await stateMachine.backup(request);
    if (request.database) await this.#reads.untilSettingsKnown(backup.stateIndex, backup.content);
    return backup;
  }

  /** Loads a database file, or SQL of any size. */
  async load(request: LoadRequest): Promise<DatabaseResponse> {
    const response = await this.require().loads.load(request);
    if (request.kind === "file") EXPVAR.store.num_loads += 1;
    if (!this.require().status.isLeader) EXPVAR.proxy.remote_loads += 1;
    return response;
  }

  /** Returns the open node. @throws {OperatingError} `not_ready` during startup. */
  require(): OpenedNode {
    const opened = this.#opened();
    if (opened === undefined) throw new OperatingError("not_ready", "store not open");
    return opened;
  }
}
