/**
 * Forwards requests that need the leader, and retries them with its successor until the client's
 * timeout (leadership transfer, E5). Each write carries a deduplication id, either the client's
 * idempotency key or one from this node's session, so a retry is never applied twice
 * (forwarded-write deduplication, X1). Reads and rejected requests are always safe to retry.
 *
 * database.ts decides which requests need the leader; src/transport carries them.
 */
import { type ErrorCode, isCode, notLeader, OperatingError } from "../../base/errors.ts";
import { type LogIndex, logIndex, type NodeId } from "../../base/ids.ts";
import { encodeCommand } from "../../command/command_encoder.ts";
import type {
  DatabaseResponse,
  ForwardedQuery,
  RequestBody,
  ResultFormat,
  StreamCall,
} from "../../command/request.ts";
import { attachDedupId } from "../../command/deduplication.ts";
import type { Clock } from "../../os/clock.ts";
import { NO_NODE } from "../../raft/types.ts";
import { ForwardedWrites, type WriteInCall } from "./forwarded_writes.ts";
import { ForwardingSession } from "./forwarding_session.ts";
import { FORWARD_TIMEOUT_MS_DEFAULT, LEADER_WAIT_MS_MAX } from "../limits.ts";
import type { LoadCall } from "../load/load_calls.ts";
import type { Node } from "../node.ts";

/** The delay before retrying with the same leader. It ends early when another leader is known. */
export const FORWARD_RETRY_MS = 20;

/**
 * Errors that mean an attempt had no effect. `not_leader` is not listed, because it is retried with
 * the next leader.
 */
const REFUSALS: ReadonlySet<ErrorCode> = new Set<ErrorCode>([
  "disk_full",
  "keys_full",
  "not_ready",
  "overloaded",
  "session_refused",
  "timeout",
  "unauthorized",
]);

/** A forwarded request. Its `body` is sent separately, as bytes. */
export type ForwardedWork =
  /** `body` is an encoded command. */
  | { readonly kind: "execute"; readonly format: ResultFormat }
  /** `body` is several encoded commands (forwarded_writes.ts). */
  | { readonly kind: "executes"; readonly writes: readonly WriteInCall[] }
  /** `body` is a pipeline for a libSQL stream. Nodes of feature level 1 lack this. */
  | { readonly kind: "stream"; readonly hops: number }
  | { readonly kind: "load"; readonly call: LoadCall }
  /** `body` is the client's request body, in UTF-8. */
  | {
    readonly kind: "query" | "request";
    readonly bodyKind: RequestBody["kind"];
    readonly request: ForwardedQuery;
  };

/** Sends a request to a leader. */
export interface LeaderCalls {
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
}

/** One per node. */
export class Forwarding {
  readonly #node: Node;
  readonly #clock: Clock;
  readonly #calls: LeaderCalls;
  readonly #session: ForwardingSession;
  readonly #writes: ForwardedWrites;
  /** A barrier that has not been sent yet. */
  #nextBarrier: Promise<LogIndex> | undefined;
  /** Resolves when the last barrier sent has settled. Never rejects. */
  #lastBarrier: Promise<unknown> = Promise.resolve();

