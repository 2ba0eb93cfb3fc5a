/**
 * The statements of an interactive transaction (F2) from its first write on. They run on this node's
 * writer, without a commit. Then they become one log entry with a digest of their results, and every replica
 * applies it only if it gets the same.
 *
 * With the write lock nothing can come between, so queries stay out of the entry, which instead
 * requires that the database has not changed. Without it, queries are verified like writes, and
 * another write that changes a result is a conflict. A transaction can take the lock midway.
 */
import { ReasonError } from "../../../base/errors/error_reasons.ts";
import { OperatingError } from "../../../base/errors/errors.ts";
import { utf8Length } from "../../../base/formats/text_encoding.ts";
import type { ExecuteOptions, Replay, Statement } from "../../../command/command.ts";
import { CommandEncoder } from "../../../command/command_encoder.ts";
import { STATEMENT_BYTES_MIN, TIME_OF_ENTRY } from "../../../command/command_format.ts";
import { type ConnectionState, parseConnection } from "../../../command/connection_state.ts";
import { withDatabase } from "../../../command/database_id.ts";
import { STATEMENTS_MAX, TRANSACTION_BUDGET } from "../../../command/limits.ts";
import type { ResultFormat } from "../../../command/request.ts";
import { asLowerLimits, NO_RUNS, withRowidRuns } from "../../../command/rowid_runs.ts";
import type { Value } from "../../../command/value.ts";
import type { QueryPort } from "../../ports/queries.ts";
import type { HeldRowids } from "../../member/lock/held_rowids.ts";
import type { RanStep } from "../../ports/step.ts";
import { attachDedupId, type RequestId } from "../../../command/deduplication.ts";
import { decodeResult, RECORDS_FORMAT } from "../../../command/hrana/result_records.ts";
import type { ReplayBasis } from "./replay_basis.ts";

const ENCODER = new CommandEncoder();
const NO_DIGEST = { high: 0, low: 0 };

const BEGIN: Statement = { sql: "BEGIN", positional: [], named: [] };
const COMMIT: Statement = { ...BEGIN, sql: "COMMIT" };
const PLAIN_COMMIT = /^COMMIT;?$/i;

export interface WriterStepsOptions {
  readonly id: number;
  readonly database?: number | undefined;
  readonly stateMachine: Pick<QueryPort, "runStep" | "rollback">;
  readonly hasLock: boolean;
  /** Without the lock, this makes it concurrent (F6). */
  readonly rowids?: HeldRowids | undefined;
  /** Whether a BEGIN must run before its first statement. */
  readonly needsBegin?: boolean;
  /** The time and the random seed of all its statements. */
  readonly start: Pick<Replay, "nowMs" | "seed">;
  /** The current time, which a concurrent transaction follows until its client has seen it. */
  readonly timeMs?: () => number;
  /** Whether it has run queries on a snapshot. */
  readonly hasOtherReads?: boolean;
  readonly connection: ConnectionState | undefined;
  /** The limit on the statements in its entry. */
  readonly sizeBytesMax: number;
  /** Set if its first statements, up to `onReplayed`, have run on another leader (F7). */
  readonly earlier?: ReplayBasis | undefined;
  /** Gives the id (X3) for the entry, when a statement commits. */
  readonly commitId?: () => RequestId;
}

export interface StepResult {
  /** The encoded results of one or more of the statements. Only the last can be an error. */
  readonly results: RanStep["results"];
  /** The connection's new state, if it has changed. */
  readonly connection: ConnectionState | undefined;
  /** Set if the last has ended the transaction. Without `entry`, it has changed nothing. */
  readonly end: { readonly entry: Uint8Array | undefined } | undefined;
}

export class WriterSteps {
  /** After a conflict, the first statement whose result has changed, if that is known. */
  culprit: Statement | undefined;
  /** Whether an error has ended it, so that its entry commits nothing. */
  isRolledBack = false;
  readonly #options: WriterStepsOptions;
  readonly #kept: Statement[] = [];
  readonly #marks: number[] = [];
  #sizeBytes = 0;
  #hasLock: boolean;
  /** Set by the first step with the lock. */
  #lastWriteIndexMax: number | undefined;
  #last: RanStep | undefined;
  #hasOtherReads: boolean;
  #isOnWriter = false;
  #isClosed = false;
  #earlier: ReplayBasis | undefined;

  constructor(options: WriterStepsOptions) {
    this.#options = options;
    this.#hasLock = options.hasLock;
    this.#earlier = options.earlier;
    this.#hasOtherReads = options.hasOtherReads === true;
    options.rowids?.hold(options.id, NO_RUNS);
  }

  get id(): number {
    return this.#options.id;
  }

  /** @see RanStep.isOvertaken */
  get isOvertaken(): boolean {
    return this.#last?.isOvertaken === true;
  }

