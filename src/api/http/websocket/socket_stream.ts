/** A stream of a WebSocket: a baton that the socket keeps for its client, and a queue of work. */
import { assertDefined } from "../../../base/errors/assert.ts";
import { unlessFailed } from "../../../base/errors/errors.ts";
import { requestFailure } from "../../../base/errors/internal_errors.ts";
import { failure, type StreamResult } from "../../hrana/protocol/response.ts";
import type { Clock } from "../../../base/os/clock.ts";
import { TaskQueue } from "../../../base/async/task_queue.ts";
import type { Counters } from "../shared/counters.ts";
import type { DelayedCalls } from "../shared/delayed_calls.ts";
import { Caller, type CallerOptions } from "../../hrana/stream/caller.ts";
import type { Cursor } from "../../hrana/stream/cursor.ts";
import { type HranaError, protocolErrorOf, requestError } from "../../hrana/protocol/errors.ts";
import type { Pipelines } from "../../hrana/routing/pipelines.ts";
import { rollsBackFirst } from "../../hrana/stream/request_effects.ts";
import { type Pipeline, readRequests } from "../../hrana/protocol/request.ts";

/** After these errors, the stream's transaction may turn out to be rolled back. */
const LOST_CODES = ["SQLITE_BUSY", "STREAM_EXPIRED", "STREAM_UNREACHABLE"];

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
  /** Cancels the running request. */
  #cancel: (() => void) | undefined;
  #cursor: Cursor | undefined;
  /** Whether the baton came before the end of the cursor's batch, and so may be one that expires. */
  #hasEarlyBaton = false;
  readonly #tasks = new TaskQueue();
  /**
   * The error that ended the stream, which all later requests get. On a new stream, the rest of a
   * lost transaction would be committed statement by statement. Only a ROLLBACK may end it.
   */
  #failure: HranaError | undefined;

  constructor(options: SocketStreamOptions) {
    this.#options = options;
  }

  /** Runs `task` after all earlier ones. The async methods must be called from a task. */
  enqueue<Result>(task: () => Result | Promise<Result>): Promise<Result> {
    return this.#tasks.run(task);
  }

  /** Total length of the entries that wait in its cursor. */
  get unfetchedCharacters(): number {
    return this.#cursor?.characters ?? 0;
  }

  /** Runs a request as a pipeline of one. */
  run(request: unknown, user: CallerOptions): Promise<StreamResult> {
    return this.#send(request, user, async (pipeline, caller) => {
      const { baton, results: [result] } = await this.#options.pipelines.run(pipeline, caller);
      this.#baton = baton;
      return assertDefined(result, "SocketStream: a request has no result");
    });
  }

  /** Like `run`, for a `cursor` request. */
  openCursor(request: unknown, user: CallerOptions): Promise<StreamResult> {
    return this.#send(request, user, async (pipeline, caller) => {
      const { baton, cursor } = await this.#options.pipelines.openCursor(pipeline, caller);
      this.#baton = baton;
      this.#cursor = cursor;
      this.#hasEarlyBaton = cursor.isRunning;
      return { kind: "open_cursor" };
    });
  }

  /** @returns undefined if no cursor is open. */
  async fetch(countMax: number): Promise<StreamResult | undefined> {
    const cursor = this.#cursor;
    if (cursor === undefined) return undefined;
    this.#cancel = () => cursor.close();
    const entries = await cursor.take(countMax);
    this.#cancel = undefined;
    if (this.#hasEarlyBaton && !cursor.isRunning && this.#user !== undefined) {
      this.#hasEarlyBaton = false;
      // Any request exchanges the baton.
      await this.run({ type: "get_autocommit" }, this.#user);
    }
    return { kind: "fetch_cursor", entries, isDone: cursor.isDone };
  }

  closeCursor(): void {
    this.#cursor?.close();
    this.#cursor = undefined;
  }

  async #send(
    request: unknown,
    user: CallerOptions,
    send: (pipeline: Pipeline, caller: Caller) => Promise<StreamResult>,
  ): Promise<StreamResult> {
    const earlier = this.#failure;
    if (
      earlier !== undefined &&
      !(LOST_CODES.includes(earlier.code) &&
        rollsBackFirst(await readRequests({ requests: [request] })))
    ) {
      return failure(earlier);
    }
    this.#failure = undefined;
    const { clock, counters } = this.#options;
    const startedMs = clock.monotonicMs();
    counters.add("pipelines");
    this.#user = user;
    const caller = new Caller(user);
    this.#cancel = () => caller.disconnect();
    try {
      return await send({ baton: this.#baton, requests: [request], lost: earlier && {} }, caller);
    } catch (error) {
      this.#failure = protocolErrorOf(error) ?? requestError(requestFailure(error));
      return failure(this.#failure);
    } finally {
      this.#cancel = undefined;
      counters.recordLatency("pipeline", clock.monotonicMs() - startedMs);
    }
  }

  /** Rolls back the stream's transaction, on whichever node holds it. */
  async close(): Promise<void> {
    this.closeCursor();
    const baton = this.#baton;
    this.#baton = undefined;
    if (baton === undefined || this.#user === undefined) return;
    const pipeline = { baton, requests: [{ type: "close" }] };
    // If this fails, the stream is already gone, or its node is unreachable and will let it expire.
    await unlessFailed(this.#options.pipelines.run(pipeline, new Caller(this.#user)));
  }

  /** Makes the requests that have not started fail with `error`. */
  refuse(error: HranaError): void {
    if (this.#failure === undefined || LOST_CODES.includes(this.#failure.code)) {
      this.#failure = error;
    }
  }

  /**
   * Cancels the running request, unless it finishes first. The delay lets a short one return the
   * baton that `close` needs. It repeats, because the request may not be cancelable yet.
   */
  cancel(): void {
    if (this.#cancel === undefined) return;
    this.#options.disconnects.add(() => {
      this.#cancel?.();
      this.cancel();
    });
  }
}