  constructor(options: {
    readonly node: Node;
    readonly clock: Clock;
    readonly calls: LeaderCalls;
    /** 8 random bytes that identify this process. */
    readonly bootNonce: Uint8Array;
    readonly onBug: (error: unknown) => void;
  }) {
    this.#writes = new ForwardedWrites({
      clock: options.clock,
      carry: (leader, { writes, body }, { timeoutMs }) => {
        const work = { kind: "executes", writes } as const;
        const request = { work, body, credentials: undefined };
        return this.#calls.forward(leader, request, { timeoutMs, signal: undefined });
      },
      whileLeading: (leader, watch) => this.#node.leaderWaiters.whileLeading(leader, watch),
      onBug: options.onBug,
    });
    this.#node = options.node;
    this.#clock = options.clock;
    this.#calls = options.calls;
    this.#session = new ForwardingSession({
      nodeId: () => this.#node.id,
      bootNonce: options.bootNonce,
      open: (session) => this.#openSession(session),
    });
  }

  /**
   * Writes an encoded command through the leader, which may be this node by then.
   * `hasIdempotencyKey`: the command carries the client's idempotency key.
   * `isAcknowledged`: the client already has its response and cannot retry, so the write waits for
   * a leader until its timeout, not just briefly.
   * @throws {OperatingError} a rejection, or `outcome_unknown`.
   */
  async write(write: {
    readonly payload: Uint8Array;
    readonly format: ResultFormat;
    readonly hasIdempotencyKey: boolean;
    readonly isAcknowledged?: boolean | undefined;
    readonly timeoutMs: number | undefined;
    readonly credentials?: string | undefined;
  }): Promise<DatabaseResponse> {
    const { payload, format, credentials, isAcknowledged } = write;
    let deadlineMs = this.#deadline(write.timeoutMs);
    const isPatient = write.timeoutMs === undefined;
    const options = { format, credentials, isAcknowledged, isPatient };
    if (write.hasIdempotencyKey) {
      return await this.#send({
        ...options,
        deadlineMs,
        payload: () => payload.slice(),
      });
    }
    for (let attempt = 0;; attempt++) {
      if (!this.#session.isOpen) deadlineMs = await this.#untilSession(deadlineMs, { isPatient });
      const deduplicated = this.#session.begin();
      try {
        return await this.#send({
          ...options,
          deadlineMs,
          payload: () => attachDedupId(payload, deduplicated.name(format)),
        });
      } catch (error) {
        // The write had no effect: it was never proposed with this id, or the session was unknown.
        if (!isCode(error, "session_refused") || attempt > 0) throw error;
        this.#session.forget();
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
        const mayWait = isPatient && isCode(error, "timeout") && this.#node.wasStalled;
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
   * @throws {OperatingError} `not_leader` also if this node has become the leader.
   */
  async read(
    work: ForwardedWork & { readonly kind: "query" | "request" },
    body: Uint8Array,
    options: {
      readonly timeoutMs: number | undefined;
      readonly signal: AbortSignal;
      readonly credentials?: string | undefined;
    },
  ): Promise<DatabaseResponse> {
    const { signal, credentials } = options;
    const deadlineMs = this.#deadline(options.timeoutMs);
    return await this.#withLeader(deadlineMs, {
      local: undefined,
      isRepeatable: work.kind === "query",
      leaderWaitMs: LEADER_WAIT_MS_MAX,
      remote: (leader, timeoutMs) => {
        const request = { work, body, credentials };
        const call = this.#calls.forward(leader, request, { timeoutMs, signal });
        return this.#whileLeading(leader, { call, deadlineMs });
      },
    });
  }

  /**
   * Passes a libSQL pipeline on to any member, once.
   * @throws {OperatingError} as `LeaderCalls.forward`.
   */
  stream(to: NodeId, call: StreamCall, timeoutMs: number): Promise<DatabaseResponse> {
    const { hops, credentials, signal } = call;
    const work = { kind: "stream", hops } as const;
    const request = { work, body: new TextEncoder().encode(call.body), credentials };
    return this.#calls.forward(to, request, { timeoutMs, signal });
  }

  async #send(write: {
    readonly payload: () => Uint8Array;
    readonly format: ResultFormat;
    readonly credentials?: string | undefined;
    readonly isAcknowledged?: boolean | undefined;
    readonly isPatient?: boolean;
    readonly deadlineMs: number;
  }): Promise<DatabaseResponse> {
    const { format, credentials } = write;
    return await this.#withLeader(write.deadlineMs, {
      isRepeatable: true,
      isPatient: write.isPatient === true,
      leaderWaitMs: write.isAcknowledged === true ? Infinity : LEADER_WAIT_MS_MAX,
      local: (leftMs) =>
        this.#node.write(write.payload(), format, write.isPatient === true ? undefined : leftMs),
      remote: (leader, timeoutMs) => {
        const payload = write.payload();
        return this.#writes.send(leader, { payload, format, credentials, timeoutMs });
      },
    });
  }

  /** Retries until the request succeeds, fails permanently or times out. */
  async #withLeader(firstDeadlineMs: number, attempt: {
    /** Runs the request if this node is the leader. If undefined, the caller handles that case. */
    readonly local: ((leftMs: number) => Promise<DatabaseResponse>) | undefined;
    /** Whether it is safe to retry after an unknown outcome. */
    readonly isRepeatable: boolean;
    /** Whether the deadline is renewed while a long write (A4) runs. */
    readonly isPatient?: boolean;
    /** How long to wait while there is no leader. */
    readonly leaderWaitMs: number;
    readonly remote: (leader: NodeId, leftMs: number) => Promise<DatabaseResponse>;
  }): Promise<DatabaseResponse> {
    /** The error of an earlier attempt whose outcome is unknown. */
    let unknown: OperatingError | undefined;
    let deadlineMs = firstDeadlineMs;
    for (;;) {
      const leftMs = deadlineMs - this.#clock.monotonicMs();
      let leader = this.#presentLeader(leftMs) ??
        await this.#untilLeader(Math.min(leftMs, attempt.leaderWaitMs));
      // If elected during a long write (A4), this node is not ready until it ends, but can propose.
      const mayPropose = leftMs > 0 && attempt.local !== undefined && this.#node.isLeader;
      if (leader === NO_NODE && mayPropose && this.#node.loop.applyQueue.isStalled) {
        leader = this.#node.id;
      }
      if (leader === NO_NODE) throw unknown ?? this.#deadlineError();
      try {
        if (leader !== this.#node.id) return await attempt.remote(leader, leftMs);
        if (attempt.local === undefined) throw notLeader();
        return await attempt.local(leftMs);
      } catch (error) {
        const isLate = (isCode(error, "outcome_unknown") || isCode(error, "timeout")) &&
          this.#clock.monotonicMs() >= deadlineMs;
        if (isLate && attempt.isPatient === true && this.#node.wasStalled) {
          if (error.code === "outcome_unknown") unknown = error;
          deadlineMs = this.#deadline(undefined);
          continue;
        }
        // This attempt had no effect, but an earlier one may have.
        if (unknown !== undefined && isRefusal(error)) throw unknown;
        if (isCode(error, "outcome_unknown") && attempt.isRepeatable) unknown = error;
        else if (!isCode(error, "not_leader")) throw error;
        else if (attempt.local === undefined && this.#node.isLeader) throw error;
      }
      await this.#node.leaderWaiters.untilOther(leader, FORWARD_RETRY_MS);
    }
  }

  /** Undefined if there is no leader or no time left. */
  #presentLeader(leftMs: number): NodeId | undefined {
    return leftMs <= 0 ? undefined : this.#node.leaderWaiters.present;
  }

  /** Waits up to `waitMs` for a leader; NOBODY if there is none by then. */
  async #untilLeader(waitMs: number): Promise<NodeId> {
    return waitMs <= 0 ? NO_NODE : await this.#node.leaderWaiters.untilKnown(waitMs);
  }

  /**
   * Waits for `call` until another node is the leader or the client's deadline passes. The call
   * does not enforce the deadline itself, because it may be queued behind others.
   */
  async #whileLeading(
    leader: NodeId,
    { call, deadlineMs }: { readonly call: Promise<DatabaseResponse>; readonly deadlineMs: number },
  ): Promise<DatabaseResponse> {
    const { promise, reject } = Promise.withResolvers<never>();
    const giveUp = (text: string): void => reject(new OperatingError("outcome_unknown", text));
    const endWatch = this.#node.leaderWaiters.whileLeading(leader, {
      onOther: () => giveUp("leadership lost while committing log"),
      onPoll: (nowMs) => {
        if (nowMs >= deadlineMs) giveUp("timeout waiting for the leader to respond");
      },
    });
    try {
      return await Promise.race([call, promise]);
    } finally {
      endWatch();
    }
  }

  async #openSession(
    session: { readonly nodeId: number; readonly bootNonce: bigint },
  ): Promise<void> {
    // Not the applied index: after a restart, that may be far before the previous process's
    // session.
    let seenIndex = this.#node.loop.hardState.commit;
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
    return isCode(error, "outcome_unknown") ? this.#deadlineError() : error;
  }

  /** Applies one caller's deadline to a shared operation, which continues for the other callers. */
  async #withDeadline<T>(shared: Promise<T>, deadlineMs: number): Promise<T> {
    const { promise, reject } = Promise.withResolvers<never>();
    const leftMs = Math.max(0, deadlineMs - this.#clock.monotonicMs());
    const timer = this.#clock.startTimer(leftMs, () => reject(this.#deadlineError()));
    try {
      return await Promise.race([shared, promise]);
    } finally {
      timer.cancel();
    }
  }

  #deadlineError(): OperatingError {
    if (this.#node.leaderId === NO_NODE) return notLeader();
    return new OperatingError("timeout", "timeout waiting for the leader to respond");
  }

  #deadline(timeoutMs: number | undefined): number {
    return this.#clock.monotonicMs() + (timeoutMs ?? FORWARD_TIMEOUT_MS_DEFAULT);
  }
}

/** Whether this attempt had no effect. That says nothing about earlier attempts. */
function isRefusal(error: unknown): boolean {
  return error instanceof OperatingError && REFUSALS.has(error.code);
}
