/** Runs stateless Hrana pipelines on an HTTP thread, and passes the others to the main thread. */
import { AssertionError } from "../../base/errors/assert.ts";
import { throwIfError } from "../hrana/protocol/errors.ts";
import { type Pipeline, pipelineText } from "../hrana/protocol/request.ts";
import type { PipelineResponse } from "../hrana/protocol/response.ts";
import { runStateless } from "../hrana/routing/stateless_pipeline.ts";
import type { Caller } from "../hrana/stream/caller.ts";
import type { ConnectionOptions } from "../hrana/stream/connection.ts";
import type { ChannelToMain, ThreadCluster } from "./services.ts";

type Options = Omit<ConnectionOptions, "host">;

export class ThreadPipelines {
  /** Undefined until the node is open. */
  clusterId: Uint8Array | undefined;
  readonly #main: ChannelToMain;
  readonly #options: Options;
  /** Undefined until the node is open. */
  #stateless: Parameters<typeof runStateless>[2] | undefined;

  constructor(main: ChannelToMain, options: Options) {
    this.#main = main;
    this.#options = options;
  }

  onCluster(cluster: ThreadCluster): void {
    this.clusterId = cluster.clusterId;
    const newTransaction = (): never => {
      throw new AssertionError("ThreadPipelines: a stateless pipeline has begun a transaction");
    };
    this.#stateless = { ...this.#options, host: { ...cluster, newTransaction } };
  }

  /** @see Pipelines.run */
  async run(pipeline: Pipeline, caller: Caller): Promise<PipelineResponse> {
    const response = this.#stateless && await runStateless(pipeline, caller, this.#stateless);
    if (response !== undefined) return response;
    const body = await pipelineText(pipeline);
    const id = this.#options.nextId();
    const { credentials, database, mayWrite, level, address, usesProtobuf, isBeforeHrana3 } =
      caller;
    caller.begin(() => this.#main.notify("cancel", id));
    const call = {
      id,
      body,
      credentials,
      database,
      mayWrite,
      level,
      address,
      usesProtobuf,
      isBeforeHrana3,
      attempt: caller.attempt,
    };
    return throwIfError(await this.#main.call("pipeline", call));
  }
}
