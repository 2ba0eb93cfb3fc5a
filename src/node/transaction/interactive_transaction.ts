/**
 * An interactive transaction (F2), with SQLite's locking. Its first query takes a snapshot, which
 * holds up no writer. Its first write takes the write lock. If it has read before, those queries
 * must still give the same results; SQLite would fail after any write by another connection.
 */
import { assert, assertDefined } from "../../base/assert.ts";
import { formatDuration } from "../../base/duration.ts";
import { hasReason, ReasonError } from "../../base/error_reasons.ts";
import { OperatingError } from "../../base/errors.ts";
import type { Statement } from "../../command/command.ts";
import type { ParsedRequest } from "../../command/parsing/parsed_request.ts";
import { parseRequest } from "../../command/parsing/statement_parser.ts";
import {
  type DatabaseResponse,
  FORMAT,
  type ResultFormat,
  type TransactionRequest,
} from "../../command/request.ts";
import type { Clock, Timer } from "../../os/clock.ts";
import type { Entropy } from "../../os/entropy.ts";
import type { Node } from "../node.ts";
import type { QueryPort, ReadSnapshot } from "../ports.ts";
import { SeenResults } from "./seen_results.ts";
import type { Transaction } from "./transaction.ts";
import type { LockTicket } from "./write_lock.ts";
import { sizeOf, type StepResult, WriteTransaction } from "./write_transaction.ts";

/** The size of the queries that are remembered before the first write, to be run again then. */
const READS_BYTES_MAX = 1024 * 1024;

/** Without the lock, many transactions can be open at once, and any write makes them start over. */
const UNLOCKED_BYTES_MAX = 1024 * 1024;

const BEGIN: Statement = { sql: "BEGIN", positional: [], named: [] };

export interface InteractiveTransactionOptions {
  readonly id: number;
  readonly node: Node;
  readonly stateMachine: QueryPort;
  readonly clock: Clock;
  readonly entropy: Entropy;
  /** False at feature level 1. */
  readonly usesLock: boolean;
  /** Whether its first statement opens it, so that no BEGIN must be added. */
  readonly beginsItself: boolean;
  readonly sizeBytesMax: number;
  /** Waits until all acknowledged writes are applied here. */
  readonly catchUp: () => Promise<void>;
  /** Proposes an entry without the lock, through the leader if necessary. */
  readonly propose: (
    payload: Uint8Array,
    request: Pick<TransactionRequest, "format" | "credentials">,
  ) => Promise<DatabaseResponse>;
}

export class InteractiveTransaction implements Transaction {
  readonly #options: InteractiveTransactionOptions;
  /** It can write only in the term in which it began. Other nodes rely on that (stream_host.ts). */
  readonly #term: number;
  #snapshot: ReadSnapshot | undefined;
  /** The entry as of which the snapshot was taken; undefined before the first query. */
  #snapshotIndex: number | undefined;
  /** Undefined if there were too many to remember. */
  #reads: Statement[] | undefined = [];
  #readsBytes = 0;
  readonly #seen = new SeenResults();
  #ticket: LockTicket | undefined;
  #deadline: Timer | undefined;
  #isLocked = false;
  #writes: WriteTransaction | undefined;
  #isOpen = true;
  /** Why it was aborted, unless by its own statements. */
  #failure: OperatingError | undefined;

  constructor(options: InteractiveTransactionOptions) {
    this.#options = options;
    this.#term = options.node.loop.raft.term;
  }

  get isOpen(): boolean {
    return this.#isOpen;
  }

  get isWriting(): boolean {
    return this.#isLocked;
  }

  lock(): Promise<void> {
    return this.#guarded(() => this.#lock());
  }

