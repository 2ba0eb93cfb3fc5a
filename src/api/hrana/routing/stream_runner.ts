/** Runs a pipeline on this node: finds its stream or restores it, runs the requests, and makes the next baton. */
import { runInBackground } from "../../../base/async/background.ts";
import { formatDuration } from "../../../base/formats/duration.ts";
import { InterruptedError, notLeader, unlessFailed } from "../../../base/errors/errors.ts";
import { requestFailure } from "../../../base/errors/internal_errors.ts";
import { attemptAt } from "../../../command/request.ts";
import { keyReused, VerdictError } from "../../../command/verdict.ts";
import type { DatabasesPort, StreamsPort } from "../../../node/ports/clients.ts";
import {
  catchProtocolError,
  LEFT_OPEN,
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
import { mayBeginTransaction } from "../stream/batch.ts";
import { beginsAndCloses, beginsOnlyReads, leavesTransaction } from "../stream/request_effects.ts";
import { type Caller, connectionLost } from "../stream/caller.ts";
import type { ConnectionOptions } from "../stream/connection.ts";
import type { Cursor } from "../stream/cursor.ts";
import { HranaStream } from "../stream/stream.ts";
import { type Baton, type HeldBaton, heldBaton, invalidBaton, statelessBaton } from "./baton.ts";
import {
  type Checkpoint,
  checkpointText,
  parseCheckpoint,
  type Place,
  wholeLength,
} from "./checkpoint.ts";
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
  /** Undefined unless its baton has a checkpoint. */
  place?: Place | undefined;
  turn?: Turn;
  /** Set if no node holds its stream any more, or it is a repeat. */
  checkpoint?: Checkpoint;
}

/** What the latest baton of a held stream says. */
interface Holding {
  readonly secret: string;
  readonly number: number;
  readonly place: Place | undefined;
  /** @see wholeLength */
  readonly checkpointLength: number;
  readonly journal: string;
}

