/**
 * Serves a client's read at its consistency level, here or through the leader. A mixed request that
 * turns out to write goes on to requests/write_requests.ts.
 */
import { assert } from "../../base/errors/assert.ts";
import { failureOf, isCode, notLeader, OperatingError } from "../../base/errors/errors.ts";
import { type LogIndex, logIndex } from "../../base/names/ids.ts";
import { InFlightMap } from "../../base/collections/in_flight_map.ts";
import { LARGE_BODY_CHARACTERS } from "../../base/limits.ts";
import { HealingError } from "../../base/names/named_database.ts";
import { addToCounter } from "../../base/telemetry/statement_counters.ts";
import { statementCountOf } from "../../command/command_reader.ts";
import { encodeForwardedRead } from "../../command/hrana/peer_json.ts";
import { parseStatements } from "../../command/parsing/statement_parser.ts";
import {
  bodyLength,
  type DatabaseResponse,
  FORMAT,
  isTransferred,
  type QueryRequest,
  type ReadLevel,
} from "../../command/request.ts";
import { NO_NODE } from "../../raft/types.ts";
import { ActiveQuery, type Activities } from "./activities.ts";
import { countForwarded } from "./forwarding/forward_counters.ts";
import { callLeader } from "./forwarding/leader_call.ts";
import { isDiskStall } from "../member/health/impairment.ts";
import { FORWARD_TIMEOUT_MS_DEFAULT, LEADER_WAIT_MS_MAX } from "../limits.ts";
import type { OpenedNode } from "./opened_node.ts";
import type { DatabasesPort } from "../ports/clients.ts";
import type { WriteRequests } from "./write_requests.ts";
import { type ConfirmedLevel, isAnswerAt } from "../member/read/read_confirmations.ts";
import { STALLED } from "../member/read/stalled_reads.ts";

const ENCODER = new TextEncoder();

/** How a read satisfies its consistency level. */
interface ReadBasis {
  /** The barrier entry of a strong read; otherwise 0. */
  readonly raftIndex: LogIndex | 0;
  /** The index that a confirmation has given the read. */
  readonly confirmedIndex?: LogIndex;
}

const CONFIRMED: ReadBasis = { raftIndex: 0 };

/** One per process. */
export class ReadRequests {
  /** Whether any client has queried this node. */
  hasQueried = false;
  /** The reads that have run here, outside transactions. */
  count = 0;
  readonly #opened: () => OpenedNode;
  readonly #named: DatabasesPort;
  readonly #activities: Activities;
  readonly #writes: Pick<WriteRequests, "propose">;
  /** Reads that wait for another node or for an index, by query id, so they can be canceled. */
  readonly #waiting = new InFlightMap<AbortController>();
  /** The ids of the mixed requests among them that the leader has. */
  readonly #forwardedMixed = new Set<number>();

  /** @param opened throws `not_ready` during startup. */
  constructor(
    opened: () => OpenedNode,
    { named, writes, activities }: {
      readonly activities: Activities;
      readonly named: DatabasesPort;
      readonly writes: Pick<WriteRequests, "propose">;
    },
  ) {
    this.#opened = opened;
    this.#named = named;
    this.#activities = activities;
    this.#writes = writes;
  }

