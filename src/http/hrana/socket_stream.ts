/** A stream of a WebSocket: a baton that the socket keeps for its client, and a queue of work. */
import { OperatingError } from "../../base/errors.ts";
import { requestFailure } from "../../base/internal_errors.ts";
import type { Clock } from "../../os/clock.ts";
import type { Counters } from "../counters.ts";
import type { DelayedCalls } from "../server/delayed_calls.ts";
import { Caller, type CallerOptions } from "./caller.ts";
import { type HranaError, protocolErrorOf, requestError } from "./errors.ts";
import type { Pipelines } from "./pipelines.ts";
import { errorResult } from "./socket_messages.ts";

export interface SocketStreamOptions {
  readonly pipelines: Pipelines;
  readonly clock: Clock;
  readonly counters: Counters;
  /** Has a delay of DISCONNECT_WATCH_DELAY_MS. */
  readonly disconnects: DelayedCalls;
}

export class SocketStream {
  readonly #options: SocketStreamOptions;
  #baton: string | undefined;
  /** The user of the latest request, on whose behalf the stream is closed. */
  #user: CallerOptions | undefined;
  #running: Caller | undefined;
  #last: Promise<unknown> = Promise.resolve();
  /**
   * The error that ended the stream, which all later requests get. On a new stream, the rest of a
   * lost transaction would be committed statement by statement.
   */
  #failure: HranaError | undefined;

  constructor(options: SocketStreamOptions) {
    this.#options = options;
  }

  /** Runs `task` after all earlier ones. `run` and `close` must be called from a task. */
  enqueue<Result>(task: () => Result | Promise<Result>): Promise<Result> {
    const result = this.#last.then(task);
    // The caller handles a failure, after which the stream must still be closed.
    this.#last = Promise.allSettled([result]);
    return result;
  }

  /** Runs a request as a pipeline of one. @returns its StreamResult, in JSON. */
  async run(request: unknown, user: CallerOptions): Promise<string> {
    if (this.#failure !== undefined) return errorResult(this.#failure);
    const { pipelines, clock, counters } = this.#options;
    const startedMs = clock.monotonicMs();
    counters.add("pipelines");
    this.#user = user;
    this.#running = new Caller(user);
    try {
      const pipeline = { baton: this.#baton, requests: [request] };
      const { baton, results: [result = ""] } = await pipelines.run(pipeline, this.#running);
      this.#baton = baton;
      return result;
    } catch (error) {
      this.#failure = protocolErrorOf(error) ?? requestError(requestFailure(error));
      return errorResult(this.#failure);
    } finally {
      this.#running = undefined;
      counters.recordLatency("pipeline", clock.monotonicMs() - startedMs);
    }
  }

  /** Rolls back the stream's transaction, on whichever node holds it. */
  async close(): Promise<void> {
    const baton = this.#baton;
    this.#baton = undefined;
    if (baton === undefined || this.#user === undefined) return;
    try {
      const pipeline = { baton, requests: [{ type: "close" }] };
      await this.#options.pipelines.run(pipeline, new Caller(this.#user));
    } catch (error) {
      // The stream is already gone, or its node is unreachable and will let it expire.
      if (!(error instanceof OperatingError)) throw error;
    }
  }

  /** Makes the requests that have not started fail with `error`. */
  refuse(error: HranaError): void {
    this.#failure ??= error;
  }

  /**
   * Cancels the running request, unless it finishes first. The delay lets a short one return the
   * baton that `close` needs. It repeats, because the request may not be cancelable yet.
   */
  cancel(): void {
    if (this.#running === undefined) return;
    this.#options.disconnects.add(() => {
      this.#running?.disconnect();
      this.cancel();
    });
  }
}
