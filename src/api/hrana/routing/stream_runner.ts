/** Runs a pipeline on this node: finds its stream or restores it, runs the requests, and makes the next baton. */
import { runInBackground } from "../../../base/async/background.ts";
import { formatDuration } from "../../../base/formats/duration.ts";
import { InterruptedError, notLeader, unlessFailed } from "../../../base/errors/errors.ts";
import { requestFailure } from "../../../base/errors/internal_errors.ts";
import { attemptAt } from "../../../command/request.ts";
import type { DatabasesPort, StreamsPort } from "../../../node/ports/clients.ts";
import {
  catchProtocolError,
  HranaProtocolError,
  protocolErrorOf,
  requestError,
} from "../protocol/errors.ts";
import { type Pipeline, readRequests, type Step, type StreamRequest } from "../protocol/request.ts";
import {
  type CursorEntry,
  failure,
  type PipelineResponse,
  type StreamResult,
} from "../protocol/response.ts";
import { beginsOnlyReads, mayBeginTransaction } from "../stream/batch.ts";
import { type Caller, connectionLost } from "../stream/caller.ts";
import type { ConnectionOptions } from "../stream/connection.ts";
import type { Cursor } from "../stream/cursor.ts";
import { HranaStream } from "../stream/stream.ts";
import { type Baton, type HeldBaton, heldBaton, statelessBaton } from "./baton.ts";
import { checkpointText, parseCheckpoint } from "./checkpoint.ts";
import { Continuation } from "./continuation.ts";
import { mayCommit } from "./request_effects.ts";
import { StreamRegistry } from "./stream_registry.ts";
import { StreamTurns, type Turn } from "./stream_turns.ts";

export interface StreamRunnerOptions extends ConnectionOptions {
  readonly host: StreamsPort;
  readonly databases: Pick<DatabasesPort, "require" | "assertAdmitted" | "refusal">;
  /** How long a held stream may be idle. */
  readonly idleMsMax: number;
}

export interface RunOptions {
  readonly caller: Caller;
  /** A `cursor` request that runs on this node fills it, and has no result. */
  readonly cursor?: Cursor | undefined;
  /** Whether this node has just turned out to be the leader. */
  readonly isAtLeader?: boolean;
}

/** One pipeline on this node. */
interface Run extends RunOptions {
  readonly pipeline: Pipeline;
  readonly baton: Baton;
  /** Its stream's id and its own number, if its baton has them. */
  place?: { readonly stream: string; readonly number: number };
  turn?: Turn;
}

/** One per node. */
export class StreamRunner {
  readonly registry: StreamRegistry;
  /** While a stopping leader hands over, new transactions wait for this. */
  handover: Promise<unknown> | undefined;
  readonly #options: StreamRunnerOptions;
  readonly #host: StreamsPort;
  readonly #turns: StreamTurns;
  readonly #continuation: Continuation;
  readonly #atLeader: (pipeline: Pipeline, caller: Caller) => Promise<PipelineResponse>;

  /** @param atLeader runs the rest of a pipeline that begins a transaction. */
  constructor(
    options: StreamRunnerOptions,
    atLeader: (pipeline: Pipeline, caller: Caller) => Promise<PipelineResponse>,
  ) {
    this.#options = options;
    this.#host = options.host;
    this.#atLeader = atLeader;
    this.registry = new StreamRegistry(options);
    this.#turns = new StreamTurns(options);
    this.#continuation = new Continuation(options);
  }

  /** What a new transaction waits for, because it would only be aborted here. */
  holdFor({ database }: Caller): Promise<unknown> | undefined {
    return this.handover ?? this.#host.healing(database?.id);
  }

