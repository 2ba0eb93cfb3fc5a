/**
 * Runs Hrana pipelines, whatever their transport and encoding, on the node that holds their stream.
 *
 * A stream without a transaction or SQL texts is held by no node: its baton has all its state. A
 * request that begins a transaction moves the stream to the leader. Any node passes a later
 * pipeline on to the node that the baton names, so a load balancer needs no affinity.
 */
import type { Users } from "../../auth/users.ts";
import { formatDuration } from "../../base/duration.ts";
import { isCode, notLeader, OperatingError } from "../../base/errors.ts";
import type { StreamCall } from "../../command/request.ts";
import type { Clock } from "../../os/clock.ts";
import type { Entropy } from "../../os/entropy.ts";
import type { DatabasePort, StreamsPort } from "../database_port.ts";
import { type Baton, heldBaton, parseBaton, statelessBaton } from "./baton.ts";
import { Caller } from "./caller.ts";
import { HranaProtocolError, protocolErrorOf } from "./errors.ts";
import { membersOf } from "./outcomes.ts";
import { type Pipeline, readPipeline, readRequests } from "./request.ts";
import { beginsTransactionFirst, mayCommit } from "./retry_safety.ts";
import { HranaSql } from "./sql.ts";
import { HranaStream } from "./stream.ts";
import { StreamRegistry } from "./stream_registry.ts";

/** Nodes that disagree on the leader could otherwise pass a stream around without end. */
const HOPS_MAX = 3;

export interface PipelineResponse {
  /** Undefined if the stream is closed. */
  readonly baton: string | undefined;
  /** One StreamResult in JSON for each request. */
  readonly results: readonly string[];
}

export interface PipelinesOptions {
  readonly database: DatabasePort;
  readonly clock: Clock;
  readonly entropy: Entropy;
  /** Undefined if authentication is off. */
  readonly users: Users | undefined;
  /** Generates the ids by which database requests can be canceled. */
  readonly nextId: () => number;
  /** How long a held stream may be idle. */
  readonly idleMsMax: number;
  /** The limit on the statements of one transaction. */
  readonly bodyBytesMax: number;
}

/** One per node. */
export class Pipelines {
  readonly #options: PipelinesOptions;
  readonly #host: StreamsPort;
  readonly #sql: HranaSql;
  readonly #registry: StreamRegistry;

  constructor(options: PipelinesOptions) {
    this.#options = options;
    this.#host = options.database.streams;
    this.#sql = new HranaSql(options);
    this.#registry = new StreamRegistry(options);
    this.#host.onCall((call) => this.#serveCall(call));
  }

  /**
   * Runs the requests in order.
   * @throws {OperatingError} after closing the stream. `protocolErrorOf` recognizes the errors for
   * which Hrana has a form.
   */
  async run(pipeline: Pipeline, caller: Caller): Promise<PipelineResponse> {
    const baton = parseBaton(pipeline.baton, this.#host);
    if (baton.kind !== "stateless" && baton.nodeId !== this.#host.nodeId) {
      return await this.#passOn(pipeline, baton, caller);
    }
    const stream = baton.kind === "stateless"
      ? new HranaStream(this.#sql, baton.connection)
      : this.#registry.take(baton.text);
    if (stream === undefined) throw this.#expired();
    try {
      const requests = readRequests(pipeline);
      const isLeaving = Object(requests.at(-1)).type === "close";
      stream.mayKeepState = baton.kind !== "stateless" || isLeaving || !this.#registry.isFull;
      return await this.#runHere(stream, requests, caller);
    } catch (error) {
      stream.close();
      throw error;
    }
  }

  async #runHere(
    stream: HranaStream,
    requests: readonly unknown[],
    caller: Caller,
  ): Promise<PipelineResponse> {
    const results: string[] = [];
    let hasRunSql = false;
    for (const [at, each] of requests.entries()) {
      const request = stream.read(each);
      if (stream.wouldBegin(request) && !this.#host.hostsTransactions) {
        const remaining = requests.slice(at);
        const rest = await this.#moveToLeader(stream, remaining, caller).catch((error) => {
          // An error of the whole pipeline would hide that its earlier statements have committed.
          const failure = hasRunSql ? protocolErrorOf(error) : undefined;
          if (failure === undefined) throw error;
          const result = JSON.stringify({ type: "error", error: failure });
          return { baton: undefined, results: remaining.map(() => result) };
        });
        if (rest !== undefined) return { ...rest, results: [...results, ...rest.results] };
      }
      hasRunSql ||= request.type !== "store_sql";
      results.push(await stream.handle(request, caller));
    }
    // The client will not return, and others may be waiting for its lock.
    if (caller.isDisconnected) stream.close();
    return { baton: this.#keep(stream), results };
  }