  get isConcurrent(): boolean {
    return !this.#hasLock && this.#options.rowids !== undefined;
  }

  /** Whether running it again stays within the budget. */
  get isCheap(): boolean {
    return this.#last?.isCheap !== false && this.#fits([]);
  }

  /** Undefined before its first step. */
  get basis(): ReplayBasis | undefined {
    if (this.#last === undefined) return undefined;
    const { nowMs, rowids, isOvertaken, lastWriteIndex, sinceIndex } = this.#last;
    const { seed } = this.#options.start;
    return { nowMs, seed, rowids, sinceIndex, lastWriteIndex: isOvertaken ? -1 : lastWriteIndex };
  }

  /** @see RanStep.lastWriteIndex. Undefined before its first step. */
  get lastWriteIndex(): number | undefined {
    return this.#last?.lastWriteIndex;
  }

  onReplayed(): void {
    this.#earlier = undefined;
    // Its client may have seen neither its time nor its rowids, so it tries again as the latest write.
    if (this.#last?.isOvertaken) {
      this.#last = { ...this.#last, isOvertaken: false, lastWriteIndex: -1 };
    }
  }

  onLocked(): void {
    this.#hasLock = true;
  }

  /**
   * Without statements, checks that the earlier results still hold.
   * @returns for a concurrent transaction also what it lacks, in which case nothing has run.
   * @throws {OperatingError} `conflict`, `too_large`, `canceled`, or `internal` with the reason.
   */
  async run(
    statements: readonly Statement[],
    { format, mayTakeRowids = false, turn = 0 }: {
      readonly format: ResultFormat;
      readonly mayTakeRowids?: boolean;
      readonly turn?: number;
    },
  ): Promise<StepResult | "needs_lock" | "needs_rowids" | "needs_turn"> {
    const { id, stateMachine, rowids, needsBegin, start, timeMs } = this.#options;
    const mayMove = (this.#earlier !== undefined || !this.isOvertaken) &&
      (this.#hasLock ? this.#lastWriteIndexMax === undefined : this.isConcurrent);
    const { isConcurrent } = this;
    const all = needsBegin === true && this.#last === undefined
      ? [BEGIN, ...statements]
      : statements;
    if (isConcurrent && statements.length > 0 && !this.#fits(all)) return "needs_lock";
    for (let isWhole = !this.#isOnWriter || this.isCheap;; isWhole = true) {
      const earlier = this.#earlier;
      const pinned = earlier !== undefined && earlier.lastWriteIndex >= 0 ? earlier : undefined;
      const overtaken = isConcurrent && !pinned && earlier?.sinceIndex ? earlier : undefined;
      const command = this.#encode(isWhole ? this.#kept.concat(all) : all, {
        digest: NO_DIGEST,
        nowMs: (overtaken ?? this.#last ?? start).nowMs,
        lastWriteIndexMax: this.#lastWriteIndexMax ?? pinned?.lastWriteIndex,
      });
      this.#isOnWriter = !isConcurrent;
      const outcome = await stateMachine.runStep({
        id,
        payload: isWhole
          ? withRowidRuns(command, (earlier ?? this.#last)?.rowids ?? NO_RUNS)
          : command,
        isWhole,
        earlierCount: isWhole ? this.#kept.length : 0,
        earlierMark: this.#marks.at(-1) ?? 0,
        format,
        keepsReads: !this.#hasLock,
        isConcurrent,
        rowidEpoch: rowids?.epoch ?? 0,
        mayTakeRowids,
        keepsRuns: earlier !== undefined,
        hasOtherReads: this.#hasOtherReads,
        nowMs: mayMove && !overtaken ? pinned?.nowMs ?? timeMs?.() ?? start.nowMs : 0,
        sinceIndex: (overtaken ?? this.#last)?.sinceIndex ?? 0,
        turn,
      });
      if (this.#isClosed) {
        // The step may have reached the writer after the rollback did.
        if (!isConcurrent) stateMachine.rollback(id);
        throw new OperatingError("canceled", "the transaction has ended");
      }
      if (outcome.kind === "ran") return this.#onRan(outcome, all);
      if (outcome.kind === "changed" && pinned !== undefined) {
        // Another write has come first, and may have seen a later time.
        this.#earlier = { ...pinned, lastWriteIndex: -1 };
        continue;
      }
      if (outcome.kind === "changed" && overtaken !== undefined) {
        // Another write may have taken a rowid that the client has not seen.
        this.#earlier = { ...overtaken, sinceIndex: 0 };
        continue;
      }
      if (outcome.kind === "ended") throw new OperatingError("internal", outcome.reason);
      if (outcome.kind === "changed") {
        this.culprit = this.#kept[outcome.marks.findIndex((mark, at) => mark !== this.#marks[at])];
        throw new ReasonError("transaction_conflict");
      }
      if (outcome.kind !== "suspended") return outcome.kind;
    }
  }

  /** The transaction's entry, if `statement` is a COMMIT that need not run to know its result. */
  entryWith(statement: Statement): Uint8Array | undefined {
    return PLAIN_COMMIT.test(statement.sql) ? this.entry() : undefined;
  }

  /** The entry that commits it as it has last run. @see RanStep.digest for when there is none. */
  entry(): Uint8Array | undefined {
    if (this.#last?.digest === undefined) return undefined;
    const { digest, rowids, isOver, isOvertaken } = this.#last;
    const nowMs = this.isConcurrent && !isOvertaken ? TIME_OF_ENTRY : this.#last.nowMs;
    let command = this.#encode(isOver ? this.#kept : [...this.#kept, COMMIT], { digest, nowMs });
    const id = this.isRolledBack ? undefined : this.#options.commitId?.();
    if (id !== undefined) {
      command = attachDedupId(command, { kind: "request", ...id, format: RECORDS_FORMAT });
    }
    if (rowids.every(({ first }) => first === 0)) return command;
    return withRowidRuns(command, isOvertaken ? rowids : asLowerLimits(rowids));
  }

  /** Idempotent. @param end.isApplied whether its entry is, which has rolled it back on the writer. */
  close({ isApplied } = { isApplied: false }): void {
    const { id, stateMachine, rowids } = this.#options;
    if (this.#isOnWriter && !isApplied) stateMachine.rollback(id);
    this.#isOnWriter = false;
    this.#isClosed = true;
    rowids?.release(id);
  }

  #fits(statements: readonly Statement[]): boolean {
    const sizeBytes = statements.reduce((sum, each) => sum + sizeOf(each), this.#sizeBytes);
    const { statements: countMax, bytes } = TRANSACTION_BUDGET;
    // BEGIN does not count.
    return this.#kept.length + statements.length <= countMax + 1 && sizeBytes <= bytes;
  }

  #onRan(outcome: RanStep, statements: readonly Statement[]): StepResult {
    const { results, marks, held, isOver } = outcome;
    // The results may be large.
    this.#last = { ...outcome, results: [] };
    this.#hasOtherReads ||= marks.includes(0);
    this.#options.rowids?.hold(this.#options.id, held);
    this.#isOnWriter &&= !isOver;
    this.isRolledBack = isOver &&
      decodeResult(results.at(-1) ?? "").statements.at(-1)?.error !== undefined;
    if (this.#hasLock) this.#lastWriteIndexMax ??= outcome.lastWriteIndex;
    marks.forEach((mark, at) => mark !== 0 && this.#keep(statements[at] as Statement, mark));
    return {
      results: statements[0] === BEGIN ? results.slice(1) : results,
      connection: outcome.connection === undefined
        ? undefined
        : parseConnection(outcome.connection),
      end: isOver ? { entry: this.entry() } : undefined,
    };
  }

  #keep(statement: Statement, mark: number): void {
    const { sizeBytesMax } = this.#options;
    this.#sizeBytes += sizeOf(statement);
    if (this.#sizeBytes > sizeBytesMax || this.#kept.length >= STATEMENTS_MAX) {
      const limit = `${STATEMENTS_MAX} statements and ${sizeBytesMax} bytes`;
      throw new OperatingError("too_large", `A transaction is limited to ${limit}`);
    }
    this.#kept.push(statement);
    this.#marks.push(mark);
  }

  #encode(
    statements: readonly Statement[],
    { digest, nowMs, lastWriteIndexMax = this.#lastWriteIndexMax }:
      & Omit<Replay, "seed">
      & Pick<ExecuteOptions, "lastWriteIndexMax">,
  ): Uint8Array {
    const { start: { seed }, connection } = this.#options;
    const options: ExecuteOptions = {
      transaction: false,
      rows: true,
      timeoutMs: 0,
      replay: { nowMs, seed, digest },
      connection,
      lastWriteIndexMax,
    };
    const command = ENCODER.encode({
      kind: "execute",
      options,
      nowMs: 0,
      elapsedMs: 0,
      seed: 0n,
      statements,
    });
    return withDatabase(command, this.#options.database);
  }
}

/** About the bytes that a statement takes in a request or an entry. */
export function sizeOf({ sql, positional, named }: Statement): number {
  let size = STATEMENT_BYTES_MIN + utf8Length(sql);
  for (const value of positional) size += sizeOfValue(value);
  for (const { name, value } of named) size += utf8Length(name) + sizeOfValue(value);
  return size;
}

function sizeOfValue(value: Value): number {
  if (typeof value === "string") return 5 + utf8Length(value);
  return value instanceof Uint8Array ? 5 + value.length : 9;
}
