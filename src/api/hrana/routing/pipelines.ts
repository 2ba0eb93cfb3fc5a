/**
 * Takes Hrana pipelines, whatever their transport and encoding, to the node that must run them.
 *
 * A stream without a transaction or SQL texts is held by no node: its baton has all its state. A
 * request that begins a transaction moves the stream to the leader, unless that is a local read (E8).
 * Any node passes a later pipeline on to the node that the baton names, so a load balancer needs no
 * affinity. If that node is lost or no longer leads, the client's own node repeats the pipeline on the
 * leader, which continues the stream (F7).
 */
import type { Users } from "../../auth/users.ts";
import {
  InterruptedError,
  isCode,
  notLeader,
  OperatingError,
} from "../../../base/errors/errors.ts";
import type { StreamCall } from "../../../command/request.ts";
import type { StreamsPort } from "../../../node/ports/clients.ts";
import type { PipelineResponse } from "../protocol/response.ts";
import { type Baton, heldPartOf, parseBaton } from "./baton.ts";
import { parseCheckpoint } from "./checkpoint.ts";
import { StoredSql } from "../stream/stored_sql.ts";
import { Caller } from "../stream/caller.ts";
import { Cursor } from "../stream/cursor.ts";
import { catchProtocolError, HranaProtocolError } from "../protocol/errors.ts";
import { PipelineRelay, UnansweredError } from "./pipeline_relay.ts";
import { type Pipeline, readPipeline, readRequests } from "../protocol/request.ts";
import { VerdictError } from "../../../command/verdict.ts";
import { encodeRelayed } from "./relayed_response.ts";
import { beginsTransactionFirst, effectsOf, leavesTransaction } from "../stream/request_effects.ts";
import { type RunOptions, StreamRunner, type StreamRunnerOptions } from "./stream_runner.ts";
import { TransactionIds } from "./transaction_ids.ts";

/** The pause before this node repeats a pipeline itself, while it hands over or heals a database. */
const REPEAT_DELAY_MS = 20;
const REPEAT_MS_MAX = 30_000;

const UNREACHABLE = "the node that must run it cannot be reached";

export interface PipelinesOptions extends StreamRunnerOptions {
  /** Undefined if authentication is off. */
  readonly users: Users | undefined;
}

export interface OpenCursor {
  /** Undefined if the stream is closed. */
  readonly baton: string | undefined;
  /** The caller must take all its entries, or close it. */
  readonly cursor: Cursor;
}

/** One per node. */
export class Pipelines {
  readonly #options: PipelinesOptions;
  readonly #host: StreamsPort;
  readonly #runner: StreamRunner;
  readonly #relay: PipelineRelay;
  readonly #ids = new TransactionIds((pipeline, caller) => this.#run(pipeline, { caller }));

