/**
 * Forwards requests that need the leader, and retries them with its successor until the client's
 * timeout (leadership transfer, E5). Each write carries a deduplication id, either the client's
 * idempotency key or one from this node's session, so a retry is never applied twice
 * (forwarded-write deduplication, X1). Reads and rejected requests are always safe to retry.
 *
 * request_router.ts decides which requests need the leader; src/transport carries them.
 */
import { isCode } from "../../../base/errors/errors.ts";
import { type LogIndex, logIndex, type NodeId } from "../../../base/names/ids.ts";
import { LARGE_BODY_CHARACTERS, MEMORY_WAIT_MS_MAX } from "../../../base/limits.ts";
import { encodeCommand } from "../../../command/command_encoder.ts";
import { lockWaitMsOf } from "../../../command/command_reader.ts";
import { databaseOf } from "../../../command/database_id.ts";
import {
  type DatabaseResponse,
  FORMAT,
  type ForwardedQuery,
  type ResultFormat,
  type StreamCall,
  type TextBody,
} from "../../../command/request.ts";
import { attachDedupId } from "../../../command/deduplication.ts";
import type { Clock } from "../../../base/os/clock.ts";
import type { MemberReads } from "../../member/read/member_reads.ts";
import type { NodeStatus } from "../../member/status/node_status.ts";
import { LOCK_WAIT_MS_MAX } from "../../member/lock/write_lock.ts";
import type { MemberWrites } from "../../member/write/member_writes.ts";
import { type ForwardedWrite, resultOfWrite, type WriteInCall } from "./forwarded_writes.ts";
import { ForwardingSession } from "./forwarding_session.ts";
import { FORWARD_TIMEOUT_MS_DEFAULT, LEADER_WAIT_MS_MAX } from "../../limits.ts";
import type { LoadCall } from "../../ports/load_calls.ts";
import type { NamedDatabase } from "../../ports/named_databases.ts";
import { callLeader, callWatched, deadlineError, LOST_GRACE_MS } from "./leader_call.ts";

/**
 * How long a node that is not the leader may leave pings unanswered before a call to it is given up.
 * They are sent once a second.
 */
const MEMBER_SILENCE_MS_MAX = 1_300;

/** A forwarded request. Its `body` is sent separately, as bytes. */
export type ForwardedWork =
  /** `body` is an encoded command (forwarded_writes.ts). */
  | { readonly kind: "executes"; readonly writes: readonly WriteInCall[] }
  /** `body` is a pipeline for a libSQL stream. */
  | { readonly kind: "stream"; readonly hops: number; readonly database?: number | undefined }
  | { readonly kind: "load"; readonly call: LoadCall }
  /** `body` is the name or the id of a database, in JSON. The result is its `NamedDatabase`, or null. */
  | { readonly kind: "find_database" }
  /** `body` is the client's request body, in UTF-8. */
  | {
    readonly kind: "query" | "request";
    readonly bodyKind: TextBody["kind"] | "hrana";
    readonly request: ForwardedQuery;
  };

interface ClientWrite extends Pick<ForwardedWrite, "payload" | "format"> {
  /** Whether the command carries an idempotency key or a request id, or changes the catalog, which has its own ids. */
  readonly hasIdempotencyKey: boolean;
  /** The client has its response and cannot retry, so the write waits for a leader until its timeout. */
  readonly isAcknowledged?: boolean | undefined;
  readonly timeoutMs: number | undefined;
  readonly credentials?: string | undefined;
  /** Is told the command of each attempt, with its deduplication id. */
  readonly onSent?: (payload: Uint8Array) => void;
}

/** Sends a request to a leader. */
export interface LeaderCalls {
  /**
   * Sends a write among the Raft messages.
   * @returns undefined if that is not possible, and `forward` must carry it.
   * @throws as `forward`.
   */
  write(
    leader: NodeId,
    write: ForwardedWrite,
    timeoutMs: number,
  ): Promise<DatabaseResponse> | undefined;
  /**
   * @throws {OperatingError} the leader's error; `not_leader` also if the request cannot have
   * reached it; `outcome_unknown` if it may have, and no response came.
   */
  forward(
    leader: NodeId,
    request: {
      readonly work: ForwardedWork;
      readonly body: Uint8Array;
      /** The client's `Authorization` header. In a batch, each write has its own. */
      readonly credentials?: string | undefined;
    },
    options: { readonly timeoutMs: number; readonly signal: AbortSignal | undefined },
  ): Promise<DatabaseResponse>;
  /** The time since a member last answered a ping; Infinity while it is not connected. */
  silentMs(member: NodeId): number;
}

