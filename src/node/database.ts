/**
 * The database as clients see it: requests in, answers out. Chooses where each request runs (log,
 * this node's state, both) by the read levels of the wire contract. Exists before the node is open, so
 * that the HTTP port can answer from the first moment on. Not here: what /status, /nodes and
 * /readyz say (status/node_report.ts).
 */
import { assert } from "../base/assert.ts";
import { parseEntryChain } from "../base/entry_chain.ts";
import { isCode, notLeader, OperatingError } from "../base/errors.ts";
import { type LogIndex, logIndex } from "../base/ids.ts";
import { InFlightMap } from "../base/in_flight_map.ts";
import { LARGE_BODY_CHARACTERS } from "../base/limits.ts";
import { FLAG, KIND, kindByteOf, LITTLE_ENDIAN, OFFSET } from "../command/command_format.ts";
import { checkCommand } from "../command/command_reader.ts";
import { encodeExecuteBody } from "../command/parsing/execute_body.ts";
import {
  type Answer,
  type Backup,
  type BackupRequest,
  CHANGED_MESSAGE,
  type ExecuteRequest,
  type LoadSource,
  type MixedRequest,
  type QueryRequest,
  type RequestBody,
  type SpeculateRequest,
  type Speculation,
  type TransactionMark,
} from "../command/request.ts";
import { attachRetryName } from "../command/deduplication.ts";
import { parseStatements } from "../command/parsing/statement_parser.ts";
import { NOBODY } from "../raft/types.ts";
import { answerWrites, type WriteInCall } from "./forwarding/forwarded_writes.ts";
import type { ForwardedWork, Forwarding } from "./forwarding/forwarding.ts";
import { FORWARD_TIMEOUT_MS_DEFAULT, LEADER_WAIT_MS_MAX } from "./limits.ts";
import type { ClusterView } from "./membership/cluster_view.ts";
import type { Node } from "./node.ts";
import type { QueryPort } from "./ports.ts";
import type { WriteOutcome } from "./write/proposals.ts";

/** How often a read is begun anew because the leader has changed. */
const LEADER_ATTEMPTS_MAX = 4;

/** Reads that other nodes pass on have ids from here on. Those of this node's own clients count from 1 and never get so far. */
const FOREIGN_IDS_MIN = 2 ** 52;

/** What nodes pass on. All else is for a leader alone to write: by a wrong one each node would end, or go without writes. */
const PASSED_ON: ReadonlySet<number | undefined> = new Set([
  KIND.execute,
  KIND.barrier,
  KIND.openSession,
]);

const QUARANTINED =
  "Cannot read here: the data of this node differs from that of the others and is being renewed";

const NO_DIGEST = "0".repeat(16);

const ENCODER = new TextEncoder();
const UTF8 = new TextDecoder();

/**
 * Asked before a write that another node has passed on. `hasRows`: it came to /db/request, which reads as well.
 * @throws {OperatingError} `unauthorized`.
 */
export type WriteJudge = (
  credentials: string | undefined,
  options: { readonly hasRows: boolean },
) => Promise<void>;

/** What there is once the node is open. */
export interface OpenedNode {
  readonly node: Node;
  readonly stateMachine: QueryPort;
  /** To the leader, when that is another node; undefined for a node that has no others. */
  readonly forwarding?: Forwarding | undefined;
  /** The other members; undefined for a node that has no others. */
  readonly cluster?: ClusterView | undefined;
}

/** What a request says of how its write is to be answered. */
type ProposedRequest = Pick<
  ExecuteRequest,
  "format" | "idempotencyKey" | "isPromised" | "leaderTimeoutMs" | "credentials"
>;

/** What a read may rest on when it runs. */
interface ReadGround {
  /** The log entry that its level needed, or 0. */
  readonly raftIndex: LogIndex | 0;
  /** Nothing but this node's word that it leads, which must still hold when it has run (rule E4). */
  readonly isOwnWord: boolean;
}

const CONFIRMED: ReadGround = { raftIndex: 0, isOwnWord: false };
const OWN_WORD: ReadGround = { raftIndex: 0, isOwnWord: true };

/** One per process; `attach` once the node is open. */
export class Database {
  #opened: OpenedNode | undefined;
  #hasQueried = false;
  #lastForeignId = FOREIGN_IDS_MIN;
  /** Reads that wait for another node's answer or for an index, by the id that may be canceled. */
  readonly #waiting = new InFlightMap<AbortController>();

