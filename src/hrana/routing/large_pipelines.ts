/**
 * Runs large stateless pipelines on a thread (pipeline_worker.ts). Parsing one, encoding its writes
 * and writing its response would hold the main thread for about 50 ms per megabyte.
 */
import { assertDefined } from "../../base/assert.ts";
import { FatalError, isCode } from "../../base/errors.ts";
import { requestFailure } from "../../base/internal_errors.ts";
import { FEATURE_LEVEL_CONNECTIONS } from "../../command/feature_level.ts";
import { type BodyText, decodeBody } from "../../command/request.ts";
import type { Timer } from "../../os/clock.ts";
import { WorkerThread } from "../../os/deno_worker_thread.ts";
import { OfferedStreams } from "../../os/thread_streams.ts";
import { throwIfError } from "../protocol/errors.ts";
import type { Caller } from "../stream/caller.ts";
import type { MainService, PipelineService } from "./pipeline_worker.ts";
import type { StatelessOptions } from "./stateless_pipeline.ts";

export const LARGE_PIPELINE_BYTES = 1024 * 1024;

/** The thread then ends, which frees its memory. */
const IDLE_MS_MAX = 2_000;

/** Clients put the baton first. The thread would only find that this stream is not stateless. */
const HELD_BATON = /^\{\s*"baton":\s*"(?:held|open)-/;
const HEAD_BYTES = 64;

/** One per node. */
export class LargePipelines {
  readonly #options: StatelessOptions;
  /** By job. */
  readonly #callers = new Map<number, Caller>();
  #thread: WorkerThread<PipelineService, MainService> | undefined;
  #idle: Timer | undefined;

  constructor(options: StatelessOptions) {
    this.#options = options;
  }

  /** Whether a body in JSON is worth passing to `run`. */
  takes(body: BodyText): body is Uint8Array<ArrayBuffer> {
    if (typeof body === "string" || body.length < LARGE_PIPELINE_BYTES) return false;
    try {
      return this.#options.host.featureLevel >= FEATURE_LEVEL_CONNECTIONS &&
        !HELD_BATON.test(decodeBody(body.slice(0, HEAD_BYTES)));
    } catch (error) {
      // Each statement will report it.
      if (isCode(error, "not_ready")) return false;
      throw error;
    }
  }

  /**
   * @returns the response's JSON; undefined, before anything has run, unless the pipeline is stateless.
   * @throws as `Pipelines.run`
   */
  async run(
    body: Uint8Array<ArrayBuffer>,
    caller: Caller,
  ): Promise<Uint8Array<ArrayBuffer> | undefined> {
    const { host: { clusterId, featureLevel }, clock, nextId, bodyBytesMax, hasStrictQuotes } =
      this.#options;
    const { credentials, mayWrite } = caller;
    const id = nextId();
    const thread = this.#thread ??= this.#start();
    this.#idle?.cancel();
    this.#callers.set(id, caller);
    try {
      const settings = { clusterId, featureLevel, bodyBytesMax, hasStrictQuotes };
      const response = await thread.call("run", { id, body, credentials, mayWrite, ...settings });
      return response && throwIfError(response);
    } catch (error) {
      if (!(error instanceof FatalError)) throw error;
      // The lost thread had no state of the node, so only its requests fail.
      if (this.#thread === thread) this.#end();
      throw new Error(error.message, { cause: error });
    } finally {
      this.#callers.delete(id);
      if (this.#callers.size === 0) this.#idle = clock.startTimer(IDLE_MS_MAX, () => this.#end());
    }
  }

  #start(): WorkerThread<PipelineService, MainService> {
    const { database, nextId } = this.#options;
    const streams = new OfferedStreams();
    const service: MainService = {
      send: async (call) => {
        const id = nextId();
        assertDefined(this.#callers.get(call.id), "LargePipelines: the job has ended")
          .begin(() => database.cancel(id));
        const { results, raftIndex } = call.kind === "execute"
          ? await database.execute(call.request)
          : await database[call.kind]({ ...call.request, id });
        return { results: streams.offer(results), raftIndex };
      },
      readStream: (id) => streams.read(id),
      cancelStream: (id) => streams.cancel(id),
    };
    const source = new URL("./pipeline_worker.ts", import.meta.url);
    return new WorkerThread(source, { service, explain: requestFailure });
  }

  #end(): void {
    this.#thread?.[Symbol.dispose]();
    this.#thread = undefined;
  }
}
