/**
 * The writing part of an interactive transaction (F2). Each statement runs once on this node's
 * writer, which keeps the transaction open. At the commit, the statements become one log entry with
 * a digest of their results, and every replica applies it only if it gets the same.
 *
 * With the write lock nothing can come between, so queries stay out of the entry, which instead
 * requires that the database has not changed. A cluster at feature level 1 has no lock. There the
 * queries are verified like the writes, and a concurrent write that changes a result is a conflict.
 */
import { parseEntryChain } from "../../base/entry_chain.ts";
import { ReasonError } from "../../base/error_reasons.ts";
import { OperatingError } from "../../base/errors.ts";
import { utf8Length } from "../../base/text_encoding.ts";
import type { ExecuteOptions, Replay, Statement } from "../../command/command.ts";
import { CommandEncoder } from "../../command/command_encoder.ts";
import { STATEMENT_BYTES_MIN } from "../../command/command_format.ts";
import type { ConnectionState } from "../../command/connection_state.ts";
import { STATEMENTS_MAX } from "../../command/limits.ts";
import type { ResultFormat } from "../../command/request.ts";
import type { QueryPort, StepOutcome } from "../ports.ts";
import { SeenResults } from "./seen_results.ts";

const ENCODER = new CommandEncoder();
const NO_DIGEST = { high: 0, low: 0 };

export interface WriteTransactionOptions {
  readonly id: number;
  readonly stateMachine: Pick<QueryPort, "runStep" | "rollback">;
  readonly hasLock: boolean;
  /** The time and the random seed of all its statements. */
  readonly start: Pick<Replay, "nowMs" | "seed">;
  readonly connection: ConnectionState | undefined;
  /** The limit on the statements in its entry. */
  readonly sizeBytesMax: number;
}

export interface StepResult {
  /** The statement's result, in JSON. */
  readonly result: string;
  /** The connection's new state as a further result, if it has changed. */
  readonly connection: string | undefined;
  /** Set if the statement has ended the transaction. Without `entry`, it has changed nothing. */
  readonly end: { readonly entry: Uint8Array | undefined } | undefined;
}

export class WriteTransaction {
  readonly #options: WriteTransactionOptions;
  readonly #kept: Statement[] = [];
  readonly #seen = new SeenResults();
  #sizeBytes = 0;
  #lastWriteIndex: number | undefined;
  #isRolledBack = false;

  constructor(options: WriteTransactionOptions) {
    this.#options = options;
  }

  /** @throws {OperatingError} `conflict`, `too_large`, `canceled`, or `internal` with the reason. */
  async run(statement: Statement, format: ResultFormat): Promise<StepResult> {
    const outcome = await this.#runOnWriter(statement, format);
    const result = outcome.results.at(-1) ?? "{}";
    this.#lastWriteIndex ??= outcome.lastWriteIndex;
    if (outcome.isKept) this.#keep(statement, result);
    const { end, connection } = outcome;
    if (end === undefined) return { result, connection, end };
    const entry = end.hasWritten
      ? this.#encode(this.#kept, parseEntryChain(end.digest))
      : undefined;
    return { result, connection, end: { entry } };
  }

  rollback(): void {
    this.#isRolledBack = true;
    this.#options.stateMachine.rollback(this.#options.id);
  }

  async #runOnWriter(
    statement: Statement,
    format: ResultFormat,
  ): Promise<StepOutcome & { readonly kind: "ran" }> {
    const { id, stateMachine, hasLock } = this.#options;
    for (let isFirst = this.#lastWriteIndex === undefined;; isFirst = true) {
      const statements = isFirst ? [...this.#kept, statement] : [statement];
      // The encoder shares its buffer, which posting would copy in full.
      const payload = this.#encode(statements, NO_DIGEST).slice();
      const step = { id, isFirst, payload, format, keepsReads: !hasLock };
      const outcome = await stateMachine.runStep(step);
      if (this.#isRolledBack) {
        // The step may have reached the writer after the rollback did.
        this.rollback();
        throw new OperatingError("canceled", "the transaction has ended");
      }
      if (outcome.kind === "suspended") continue;
      if (outcome.kind === "ended") throw new OperatingError("internal", outcome.reason);
      const isSame = outcome.kind === "ran" &&
        (!isFirst || this.#seen.matches(outcome.results.slice(0, -1)));
      if (isSame) return outcome;
      throw new ReasonError("transaction_conflict");
    }
  }

  #keep(statement: Statement, result: string): void {
    const { sizeBytesMax } = this.#options;
    this.#sizeBytes += sizeOf(statement);
    if (this.#sizeBytes > sizeBytesMax || this.#kept.length >= STATEMENTS_MAX) {
      const limit = `${STATEMENTS_MAX} statements and ${sizeBytesMax} bytes`;
      throw new OperatingError("too_large", `A transaction is limited to ${limit}`);
    }
    this.#kept.push(statement);
    this.#seen.add(result);
  }

  #encode(statements: readonly Statement[], digest: Replay["digest"]): Uint8Array {
    const { start, connection, hasLock } = this.#options;
    const lastWriteIndexMax = hasLock ? this.#lastWriteIndex : undefined;
    const options: ExecuteOptions = {
      ...{ transaction: false, rows: true, timeoutMs: 0, replay: { ...start, digest } },
      ...(connection === undefined ? {} : { connection }),
      ...(lastWriteIndexMax === undefined ? {} : { lastWriteIndexMax }),
    };
    return ENCODER.encode({
      kind: "execute",
      options,
      nowMs: 0,
      elapsedMs: 0,
      seed: 0n,
      statements,
    });
  }
}

/** About the bytes that a statement takes in a request or an entry. */
export function sizeOf({ sql, positional, named }: Statement): number {
  let size = STATEMENT_BYTES_MIN + utf8Length(sql);
  for (const { name } of named) size += utf8Length(name);
  for (const value of [...positional, ...named.map((each) => each.value)]) {
    if (typeof value === "string") size += 5 + utf8Length(value);
    else size += value instanceof Uint8Array ? 5 + value.length : 9;
  }
  return size;
}
