/** The client on whose behalf a pipeline runs. */
import { scopedId } from "../../auth/credentials.ts";
import { InterruptedError, OperatingError } from "../../../base/errors/errors.ts";
import { writeResultBytesMax } from "../../../base/os/deno_memory.ts";
import type { AttemptId, ReadLevel } from "../../../command/request.ts";
import type { NamedDatabase } from "../../../node/ports/named_databases.ts";
import type { TransactionClient } from "../../../node/ports/transaction.ts";
import type { StreamRequest } from "../protocol/request.ts";
import type { Failure } from "../protocol/response.ts";
import { effectsOf, type PipelineEffects, runsSql } from "./request_effects.ts";

/** Limit on the total results of one HTTP request, because the response is built in memory. */
export const RESULT_BYTES_MAX = 16 * 1024 * 1024;

/** The same with the results of a write that has run, because its client would take an error for a rollback. */
function writtenBytesMax(): number {
  return Math.min(writeResultBytesMax(), 4 * RESULT_BYTES_MAX);
}

type HranaLevel = Extract<ReadLevel, "default" | "weak" | "linearizable">;

/** Hrana has no levels. Any `level` in the URL only turns local reads (E8) off. */
export function hranaLevel(asked: ReadLevel | undefined): HranaLevel {
  return asked === "default" ? "default" : "weak";
}

export interface CallerOptions {
  /** The client's `Authorization` value; undefined if it has none or authentication is off. */
  readonly credentials: string | undefined;
  /** Undefined for the default database. */
  readonly database?: NamedDatabase | undefined;
  /** Whether its user has the permission `execute`. */
  readonly mayWrite: boolean;
  /** The consistency level of its reads; `default` if undefined. */
  readonly level?: HranaLevel | undefined;
  readonly usesProtobuf?: boolean | undefined;
  /** Whether it speaks Hrana 1 or 2, and so cannot ask whether its transaction is open. */
  readonly isBeforeHrana3?: boolean | undefined;
  /** The client's IP address. */
  readonly address?: string | undefined;
  /** From its `Idempotency-Key`, without the user. */
  readonly attempt?: AttemptId | undefined;
  /** How often other nodes have forwarded the pipeline. */
  readonly hops?: number;
  /** The node that has forwarded it last. */
  readonly relay?: number | undefined;
}

/** The part of a pipeline that runs on this node. */
interface RunningRequests {
  readonly requests: readonly StreamRequest[];
  /** @see Pipeline.firstAt */
  readonly firstAt: number;
  /** Before the first. */
  readonly isInTransaction: boolean;
}

/** One per pipeline. */
export class Caller implements TransactionClient {
  /** Identifies the pipeline in all its attempts (X3). Routing sets it if the client has given none. */
  attempt: AttemptId | undefined;
  /** The position of the running request in the client's pipeline, and of the step or statement in that. */
  requestAt = 0;
  stepAt = 0;
  /** @see Agreement.doubt */
  doubt: Failure | undefined;
  /** Whether its results may have `rowBytes`, because `pipelineParts` will write them. */
  takesRowBytes = false;
  readonly credentials: string | undefined;
  readonly mayWrite: boolean;
  readonly address: string | undefined;
  readonly database: NamedDatabase | undefined;
  readonly level: HranaLevel;
  readonly usesProtobuf: boolean;
  readonly isBeforeHrana3: boolean;
  readonly hops: number;
  readonly relay: number | undefined;
  #isDisconnected = false;
  #cancel: (() => void) | undefined;
  #characters = 0;
  #running: RunningRequests = { requests: [], firstAt: 0, isInTransaction: false };
  #effects: PipelineEffects | undefined;

