/** Turns a client's write into a command, and proposes it here or through the leader. */
import { assertDefined } from "../../base/errors/assert.ts";
import { hasReason, PATTERNS } from "../../base/errors/error_reasons.ts";
import {
  type ErrorCode,
  failureOf,
  isCode,
  notLeader,
  OperatingError,
  unlessFailed,
} from "../../base/errors/errors.ts";
import { LARGE_BODY_CHARACTERS } from "../../base/limits.ts";
import { EXPVAR } from "../../base/telemetry/expvar.ts";
import { addToCounter } from "../../base/telemetry/statement_counters.ts";
import type { Eventual } from "../../base/async/when_known.ts";
import { changesCatalog, FLAG, KIND, kindByteOf, OFFSET } from "../../command/command_format.ts";
import { encodeCommand } from "../../command/command_encoder.ts";
import { FEATURE_LEVEL_KEY_IDS, withKnownFormat } from "../../command/feature_level.ts";
import { RECORDS_FORMAT } from "../../command/hrana/result_records.ts";
import { checkCommand, markAsScript, statementCountOf } from "../../command/command_reader.ts";
import { databaseOf, DEFAULT_DATABASE, withDatabase } from "../../command/database_id.ts";
import { attachDedupId, LOOKUP, type RequestId } from "../../command/deduplication.ts";
import { encodeExecuteBody } from "../../command/parsing/execute_body.ts";
import {
  type AttemptId,
  type DatabaseResponse,
  type ExecuteRequest,
  FORMAT,
  type RequestClient,
} from "../../command/request.ts";
import { ActiveWrite, type Activities } from "./activities.ts";
import { countForwarded } from "./forwarding/forward_counters.ts";
import type { ForwardedWrite } from "./forwarding/forwarded_writes.ts";
import type { OpenedNode } from "./opened_node.ts";
import type { DatabasesPort, Lookup } from "../ports/clients.ts";
import type { NamedDatabase } from "../ports/named_databases.ts";
import type { WriteOutcome } from "../loop/write/proposals.ts";

/**
 * The commands that other nodes may forward. Only the leader itself may propose the rest: a wrong
 * one could stop every node or block all writes.
 */
const FORWARDABLE_KINDS: ReadonlySet<number | undefined> = new Set([
  KIND.execute,
  KIND.barrier,
  KIND.openSession,
  KIND.createDatabase,
  KIND.configureDatabase,
  KIND.dropDatabase,
]);

/** Errors that the log has given, or that every attempt of a request gets. */
const FINAL_CODES: ReadonlySet<ErrorCode> = new Set<ErrorCode>([
  "bad_request",
  "internal",
  "key_reused",
  "keys_full",
  "outcome_unknown",
  "quarantined",
  "too_large",
  "unauthorized",
]);

const NO_STATEMENTS = encodeCommand({
  kind: "execute",
  options: { transaction: false, rows: true, timeoutMs: 0 },
  nowMs: 0,
  elapsedMs: 0,
  seed: 0n,
  statements: [],
});

/** How long a queued write waits for a follower to learn the current size of its database. */
const QUOTA_WAIT_MS_MAX = 500;

/**
 * Authorizes a forwarded write. `hasRows` is set if it came to /db/request, which also reads.
 * @throws {OperatingError} `unauthorized`.
 */
export type WriteAuthorizer = (
  credentials: string | undefined,
  write: { readonly hasRows: boolean; readonly database?: NamedDatabase | undefined } | "catalog",
) => Promise<void>;

/** Runs a forwarded request, unless its client has lost the access to a named database before or meanwhile. */
export interface ForwardGuard {
  run<Result extends DatabaseResponse>(
    client: Pick<ExecuteRequest, "database" | "credentials">,
    work: () => Promise<Result>,
  ): Promise<Result>;
}

export const UNGUARDED: ForwardGuard = { run: (_, work) => work() };

/** The fields of a request that control how its write is proposed and its result returned. */
type ProposedRequest =
  & ActiveWrite["client"]
  & Pick<ExecuteRequest, "format" | "idempotencyKey" | "requestId" | "leaderTimeoutMs">;

/** One per process. */
export class WriteRequests {
  readonly #opened: () => OpenedNode;
  readonly #named: DatabasesPort;
  readonly #activities: Activities;

  /** @param opened throws `not_ready` during startup. */
  constructor(
    opened: () => OpenedNode,
    { named, activities }: { readonly named: DatabasesPort; readonly activities: Activities },
  ) {
    this.#activities = activities;
    this.#opened = opened;
    this.#named = named;
  }

