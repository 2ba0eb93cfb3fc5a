/**
 * The one way to have the leader do something: waits for a leader, calls it, gives up on a node that
 * is no longer the leader, and tries the next one where that is safe, all within one deadline.
 */
import { hasReason, PATTERNS } from "../../../base/errors/error_reasons.ts";
import { type ErrorCode, isCode, notLeader, OperatingError } from "../../../base/errors/errors.ts";
import type { NodeId } from "../../../base/names/ids.ts";
import { NO_NODE } from "../../../raft/types.ts";
import { stallError } from "../../member/health/impairment.ts";
import { FORWARD_TIMEOUT_MS_DEFAULT, LEADER_WAIT_MS_MAX } from "../../limits.ts";
import type { NodeStatus } from "../../member/status/node_status.ts";

/** The delay before retrying with the same leader. It ends early when another leader is known. */
export const FORWARD_RETRY_MS = 20;

/**
 * How long a lost node may still respond. A leader that hands over, or that this node has only
 * missed for a moment, does so within this time, which turns an unknown outcome into a known one.
 */
export const LOST_GRACE_MS = 250;

/** The transport's timeout for a call whose deadline may be renewed. `callWatched` ends it. */
const PATIENT_CALL_MS_MAX = 24 * 60 * 60 * 1000;

const LATE = "timeout waiting for the leader to respond";

/** Errors that mean an attempt had no effect, and that another attempt would not help. */
const REFUSALS: ReadonlySet<ErrorCode> = new Set<ErrorCode>([
  "disk_full",
  "keys_full",
  "not_ready",
  "overloaded",
  "quarantined",
  "session_refused",
  "timeout",
  "unauthorized",
]);

export type CallingNode = Pick<
  NodeStatus,
  "id" | "clock" | "leaderId" | "isLeader" | "leaderWaiters" | "wasStalled" | "stall"
>;

export interface LeaderCall<Result> {
  /** On the monotonic clock. */
  readonly deadlineMs: number;
  /** How long to wait while there is no leader. Defaults to the time that an election takes. */
  readonly leaderWaitMs?: number;
  /** Whether it is safe to retry after an unknown outcome. */
  readonly isRepeatable: boolean;
  /** Whether the deadline is renewed while a long write (A4) runs. */
  readonly isPatient?: boolean;
  /** The client's. It aborts the signal of each attempt. */
  readonly signal?: AbortSignal | undefined;
  /** Runs if this node is the leader. @throws {OperatingError} `not_leader` to try again. */
  readonly local: (leftMs: number) => Promise<Result>;
  /**
   * Without it, `local` runs on a follower too: a read reaches the leader through Raft, which fails it
   * when the leader changes.
   * @throws {OperatingError} as `LeaderCalls.forward`.
   */
  readonly remote?: (leader: NodeId, attempt: Attempt) => Promise<Result>;
}

/** One call to one node. */
export class Attempt {
  readonly timeoutMs: number;
  readonly #clientSignal: AbortSignal | undefined;
  #abort: AbortController | undefined;

  constructor(timeoutMs: number, clientSignal?: AbortSignal) {
    this.timeoutMs = timeoutMs;
    this.#clientSignal = clientSignal;
  }