  constructor(
    {
      credentials,
      mayWrite,
      address,
      attempt,
      hops = 0,
      relay,
      database,
      level = "default",
      usesProtobuf = false,
      isBeforeHrana3 = false,
    }: CallerOptions,
  ) {
    this.attempt = attempt;
    this.level = level;
    this.usesProtobuf = usesProtobuf;
    this.isBeforeHrana3 = isBeforeHrana3;
    this.database = database;
    this.address = address;
    this.relay = relay;
    this.credentials = credentials;
    this.mayWrite = mayWrite;
    this.hops = hops;
  }

  /** Call before the requests run. */
  onRequests(running: RunningRequests): void {
    [this.#running, this.#effects, this.doubt] = [running, undefined, undefined];
  }

  /** Most pipelines never need them. */
  get effects(): PipelineEffects {
    return this.#effects ??= effectsOf(this.#running.requests, this.#running);
  }

  /** Whether the pipeline may be repeated, and may write after what runs now, which takes so many steps. */
  repeatsWriteAfter(stepCount: number): boolean {
    if (this.attempt === undefined || !this.mayWrite) return false;
    const { requests, firstAt } = this.#running;
    const ownAt = this.requestAt - firstAt;
    const own = requests[ownAt];
    const hasLaterStep = own !== undefined && "steps" in own &&
      own.steps.length > this.stepAt + stepCount;
    // A long script need not be read.
    if (!hasLaterStep && requests.findLastIndex(runsSql) <= ownAt) return false;
    const [requestAt, stepAt] = this.effects.lastWrite ?? [-Infinity, 0];
    return requestAt > ownAt || requestAt === ownAt && stepAt >= this.stepAt + stepCount;
  }

  /** The id of what runs now: a write, or a transaction that begins. It does not include the user. */
  get position(): string {
    return `${this.attempt?.id},${this.requestAt}.${this.stepAt}`;
  }

  /** Adds the user to an id, so that nobody gets the stored results of another. */
  scoped(id: string): string {
    return scopedId(id, this.credentials);
  }

  /** Call before the pipeline is tried again. */
  onRepeat(): void {
    this.attempt &&= { ...this.attempt, isFirst: false };
    this.#characters = 0;
  }

  get isDisconnected(): boolean {
    return this.#isDisconnected;
  }

  /** Stops the running work. May be called repeatedly, for work that was not cancelable yet. */
  disconnect(): void {
    this.#isDisconnected = true;
    this.#cancel?.();
  }

  /** Call before each piece of work. @throws {OperatingError} `canceled` after a disconnect. */
  begin(cancel: () => void): void {
    this.assertConnected();
    this.#cancel = cancel;
  }

  assertConnected(): void {
    if (this.#isDisconnected) throw new OperatingError("canceled", "The client has disconnected");
  }

  /**
   * Reserves space in the in-memory response. `isWritten`: for the results of an entry in the log.
   * @throws {OperatingError} `too_large`
   */
  reserveSpace(characters: number, about: { readonly isWritten: boolean }): void {
    this.assertSpace(characters, about);
    this.#characters += characters;
  }

  /** @throws as `reserveSpace` would. */
  assertSpace(characters: number, { isWritten }: { readonly isWritten: boolean }): void {
    if (this.#characters + characters <= RESULT_BYTES_MAX) return;
    const bytesMax = isWritten ? writtenBytesMax() : RESULT_BYTES_MAX;
    if (this.#characters + characters <= bytesMax) return;
    throw tooLarge(`${bytesMax} bytes`, { isWritten });
  }

  /** Call when the results so far have gone to a cursor, which has its own limit. */
  releaseSpace(): void {
    this.#characters = 0;
  }
}

export function tooLarge(
  limit: string,
  { isWritten }: { readonly isWritten: boolean },
): OperatingError {
  const what = isWritten ? "The request has run, but its results exceed" : "The response exceeds";
  return new OperatingError("too_large", `${what} ${limit}`);
}

/**
 * Why a disconnected caller's transaction was rolled back. The client may still get the response and
 * go on, if only one of a relay's connections has broken (F5).
 */
export function connectionLost(): OperatingError {
  return new InterruptedError("a connection to its client was lost: begin it again");
}