/** One per node. */
export class StreamRunner {
  readonly registry: StreamRegistry;
  /** While a stopping leader hands over, new transactions wait for this. */
  handover: Promise<unknown> | undefined;
  readonly #options: StreamRunnerOptions;
  readonly #host: StreamsPort;
  readonly #turns: StreamTurns;
  readonly #holdings = new WeakMap<HranaStream, Holding>();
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
  }

  /** What a new transaction waits for, because it would only be aborted here. */
  holdFor({ database }: Caller): Promise<unknown> | undefined {
    return this.handover ?? this.#host.healing(database?.id);
  }

  /** @throws {InterruptedError} if it must be repeated on the leader; others after closing the stream. */
  async run(pipeline: Pipeline, baton: Baton, options: RunOptions): Promise<PipelineResponse> {
    const run: Run = { ...options, pipeline, baton };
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
    const isRepeat = pipeline.resumes === true ||
      caller.attempt !== undefined && caller.attempt.isFirst !== true;
    const held = this.registry.find(baton.text, database);
    if (held !== undefined) {
      const latest = baton.checkpoint === "" ? undefined : this.#holdings.get(held);
      // A baton that something cuts would otherwise work until the first failover.
      if (latest !== undefined && latest.checkpointLength !== wholeLength(baton.checkpoint)) {
        throw invalidBaton();
      }
      this.registry.take(baton.text, database);
      const place = run.place = latest?.place;
      if (place === undefined) {
        this.#identify(caller);
        return held;
      }
      caller.attempt = attemptAt(this.#host.timeMs, `${place.stream}/${place.number}`, !isRepeat);
      await this.#enter(place, run).catch((error) => {
        held.close();
        throw error;
      });
      return held;
    }
    if (baton.checkpoint === "") throw this.#expired();
    const checkpoint = parseCheckpoint(baton.checkpoint, { cluster: this.#host, database });
    run.place = run.checkpoint = checkpoint;
    await this.#enter(checkpoint, run);
    caller.attempt = attemptAt(
      checkpoint.timeMs,
      `${checkpoint.stream}/${checkpoint.number}`,
      false,
    );
    if (!this.registry.hasExpired(baton.text)) {
      await this.holdFor(caller);
      if (!run.isAtLeader && !this.#host.hostsTransactions) {
        throw new InterruptedError(notLeader().message);
      }
    }
    const lost = checkpoint.isRolledBack ? {} : undefined;
    const stream = new HranaStream(this.#options, checkpoint.connection, lost);
    stream.stored.decode(checkpoint.texts ?? "");
    return stream;
  }

  /** Gives a new stream what its baton has beyond the connection and the SQL texts (F7). */
  async #resume(
    stream: HranaStream,
    { transaction, texts, isRolledBack, journalFrom }: Checkpoint,
    { caller, baton, isLeaving }: Run & { readonly isLeaving: boolean },
  ): Promise<void> {
    const text = baton.kind === "stateless" ? "" : baton.text;
    const expiry = this.registry.hasExpired(text) ? this.#expired() : undefined;
    if (transaction === undefined) {
      if (isLeaving) return;
      if (expiry !== undefined) throw expiry;
      if (isRolledBack) throw new VerdictError("rolled_back", "an earlier request has ended it");
      if (texts !== undefined) return;
      throw new VerdictError(
        "expired",
        "its node was lost, and it had stored too much SQL to continue",
      );
    }
    if (journalFrom !== 0 && !isLeaving && expiry === undefined) {
      throw new VerdictError(
        "unknown",
        "send the request again, with the whole journal in its baton",
      );
    }
    const { sinceMs } = this.registry.isUnused(text)
      ? attemptAt(this.#host.timeMs, transaction.id, false)
      : transaction;
    try {
      await stream.resume({ ...transaction, sinceMs }, caller, { isLeaving, loss: expiry?.reason });
    } catch (error) {
      const isRolledBack = error instanceof VerdictError && error.verdict === "rolled_back";
      throw isRolledBack && error.reason === expiry?.reason ? expiry : error;
    }
  }

  /** Takes the stream's turn, and closes what another attempt has left. @throws {HranaProtocolError} if it is late. */
  async #enter({ stream, number }: Place, run: Run): Promise<void> {
    const { caller } = run;
    const database = caller.database?.id;
    const turn = await this.#turns.enter(caller.scoped(`${database}/${stream}`), number);
    if (turn === undefined) throw number === 0 ? keyReused() : this.#expired();
    run.turn = turn;
    const other = this.registry.take(turn.baton ?? "", database);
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
      const { checkpoint } = run;
      const requests = await readRequests(pipeline, stream.stored.texts);
      if (pipeline.baton === undefined && beginsAndCloses(requests)) return leftOpen(requests);
      const isInTransaction = stream.isInTransaction || checkpoint?.transaction !== undefined;
      caller.onRequests({ requests, firstAt: pipeline.firstAt ?? 0, isInTransaction });
      if (checkpoint !== undefined) {
        await this.#resume(stream, checkpoint, { ...run, isLeaving: leavesTransaction(requests) });
      }
      stream.mayKeepState = baton.kind !== "stateless" || requests.at(-1)?.type === "close" ||
        !this.registry.isFull;
      return await this.#runRequests(stream, requests, run);
    } catch (error) {
      // The error says that the stream is closed, so its baton must not continue it.
      const isFinal = !(error instanceof InterruptedError || error instanceof VerdictError) &&
        !caller.isDisconnected;
      if (isFinal) await unlessFailed(stream.leave(caller));
      stream.close();
      throw error;
    } finally {
      if (stream.isClosed || !stream.isInTransaction) this.registry.endRelay(stream);
    }
  }

  async #runRequests(
    stream: HranaStream,
    requests: readonly StreamRequest[],
    run: Run,
  ): Promise<PipelineResponse> {
    const { caller, cursor, pipeline: { firstAt = 0 } } = run;
    const results: StreamResult[] = [];
    let hasRunSql = false;
    for (let at = 0; at < requests.length; at = results.length) {
      const request = requests[at] as StreamRequest;
      caller.requestAt = firstAt + at;
      // After a lost transaction, a script gets past a ROLLBACK that would otherwise end it.
      const mayBegin = !stream.isInTransaction && !stream.isClosed &&
        (stream.lost !== undefined && request.type === "sequence" ||
          await mayBeginTransaction(request));
      if (mayBegin && !await this.#mayBeginHere(request, run, { hasRunSql })) {
        const rest = await this.#moveToLeader(stream, at, { run, hasRunSql });
        return { ...rest, results: [...results, ...rest.results] };
      }
      if (cursor !== undefined && "steps" in request && !stream.isClosed) {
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
    caller.attempt ??= attemptAt(this.#host.timeMs, this.#newId(), true);
    return caller.attempt.id;
  }

  async #isLocalRead(request: StreamRequest, caller: Caller): Promise<boolean> {
    return caller.level === "default" && (!caller.mayWrite || beginsOnlyReads(request)) &&
      await this.#host.readsLocally(caller.database?.id);
  }

  async #moveToLeader(
    stream: HranaStream,
    from: number,
    { run: { caller, baton, pipeline: { requests } }, hasRunSql }: {
      readonly run: Run;
      readonly hasRunSql: boolean;
    },
  ): Promise<PipelineResponse> {
    // The relay finds the leader itself, and must know where a transaction has begun.
    if (caller.relay !== undefined && baton.kind === "stateless" && !hasRunSql) throw notLeader();
    const rest = (requests as readonly unknown[]).slice(from);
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
      : this.#nextBaton(stream, "held", { place: undefined, checkpointLength: 0, journal: "" });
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

  async #keep(
    stream: HranaStream,
    { caller, place, turn, pipeline }: Run,
  ): Promise<string | undefined> {
    if (stream.isClosed) return undefined;
    if (stream.isStateless) {
      return statelessBaton(stream.connection, this.#host, this.#options.entropy);
    }
    const state = await stream.checkpoint(caller);
    const next = {
      stream: place?.stream ?? this.#streamIdOf(caller),
      number: (place?.number ?? 0) + 1,
    };
    const kind = stream.isInTransaction && !stream.stored.mayCommit ? "open" : "held";
    const [journal, known] = [
      state.transaction?.journal ?? "",
      this.#holdings.get(stream)?.journal ?? "",
    ];
    const journalFrom = pipeline.keepsJournal && journal.startsWith(known) ? known.length : 0;
    const checkpoint = checkpointText(
      { ...state, ...next, journalFrom, timeMs: this.#host.timeMs },
      { cluster: this.#host, database: caller.database?.id },
    );
    const baton = this.#nextBaton(stream, kind, {
      place: next,
      checkpointLength: wholeLength(checkpoint),
      journal,
    });
    // Others may be waiting for its lock. The stream stays, because a client that gets no baton sends
    // the rest of its transaction on a new stream, where each statement commits.
    if (caller.isDisconnected) stream.interrupt(connectionLost());
    if (turn !== undefined) turn.baton = baton;
    this.registry.keep(baton, stream);
    return baton + checkpoint;
  }

  /** An application may send one key without a time with the requests of several streams. */
  #streamIdOf(caller: Caller): string {
    const id = this.#identify(caller);
    return caller.attempt?.sinceMs === 0 ? this.#newId() : id;
  }

  #newId(): string {
    return `${this.#host.timeMs}-${this.#options.entropy.bytes(12).toHex()}`;
  }

  #nextBaton(
    stream: HranaStream,
    kind: "held" | "open",
    latest: Omit<Holding, "secret" | "number">,
  ): string {
    const { secret = this.#options.entropy.bytes(12).toHex(), number = 0 } =
      this.#holdings.get(stream) ?? {};
    const next = { ...latest, secret, number: number + 1 };
    this.#holdings.set(stream, next);
    return heldBaton(kind, this.#host.nodeId, next);
  }

  #expired(): VerdictError {
    const limit = `${formatDuration(this.#options.idleMsMax)} (--transaction-idle-timeout)`;
    return new VerdictError(
      "expired",
      `it was idle for over ${limit}, or a later request has used it`,
    );
  }
}

function leftOpen(requests: readonly StreamRequest[]): PipelineResponse {
  const between = requests.slice(2).map(
    () => ({ kind: "get_autocommit", isAutocommit: true } as const),
  );
  return { baton: undefined, results: [LEFT_OPEN, ...between, { kind: "close" }] };
}