  /** Serves a read locally or through the leader, and retries if leadership changes. */
  async read(kind: "query" | "request", request: QueryRequest): Promise<DatabaseResponse> {
    const { status, reads } = this.#opened();
    this.#assertWellFormed(request);
    const searchMs = request.level === "default" ? reads.local?.searchLeftMs ?? 0 : 0;
    if (searchMs > 0) await this.searchLeader(weakTimeoutMs(request));
    const isFollower = !status.isLeader;
    const active = new ActiveQuery(request, this);
    const number = this.#activities.add(active);
    let response: DatabaseResponse;
    try {
      response = await this.#readOnce(kind, request);
    } catch (error) {
      response = await this.#readAgain(kind, request, { error, isFollower }).catch((last) => {
        this.#activities.remove(number);
        throw active.explain(last);
      });
    }
    const { results, raftIndex, stateIndex } = response;
    const isWrite = raftIndex > 0 && stateIndex === undefined;
    if (typeof results !== "string" && !isWrite) {
      return {
        ...response,
        results: active.follow(results, () => this.#activities.remove(number)),
      };
    }
    this.#activities.remove(number);
    return response;
  }

  /** @throws the first attempt's `error`, unless another leader may serve the read. */
  async #readAgain(
    kind: "query" | "request",
    request: QueryRequest,
    { error, isFollower }: { readonly error: unknown; readonly isFollower: boolean },
  ): Promise<DatabaseResponse> {
    const { status } = this.#opened();
    // A large body may have been transferred to the parser thread, which leaves it empty here.
    const isGone = isTransferred(request.body) && request.body.text.length === 0;
    if (isGone || !isCode(error, "not_leader")) throw error;
    const hasWaited = isFollower &&
      (this.#levelOf(request) === "strong" || this.#mustForward(request));
    if (hasWaited && status.leaderId === NO_NODE) throw notLeader();
    // Healing can take longer than an election, and so can the handover of a damaged leader.
    const limitMs = this.#hasFault(request) ? Infinity : LEADER_WAIT_MS_MAX;
    return await this.#underLeader(
      Math.min(weakTimeoutMs(request), limitMs),
      () => this.#readOnce(kind, copyOf(request)),
    ).catch((error) => {
      if (!isCode(error, "not_leader") || !this.#hasFault(request)) throw error;
      throw this.#opened().stateMachine.named.refusal(request.database) ?? error;
    });
  }

  /** After a start, a local read (E8) waits until there is a leader, or this node has given up on one. */
  async searchLeader(timeoutMs = FORWARD_TIMEOUT_MS_DEFAULT): Promise<void> {
    const { status: { clock, leaderWaiters }, status, reads: { local } } = this.#opened();
    const deadlineMs = clock.monotonicMs() + timeoutMs;
    while (local !== undefined && status.leaderId === NO_NODE && local.ageMs < local.ageMsMax) {
      const leftMs = Math.min(local.searchLeftMs, deadlineMs - clock.monotonicMs());
      if (leftMs <= 0 || leaderWaiters.isStopping) return;
      await leaderWaiters.untilKnown(Math.ceil(leftMs));
    }
  }

  /** Whether a read-only transaction may run here, on a local read (E8). */
  readsLocally(database: number | undefined): boolean {
    const { status, reads: { local, isBehind } } = this.#opened();
    return local?.isFresh() === true && !(isBehind && local.awaitedIndex(database) !== undefined) &&
      !isDiskStall(status.impairment) && !this.#hasFault({ database });
  }

  /** Waits until the snapshot of such a transaction may be taken. */
  async untilLocalRead(database: number | undefined): Promise<void> {
    const { reads } = this.#opened();
    await this.#untilLeaderConfirms(FORWARD_TIMEOUT_MS_DEFAULT, async (timeoutMs) => {
      const basis = await this.#localBasis({ database, freshnessMs: 0 }, timeoutMs);
      if (basis === STALLED) await reads.confirm(timeoutMs);
      await reads.untilApplied(reads.answeredIndex, timeoutMs);
    });
  }

  #readOnce(kind: "query" | "request", request: QueryRequest): Promise<DatabaseResponse> {
    const { status } = this.#opened();
    if (status.isLeader || !this.#mustForward(request)) {
      return this.readLocally(kind, request);
    }
    // A stalled node cannot consult its database to tell a read from a write.
    return kind === "query" || status.stall !== undefined || this.#hasFault(request)
      ? this.#forward(kind, request)
      : this.#forwardMixed(request);
  }

  /** Runs `work` once there is a leader, and again while the leader changes, all within `timeoutMs`. */
  #underLeader<Result>(timeoutMs: number, work: () => Promise<Result>): Promise<Result> {
    const { status } = this.#opened();
    const deadlineMs = status.clock.monotonicMs() + timeoutMs;
    return callLeader(status, {
      deadlineMs,
      leaderWaitMs: timeoutMs,
      isRepeatable: false,
      local: work,
    });
  }

  #hasFault({ database }: Pick<QueryRequest, "database">): boolean {
    const { named } = this.#opened().stateMachine;
    if (!database) return named.defaultDamage.isHealing;
    // A node that is behind may know of a database only from the leader.
    return named.hasFault(database) || named.find(database) === undefined;
  }

  /** A read of a damaged database (V3) is tried again: through the leader, or when the leader has healed it. */
  readLocally(kind: "query" | "request", request: QueryRequest): Promise<DatabaseResponse> {
    return this.#readAtLevel(kind, request).catch((error) => {
      throw this.awaitsHealing(error, request) ? notLeader({ cause: error }) : error;
    });
  }

  /** Whether `error` comes from damage that this node is healing, or has just healed. */
  awaitsHealing(error: unknown, { database }: Pick<QueryRequest, "database">): boolean {
    if (error instanceof HealingError) return true;
    if (!isCode(error, "quarantined")) return false;
    const { named } = this.#opened().stateMachine;
    return database ? named.isHealing(database) : named.defaultDamage.isHealing;
  }

  /** Runs a possible read at its consistency level. */
  async #readAtLevel(kind: "query" | "request", request: QueryRequest): Promise<DatabaseResponse> {
    const { status, reads, stateMachine } = this.#opened();
    const unified = kind === "request";
    if (isDiskStall(status.stall)) status.assertNotStalled();
    reads.assertReadable();
    const basis = this.#basisOf(request);
    // The query runs while the confirmation travels, unless a write is likely to outdate it.
    const early = basis instanceof Promise && this.#isConfirmable(request) && status.isQuiet
      ? stateMachine.readers.queryShort(request, { unified })
      : undefined;
    let known: ReadBasis | typeof STALLED;
    try {
      known = basis instanceof Promise ? await basis : basis;
    } catch (error) {
      // A mixed request that writes needs no read level, and outwaits a long write (A4).
      const mayWrite = unified && isCode(error, "timeout") && reads.isApplyStalled;
      const payload = mayWrite ? await this.#writeIn(request) : undefined;
      if (payload === undefined) throw error;
      return await this.#proposeMixed(payload, request);
    }
    // Only a follower gives up waiting, and the caller now forwards the read.
    if (known === STALLED) throw notLeader();
    const { raftIndex, confirmedIndex } = known;
    const seen = early === undefined ? undefined : await early;
    reads.assertReadable();
    const outcome = isAnswerAt(seen, confirmedIndex)
      ? seen
      : await stateMachine.readers.query(request, { unified });
    if (outcome.kind === "write") {
      assert(unified, "ReadRequests: a query turned into a write");
      return await this.#proposeMixed(outcome.payload, request);
    }
    this.count += 1;
    if (request.database && outcome.index > status.appliedIndex) {
      await this.untilSettingsKnown(outcome.index, outcome.results);
    }
    return { results: outcome.results, raftIndex, stateIndex: outcome.index };
  }

  /** @see DatabasesPort.untilKnown */
  async untilSettingsKnown(index: number, content: DatabaseResponse["results"]): Promise<void> {
    const failure = await failureOf(this.#named.untilKnown(index));
    if (failure === undefined) return;
    if (typeof content !== "string") await content.cancel();
    throw failure;
  }

  /** Whether a ReadIndex is all that the read may have to wait for. */
  #isConfirmable(request: QueryRequest): boolean {
    const level = this.#levelOf(request);
    return request.minIndex === undefined && (level === "weak" || level === "linearizable");
  }

  /**
   * Confirms the reads that an HTTP thread runs itself.
   * @returns the index that they must see; undefined if they must come here, to fail or wait.
   */
  async confirmReads(timeoutMs: number, level: ConfirmedLevel): Promise<LogIndex | undefined> {
    try {
      const basis = await this.#confirm(timeoutMs, level);
      return basis === STALLED ? undefined : basis.confirmedIndex;
    } catch (error) {
      if (error instanceof OperatingError) return undefined;
      throw error;
    }
  }

  /**
   * Forwards a mixed request. A write gets its deduplication id here, so that it is applied
   * once (X1); a read goes to the leader as it is. The classification uses this node's current
   * schema, and the leader repeats it.
   */
  async #forwardMixed(request: QueryRequest): Promise<DatabaseResponse> {
    const payload = await this.#writeIn(request);
    return await (payload === undefined
      ? this.#forward("request", request)
      : this.#proposeMixed(payload, request));
  }

  /** Proposes a mixed request that has turned out to write. */
  #proposeMixed(payload: Uint8Array, request: QueryRequest): Promise<DatabaseResponse> {
    if (request.body.kind !== "parsed") addToCounter("request_stmts_rx", statementCountOf(payload));
    return this.#writes.propose(payload, request);
  }

  /** The command of a mixed request that writes, by this node's current schema; else undefined. */
  async #writeIn(request: QueryRequest): Promise<Uint8Array | undefined> {
    const { stateMachine } = this.#opened();
    const outcome = await stateMachine.readers.query(copyOf(request), { unified: true });
    if (outcome.kind === "write") return outcome.payload;
    if (typeof outcome.results !== "string") await outcome.results.cancel();
    return undefined;
  }

  /** Waits until all acknowledged writes are applied here. Retries if the leader changes. */
  async catchUp(timeoutMs: number): Promise<void> {
    await this.#untilLeaderConfirms(timeoutMs, () => this.#opened().reads.confirm(timeoutMs));
  }

  async #untilLeaderConfirms(
    timeoutMs: number,
    wait: (timeoutMs: number) => Promise<unknown>,
  ): Promise<void> {
    const { reads } = this.#opened();
    const confirm = async (): Promise<void> => {
      reads.assertReadable();
      await wait(timeoutMs);
      reads.assertReadable();
    };
    try {
      await confirm();
    } catch (error) {
      if (!isCode(error, "not_leader")) throw error;
      await this.#underLeader(Math.min(timeoutMs, LEADER_WAIT_MS_MAX), confirm);
    }
  }

  async #forward(kind: "query" | "request", request: QueryRequest): Promise<DatabaseResponse> {
    const { forwarding } = this.#opened();
    const { body, leaderTimeoutMs: timeoutMs, credentials, address: _, ...rest } = request;
    const text = body.kind === "parsed" ? encodeForwardedRead(body) : body.text;
    const bytes = typeof text === "string" ? ENCODER.encode(text) : text;
    const bodyKind = body.kind === "parsed" ? "hrana" : body.kind;
    const format = rest.format & ~FORMAT.protobuf;
    const level = this.#levelToForward(request);
    const work = { kind, bodyKind, request: { ...rest, format, ...level } } as const;
    const response = this.#cancelable(
      request.id,
      (signal) => forwarding.read(work, bytes, { timeoutMs, signal, credentials }),
    );
    const counted = countForwarded(kind === "query" ? "queries" : "requests", response);
    if (kind === "request") this.#forwardedMixed.add(request.id);
    return await counted.finally(() => this.#forwardedMixed.delete(request.id)) ??
      await this.readLocally(kind, request);
  }

  mayWriteOnLeader(id: number): boolean {
    return this.#forwardedMixed.has(id);
  }

  /** The leader may have applied less than a local read (E8) has shown here, so `weak` would not do after one. */
  #levelToForward(
    request: QueryRequest,
  ): Partial<Pick<QueryRequest, "level" | "linearizableTimeoutMs">> {
    if (request.level !== "default") return {};
    return this.#opened().reads.local === undefined
      ? { level: "weak" }
      : { level: "linearizable", linearizableTimeoutMs: weakTimeoutMs(request) };
  }

  /** Runs a wait that `cancel(id)` aborts when the client disconnects. */
  async #cancelable<T>(id: number, wait: (signal: AbortSignal) => Promise<T>): Promise<T> {
    const abort = new AbortController();
    this.#waiting.set(id, abort);
    try {
      return await wait(abort.signal);
    } finally {
      this.#waiting.delete(id);
    }
  }

  /** Cancels a query whose client has disconnected. */
  cancel(id: number): void {
    this.#opened().stateMachine.readers.cancelQuery(id);
    this.#waiting.get(id)?.abort();
  }

  /**
   * Whether a follower must forward the read, because it is quarantined or lacks the database (V3), or a long
   * write (A4) or an impairment (E7) holds up its apply. Otherwise the leader is asked only for an index, which costs
   * half as much and is equally consistent.
   */
  #mustForward(request: QueryRequest): boolean {
    const { status, reads } = this.#opened();
    return isDiskStall(status.impairment) || this.#hasFault(request) ||
      this.#levelOf(request) !== "none" && reads.isBehind;
  }

  /** It stays `default` for a local read (E8) that has to wait. */
  #levelOf({ level, freshnessMs, database }: QueryRequest): Exclude<ReadLevel, "auto"> {
    const { local, automaticLevel } = this.#opened().reads;
    if (level !== "default") return level === "auto" ? automaticLevel : level;
    if (local === undefined) return "weak";
    const isCurrent = local.awaitedIndex(database) === undefined && local.isFresh(freshnessMs);
    return isCurrent ? "none" : "default";
  }

  /**
   * Rejects a malformed request now, so that it does not wait for a leader first.
   * @throws {OperatingError} as `parseStatements`.
   */
  #assertWellFormed(request: QueryRequest): void {
    const { status } = this.#opened();
    if (status.leaderId !== NO_NODE || this.#levelOf(request) === "none") return;
    if (bodyLength(request.body) <= LARGE_BODY_CHARACTERS) parseStatements(request.body);
  }

  /**
   * Waits until the read's consistency level allows it to run. Returns a promise only if it has to
   * wait.
   */
  #basisOf(request: QueryRequest): ReadBasis | Promise<ReadBasis | typeof STALLED> {
    const { status, reads, members } = this.#opened();
    this.hasQueried = true;
    if (request.minIndex !== undefined) return this.#waitForIndex(request, request.minIndex);
    if (reads.answeredIndex > status.appliedIndex) {
      const timeoutMs = weakTimeoutMs(request);
      return this.#waitForIndex(request, { index: reads.answeredIndex, timeoutMs });
    }
    switch (this.#levelOf(request)) {
      case "none":
        return request.level === "default" || request.freshnessMs === 0
          ? CONFIRMED
          : this.#ifFresh(request);
      case "default":
        return this.#localBasis(request, weakTimeoutMs(request));
      case "weak":
        return status.isLeader && reads.mayReadWeakly()
          ? CONFIRMED
          : this.#confirm(weakTimeoutMs(request), "weak");
      case "linearizable":
        // With learners, one of them may have served committed entries that are not applied here
        // yet.
        return members.isAlone && status.isLeader && reads.mayReadWeakly()
          ? CONFIRMED
          : this.#confirm(request.linearizableTimeoutMs);
      case "strong":
        return this.#strong(request);
    }
  }

  #ifFresh(request: QueryRequest): ReadBasis | Promise<ReadBasis> {
    const { reads } = this.#opened();
    const check = (): ReadBasis => {
      reads.assertFresh(request);
      return CONFIRMED;
    };
    return reads.untilHeartbeat(request)?.then(check) ?? check();
  }

  async #waitForIndex(
    request: QueryRequest,
    { index, timeoutMs }: NonNullable<QueryRequest["minIndex"]>,
  ): Promise<ReadBasis | typeof STALLED> {
    const { reads } = this.#opened();
    await this.#cancelable(
      request.id,
      (signal) => reads.untilApplied(logIndex(index), timeoutMs, signal),
    );
    const { minIndex: _, ...rest } = request;
    return await this.#basisOf(rest);
  }

  /** Waits until a local read (E8) may run. A confirmation ends the wait for a client's entry if the leader is lost. */
  async #localBasis(
    { database, freshnessMs }: Pick<QueryRequest, "database" | "freshnessMs">,
    timeoutMs: number,
  ): Promise<ReadBasis | typeof STALLED> {
    const { status, reads } = this.#opened();
    if (reads.local?.isFresh(freshnessMs) !== true) return await this.#confirm(timeoutMs);
    const index = reads.local.awaitedIndex(database);
    if (index === undefined) return CONFIRMED;
    const applied = reads.untilApplied(index, timeoutMs).then(() => CONFIRMED);
    return await (index <= status.commitIndex
      ? reads.stalled.unlessStalled(applied)
      : Promise.race([applied, this.#confirm(timeoutMs)]));
  }

  async #confirm(
    timeoutMs: number,
    level: ConfirmedLevel = "linearizable",
  ): Promise<ReadBasis | typeof STALLED> {
    const { status, reads } = this.#opened();
    const confirmed = level === "weak" ? reads.confirmWeakly(timeoutMs) : reads.confirm(timeoutMs);
    const outcome = await (status.isLeader ? confirmed : reads.stalled.unlessStalled(confirmed));
    if (outcome === STALLED) return STALLED;
    return { raftIndex: 0, confirmedIndex: outcome };
  }

  /** A barrier would wait behind a long write, so the equally consistent ReadIndex replaces it. */
  async #strong(request: QueryRequest): Promise<ReadBasis | typeof STALLED> {
    const { status, reads } = this.#opened();
    const basis = reads.isApplyStalled
      ? STALLED
      : await reads.stalled.unlessStalled(this.#barrier(request));
    return basis === STALLED && status.isLeader
      ? await this.#confirm(weakTimeoutMs(request))
      : basis;
  }

  /** Waits until this node has applied a barrier entry that follows all acknowledged writes. */
  async #barrier(request: QueryRequest): Promise<ReadBasis> {
    const { status, writes, reads, forwarding } = this.#opened();
    if (status.isLeader) {
      return { raftIndex: await writes.barrier() };
    }
    const timeoutMs = weakTimeoutMs(request);
    const raftIndex = await forwarding.barrier(timeoutMs);
    await reads.untilApplied(raftIndex, timeoutMs);
    return { raftIndex };
  }
}

/** Copies a large body, because it is transferred to the parser thread and lost to this one. */
function copyOf(request: QueryRequest): QueryRequest {
  const { body } = request;
  if (!isTransferred(body)) return request;
  return { ...request, body: { ...body, text: body.text.slice() } };
}

/** How long a read other than a linearizable one waits for another node. */
function weakTimeoutMs({ leaderTimeoutMs = FORWARD_TIMEOUT_MS_DEFAULT }: QueryRequest): number {
  return leaderTimeoutMs;
}
