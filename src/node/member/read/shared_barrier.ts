/**
 * The strong-read barrier (A5): a log entry without SQL, shared by all reads that arrive before it
 * is proposed. Once this node has applied it, it has also applied every write that was acknowledged
 * before those reads arrived.
 */
import { isCode, notLeader, OperatingError } from "../../../base/errors/errors.ts";
import type { LogIndex } from "../../../base/names/ids.ts";
import { encodeCommand } from "../../../command/command_encoder.ts";
import type { WriteOutcome } from "../../loop/write/proposals.ts";

export interface SharedBarrierOptions {
  /** Queues an entry; `onProposed` is called when it leaves the queue. */
  readonly propose: (
    entry: { readonly payload: Uint8Array; readonly onProposed: () => void },
  ) => Promise<WriteOutcome>;
  readonly isLeader: () => boolean;
  readonly isStopping: () => boolean;
}

/** One per node. */
export class SharedBarrier {
  readonly #options: SharedBarrierOptions;
  /** The barrier that is queued and not yet in the log. */
  #queued: Promise<LogIndex> | undefined;

  constructor(options: SharedBarrierOptions) {
    this.#options = options;
  }

  /** Resolves once a new or still queued barrier is applied. @throws {OperatingError} */
  async wait(): Promise<LogIndex> {
    const barrier = this.#queued ?? this.#propose();
    this.#queued = barrier;
    try {
      return await barrier;
    } catch (error) {
      throw this.#failure(error);
    } finally {
      // A barrier that was rejected before it was queued never calls `onProposed`.
      if (this.#queued === barrier) this.#queued = undefined;
    }
  }

  async #propose(): Promise<LogIndex> {
    if (!this.#options.isLeader()) throw notLeader();
    const { raftIndex } = await this.#options.propose({
      payload: encodeCommand({ kind: "barrier" }),
      onProposed: () => {
        this.#queued = undefined;
      },
    });
    return raftIndex;
  }

  /** A barrier changes no data, so an unknown outcome is reported as a retryable error. */
  #failure(error: unknown): unknown {
    if (!isCode(error, "outcome_unknown")) return error;
    const { isLeader, isStopping } = this.#options;
    const cause = { cause: error };
    if (isStopping()) return new OperatingError("not_ready", "raft is already shutdown", cause);
    if (!isLeader()) return notLeader(cause);
    const message = "Cannot confirm read: timed out waiting for the barrier entry";
    return new OperatingError("overloaded", message, cause);
  }
}