  /** @throws {InterruptedError} if it must be repeated on the leader; others after closing the stream. */
  async run(pipeline: Pipeline, baton: Baton, options: RunOptions): Promise<PipelineResponse> {
    const run: Run = { ...options, pipeline, baton };
    const { caller } = run;
    const hasCommittingText = baton.kind === "held";
    caller.mayCommit = () => hasCommittingText || mayCommit(readRequests(pipeline));
    try {
      const stream = baton.kind === "stateless"
        ? new HranaStream(this.#options, baton.connection, pipeline.lost)
        : await this.#find(baton, run);
      if (baton.kind === "stateless") {
        stream.isNew = pipeline.baton === undefined && pipeline.lost === undefined;
      }
      return await this.#runOn(stream, run);
    } finally {
      if (run.turn !== undefined) this.#turns.leave(run.turn);
    }
  }

  async #find(baton: HeldBaton, run: Run): Promise<HranaStream> {
    const { caller, pipeline } = run;
    const database = caller.database?.id;
    if (baton.checkpoint === "") {
      const stream = this.registry.take(baton.text, database);
      if (stream === undefined) throw this.#expired();
      this.#identify(caller);
      return stream;
    }
    const checkpoint = parseCheckpoint(baton.checkpoint, { cluster: this.#host, database });
    run.place = checkpoint;
    const id = `${checkpoint.stream}/${checkpoint.number}`;
    await this.#enter(checkpoint, run, baton.text);
    const held = this.registry.take(baton.text, database);
    const isRepeat = pipeline.resumes === true ||
      caller.attempt !== undefined && caller.attempt.isFirst !== true;
    const timeMs = held ? this.#host.timeMs : checkpoint.timeMs;
    caller.attempt = attemptAt(timeMs, id, held !== undefined && !isRepeat);
    if (held !== undefined) return held;
    const expiry = this.registry.hasExpired(baton.text) ? this.#expired() : undefined;
    if (expiry === undefined) {
      await this.holdFor(caller);
      if (!run.isAtLeader && !this.#host.hostsTransactions) {
        throw new InterruptedError(notLeader().message);
      }
    }
    if (caller.database !== undefined) this.#options.databases.assertAdmitted(caller.database);
    return await this.#continuation.restore(checkpoint, { pipeline, caller, expiry });
  }

  /** Takes the stream's turn, and closes what another attempt has left. @throws {HranaProtocolError} if it is late. */
  async #enter(
    { stream, number }: NonNullable<Run["place"]>,
    run: Run,
    baton?: string,
  ): Promise<void> {
    const { caller } = run;
    const database = caller.database?.id;
    const turn = await this.#turns.enter(caller.scoped(`${database}/${stream}`), number);
    if (turn === undefined) throw this.#expired();
    run.turn = turn;
    const other = turn.baton === baton ? undefined : this.registry.take(turn.baton ?? "", database);
    other?.interrupt(new InterruptedError("its request was repeated"));
    other?.close();
  }

  async #runOn(stream: HranaStream, run: Run): Promise<PipelineResponse> {
    const { pipeline, baton, caller } = run;
    const { relay, database } = caller;
    stream.database = database?.id;
    stream.lockWaitMs = pipeline.lockWaitMs;
    if (relay !== undefined) {
      const text = baton.kind === "stateless" ? pipeline.baton ?? "" : baton.text;
      this.registry.beginRelay(stream, { baton: structuredClone(text), relay });
    }
    try {
      if (database !== undefined) this.#options.databases.assertAdmitted(database);
      const requests = readRequests(pipeline);
      const isLeaving = Object(requests.at(-1)).type === "close";
      stream.mayKeepState = baton.kind !== "stateless" || isLeaving || !this.registry.isFull;
      return await this.#runRequests(stream, requests, run);
    } catch (error) {
      stream.close();
      // The error says that the stream is closed, so its baton must not continue it.
      const isFinal = !(error instanceof InterruptedError) && !caller.isDisconnected;
      if (isFinal) await unlessFailed(this.#continuation.settle(stream, caller));
      throw error;
    } finally {
      if (stream.isClosed || !stream.isInTransaction) this.registry.endRelay(stream);
    }
  }

  async #runRequests(
    stream: HranaStream,
    requests: readonly unknown[],
    run: Run,
  ): Promise<PipelineResponse> {
    const { caller, cursor, pipeline: { firstAt = 0 } } = run;
    const results: StreamResult[] = [];
    let hasRunSql = false;
    for (let at = 0; at < requests.length; at = results.length) {
      const request = await stream.read(requests[at]);
      caller.requestAt = firstAt + at;
      // After a lost transaction, a script gets past a ROLLBACK that would otherwise end it.
      const mayBegin = !stream.isInTransaction &&
        (stream.lost !== undefined && request.type === "sequence" ||
          await mayBeginTransaction(request));
      if (mayBegin && !await this.#mayBeginHere(request, run, { hasRunSql })) {
        const rest = await this.#moveToLeader(stream, requests.slice(at), { run, hasRunSql });
        return { ...rest, results: [...results, ...rest.results] };
      }
      if (cursor !== undefined && "steps" in request) {
        return { baton: await this.#fill(stream, request.steps, { ...run, cursor }), results };
      }
      hasRunSql ||= request.type !== "store_sql";
      const together = stream.handleTogether(requests, at, caller);
      if (together === undefined) results.push(await stream.handle(request, caller));
      else results.push(...await together);
    }
    return { baton: await this.#keep(stream, run), results };
  }

  /** Gives the pipeline an id, with which it is repeated if its transaction is interrupted. */
  async #mayBeginHere(
    request: StreamRequest,
    run: Run,
    { hasRunSql }: { readonly hasRunSql: boolean },
  ): Promise<boolean> {
    const { caller } = run;
    const hold = this.holdFor(caller);
    if (hold !== undefined) await hold;
    const hadId = caller.attempt !== undefined;
    const stream = this.#identify(caller);
    // The earlier statements have run without an id, so only the rest can be repeated.
    if (!hadId && hasRunSql) return false;
    const mayStay = run.isAtLeader === true || this.#host.hostsTransactions ||
      this.#host.hasLocalReads && await this.#isLocalRead(request, caller);
    if (mayStay && run.turn === undefined) await this.#enter({ stream, number: 0 }, run);
    return mayStay;
  }

  /** @returns the id of the caller's pipeline. */
  #identify(caller: Caller): string {
    const { timeMs } = this.#host;
    caller.attempt ??= attemptAt(
      timeMs,
      `${timeMs}-${this.#options.entropy.bytes(12).toHex()}`,
      true,
    );
    return caller.attempt.id;
  }

