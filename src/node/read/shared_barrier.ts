/**
 * What strong reads wait for: an entry without SQL. All reads that come before its turn in the log share one (rule A5).
 * Once it is applied here, so is all that was acknowledged before they came.
 */
import { isCode, notLeader, OperatingError } from "../../base/errors.ts";
import type { LogIndex } from "../../base/ids.ts";
import { encodeCommand } from "../../command/command_encoder.ts";
import type { WriteOutcome } from "../write/proposals.ts";

/** What the barrier needs of its node. */
export interface SharedBarrierOptions {
  /** Queues an entry; `onProposed` is called when it leaves the queue. */
  readonly propose: (
    entry: { readonly payload: Uint8Array; readonly onProposed: () => void },
  ) => Promise<WriteOutcome>;
  readonly isLeader: () => boolean;
  readonly isStopping: () => boolean;
}

/** See the file's header. One per node. */
export class SharedBarrier {
  readonly #options: SharedBarrierOptions;
  /** The one that is queued and not yet in the log. */
  #queued: Promise<LogIndex> | undefined;

  constructor(options: SharedBarrierOptions) {
    this.#options = options;
  }

  /** Resolves once a barrier begun now or not yet in the log is applied. @throws {OperatingError} */
  async wait(): Promise<LogIndex> {
    const barrier = this.#queued ?? this.#propose();
    this.#queued = barrier;
    try {
      return await barrier;
    } catch (error) {
      throw this.#failure(error);
    } finally {
      // One that was refused before it was queued never says that it was proposed.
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

  /** What becomes of a barrier changes nothing, so a read that loses one may just be asked again. */
  #failure(error: unknown): unknown {
    if (!isCode(error, "outcome_unknown")) return error;
    const { isLeader, isStopping } = this.#options;
    const cause = { cause: error };
    if (isStopping()) return new OperatingError("not_ready", "raft is already shutdown", cause);
    if (!isLeader()) return notLeader(cause);
    const message = "Cannot confirm read: the log does not get to it in time";
    return new OperatingError("overloaded", message, cause);
  }
}