  /** Why a write would be refused now, for lack of space, or by the damage or a limit of its database. */
  refusal(
    database: NamedDatabase | undefined,
    sql: readonly string[],
  ): Eventual<OperatingError | undefined> {
    const node = this.#opened();
    const { named } = node.stateMachine;
    const lost = database === undefined || named.isHealing(database.id)
      ? undefined
      : named.refusal(database.id);
    if (lost !== undefined) return lost;
    const refusal = (): OperatingError | undefined =>
      database && this.#named.refusal(database.id, sql);
    if (node.status.isLeader) return node.writes.spaceRefusal ?? refusal();
    if (database === undefined || database.settings.sizeBytesMax === 0) return refusal();
    // A follower applies with a delay. If it cannot catch up, the size that it knows decides.
    return failureOf(node.reads.confirm(QUOTA_WAIT_MS_MAX)).then(refusal);
  }

  /** Runs a write as one log entry. Resolves once the entry is committed and has a result. */
  async write(
    given: ExecuteRequest,
    { rows }: { readonly rows: boolean },
  ): Promise<DatabaseResponse> {
    const { status, writes, stateMachine } = this.#opened();
    const request = withKnownFormat(given, status.featureLevel);
    if (status.isLeader && request.requestId === undefined) writes.assertWritable();
    const { body, transaction, timeoutMs, format, idempotencyKey: key } = request;
    const { idempotencyUser: user = "" } = request;
    const options = { body, transaction, rows, timeoutMs };
    const payload = body.kind !== "parsed" && body.text.length > LARGE_BODY_CHARACTERS
      ? await stateMachine.readers.encodeExecute(options)
      : encodeExecuteBody(options);
    if (payload === undefined) {
      return { results: "[]", raftIndex: 0, stateIndex: status.appliedIndex };
    }
    const isDirect = request.isScript !== true && request.isAcknowledged !== true;
    if (isDirect && body.kind !== "parsed") {
      addToCounter(rows ? "request_stmts_rx" : "execute_stmts_rx", statementCountOf(payload));
    }
    if (request.isScript === true) markAsScript(payload);
    if (key === undefined) return await this.propose(payload, request);
    if (status.featureLevel < FEATURE_LEVEL_KEY_IDS) {
      return await this.propose(
        attachDedupId(payload, { kind: "key", user, key, format }),
        request,
      );
    }
    // A refusal is not recorded, so that the client can try again with the same key.
    const requestId = { id: `${key}:${user}`, sinceMs: 0, isFirst: true };
    try {
      return await this.propose(payload, { ...request, requestId });
    } catch (error) {
      if (!hasReason(error, "locked")) throw error;
      const found = await unlessFailed(this.lookUp(requestId, request));
      throw found?.kind === "none" ? error : inDoubt(error);
    }
  }

  /** Proposes an encoded command, locally or through the leader. */
  async propose(command: Uint8Array, request: ProposedRequest): Promise<DatabaseResponse> {
    const { requestId, database } = request;
    const payload = requestId === undefined ? command : withId(command, requestId, request.format);
    const active = new ActiveWrite(request, withDatabase(payload, database));
    const number = this.#activities.add(active);
    try {
      return await this.#send(active, request);
    } catch (error) {
      if (!(error instanceof OperatingError)) throw error;
      // The operator hears of it even if the client does not, and then repeats the request.
      const isCanceled: boolean = hasReason(error, "canceled_by_operator");
      active.isCanceled = isCanceled;
      if (requestId === undefined || requestId.isFirst === true && !isCanceled) throw error;
      if (!isCanceled && isFinal(error)) throw error;
      const outcome = await this.#settleRefusal(error, { ...request, requestId });
      if (isCanceled && outcome !== error) {
        active.isCanceled = outcome instanceof OperatingError ? undefined : false;
      }
      if (outcome instanceof OperatingError) throw outcome;
      return outcome;
    } finally {
      this.#activities.remove(number);
    }
  }