  /** From now on requests are served. */
  attach(opened: OpenedNode): void {
    this.#opened = opened;
  }

  /** The open node, or undefined while it starts. */
  get opened(): OpenedNode | undefined {
    return this.#opened;
  }

  /** Whether the state was ever read for a client. */
  get hasQueried(): boolean {
    return this.#hasQueried;
  }

  /** A write: one log entry, answered once it is durable and applied. */
  execute(request: ExecuteRequest): Promise<Answer> {
    return this.#write(request, { rows: false });
  }

  /**
   * Runs part of an interactive transaction on this node's data, and undoes it.
   * @throws {OperatingError} `conflict` when what it has seen was changed, or it cannot go on.
   */
  async speculate(request: SpeculateRequest): Promise<Speculation> {
    const { stateMachine } = this.require();
    const { mark, format } = request;
    await this.#catchUp(request.leaderTimeoutMs);
    const { timeMs = 0 } = stateMachine.applied;
    const nowMs = mark.answeredCount === 0 ? Math.max(mark.nowMs, timeMs) : mark.nowMs;
    const payload = encodeExecuteBody(replayOptions(request, { ...mark, nowMs }));
    assert(payload !== undefined, "Database: a transaction without statements");
    const { answeredCount, digest } = mark;
    const before = { answeredCount, digest: digest || NO_DIGEST };
    const outcome = await stateMachine.speculate({ payload: payload.slice(), format, ...before });
    if (outcome.kind === "changed") throw new OperatingError("conflict", CHANGED_MESSAGE);
    if (outcome.kind === "refused") throw new OperatingError("conflict", outcome.reason);
    const { results, isOpen, hasWritten } = outcome;
    const count = new DataView(payload.buffer, payload.byteOffset)
      .getUint32(OFFSET.statementCount, LITTLE_ENDIAN);
    const next = { ...mark, nowMs, answeredCount: count, digest: outcome.digest };
    return { results, isOpen, hasWritten, mark: next };
  }

