/**
 * Requests that only the leader can carry out, on whatever node they arrive: they go to it, and again to
 * its successor, until the client's time is over (rules X1, E5). A write has a name by then, the client's
 * own or one of this node's session, so sending it again never doubles it; what was refused may go again
 * in any case, and reads may, too.
 * Not here: which requests need the leader (database.ts), how they travel (transport).
 */
import { type ErrorCode, isCode, notLeader, OperatingError } from "../../base/errors.ts";
import { type LogIndex, logIndex, type NodeId } from "../../base/ids.ts";
import { encodeCommand } from "../../command/command_encoder.ts";
import type { Answer, ForwardedQuery, RequestBody, ResultFormat } from "../../command/request.ts";
import { attachRetryName } from "../../command/deduplication.ts";
import type { Clock } from "../../os/clock.ts";
import { NOBODY } from "../../raft/types.ts";
import { ForwardedWrites, type WriteInCall } from "./forwarded_writes.ts";
import { ForwardingSession } from "./forwarding_session.ts";
import { FORWARD_TIMEOUT_MS_DEFAULT, LEADER_WAIT_MS_MAX } from "../limits.ts";
import type { Node } from "../node.ts";

/** Pause before a request goes to the same leader again; it ends when another one is known. */
export const FORWARD_RETRY_MS = 20;

/** But for `not_leader`, which the next leader may be asked about. */
const REFUSALS: ReadonlySet<ErrorCode> = new Set<ErrorCode>([
  "disk_full",
  "keys_full",
  "not_ready",
  "overloaded",
  "session_refused",
  "timeout",
  "unauthorized",
]);

/** What a leader is asked to do; `body` in its bytes. */
export type ForwardedWork =
  /** `body` is an encoded command. */
  | { readonly kind: "execute"; readonly format: ResultFormat }
  /** `body` is several of them (forwarded_writes.ts). */
  | { readonly kind: "executes"; readonly writes: readonly WriteInCall[] }
  /** `body` is the client's own, in UTF-8. */
  | {
    readonly kind: "query" | "request";
    readonly bodyKind: RequestBody["kind"];
    readonly request: ForwardedQuery;
  };

/** Carries a request to a leader. */
export interface LeaderCalls {
  /**
   * @throws {OperatingError} the leader's own; `not_leader` also when it cannot have been reached, and
   * `outcome_unknown` when it may have been and nothing came back.
   */
  forward(
    leader: NodeId,
    request: {
      readonly work: ForwardedWork;
      readonly body: Uint8Array;
      /** The client's `Authorization`; several writes have each their own. */
      readonly credentials?: string | undefined;
    },
    options: { readonly timeoutMs: number; readonly signal: AbortSignal | undefined },
  ): Promise<Answer>;
}

/** See the file's header. One per node. */
export class Forwarding {
  readonly #node: Node;
  readonly #clock: Clock;
  readonly #calls: LeaderCalls;
  readonly #session: ForwardingSession;
  readonly #writes: ForwardedWrites;
  /** One that is not sent yet. */
  #nextBarrier: Promise<LogIndex> | undefined;
  /** Settles, never with an error, when the one that was sent last has. */
  #lastBarrier: Promise<unknown> = Promise.resolve();

