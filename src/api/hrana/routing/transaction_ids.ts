/**
 * Lets a client roll back a transaction whose latest baton it has not read, as after a signal's
 * exception. The write lock would otherwise stay until the idle timeout.
 *
 * The client sends a random id with each request of the transaction, and then `abandons` with that id
 * to the node that got its last request. The two may arrive in any order.
 */
import { addBounded } from "../../../base/collections/bounded_set.ts";
import type { Pipeline } from "../protocol/request.ts";
import type { PipelineResponse } from "../protocol/response.ts";
import { Caller } from "../stream/caller.ts";
import { heldPartOf } from "./baton.ts";
import { STREAMS_MAX } from "./stream_registry.ts";

type Run = (pipeline: Pipeline, caller: Caller) => Promise<PipelineResponse>;

const CLOSED: PipelineResponse = { baton: undefined, results: [] };

/** One per node. */
export class TransactionIds {
  readonly #run: Run;
  /** The latest baton of each open transaction, oldest first. */
  readonly #batons = new Map<string, string>();
  readonly #abandoned = new Set<string>();

  constructor(run: Run) {
    this.#run = run;
  }

  /** @see Pipelines.run */
  run(pipeline: Pipeline, caller: Caller): Promise<PipelineResponse> {
    const { transactionId: id } = pipeline;
    if (id === undefined || caller.relay !== undefined) return this.#run(pipeline, caller);
    // A copy, because a slice would keep the whole request alive.
    const own = structuredClone(id);
    return pipeline.abandons
      ? this.#abandon(own, pipeline, caller)
      : this.#track(own, pipeline, caller);
  }

  async #track(id: string, pipeline: Pipeline, caller: Caller): Promise<PipelineResponse> {
    const response = await this.#run(pipeline, caller);
    this.#batons.delete(id);
    const baton = heldPartOf(response.baton ?? "");
    if (baton === undefined) return response;
    if (this.#abandoned.has(id)) return await this.#close(baton, caller);
    const [oldest = ""] = this.#batons.set(id, structuredClone(baton)).keys();
    if (this.#batons.size > STREAMS_MAX) this.#batons.delete(oldest);
    return response;
  }

  async #abandon(id: string, pipeline: Pipeline, caller: Caller): Promise<PipelineResponse> {
    addBounded(this.#abandoned, id, STREAMS_MAX);
    // If this node has had no request of the transaction, the client's baton is still unused.
    const baton = this.#batons.get(id) ?? pipeline.baton;
    this.#batons.delete(id);
    return baton === undefined ? CLOSED : await this.#close(baton, caller);
  }

  /** The caller may have disconnected, which would cancel a call to another node. */
  async #close(baton: string, caller: Caller): Promise<PipelineResponse> {
    await this.#run({ baton, requests: [{ type: "close" }] }, new Caller(caller));
    return CLOSED;
  }
}