  async #isLocalRead(request: StreamRequest, caller: Caller): Promise<boolean> {
    return caller.level === "default" && (!caller.mayWrite || beginsOnlyReads(request)) &&
      await this.#host.readsLocally(caller.database?.id);
  }

  async #moveToLeader(
    stream: HranaStream,
    rest: readonly unknown[],
    { run: { caller, baton }, hasRunSql }: { readonly run: Run; readonly hasRunSql: boolean },
  ): Promise<PipelineResponse> {
    // The relay finds the leader itself, and must know where a transaction has begun.
    if (caller.relay !== undefined && baton.kind === "stateless" && !hasRunSql) throw notLeader();
    await this.#continuation.settle(stream, caller);
    const stores = stream.stored.requests();
    const pipeline = {
      baton: statelessBaton(stream.connection, this.#host, this.#options.entropy),
      requests: [...stores, ...rest],
      lost: stream.lost,
      lockWaitMs: stream.lockWaitMs,
      firstAt: caller.requestAt - stores.length,
    };
    try {
      const response = await this.#atLeader(pipeline, caller);
      return { ...response, results: response.results.slice(stores.length) };
    } catch (error) {
      // An error of the whole pipeline would hide that its earlier statements have committed.
      if (!hasRunSql) throw error;
      const result = failure(catchProtocolError(error));
      return { baton: undefined, results: rest.map(() => result) };
    }
  }

  /** @returns the baton, which the client gets before any entry, so maybe before the batch ends. */
  async #fill(
    stream: HranaStream,
    steps: readonly Step[],
    run: Run & { readonly cursor: Cursor },
  ): Promise<string | undefined> {
    const { caller, cursor } = run;
    const filled = stream.fill(cursor, steps, caller);
    if (await Promise.race([filled.then(() => true), cursor.full])) {
      cursor.end();
      return await this.#keep(stream, run);
    }
    // The batch may still change the stream, so this baton is valid only once the batch has ended.
    const held = cursor.isDetached
      ? undefined
      : heldBaton("held", this.#host.nodeId, this.#options.entropy);
    const finish = (entries: readonly CursorEntry[]): void => {
      cursor.end(entries);
      if (held === undefined) return;
      const isCutShort = entries.length > 0 || caller.isDisconnected;
      if (isCutShort && !cursor.isDetached) stream.close();
      else this.registry.keep(held, stream);
    };
    const onError = (thrown: unknown): void => {
      const error = protocolErrorOf(thrown) ?? requestError(requestFailure(thrown));
      finish([failure(error)]);
    };
    runInBackground(filled.then(() => finish([]), onError), requestFailure);
    return held ?? await this.#keep(stream, run);
  }

  async #keep(stream: HranaStream, { caller, place, turn }: Run): Promise<string | undefined> {
    const { entropy } = this.#options;
    await this.#continuation.settle(stream, caller);
    if (stream.isClosed) return undefined;
    if (stream.isStateless) return statelessBaton(stream.connection, this.#host, entropy);
    const kind = stream.isInTransaction && !stream.stored.mayCommit ? "open" : "held";
    const id = this.#identify(caller);
    const baton = heldBaton(kind, this.#host.nodeId, entropy);
    const checkpoint = checkpointText(
      {
        ...stream.checkpoint(),
        stream: place?.stream ?? id,
        number: (place?.number ?? 0) + 1,
        timeMs: this.#host.timeMs,
      },
      { cluster: this.#host, database: caller.database?.id },
    );
    // Others may be waiting for its lock. The stream stays, because a client that gets no baton sends
    // the rest of its transaction on a new stream, where each statement commits.
    if (caller.isDisconnected) stream.interrupt(connectionLost());
    if (turn !== undefined) turn.baton = baton;
    this.registry.keep(baton, stream);
    return baton + checkpoint;
  }

  #expired(): HranaProtocolError {
    const limit = `${formatDuration(this.#options.idleMsMax)} (--transaction-idle-timeout)`;
    return new HranaProtocolError(
      `The stream has expired: it was idle for over ${limit}, or a later request has used it`,
      "STREAM_EXPIRED",
    );
  }
}
