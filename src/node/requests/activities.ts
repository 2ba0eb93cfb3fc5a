/**
 * The queries, writes and transactions that are in progress on this node, for an operator to see and to
 * cancel. A query or a write is listed on the node that got it, even while the leader works on it.
 */
import { ReasonError } from "../../base/errors/error_reasons.ts";
import { isCode } from "../../base/errors/errors.ts";
import { InFlightMap } from "../../base/collections/in_flight_map.ts";
import { LARGE_BODY_CHARACTERS } from "../../base/limits.ts";
import type { Clock } from "../../base/os/clock.ts";
import { firstKeyword, isScript } from "../../base/sql_text/statements.ts";
import type { Activity } from "../../command/activity.ts";
import { keepSql, shortSql, shortSqlOfCommand } from "../../command/parsing/short_sql.ts";
import {
  bodyLength,
  type DatabaseResponse,
  isTransferred,
  type QueryRequest,
  type RequestClient,
} from "../../command/request.ts";

/** How long a cancellation is repeated, because the work may not be cancelable yet, and how often. */
const CANCEL_MS_MAX = 2_000;
const CANCEL_RETRY_MS = 20;

/** Takes a write out of the line for the write lock (F2) on the leader, if it waits there. */
export type Withdraw = (sent: Uint8Array) => Promise<unknown>;

/** A query, a write or a transaction. */
export interface Work {
  readonly client: RequestClient;
  /** Whether it has ended because of `cancel`, and no attempt of it has any effect; undefined if unknown. */
  readonly isCanceled: boolean | undefined;
  readonly hasLock?: boolean;
  describe(): Pick<Activity, "kind" | "state" | "sql">;
  /** Does nothing if it cannot be canceled now. */
  cancel(withdraw: Withdraw): unknown;
}

interface Entry {
  readonly number: number;
  readonly work: Work;
  readonly startedMs: number;
}

/** One per process. */
export class Activities {
  readonly #clock: () => Clock;
  readonly #entries = new InFlightMap<Entry>();
  #lastNumber = 0;

  constructor(clock: () => Clock) {
    this.#clock = clock;
  }

  /** @returns its number, for `remove`. */
  add(work: Work): number {
    const number = ++this.#lastNumber;
    this.#entries.set(number, { number, work, startedMs: this.#clock().monotonicMs() });
    return number;
  }

  remove(number: number): void {
    this.#entries.delete(number);
  }

  /** The holders of write locks come first, and then the oldest. */
  list(): readonly { readonly number: number; readonly work: Work; readonly ageMs: number }[] {
    const [nowMs, all] = [this.#clock().monotonicMs(), this.#entries.items()];
    // A mixed request that has turned out to write is there twice.
    const writing = new Set(all.map(({ work }) => work instanceof ActiveWrite && work.client.id));
    return all.filter(({ work }) => !(work instanceof ActiveQuery && writing.has(work.client.id)))
      .sort((left, right) => Number(right.work.hasLock ?? 0) - Number(left.work.hasLock ?? 0))
      .map(({ number, work, startedMs }) => ({ number, work, ageMs: nowMs - startedMs }));
  }

  /** @returns undefined if it may go on all the same. */
  async cancel(number: number, withdraw: Withdraw): Promise<"aborted" | "finished" | undefined> {
    const [clock, work] = [this.#clock(), this.#entries.get(number)?.work];
    const untilMs = clock.monotonicMs() + CANCEL_MS_MAX;
    while (this.#entries.has(number)) {
      if (clock.monotonicMs() >= untilMs) return undefined;
      await work?.cancel(withdraw);
      await clock.sleep(CANCEL_RETRY_MS);
    }
    if (work !== undefined && work.isCanceled === undefined) return undefined;
    return work?.isCanceled === true ? "aborted" : "finished";
  }
}

interface Reads {
  cancel(id: number): void;
  /** Whether it is a mixed request that the leader has, and may run as a write. */
  mayWriteOnLeader(id: number): boolean;
}

export class ActiveQuery implements Work {
  readonly client: QueryRequest;
  isCanceled = false;
  readonly #reads: Reads;
  /** Only a body that moves to another thread is read at once. */
  readonly #keptSql: ReturnType<typeof keepSql> | undefined;
  #isCanceling = false;
  #streaming: AbortController | undefined;

  constructor(request: QueryRequest, reads: Reads) {
    this.client = request;
    this.#reads = reads;
    this.#keptSql = isTransferred(request.body) ? keepSql(request.body) : undefined;
  }

  #sql(): readonly string[] {
    return (this.#keptSql ?? keepSql(this.client.body))();
  }

  describe(): ReturnType<Work["describe"]> {
    return { kind: "query", state: "running", sql: shortSql(this.#sql()) };
  }

  cancel(): void {
    if (this.#reads.mayWriteOnLeader(this.client.id) && !this.#onlySelects()) return;
    this.#isCanceling = true;
    if (this.#streaming === undefined) return this.#reads.cancel(this.client.id);
    this.isCanceled = true;
    this.#streaming.abort(new ReasonError("canceled_by_operator"));
  }

  #onlySelects(): boolean {
    return bodyLength(this.client.body) <= LARGE_BODY_CHARACTERS &&
      this.#sql().every((sql) => firstKeyword(sql) === "SELECT" && !isScript(sql));
  }

  /** @returns the error for the client. */
  explain(error: unknown): unknown {
    this.isCanceled = this.#isCanceling && isCode(error, "canceled");
    return this.isCanceled ? new ReasonError("canceled_by_operator") : error;
  }

  /** A query with a large result goes on while its client reads. */
  follow(results: Exclude<DatabaseResponse["results"], string>, onEnd: () => void): typeof results {
    const { signal } = this.#streaming = new AbortController();
    signal.addEventListener("abort", onEnd);
    return results.pipeThrough(new TransformStream({ flush: onEnd, cancel: onEnd }), { signal });
  }
}

export class ActiveWrite implements Work {
  readonly client: RequestClient & { readonly id?: number; readonly isAcknowledged?: boolean };
  isCanceled: Work["isCanceled"] = false;
  /** The command as it was last handed to a leader. */
  sent: Uint8Array;

  constructor(request: ActiveWrite["client"], command: Uint8Array) {
    this.client = request;
    this.sent = command;
  }

  describe(): ReturnType<Work["describe"]> {
    return { kind: "write", state: "running", sql: shortSqlOfCommand(this.sent) };
  }

  /** The clients of queued writes have their responses, and would never learn of the loss. */
  async cancel(withdraw: Withdraw): Promise<void> {
    if (this.client.isAcknowledged !== true) await withdraw(this.sent);
  }
}