  /** Aborts when the attempt is abandoned or the client leaves. Created on demand, as it is costly. */
  get signal(): AbortSignal {
    const { signal } = this.#abort ??= new AbortController();
    return this.#clientSignal === undefined
      ? signal
      : AbortSignal.any([signal, this.#clientSignal]);
  }

  abandon(): void {
    this.#abort?.abort();
  }
}

/**
 * Runs `call` on the leader, which may be this node.
 * @throws {OperatingError} the leader's; `not_leader` or `timeout` if no attempt has had an effect;
 * otherwise `outcome_unknown`.
 */
export async function callLeader<Result>(
  node: CallingNode,
  call: LeaderCall<Result>,
): Promise<Result> {
  const { clock, leaderWaiters } = node;
  const { isRepeatable, signal, remote, leaderWaitMs = LEADER_WAIT_MS_MAX } = call;
  /** The error of an earlier attempt whose outcome is unknown. */
  let unknown: OperatingError | undefined;
  let { deadlineMs } = call;
  const renew = call.isPatient !== true ? undefined : (): number => {
    const nowMs = clock.monotonicMs();
    if (nowMs >= deadlineMs && node.wasStalled) deadlineMs = nowMs + FORWARD_TIMEOUT_MS_DEFAULT;
    return deadlineMs;
  };
  for (;;) {
    const leftMs = deadlineMs - clock.monotonicMs();
    if (leftMs <= 0) throw unknown ?? (remote === undefined ? notLeader() : deadlineError(node));
    if (node.stall === "network_stalled") throw unknown ?? stallError(node.stall);
    // If elected during a long write (A4), this node is not ready until it ends, but can propose.
    const leader = node.isLeader && node.wasStalled
      ? node.id
      : leaderWaiters.present ?? await leaderWaiters.untilKnown(Math.min(leftMs, leaderWaitMs));
    if (leader === NO_NODE) throw unknown ?? deadlineError(node);
    try {
      if (leader === node.id || remote === undefined) return await call.local(leftMs);
      const lostInMs = (): number | undefined => {
        if (node.leaderId === leader) return undefined;
        return isRepeatable && node.leaderId !== NO_NODE ? 0 : LOST_GRACE_MS;
      };
      const watch = { deadlineMs, renew, signal, lostInMs };
      return await callWatched(node, watch, (attempt) => remote(leader, attempt));
    } catch (error) {
      const isUnknown = isCode(error, "outcome_unknown");
      const isLate = (isUnknown || isCode(error, "timeout")) && clock.monotonicMs() >= deadlineMs;
      if (isUnknown && isRepeatable) unknown = error;
      if (isLate && (renew?.() ?? 0) > clock.monotonicMs()) continue;
      // This attempt had no effect, but an earlier one may have.
      if (unknown !== undefined && isRefusal(error)) throw unknown;
      if (error !== unknown && !isCode(error, "not_leader")) throw error;
    }
    // A stopped node never learns of another leader. Its process may go on, to rejoin (M4).
    if (leaderWaiters.isStopping) throw unknown ?? notLeader();
    if (unknown !== undefined && signal?.aborted === true) throw unknown;
    await leaderWaiters.untilOther(leader, FORWARD_RETRY_MS);
  }
}

/**
 * Makes one call to another node, and gives up at the deadline or when that node is lost. A frozen
 * or cut-off node never responds, and the transport would wait for it much longer.
 * @param watch.lostInMs is polled. It returns undefined while the node is fine, and otherwise how
 * long it may still take.
 * @param watch.renew may return a later deadline. The call then goes on: a second one would send the
 * request again, and get its results only if they are small enough to have been stored.
 */
export function callWatched<Result>(
  node: Pick<CallingNode, "clock" | "leaderWaiters" | "stall">,
  watch: {
    readonly deadlineMs: number;
    readonly renew?: (() => number) | undefined;
    readonly signal: AbortSignal | undefined;
    readonly lostInMs: () => number | undefined;
  },
  send: (attempt: Attempt) => Promise<Result>,
): Promise<Result> {
  const { clock, leaderWaiters } = node;
  const { deadlineMs, renew } = watch;
  const timeoutMs = renew === undefined ? deadlineMs - clock.monotonicMs() : PATIENT_CALL_MS_MAX;
  const attempt = new Attempt(timeoutMs, watch.signal);
  return new Promise((resolve, reject) => {
    const response = send(attempt);
    let lostMs: number | undefined;
    const endWatch = leaderWaiters.watch(({ isStopping }) => {
      const nowMs = clock.monotonicMs();
      const graceMs = node.stall === "network_stalled" ? 0 : watch.lostInMs();
      lostMs = graceMs === undefined ? undefined : lostMs ?? nowMs;
      // After a stop, no tick polls again.
      const isLost = isStopping || nowMs >= (lostMs ?? Infinity) + (graceMs ?? 0);
      if (!isLost && nowMs < (renew?.() ?? deadlineMs)) return;
      endWatch();
      const text = isLost ? "leadership lost while committing log" : LATE;
      reject(new OperatingError("outcome_unknown", text));
      attempt.abandon();
    });
    response.then((result) => {
      endWatch();
      resolve(result);
    }, (error) => {
      endWatch();
      reject(error);
    });
  });
}

/** The error for a request that has had no effect by its deadline. */
export function deadlineError({ leaderId }: Pick<NodeStatus, "leaderId">): OperatingError {
  return leaderId === NO_NODE ? notLeader() : new OperatingError("timeout", LATE);
}

/** Whether this attempt had no effect. That says nothing about earlier attempts. */
function isRefusal(error: unknown): boolean {
  return error instanceof OperatingError &&
    (REFUSALS.has(error.code) || PATTERNS.blocked.test(error.message) ||
      hasReason(error, "no_database") || hasReason(error, "canceled_by_operator"));
}