  #keep(stream: HranaStream): string | undefined {
    const { entropy } = this.#options;
    if (stream.isClosed) return undefined;
    if (stream.isStateless) return statelessBaton(stream.connection, this.#host, entropy);
    const kind = stream.isInTransaction && !stream.hasTextThatMayCommit ? "open" : "held";
    const baton = heldBaton(kind, this.#host.nodeId, entropy);
    this.#registry.keep(baton, stream);
    return baton;
  }

  /** @returns undefined if this node turns out to be the leader. */
  async #moveToLeader(
    stream: HranaStream,
    rest: readonly unknown[],
    caller: Caller,
  ): Promise<PipelineResponse | undefined> {
    const stores = stream.storeRequests();
    const baton = statelessBaton(stream.connection, this.#host, this.#options.entropy);
    const requests = [...stores, ...rest];
    try {
      const text = await this.#host.callLeader(callOf({ baton, requests }, caller));
      const response = text === undefined ? undefined : decodeResponse(text);
      return response && { ...response, results: response.results.slice(stores.length) };
    } catch (error) {
      throw lostError(error, {
        isInTransaction: true,
        mayHaveWritten: () => !beginsTransactionFirst(requests) || mayCommit(requests),
      });
    }
  }

  async #passOn(
    pipeline: Pipeline,
    { kind, nodeId }: Baton & { readonly kind: "held" | "open" },
    caller: Caller,
  ): Promise<PipelineResponse> {
    try {
      return decodeResponse(await this.#host.callNode(nodeId, callOf(pipeline, caller)));
    } catch (error) {
      const isInTransaction = kind === "open";
      const mayHaveWritten = (): boolean => !isInTransaction || mayCommit(readRequests(pipeline));
      throw lostError(error, { isInTransaction, mayHaveWritten });
    }
  }

  /** Serves a pipeline that another node has passed on. */
  async #serveCall({ body, credentials, hops, signal }: StreamCall): Promise<string> {
    const { users } = this.#options;
    const refusal = "remote query not authorized";
    await users?.assertAllows(credentials, { permissions: ["query"], refusal });
    const mayWrite = await users?.allows(credentials, ["execute"]) ?? true;
    const caller = new Caller({ credentials, mayWrite, hops });
    const onAbort = (): void => caller.disconnect();
    signal.addEventListener("abort", onAbort);
    try {
      if (signal.aborted) onAbort();
      const { baton = "", results } = await this.run(readPipeline(body), caller);
      return `${baton}\n[${results.join()}]`;
    } catch (error) {
      const known = protocolErrorOf(error);
      if (known === undefined) throw error;
      return JSON.stringify(known);
    } finally {
      signal.removeEventListener("abort", onAbort);
    }
  }

  #expired(): HranaProtocolError {
    const limit = `${formatDuration(this.#options.idleMsMax)} (--transaction-idle-timeout)`;
    return new HranaProtocolError(
      `The stream has expired: it was idle for over ${limit}, its node has restarted, or its ` +
        "baton was used before",
      "STREAM_EXPIRED",
    );
  }
}

function callOf({ baton, requests }: Pipeline, caller: Caller): StreamCall {
  if (caller.hops >= HOPS_MAX) throw notLeader();
  const abort = new AbortController();
  caller.begin(() => abort.abort());
  const { credentials } = caller;
  const body = JSON.stringify({ baton, requests });
  return { body, credentials, hops: caller.hops + 1, signal: abort.signal };
}

/** Decodes the output of `#serveCall`. @throws {HranaProtocolError} */
function decodeResponse(text: string): PipelineResponse {
  if (text.startsWith("{")) {
    const { message, code } = JSON.parse(text);
    throw new HranaProtocolError(message, code);
  }
  const end = text.indexOf("\n");
  return { baton: text.slice(0, end) || undefined, results: membersOf(text.slice(end + 1)) };
}

/**
 * The error for a stream whose node did not respond. A transaction that cannot have committed gets
 * SQLITE_BUSY, on which programs begin it again.
 */
function lostError(
  error: unknown,
  stream: { readonly isInTransaction: boolean; readonly mayHaveWritten: () => boolean },
): unknown {
  const isUnknown = isCode(error, "outcome_unknown");
  if (!(error instanceof OperatingError) || !isUnknown && !isCode(error, "not_leader")) {
    return error;
  }
  if (isUnknown && stream.mayHaveWritten()) {
    const message =
      `The stream was lost, and its last request may have committed: ${error.message}`;
    return new HranaProtocolError(message, "OUTCOME_UNKNOWN");
  }
  const cause = "the node that held it cannot be reached";
  return stream.isInTransaction
    ? new HranaProtocolError(`The transaction was rolled back: ${cause}`, "SQLITE_BUSY")
    : new HranaProtocolError(`The stream has expired: ${cause}`, "STREAM_EXPIRED");
}