  run(request: TransactionRequest): Promise<string> {
    return this.#guarded(async () => {
      const parsed = parseRequest(request.body);
      const mayRead = !this.#isLocked && request.access !== "write";
      const read = mayRead ? await this.#read(request, parsed) : undefined;
      return read ?? await this.#write(request, parsed);
    });
  }

  rollback(cause = new OperatingError("canceled", "the transaction has ended")): void {
    this.#end(cause);
  }

  async #guarded<Result>(work: () => Promise<Result>): Promise<Result> {
    try {
      this.#assertAlive();
      return await work();
    } catch (error) {
      const failure = this.#failure ?? error;
      this.rollback();
      throw failure;
    }
  }

  #assertAlive(): void {
    if (this.#failure !== undefined) throw this.#failure;
  }

  #end(failure: OperatingError): void {
    this.#failure ??= failure;
    this.#snapshot?.close();
    this.#writes?.rollback();
    this.#deadline?.cancel();
    this.#ticket?.release();
  }

  /** @returns undefined if the request turns out to write. */
  async #read(
    { body, format, access }: TransactionRequest,
    { statements }: ParsedRequest,
  ): Promise<string | undefined> {
    const { stateMachine, catchUp } = this.#options;
    if (this.#snapshot === undefined) {
      await catchUp();
      this.#snapshot = await stateMachine.openSnapshot();
      this.#assertAlive();
    }
    const answer = await this.#snapshot.query({ body, format, isUnified: access === "either" });
    if (answer.kind === "write") return undefined;
    const [statement] = statements;
    if (statement !== undefined && (format & FORMAT.description) === 0) {
      this.#snapshotIndex ??= answer.index;
      this.#remember(statement, answer.results);
    }
    return answer.results;
  }

  #remember(statement: Statement, results: string): void {
    // A pragma that has changed the connection has read nothing.
    if (results.includes(',{"connection":"')) return;
    this.#readsBytes += sizeOf(statement);
    if (this.#readsBytes > READS_BYTES_MAX) this.#reads = undefined;
    this.#reads?.push(statement);
    this.#seen.add(results.slice(1, -1));
  }

  async #lock(): Promise<void> {
    const { node, clock, usesLock, catchUp } = this.#options;
    this.#snapshot?.close();
    if (usesLock) {
      node.assertWritable();
      const lost = new OperatingError("conflict", "the leader has changed: begin it again");
      if (node.loop.raft.term !== this.#term) throw lost;
      this.#ticket = node.writeLock.acquire(() => this.#end(lost));
      await this.#ticket.granted;
      this.#assertAlive();
      this.#deadline = clock.startTimer(node.maxWriteMs, () => {
        const limit = `${formatDuration(node.maxWriteMs)} (--max-write-time)`;
        this.#end(new OperatingError("timeout", `it held the write lock for over ${limit}`));
      });
    } else await catchUp();
    this.#assertAlive();
    this.#isLocked = true;
  }

  async #write(request: TransactionRequest, parsed: ParsedRequest): Promise<string> {
    const { format } = request;
    if (!this.#isLocked) await this.#lock();
    const writes = this.#writes ?? await this.#beginWrites(parsed, format & ~FORMAT.description);
    const statement = assertDefined(parsed.statements[0], "InteractiveTransaction: no statement");
    const { result, connection, end } = await writes.run(statement, format);
    const failure = end && await this.#commit(end, request);
    return failure ?? (connection === undefined ? `[${result}]` : `[${result},${connection}]`);
  }

  async #beginWrites(
    { connection }: ParsedRequest,
    format: ResultFormat,
  ): Promise<WriteTransaction> {
    const { id, stateMachine, clock, entropy, usesLock, beginsItself } = this.#options;
    const nowMs = Math.max(Math.floor(clock.wallMs()), stateMachine.applied.timeMs ?? 0);
    const seed = [entropy.below(2 ** 32), entropy.below(2 ** 32)] as const;
    const sizeBytesMax = usesLock ? this.#options.sizeBytesMax : UNLOCKED_BYTES_MAX;
    const writes = this.#writes = new WriteTransaction({
      ...{ id, stateMachine, connection, sizeBytesMax },
      hasLock: usesLock,
      start: { nowMs, seed },
    });
    if (!beginsItself) await writes.run(BEGIN, format);
    const isCurrent = usesLock && this.#snapshotIndex === stateMachine.applied.index;
    if (isCurrent) return writes;
    const results: string[] = [];
    for (const read of this.#reads ?? []) results.push((await writes.run(read, format)).result);
    if (this.#seen.matches(results)) return writes;
    throw new ReasonError("transaction_conflict");
  }

  /** @returns the entry's results if it failed outside any statement, as on a full-text flush. */
  async #commit(
    { entry }: NonNullable<StepResult["end"]>,
    request: TransactionRequest,
  ): Promise<string | undefined> {
    const { node, propose, catchUp } = this.#options;
    const ticket = this.#ticket;
    this.#isOpen = false;
    this.#deadline?.cancel();
    if (entry === undefined) {
      ticket?.release();
      // What it has read is current only if this node is still the leader.
      const { term } = node.loop.raft;
      await catchUp();
      if (ticket === undefined || term === node.loop.raft.term) return undefined;
      throw new OperatingError("conflict", "the leader has changed: begin it again");
    }
    // From here on the log decides, so neither a rollback nor a new leader is a reason to fail.
    this.#ticket = undefined;
    try {
      const { results } = await (ticket === undefined
        ? propose(entry, request)
        : node.commit(entry, { format: request.format, ticket }));
      assert(typeof results === "string", "InteractiveTransaction: a commit returned rows");
      return results === "[]" ? undefined : results;
    } catch (error) {
      const isStale = hasReason(error, "precondition_failed");
      const cause = isStale ? new ReasonError("transaction_conflict") : error;
      if (cause instanceof OperatingError) this.#failure = cause;
      throw cause;
    }
  }
}