  /** @see DataPort.lookUp */
  async lookUp(id: RequestId, { database, credentials }: RequestClient): Promise<Lookup> {
    const { results, raftIndex: index } = await this.#opened().forwarding.write({
      payload: withDatabase(withId(NO_STATEMENTS, id, RECORDS_FORMAT), database),
      format: RECORDS_FORMAT,
      hasIdempotencyKey: true,
      timeoutMs: undefined,
      credentials,
    });
    const text = await new Response(results).text();
    const [kind] = Object.entries(LOOKUP).find(([, tag]) => tag === text[0]) ?? [];
    return {
      kind: assertDefined(kind, "lookUp: no tag") as Lookup["kind"],
      text: text.slice(1),
      index,
    };
  }

  /**
   * This attempt was refused, but another may have been applied, or may still arrive. The log decides.
   * @returns `error` once that is the outcome of all attempts, the other's response, or `outcome_unknown`.
   */
  async #settleRefusal(
    error: OperatingError,
    request: ProposedRequest & { readonly requestId: AttemptId },
  ): Promise<DatabaseResponse | OperatingError> {
    const found = error.code === "not_leader"
      ? undefined
      : await unlessFailed(this.lookUp({ ...request.requestId, note: error.message }, request));
    // A lookup does not compare the requests, and an application may have used its own key for another.
    if (found?.kind === "applied" && request.requestId.sinceMs > 0) {
      return { results: found.text, raftIndex: found.index };
    }
    if (found?.kind === "failed" || found?.kind === "tooLarge" && error.code === "conflict") {
      return error;
    }
    return inDoubt(error);
  }

  #send(active: ActiveWrite, request: ProposedRequest): Promise<DatabaseResponse> {
    const { status, writes, members, forwarding } = this.#opened();
    const payload = active.sent;
    const { format, idempotencyKey, isAcknowledged, leaderTimeoutMs: timeoutMs, credentials } =
      request;
    const { requestId } = request;
    const hasIdempotencyKey = idempotencyKey !== undefined || requestId !== undefined;
    const forward = (): Promise<DatabaseResponse> =>
      forwarding.write({
        payload,
        format,
        hasIdempotencyKey,
        isAcknowledged,
        timeoutMs,
        credentials,
        onSent: (sent) => active.sent = sent,
      });
    const forwardToPeer = (): Promise<DatabaseResponse> => countForwarded("executions", forward());
    // A sole voter stays the leader for as long as it runs, so it needs no deduplication.
    const isForwarded = !status.isLeader ||
      isAcknowledged === true && members.configuration.voters.length > 1;
    if (isForwarded) return status.isLeader ? forward() : forwardToPeer();
    if (requestId !== undefined) writes.assertWritable();
    return writes.write(payload, format, timeoutMs).catch(async (error) => {
      // The write was not proposed: leadership has moved, or a transfer (E5) is in progress.
      if (isCode(error, "not_leader")) return await forwardToPeer();
      const mayRepeat = hasIdempotencyKey && isCode(error, "outcome_unknown") && !status.isLeader;
      const response = mayRepeat ? await unlessFailed(forwardToPeer()) : undefined;
      if (response === undefined) throw error;
      return response;
    });
  }

  /** Validates and proposes a forwarded command. */
  async acceptForwarded(
    { payload, format, credentials }: ForwardedWrite,
    authorize: WriteAuthorizer | undefined,
    guard = UNGUARDED,
  ): Promise<WriteOutcome> {
    const { status, writes } = this.#opened();
    const kind = kindByteOf(payload);
    if (kind === KIND.execute) EXPVAR.cluster.num_execute_req += 1;
    // Nodes send the other commands on their own behalf, and those change no data.
    if (authorize !== undefined && kind === KIND.execute) {
      const id = databaseOf(payload);
      const database = id === DEFAULT_DATABASE ? undefined : await this.#named.require(id);
      await authorize(credentials, {
        hasRows: ((payload[OFFSET.flags] ?? 0) & FLAG.rows) !== 0,
        database,
      });
    } else if (changesCatalog(kind)) await authorize?.(credentials, "catalog");
    // A strong-read barrier (A5) needs no space, so strong reads continue while a full disk rejects
    // writes (A3). A drop frees space.
    if (kind !== KIND.barrier && kind !== KIND.dropDatabase) writes.assertWritable();
    else if (!status.isLeader) throw notLeader();
    // A newer build may have sent a command that would stop every node that cannot decode it
    // (feature levels, F1).
    checkCommand(payload);
    if (!FORWARDABLE_KINDS.has(kind)) {
      throw new OperatingError(
        "bad_request",
        "This kind of command cannot be forwarded by another node",
      );
    }
    return await guard.run(
      { database: databaseOf(payload), credentials },
      () => writes.write(payload, format),
    );
  }
}

function inDoubt(refusal: OperatingError): OperatingError {
  const message = `${refusal.message}; an earlier attempt of this request may have been applied`;
  return new OperatingError("outcome_unknown", message, { cause: refusal });
}

function isFinal({ code, message }: OperatingError): boolean {
  return FINAL_CODES.has(code) && !PATTERNS.blocked.test(message) &&
    !PATTERNS.futureKey.test(message);
}

function withId(payload: Uint8Array, { id, sinceMs, note }: RequestId, format: number): Uint8Array {
  const stored = format & ~FORMAT.protobuf;
  return attachDedupId(payload, { kind: "request", id, sinceMs, note, format: stored });
}