/** One per node. */
export class Forwarding {
  readonly #status: NodeStatus;
  readonly #writes: Pick<MemberWrites, "write">;
  readonly #reads: Pick<MemberReads, "local" | "onForwarding">;
  readonly #clock: Clock;
  readonly #calls: LeaderCalls;
  readonly #session: ForwardingSession;
  readonly #bootNonce: string;
  #requestCount = 0;
  /** A barrier that has not been sent yet. */
  #nextBarrier: Promise<LogIndex> | undefined;
  /** Resolves when the last barrier sent has settled. Never rejects. */
  #lastBarrier: Promise<unknown> = Promise.resolve();

  constructor(options: {
    readonly status: NodeStatus;
    readonly writes: Pick<MemberWrites, "write">;
    readonly reads: Pick<MemberReads, "local" | "onForwarding">;
    readonly clock: Clock;
    readonly calls: LeaderCalls;
    /** 8 random bytes that identify this process. */
    readonly bootNonce: Uint8Array;
  }) {
    this.#status = options.status;
    this.#writes = options.writes;
    this.#reads = options.reads;
    this.#clock = options.clock;
    this.#calls = options.calls;
    this.#bootNonce = options.bootNonce.toHex();
    this.#session = new ForwardingSession({
      nodeId: () => this.#status.id,
      bootNonce: options.bootNonce,
      open: (session) => this.#openSession(session),
    });
  }

  /** Returns an id for a change of the catalog, which no other request of any node has. */
  newRequestId(): string {
    return `${this.#status.id}-${this.#bootNonce}-${++this.#requestCount}`;
  }

  /**
   * Writes an encoded command through the leader, which may be this node by then.
   * @throws {OperatingError} a rejection, or `outcome_unknown`.
   */
  async write(write: ClientWrite): Promise<DatabaseResponse> {
    const format = write.format & ~FORMAT.protobuf;
    const { payload, credentials, isAcknowledged } = write;
    const longerLockWaitMs = Math.max((lockWaitMsOf(payload) ?? 0) - LOCK_WAIT_MS_MAX, 0);
    const isPatient = write.timeoutMs === undefined;
    const memoryWaitMs = isPatient && payload.length > LARGE_BODY_CHARACTERS
      ? MEMORY_WAIT_MS_MAX
      : 0;
    let deadlineMs = this.#deadline(write.timeoutMs) + longerLockWaitMs + memoryWaitMs;
    const options = { format, credentials, isAcknowledged, isPatient };
    const sending = (command: Uint8Array): Uint8Array => {
      write.onSent?.(command);
      return command;
    };
    if (write.hasIdempotencyKey) {
      return await this.#send({
        ...options,
        deadlineMs,
        payload: () => sending(payload.slice()),
      });
    }
    for (let attempt = 0;; attempt++) {
      if (!this.#session.isOpen) deadlineMs = await this.#untilSession(deadlineMs, { isPatient });
      const deduplicated = this.#session.begin(databaseOf(payload));
      try {
        return await this.#send({
          ...options,
          deadlineMs,
          payload: () => sending(attachDedupId(payload, deduplicated.name(format))),
        });
      } catch (error) {
        // The write had no effect: it was never proposed with this id, or the session was unknown.
        if (!isCode(error, "session_refused") || attempt > 0) throw error;
        deduplicated.onRefused();
      } finally {
        deduplicated.end();
      }
    }
  }

  /**
   * Waits for the session, whose entry is applied only after a long write (A4) before it.
   * @returns the write's deadline, which is renewed meanwhile if the write is patient.
   */
  async #untilSession(
    firstDeadlineMs: number,
    { isPatient }: { readonly isPatient: boolean },
  ): Promise<number> {
    for (let deadlineMs = firstDeadlineMs;; deadlineMs = this.#deadline(undefined)) {
      try {
        await this.#withDeadline(this.#session.open(), deadlineMs);
        return deadlineMs;
      } catch (error) {
        const mayWait = isPatient && isCode(error, "timeout") && this.#status.wasStalled;
        if (!mayWait) throw error;
      }
    }
  }

  /**
   * Has the leader write a strong-read barrier (A5). All reads that arrive while the previous
   * barrier is in flight share one.
   * @returns the barrier's index.
   * @throws {OperatingError}
   */
  async barrier(timeoutMs: number): Promise<LogIndex> {
    const barrier = this.#nextBarrier ?? this.#barrierAfter(this.#lastBarrier);
    this.#nextBarrier = barrier;
    return await this.#withDeadline(barrier, this.#deadline(timeoutMs));
  }

  async #barrierAfter(before: Promise<unknown>): Promise<LogIndex> {
    await before;
    const barrier = this.#send({
      payload: () => encodeCommand({ kind: "barrier" }),
      format: 0,
      deadlineMs: this.#deadline(undefined),
    });
    // Later reads must not reuse this barrier: it was sent before they arrived.
    this.#nextBarrier = undefined;
    this.#lastBarrier = barrier.catch(() => undefined);
    try {
      return logIndex((await barrier).raftIndex);
    } catch (error) {
      throw this.#asRetryable(error);
    }
  }

  /**
   * Forwards a query, or a mixed request that most likely does not write.
   * @returns undefined if this node has become the leader.
   */
  read(
    work: ForwardedWork & { readonly kind: "query" | "request" },
    body: Uint8Array,
    options: {
      readonly timeoutMs: number | undefined;
      readonly signal: AbortSignal;
      readonly credentials?: string | undefined;
    },
  ): Promise<DatabaseResponse | undefined> {
    const { credentials } = options;
    return callLeader(this.#status, {
      deadlineMs: this.#deadline(options.timeoutMs),
      isRepeatable: work.kind === "query",
      signal: options.signal,
      local: () => Promise.resolve(undefined),
      remote: (leader, attempt) =>
        this.#noteIndex(
          work.request.database,
          this.#calls.forward(leader, { work, body, credentials }, attempt),
        ),
    });
  }

  /** Asks the leader for a database. @returns null if it has none; undefined if this node has become the leader. */
  findDatabase(key: string | number): Promise<NamedDatabase | null | undefined> {
    const body = new TextEncoder().encode(JSON.stringify(key));
    return callLeader(this.#status, {
      deadlineMs: this.#deadline(undefined),
      isRepeatable: true,
      local: () => Promise.resolve(undefined),
      remote: async (leader, attempt) => {
        const call = { work: { kind: "find_database" }, body, credentials: undefined } as const;
        return await new Response((await this.#calls.forward(leader, call, attempt)).results)
          .json();
      },
    });
  }

  /**
   * Passes a libSQL pipeline on to the leader.
   * @returns undefined if that is this node.
   */
  streamToLeader(
    call: StreamCall,
    { timeoutMs, onAttempt }: {
      readonly timeoutMs: number;
      readonly onAttempt: (leader: NodeId) => void;
    },
  ): Promise<DatabaseResponse | undefined> {
    const request = streamRequest(call);
    return callLeader(this.#status, {
      deadlineMs: this.#deadline(timeoutMs),
      isRepeatable: call.isRepeatable === true,
      signal: call.signal,
      local: () => Promise.resolve(undefined),
      remote: (leader, attempt) => {
        onAttempt(leader);
        return this.#noteIndex(call.database, this.#calls.forward(leader, request, attempt));
      },
    });
  }

  /**
   * Passes a libSQL pipeline on to any member, once. A former leader that still responds may go on
   * serving its streams.
   * @throws {OperatingError} as `LeaderCalls.forward`.
   */
  stream(to: NodeId, call: StreamCall, timeoutMs: number): Promise<DatabaseResponse> {
    const lostInMs = (): number | undefined => {
      const silentMsMax = this.#status.leaderId === to ? Number.MAX_VALUE : MEMBER_SILENCE_MS_MAX;
      return this.#calls.silentMs(to) > silentMsMax ? LOST_GRACE_MS : undefined;
    };
    const watch = { deadlineMs: this.#deadline(timeoutMs), signal: call.signal, lostInMs };
    return callWatched(
      this.#status,
      watch,
      (attempt) =>
        this.#noteIndex(call.database, this.#calls.forward(to, streamRequest(call), attempt)),
    );
  }

  #send(write: {
    readonly payload: () => Uint8Array;
    readonly format: ResultFormat;
    readonly credentials?: string | undefined;
    readonly isAcknowledged?: boolean | undefined;
    readonly isPatient?: boolean;
    readonly deadlineMs: number;
  }): Promise<DatabaseResponse> {
    const { format, credentials } = write;
    return callLeader<DatabaseResponse>(this.#status, {
      deadlineMs: write.deadlineMs,
      isRepeatable: true,
      isPatient: write.isPatient === true,
      leaderWaitMs: write.isAcknowledged === true ? Infinity : LEADER_WAIT_MS_MAX,
      local: (leftMs) =>
        this.#writes.write(write.payload(), format, write.isPatient === true ? undefined : leftMs),
      remote: (leader, attempt) => {
        const { timeoutMs } = attempt;
        const payload = write.payload();
        const sent = this.#calls.write(leader, { payload, format, credentials }, timeoutMs);
        if (sent !== undefined) return this.#noteIndex(databaseOf(payload), sent);
        const writes = [{ format, sizeBytes: payload.length, credentials }];
        const request = { work: { kind: "executes", writes }, body: payload } as const;
        const response = this.#calls.forward(leader, request, attempt);
        return this.#noteIndex(databaseOf(payload), response.then(resultOfWrite));
      },
    });
  }

  /** Local reads (E8) must see what the response has shown. */
  #noteIndex(
    database: number | undefined,
    response: Promise<DatabaseResponse>,
  ): Promise<DatabaseResponse> {
    const { local } = this.#reads;
    this.#reads.onForwarding();
    return local === undefined ? response : response.then((arrived) => {
      local.onResponse(arrived, database);
      return arrived;
    });
  }

  async #openSession(
    session: { readonly nodeId: number; readonly bootNonce: bigint },
  ): Promise<void> {
    // Not the applied index: after a restart, that may be far before the previous process's
    // session.
    let seenIndex = this.#status.commitIndex;
    for (let attempt = 0;; attempt++) {
      try {
        await this.#send({
          payload: () => encodeCommand({ kind: "open_session", ...session, seenIndex }),
          format: 0,
          isPatient: true,
          deadlineMs: this.#deadline(undefined),
        });
        return;
      } catch (error) {
        if (!isCode(error, "session_refused") || attempt > 0) throw this.#asRetryable(error);
      }
      // This node's commit index is behind the previous session. A new barrier comes after it.
      seenIndex = await this.barrier(FORWARD_TIMEOUT_MS_DEFAULT);
    }
  }

  /**
   * Reports an unknown outcome as a plain failure. The entry changes no data, so the read or write
   * that needed it is safe to retry.
   */
  #asRetryable(error: unknown): unknown {
    return isCode(error, "outcome_unknown") ? deadlineError(this.#status) : error;
  }

  /** Applies one caller's deadline to a shared operation, which continues for the other callers. */
  async #withDeadline<T>(shared: Promise<T>, deadlineMs: number): Promise<T> {
    const { promise, reject } = Promise.withResolvers<never>();
    const leftMs = Math.max(0, deadlineMs - this.#clock.monotonicMs());
    const timer = this.#clock.startTimer(leftMs, () => reject(deadlineError(this.#status)));
    try {
      return await Promise.race([shared, promise]);
    } finally {
      timer.cancel();
    }
  }

  #deadline(timeoutMs: number | undefined): number {
    return this.#clock.monotonicMs() + (timeoutMs ?? FORWARD_TIMEOUT_MS_DEFAULT);
  }
}

function streamRequest(
  { hops, database, body, credentials }: StreamCall,
): Parameters<LeaderCalls["forward"]>[1] {
  return {
    work: { kind: "stream", hops, database },
    body: new TextEncoder().encode(body),
    credentials,
  };
}