  async #write(request: ExecuteRequest, { rows }: { readonly rows: boolean }): Promise<Answer> {
    const { node, stateMachine, forwarding } = this.require();
    if (forwarding === undefined || node.isLeader) node.assertWritable();
    const { body, transaction, timeoutMs, format, idempotencyKey: key } = request;
    const { idempotencyUser: user = "" } = request;
    const options = request.replay === undefined
      ? { body, transaction, rows, timeoutMs }
      : replayOptions(request, request.replay);
    let payload = body.text.length > LARGE_BODY_CHARACTERS && request.replay === undefined
      ? await stateMachine.encodeExecute(options)
      : encodeExecuteBody(options);
    if (payload === undefined) {
      return { results: "[]", raftIndex: 0, stateIndex: node.appliedIndex };
    }
    if (key !== undefined) {
      payload = attachRetryName(payload, { kind: "key", user, key, format });
    }
    return await this.#propose(payload, request);
  }

  /** Writes an encoded command, here or through the leader; it has its client's own name or none. */
  #propose(payload: Uint8Array, request: ProposedRequest): Promise<Answer> {
    const { node, forwarding } = this.require();
    const { format, idempotencyKey, isPromised, leaderTimeoutMs: timeoutMs, credentials } = request;
    if (forwarding === undefined) return node.write(payload, format);
    const isNamed = idempotencyKey !== undefined;
    const passOn = (): Promise<Answer> =>
      forwarding.write({ payload, format, isNamed, isPromised, timeoutMs, credentials });
    // A node that is the only voter leads for as long as it runs, and needs no names.
    const isSent = !node.isLeader ||
      isPromised === true && node.loop.configuration.voters.length > 1;
    if (isSent) return passOn();
    return node.write(payload, format).catch((error) => {
      // Refused: leadership has gone to another node meanwhile, or is about to (rule E5).
      if (isCode(error, "not_leader")) return passOn();
      throw error;
    });
  }

  /**
   * Carries out what another node has passed on to this one as the leader. Nothing is passed on again.
   * @param judge refuses writes of clients that may not write here; undefined where everybody may.
   */
  async carryOut(
    work: ForwardedWork,
    body: Uint8Array<ArrayBuffer>,
    { signal, judge }: { readonly signal: AbortSignal; readonly judge?: WriteJudge | undefined },
  ): Promise<Answer> {
    const { node } = this.require();
    const write = (
      payload: Uint8Array,
      { format, credentials }: Pick<WriteInCall, "format" | "credentials">,
    ): Promise<WriteOutcome> => this.#takeWrite(payload, { format, credentials, judge });
    if (work.kind === "execute") return await write(body, work);
    if (work.kind === "executes") {
      const results = await answerWrites({ writes: work.writes, body }, write);
      return { results, raftIndex: 0 };
    }
    if (!node.isLeader) throw notLeader();
    const id = ++this.#lastForeignId;
    const text = body.length > LARGE_BODY_CHARACTERS ? body : UTF8.decode(body);
    const request = { ...work.request, id, body: { kind: work.bodyKind, text } };
    const cancel = (): void => this.cancel(id);
    signal.addEventListener("abort", cancel, { once: true });
    try {
      return await this.#answerHere(work.kind, request);
    } finally {
      signal.removeEventListener("abort", cancel);
    }
  }

  /** Writes a command that another node has passed on, if it is one that may be. */
  async #takeWrite(
    payload: Uint8Array,
    { format, credentials, judge }: Pick<WriteInCall, "format" | "credentials"> & {
      readonly judge: WriteJudge | undefined;
    },
  ): Promise<WriteOutcome> {
    const { node } = this.require();
    const kind = kindByteOf(payload);
    // What else there is a node sends for itself, and it changes no data.
    if (judge !== undefined && kind === KIND.execute) {
      await judge(credentials, { hasRows: ((payload[OFFSET.flags] ?? 0) & FLAG.rows) !== 0 });
    }
    // The entry of strong reads takes no room: they go on where writes are refused (rules A3, A5).
    if (kind !== KIND.barrier) node.assertWritable();
    else if (!node.isLeader) throw notLeader();
    // In the log it would stop every node that cannot read it: one of a newer build may have sent it (F1).
    checkCommand(payload);
    if (!PASSED_ON.has(kind)) {
      throw new OperatingError("bad_request", "Cannot take this kind of command from another node");
    }
    return await node.write(payload, format);
  }

  /** A read. */
  query(request: QueryRequest): Promise<Answer> {
    return this.#answer("query", request);
  }

  /** Reads and writes mixed: a read when every statement is one and it has no key, else one log entry. */
  request(request: MixedRequest): Promise<Answer> {
    // Whether its statements read or write would be judged by the schema of now, not by that of the first time.
    return request.idempotencyKey === undefined
      ? this.#answer("request", request)
      : this.#write(request, { rows: true });
  }

  /** Answers on this node or has the leader answer, and anew when leadership has moved in between. */
  async #answer(kind: "query" | "request", request: QueryRequest): Promise<Answer> {
    const { node, forwarding } = this.require();
    this.#assertTakable(request);
    for (let attempt = 1;; attempt++) {
      const isFollower = !node.isLeader;
      try {
        const isElsewhere = forwarding !== undefined && isFollower && this.#isForLeader(request);
        if (!isElsewhere) return await this.#answerHere(kind, request);
        return await (kind === "query"
          ? this.#forward(kind, request)
          : this.#requestOfLeader(request));
      } catch (error) {
        const isAgain = forwarding !== undefined && isCode(error, "not_leader") &&
          await this.#mayAsk(request, { attempt, isFollower });
        if (!isAgain) throw error;
      }
    }
  }

  /** Runs what may be a read by its level, and a second time if meanwhile somebody else may have led (rule E4). */
  async #answerHere(kind: "query" | "request", request: QueryRequest): Promise<Answer> {
    const { node, stateMachine } = this.require();
    const unified = kind === "request";
    this.#assertTrusted();
    const ground = this.#groundOf(request);
    const { raftIndex, isOwnWord } = ground instanceof Promise ? await ground : ground;
    this.#assertTrusted();
    let outcome = await stateMachine.query(isOwnWord ? copyOf(request) : request, { unified });
    if (isOwnWord && outcome.kind === "answer" && !node.isFollowed) {
      if (typeof outcome.results !== "string") await outcome.results.cancel();
      await node.confirmRead(weakTimeoutMs(request));
      outcome = await stateMachine.query(request, { unified });
    }
    if (outcome.kind === "write") {
      assert(unified, "Database: a query turned into a write");
      return await this.#propose(outcome.payload, request);
    }
    return { results: outcome.results, raftIndex, stateIndex: outcome.index };
  }

  /**
   * A request that writes gets its name here, so that it happens once (rule X1); one that only reads is for the
   * leader to answer. Which it is depends on the schema that this node has by now, and the leader looks for itself
   * again.
   */
  async #requestOfLeader(request: QueryRequest): Promise<Answer> {
    const { stateMachine } = this.require();
    const outcome = await stateMachine.query(copyOf(request), { unified: true });
    if (outcome.kind === "write") return await this.#propose(outcome.payload, request);
    if (typeof outcome.results !== "string") await outcome.results.cancel();
    return await this.#forward("request", request);
  }

  /**
   * This node's own data, which misses nothing that was acknowledged, unless `isStale` will do: then the data is as it
   * is, and no leader is needed. So the leader has no more to do with it than with a read.
   */
  async backup(
    request: BackupRequest,
    { isStale, timeoutMs }: { readonly isStale: boolean; readonly timeoutMs: number },
  ): Promise<Backup> {
    const { stateMachine } = this.require();
    if (!isStale) await this.#catchUp(timeoutMs);
    return await stateMachine.backup(request);
  }

  /** SQL to execute in the place of what a client loads. */
  async readLoad(source: LoadSource): Promise<Uint8Array<ArrayBuffer>> {
    const { stateMachine } = this.require();
    return await stateMachine.readLoad(source);
  }

  /** Waits for all that was acknowledged before, also by a leader that is elected meanwhile. */
  async #catchUp(timeoutMs: number): Promise<void> {
    const { node } = this.require();
    for (let attempt = 1;; attempt++) {
      try {
        this.#assertTrusted();
        await node.confirmRead(timeoutMs);
        return this.#assertTrusted();
      } catch (error) {
        if (!isCode(error, "not_leader") || attempt >= LEADER_ATTEMPTS_MAX) throw error;
        const leaderId = await node.leaderWaits.untilKnown(Math.min(timeoutMs, LEADER_WAIT_MS_MAX));
        if (leaderId === NOBODY) throw error;
      }
    }
  }

  async #forward(kind: "query" | "request", request: QueryRequest): Promise<Answer> {
    const { forwarding } = this.require();
    assert(forwarding !== undefined, "Database: nobody to forward to");
    const { body, leaderTimeoutMs: timeoutMs, credentials, ...rest } = request;
    const bytes = typeof body.text === "string" ? ENCODER.encode(body.text) : body.text;
    const work = { kind, bodyKind: body.kind, request: rest } as const;
    return await this.#cancelable(
      request.id,
      (signal) => forwarding.read(work, bytes, { timeoutMs, signal, credentials }),
    );
  }

  /** Waits for something that ends when the client is gone. */
  async #cancelable<T>(id: number, wait: (signal: AbortSignal) => Promise<T>): Promise<T> {
    const abort = new AbortController();
    this.#waiting.set(id, abort);
    try {
      return await wait(abort.signal);
    } finally {
      this.#waiting.delete(id);
    }
  }

  /** Ends a query whose client is gone. */
  cancel(id: number): void {
    this.#opened?.stateMachine.cancelQuery(id);
    this.#waiting.get(id)?.abort();
  }

  /**
   * Whether the leader must answer, since this node's state is not to be trusted. Otherwise the leader is asked for
   * an index alone, which costs half as much and misses no more.
   */
  #isForLeader(request: QueryRequest): boolean {
    return this.#levelOf(request) !== "none" && this.require().node.isQuarantined;
  }

  /** Rule V2. A leader answers as if it led no more: another one is about to, and the request looks for that one. */
  #assertTrusted(): void {
    const { node } = this.require();
    if (!node.isQuarantined) return;
    if (node.isLeader) throw notLeader();
    throw new OperatingError("quarantined", QUARANTINED);
  }

  #levelOf({ level }: QueryRequest): Exclude<QueryRequest["level"], "auto"> {
    return level === "auto" ? this.require().node.automaticLevel : level;
  }

  /** What no leader would take does not wait for one. @throws {OperatingError} as `parseStatements`. */
  #assertTakable(request: QueryRequest): void {
    const { node } = this.require();
    if (node.leaderId !== NOBODY || this.#levelOf(request) === "none") return;
    if (request.body.text.length <= LARGE_BODY_CHARACTERS) parseStatements(request.body);
  }

  /**
   * Waits a little for a leader, unless forwarding has done so in vain.
   * @returns whether a request that was refused may be tried with it.
   */
  async #mayAsk(
    request: QueryRequest,
    { attempt, isFollower }: { readonly attempt: number; readonly isFollower: boolean },
  ): Promise<boolean> {
    const { body, leaderTimeoutMs = LEADER_WAIT_MS_MAX } = request;
    // A large body may have gone to the thread that parses it: nothing of it is left here then.
    const isGone = typeof body.text !== "string" && body.text.length === 0;
    if (isGone || attempt >= LEADER_ATTEMPTS_MAX) return false;
    const hasEntry = this.#levelOf(request) === "strong";
    const hasWaited = isFollower && (hasEntry || this.#isForLeader(request));
    const waitMs = hasWaited ? 0 : Math.min(leaderTimeoutMs, LEADER_WAIT_MS_MAX);
    return await this.require().node.leaderWaits.untilKnown(waitMs) !== NOBODY;
  }

  /** What a read rests on, once its level allows it to run. A promise only where it has to wait. */
  #groundOf(request: QueryRequest): ReadGround | Promise<ReadGround> {
    const { node } = this.require();
    this.#hasQueried = true;
    if (request.minIndex !== undefined) return this.#waitForIndex(request, request.minIndex);
    switch (this.#levelOf(request)) {
      case "none":
        node.assertFresh(request);
        return CONFIRMED;
      case "weak":
        return node.isLeader && node.mayReadWeakly()
          ? OWN_WORD
          : this.#confirm(weakTimeoutMs(request));
      case "linearizable":
        // A learner may have answered with what is committed and not applied here yet.
        return node.loop.isAlone && node.isLeader && node.mayReadWeakly()
          ? CONFIRMED
          : this.#confirm(request.linearizableTimeoutMs);
      case "strong":
        return this.#barrier(request);
    }
  }

  async #waitForIndex(
    request: QueryRequest,
    { index, timeoutMs }: NonNullable<QueryRequest["minIndex"]>,
  ): Promise<ReadGround> {
    const { node } = this.require();
    await this.#cancelable(
      request.id,
      (signal) => node.untilApplied(logIndex(index), timeoutMs, signal),
    );
    const { minIndex: _, ...rest } = request;
    return await this.#groundOf(rest);
  }

  async #confirm(timeoutMs: number): Promise<ReadGround> {
    await this.require().node.confirmRead(timeoutMs);
    return CONFIRMED;
  }

  /** Waits for an entry behind all that was acknowledged before, until it is applied here. */
  async #barrier(request: QueryRequest): Promise<ReadGround> {
    const { node, forwarding } = this.require();
    if (forwarding === undefined || node.isLeader) {
      return { raftIndex: await node.barrier(), isOwnWord: false };
    }
    const timeoutMs = weakTimeoutMs(request);
    const raftIndex = await forwarding.barrier(timeoutMs);
    await node.untilApplied(raftIndex, timeoutMs);
    return { raftIndex, isOwnWord: false };
  }

  /** The open node. @throws {OperatingError} `not_ready` while it opens. */
  require(): OpenedNode {
    if (this.#opened === undefined) throw new OperatingError("not_ready", "store not open");
    return this.#opened;
  }
}

/** How an interactive transaction runs, each time. */
function replayOptions(
  { body }: { readonly body: RequestBody },
  { nowMs, seed, digest }: TransactionMark,
): Parameters<typeof encodeExecuteBody>[0] {
  const replay = { nowMs, seed, digest: parseEntryChain(digest || NO_DIGEST) };
  return { body, transaction: false, rows: true, timeoutMs: 0, replay };
}

/** A large body goes to the thread that parses it and is gone: a copy of it goes. */
function copyOf(request: QueryRequest): QueryRequest {
  const { body } = request;
  if (typeof body.text === "string") return request;
  return { ...request, body: { ...body, text: body.text.slice() } };
}

/** How long a read that is not linearizable waits for another node: as long as its client says. */
function weakTimeoutMs({ leaderTimeoutMs = FORWARD_TIMEOUT_MS_DEFAULT }: QueryRequest): number {
  return leaderTimeoutMs;
}
