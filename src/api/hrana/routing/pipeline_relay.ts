/** Passes pipelines on to another node. */
import { runInBackground } from "../../../base/async/background.ts";
import {
  InterruptedError,
  isCode,
  isLost,
  notLeader,
  type OperatingError,
} from "../../../base/errors/errors.ts";
import { requestFailure } from "../../../base/errors/internal_errors.ts";
import type { StreamCall } from "../../../command/request.ts";
import type { StreamsPort } from "../../../node/ports/clients.ts";
import type { PipelineResponse } from "../protocol/response.ts";
import type { HeldBaton } from "./baton.ts";
import type { Caller } from "../stream/caller.ts";
import { throwIfError } from "../protocol/errors.ts";
import { type Pipeline, relayedText } from "../protocol/request.ts";
import { decodeRelayed } from "./relayed_response.ts";

/** Nodes that disagree on the leader could otherwise pass a stream around without end. */
const HOPS_MAX = 3;

/** The other node has not answered. */
export class UnansweredError extends InterruptedError {
  /** Whether the pipeline may have run there. */
  readonly mayHaveRun: boolean;

  constructor(cause: OperatingError) {
    super(cause.message, { cause });
    this.mayHaveRun = cause.code === "outcome_unknown";
  }
}

/** One per node. */
export class PipelineRelay {
  readonly #host: StreamsPort;

  constructor(host: StreamsPort) {
    this.#host = host;
  }

  /**
   * Sends a pipeline to the leader, and again to its successors if it has an id.
   * @returns undefined if this node turns out to be the leader. @throws {UnansweredError} and others.
   */
  async toLeader(pipeline: Pipeline, caller: Caller): Promise<PipelineResponse | undefined> {
    let leader: number | undefined;
    try {
      const isRepeatable = caller.attempt !== undefined || pipeline.resumes === true;
      // It may be sent more than once.
      const attempt = caller.attempt && { ...caller.attempt, isFirst: false };
      const call = { ...await this.#callOf(pipeline, caller, attempt), isRepeatable };
      const text = await this.#host.callLeader(call, (id) => leader = id);
      if (text !== undefined) return throwIfError(await decodeRelayed(text));
      if (leader !== undefined) caller.onRepeat();
      return undefined;
    } catch (error) {
      if (!isLost(error) && !isCode(error, "timeout")) throw error;
      const hasBegun = leader !== undefined && error.code === "outcome_unknown" &&
        !pipeline.resumes;
      if (hasBegun) this.#revoke(leader ?? 0, pipeline.baton ?? "", caller);
      throw new UnansweredError(error);
    }
  }

  /** Sends a pipeline to the node that its baton names, once. @throws {UnansweredError} and others. */
  async toHolder(
    pipeline: Pipeline,
    { nodeId, text, checkpoint }: HeldBaton,
    caller: Caller,
  ): Promise<PipelineResponse> {
    try {
      const call = await this.#callOf(pipeline, caller, caller.attempt);
      return throwIfError(await decodeRelayed(await this.#host.callNode(nodeId, call)));
    } catch (error) {
      if (!isLost(error)) throw error;
      if (checkpoint === "") this.#revoke(nodeId, text, caller);
      throw new UnansweredError(error);
    }
  }

  /** Frees the write lock that a request with this baton may have taken, for a client that will not return. */
  #revoke(holder: number, baton: string, { credentials, database }: Caller): void {
    const body = JSON.stringify({ baton, requests: [{ type: "close" }], revokes: true });
    const call = { body, credentials, database: database?.id, hops: HOPS_MAX, signal: undefined };
    runInBackground(this.#host.revoke(holder, call), requestFailure);
  }

  async #callOf(
    pipeline: Pipeline,
    caller: Caller,
    attempt: Caller["attempt"],
  ): Promise<StreamCall> {
    const { credentials, database, hops, level, isBeforeHrana3, address } = caller;
    if (hops >= HOPS_MAX) throw notLeader();
    // The other node may have applied less than a local read (E8) has shown here.
    const isLinearizable = this.#host.hasLocalReads || level === "linearizable";
    const body = await relayedText(pipeline, { isBeforeHrana3, isLinearizable, address, attempt });
    const abort = new AbortController();
    caller.begin(() => abort.abort());
    const [{ signal }, { lockWaitMs }] = [abort, pipeline];
    return { body, credentials, database: database?.id, hops: hops + 1, signal, lockWaitMs };
  }
}