  constructor(options: {
    readonly node: Node;
    readonly clock: Clock;
    readonly calls: LeaderCalls;
    /** 8 random bytes of this process. */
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
      whileLeading: (leader, watch) => this.#node.leaderWaits.whileLeading(leader, watch),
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
   * Writes an encoded command, on this node when it leads by then. `isNamed`: it has the client's own name. `isPromised`: it
   * waits for a leader for as long as it has time.
   * @throws {OperatingError} refused, or `outcome_unknown`.
   */
  async write(write: {
    readonly payload: Uint8Array;
    readonly format: ResultFormat;
    readonly isNamed: boolean;
    readonly isPromised?: boolean | undefined;
    readonly timeoutMs: number | undefined;
    readonly credentials?: string | undefined;
  }): Promise<Answer> {
    const { payload, format, credentials, isPromised } = write;
    const deadlineMs = this.#deadline(write.timeoutMs);
    const options = { format, credentials, isPromised, deadlineMs };
    if (write.isNamed) return await this.#send({ ...options, payload: () => payload.slice() });
    for (let attempt = 0;; attempt++) {
      if (!this.#session.isOpen) await this.#inTime(this.#session.open(), deadlineMs);
      const named = this.#session.begin();
      try {
        return await this.#send({
          ...options,
          payload: () => attachRetryName(payload, named.name(format)),
        });
      } catch (error) {
        // Never proposed under this name, or its session was not known: nothing happened.
        if (!isCode(error, "session_refused") || attempt > 0) throw error;
        this.#session.forget();
      } finally {
        named.end();
      }
    }
  }

  /**
   * Has the leader write an entry without SQL, shared by all strong reads that come while the one before it is under
   * way (rule A5). @returns its index. @throws {OperatingError}
   */
  async barrier(timeoutMs: number): Promise<LogIndex> {
    const barrier = this.#nextBarrier ?? this.#barrierBehind(this.#lastBarrier);
    this.#nextBarrier = barrier;
    return await this.#inTime(barrier, this.#deadline(timeoutMs));
  }

  async #barrierBehind(before: Promise<unknown>): Promise<LogIndex> {
    await before;
    const barrier = this.#send({
      payload: () => encodeCommand({ kind: "barrier" }),
      format: 0,
      deadlineMs: this.#deadline(undefined),
    });
    // Whoever comes from now on was not there when it was sent.
    this.#nextBarrier = undefined;
    this.#lastBarrier = barrier.catch(() => undefined);
    try {
      return logIndex((await barrier).raftIndex);
    } catch (error) {
      throw this.#harmless(error);
    }
  }

  /**
   * Asks the leader a query, or a request that most likely does not write.
   * @throws {OperatingError} `not_leader` also when this node leads by now.
   */
  async read(
    work: ForwardedWork & { readonly kind: "query" | "request" },
    body: Uint8Array,
    options: {
      readonly timeoutMs: number | undefined;
      readonly signal: AbortSignal;
      readonly credentials?: string | undefined;
    },
  ): Promise<Answer> {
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

  async #send(write: {
    readonly payload: () => Uint8Array;
    readonly format: ResultFormat;
    readonly credentials?: string | undefined;
    readonly isPromised?: boolean | undefined;
    readonly deadlineMs: number;
  }): Promise<Answer> {
    const { format, credentials } = write;
    return await this.#withLeader(write.deadlineMs, {
      isRepeatable: true,
      leaderWaitMs: write.isPromised === true ? Infinity : LEADER_WAIT_MS_MAX,
      local: () => this.#node.write(write.payload(), format),
      remote: (leader, timeoutMs) => {
        const payload = write.payload();
        return this.#writes.send(leader, { payload, format, credentials, timeoutMs });
      },
    });
  }

  /** Tries until it is done, refused for good, or too late. */
  async #withLeader(deadlineMs: number, attempt: {
    /** Undefined when this node is asked itself in another way. */
    readonly local: (() => Promise<Answer>) | undefined;
    /** Whether it may be sent again although it may have happened. */
    readonly isRepeatable: boolean;
    /** How long there may be no leader. */
    readonly leaderWaitMs: number;
    readonly remote: (leader: NodeId, leftMs: number) => Promise<Answer>;
  }): Promise<Answer> {
    /** How an attempt has ended that may have happened. */
    let unknown: OperatingError | undefined;
    for (;;) {
      const leftMs = deadlineMs - this.#clock.monotonicMs();
      const leader = this.#presentLeader(leftMs) ??
        await this.#untilLeader(Math.min(leftMs, attempt.leaderWaitMs));
      if (leader === NOBODY) throw unknown ?? this.#tooLate();
      try {
        if (leader !== this.#node.id) return await attempt.remote(leader, leftMs);
        if (attempt.local === undefined) throw notLeader();
        return await attempt.local();
      } catch (error) {
        // This attempt came to nothing, but one before it may have happened.
        if (unknown !== undefined && isRefusal(error)) throw unknown;
        if (isCode(error, "outcome_unknown") && attempt.isRepeatable) unknown = error;
        else if (!isCode(error, "not_leader")) throw error;
        else if (attempt.local === undefined && this.#node.isLeader) throw error;
      }
      await this.#node.leaderWaits.untilOther(leader, FORWARD_RETRY_MS);
    }
  }

  /** Undefined while there is none, and when no time is left. */
  #presentLeader(leftMs: number): NodeId | undefined {
    return leftMs <= 0 ? undefined : this.#node.leaderWaits.present;
  }

  /** Waits for a leader, for `waitMs` at most; NOBODY when there is none by then. */
  async #untilLeader(waitMs: number): Promise<NodeId> {
    return waitMs <= 0 ? NOBODY : await this.#node.leaderWaits.untilKnown(waitMs);
  }

  /** For `call` until another one leads, or its client's time is over, which a call does not know: it may wait for others. */
  async #whileLeading(
    leader: NodeId,
    { call, deadlineMs }: { readonly call: Promise<Answer>; readonly deadlineMs: number },
  ): Promise<Answer> {
    const { promise, reject } = Promise.withResolvers<never>();
    const giveUp = (text: string): void => reject(new OperatingError("outcome_unknown", text));
    const endWatch = this.#node.leaderWaits.whileLeading(leader, {
      onOther: () => giveUp("leadership lost while committing log"),
      onLook: (nowMs) => {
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
    // Not what is applied: after a start that may be long before the session of the last process.
    let seenIndex = this.#node.loop.hardState.commit;
    for (let attempt = 0;; attempt++) {
      try {
        await this.#send({
          payload: () => encodeCommand({ kind: "open_session", ...session, seenIndex }),
          format: 0,
          deadlineMs: this.#deadline(undefined),
        });
        return;
      } catch (error) {
        if (!isCode(error, "session_refused") || attempt > 0) throw this.#harmless(error);
      }
      // What is committed there has yet to come here, too. Whatever is written now is behind that session.
      seenIndex = await this.barrier(FORWARD_TIMEOUT_MS_DEFAULT);
    }
  }

  /** Of an entry that changes no data: whatever becomes of it, the read or write that needed it may just be sent again. */
  #harmless(error: unknown): unknown {
    return isCode(error, "outcome_unknown") ? this.#tooLate() : error;
  }

  /** What others wait for, too, goes on when the time of one of them is over. */
  async #inTime<T>(shared: Promise<T>, deadlineMs: number): Promise<T> {
    const { promise, reject } = Promise.withResolvers<never>();
    const leftMs = Math.max(0, deadlineMs - this.#clock.monotonicMs());
    const timer = this.#clock.startTimer(leftMs, () => reject(this.#tooLate()));
    try {
      return await Promise.race([shared, promise]);
    } finally {
      timer.cancel();
    }
  }

  #tooLate(): OperatingError {
    if (this.#node.leaderId === NOBODY) return notLeader();
    return new OperatingError("timeout", "timeout waiting for the leader to respond");
  }

  #deadline(timeoutMs: number | undefined): number {
    return this.#clock.monotonicMs() + (timeoutMs ?? FORWARD_TIMEOUT_MS_DEFAULT);
  }
}

/** Whether an attempt has left no trace, which says nothing of those before it. */
function isRefusal(error: unknown): boolean {
  return error instanceof OperatingError && REFUSALS.has(error.code);
}