  constructor(options: PipelinesOptions) {
    this.#options = options;
    this.#host = options.host;
    this.#runner = new StreamRunner(
      options,
      (pipeline, caller) => this.#atLeader(pipeline, caller),
    );
    this.#relay = new PipelineRelay(this.#host);
    this.#host.onCall((call, from) => this.#serveCall(call, from));
  }

  /**
   * Runs the requests in order.
   * @throws {OperatingError} after closing the stream. `protocolErrorOf` recognizes the errors for
   * which Hrana has a form.
   */
  run(pipeline: Pipeline, caller: Caller): Promise<PipelineResponse> {
    return this.#ids.run(pipeline, caller);
  }

  /**
   * Starts a pipeline of one `cursor` request. Resolves when its batch has finished, or has to wait
   * for the client. @throws as `run`
   */
  async openCursor(pipeline: Pipeline, caller: Caller): Promise<OpenCursor> {
    const cursor = new Cursor(caller);
    const { baton, results: [forwarded] } = await this.#run(pipeline, { caller, cursor });
    return { baton, cursor: forwarded === undefined ? cursor : Cursor.of(forwarded, caller) };
  }

  /** Keeps new transactions from beginning here, where they would be aborted, until `work` settles. */
  holdTransactions(work: Promise<void>): Promise<void> {
    this.#runner.handover = Promise.allSettled([work]);
    return work;
  }

  async #run(pipeline: Pipeline, options: RunOptions): Promise<PipelineResponse> {
    const { caller } = options;
    const baton = parseBaton(pipeline.baton, this.#host);
    const isElsewhere = baton.kind !== "stateless" && baton.nodeId !== this.#host.nodeId &&
      pipeline.resumes !== true;
    try {
      return await (isElsewhere
        ? this.#relay.toHolder(pipeline, baton, caller)
        : this.#runner.run(pipeline, baton, options));
    } catch (error) {
      if (!(error instanceof InterruptedError)) throw error;
      if (baton.kind !== "stateless" && baton.checkpoint === "") {
        throw await this.#lossOf(pipeline, baton, { caller, error });
      }
      if (caller.relay !== undefined) throw new OperatingError("outcome_unknown", error.message);
      caller.onRepeat();
      return await this.#atLeader({ ...pipeline, resumes: baton.kind !== "stateless" }, caller);
    }
  }

  /** Runs a pipeline on the leader, and again whenever its transaction is interrupted. */
  async #atLeader(pipeline: Pipeline, caller: Caller): Promise<PipelineResponse> {
    const { clock } = this.#options;
    const baton = parseBaton(pipeline.baton, this.#host);
    for (const untilMs = clock.monotonicMs() + REPEAT_MS_MAX;;) {
      caller.assertConnected();
      try {
        const relayed = this.#host.hostsTransactions
          ? undefined
          : await this.#relay.toLeader(pipeline, caller);
        return relayed ?? await this.#runner.run(pipeline, baton, { caller, isAtLeader: true });
      } catch (error) {
        if (!(error instanceof InterruptedError)) throw error;
        const isFinal = error instanceof UnansweredError || caller.attempt === undefined ||
          this.#host.hasStopped || clock.monotonicMs() >= untilMs;
        if (isFinal) throw await this.#lossOf(pipeline, baton, { caller, error });
      }
      caller.onRepeat();
      await clock.sleep(REPEAT_DELAY_MS);
    }
  }

  /** Serves a pipeline that another node has passed on. */
  async #serveCall(
    { body, credentials, hops, signal, database: id }: StreamCall,
    relay: number,
  ): Promise<string> {
    const { users, databases } = this.#options;
    const { registry } = this.#runner;
    const database = id === undefined ? undefined : await databases.require(id);
    const refusal = "remote query not authorized";
    await users?.assertAllows(credentials, { permissions: ["query"], refusal }, database).catch(
      async (error) => {
        // A client that has lost its access could not even roll back, and may hold the write lock.
        if (isCode(error, "unauthorized")) {
          registry.take(heldPartOf((await readPipeline(body)).baton ?? "") ?? "", id)?.close();
        }
        throw error;
      },
    );
    const mayWrite = await users?.allows(credentials, ["execute"], "forwarded", database) ?? true;
    let caller: Caller | undefined;
    const onAbort = (): void => caller?.disconnect();
    signal?.addEventListener("abort", onAbort);
    try {
      const pipeline = await readPipeline(body);
      const { baton = "", isBeforeHrana3, address, attempt } = pipeline;
      const level = pipeline.isLinearizable ? "linearizable" : "weak";
      const client = { credentials, address, database, mayWrite, isBeforeHrana3, attempt };
      caller = new Caller({ ...client, level, hops, relay });
      if (signal?.aborted === true) onAbort();
      const isNew = heldPartOf(baton) === undefined;
      if (pipeline.revokes) registry.revoke(baton);
      else {
        const hold = isNew ? this.#runner.holdFor(caller) : undefined;
        if (hold !== undefined) await hold;
        // A request that the network has held back must not take the lock for a client that is gone.
        const isLate = isNew
          ? this.#host.relayLeases.isSilent(relay) || registry.isRevoked(baton)
          : registry.isRevoked(baton) && !leavesTransaction(await readRequests(pipeline));
        if (isLate) throw notLeader();
      }
      return await encodeRelayed(await this.run(pipeline, caller));
    } catch (error) {
      return await encodeRelayed(catchProtocolError(error));
    } finally {
      signal?.removeEventListener("abort", onAbort);
    }
  }

  /** What the client hears if no node has answered its pipeline. */
  async #lossOf(
    pipeline: Pipeline,
    baton: Baton,
    { caller: { attempt, database }, error }: {
      readonly caller: Caller;
      readonly error: OperatingError;
    },
  ): Promise<OperatingError> {
    const stored = new StoredSql();
    if (baton.kind !== "stateless" && baton.checkpoint !== "") {
      const scope = { cluster: this.#host, database: database?.id };
      stored.decode(parseCheckpoint(baton.checkpoint, scope).texts ?? "");
    }
    const requests = await readRequests(pipeline, stored.texts);
    // A client or a proxy may have sent it before if it has a key, or a baton with a checkpoint.
    const isOnlyAttempt = baton.kind === "stateless"
      ? attempt === undefined || attempt.isFirst === true
      : baton.checkpoint === "";
    const mayHaveRun = !(isOnlyAttempt && error instanceof UnansweredError && !error.mayHaveRun);
    const isWithin = baton.kind === "open" ||
      baton.kind === "stateless" && beginsTransactionFirst(requests);
    const { mayCommit } = effectsOf(requests, { isInTransaction: baton.kind === "open" });
    if (mayHaveRun && (mayCommit || !isWithin && !leavesTransaction(requests))) {
      return new VerdictError("unknown", error);
    }
    if (baton.kind !== "stateless") {
      const message =
        `The stream is unavailable: ${UNREACHABLE}; continue it through another node, or begin again`;
      return new HranaProtocolError(message, "STREAM_UNREACHABLE");
    }
    // The client has no baton with which it could continue.
    return new VerdictError("rolled_back", UNREACHABLE);
  }
}
