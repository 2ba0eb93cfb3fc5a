/**
 * The main thread's handle for one reader thread: its Worker, the shared memory, its unfinished
 * batches, and the connection address that is used to interrupt its query (Q12).
 */
import { runInBackground } from "../../../base/async/background.ts";
import { isTransferred } from "../../../command/request.ts";
import { WorkerThread } from "../../../base/os/deno_worker_thread.ts";
import { interruptConnection } from "../../../sqlite/connection.ts";
import type { Library } from "../../../sqlite/library.ts";
import type { LibraryLocation } from "../../../sqlite/library_location.ts";
import { STATEMENT_COUNTER_MEMORY } from "../../../base/telemetry/statement_counters.ts";
import type { ConnectionBudget } from "../../shared/connections/connection_budget.ts";
import type { PendingQuery } from "./pending_query.ts";
import {
  CELL,
  CELL_COUNT,
  QUERY_FLAG,
  type QueryFields,
  type ReaderListener,
  type ReaderService,
} from "../../channels/reader_messages.ts";

/** Settings shared by all reader threads. */
export interface ReaderSetup {
  readonly library: Library;
  readonly location: LibraryLocation;
  readonly path: string;
  readonly gate: SharedArrayBuffer;
  readonly budget: ConnectionBudget;
}

export class ReaderThread {
  /** Batches that were posted and are not finished, oldest first. */
  readonly batches: (readonly PendingQuery[])[] = [];
  /** When the thread became idle; undefined while it is busy. */
  idleSinceMs: number | undefined;
  #seenTicket = 0;
  #blockedMs = 0;
  readonly #thread: WorkerThread<ReaderService, ReaderListener>;
  readonly #library: Library;
  readonly #cells: Int32Array<SharedArrayBuffer>;
  /** Address of its connection; undefined before it opens. */
  #address: bigint | undefined;
  #isClosing = false;

  constructor(setup: ReaderSetup, service: ReaderListener, onFatal: (error: unknown) => void) {
    this.#library = setup.library;
    const cells = new SharedArrayBuffer(4 * CELL_COUNT);
    this.#cells = new Int32Array(cells);
    const source = new URL("../../readers/reader_worker.ts", import.meta.url);
    this.#thread = new WorkerThread(source, { service, onFatal });
    const { location: library, path, gate, budget } = setup;
    const counters = STATEMENT_COUNTER_MEMORY;
    const opened = this.#thread.call("open", { library, path, cells, gate, counters, budget });
    runInBackground(opened.then((address) => this.#address = address), onFatal);
  }

  get isOpen(): boolean {
    return this.#address !== undefined;
  }

  /** Ticket of the running query, 0 for none. */
  get currentTicket(): number {
    return Atomics.load(this.#cells, CELL.current);
  }

  /**
   * How long the same query had been running at the last poll; 0 if it was new or there was none.
   */
  get blockedMs(): number {
    return this.#blockedMs;
  }

  /**
   * Polls which query is running. A query seen in two consecutive polls counts as long. Counting
   * polls makes this independent of other load on the machine.
   */
  poll(elapsedMs: number): void {
    const ticket = this.currentTicket;
    const isSame = ticket !== 0 && ticket === this.#seenTicket;
    this.#blockedMs = isSame ? this.#blockedMs + elapsedMs : 0;
    this.#seenTicket = ticket;
  }

  /** Sends a batch to the thread. */
  post(queries: readonly PendingQuery[]): void {
    this.batches.push(queries);
    this.idleSinceMs = undefined;
    const list: QueryFields[number][] = [];
    const transfer: Transferable[] = [];
    for (const { ticket, flags, timeoutMs, snapshot, file, body } of queries) {
      const content = body.kind === "parsed" ? body : body.text;
      list.push(
        ticket,
        flags | (body.kind === "sql" ? QUERY_FLAG.isSql : 0),
        timeoutMs,
        snapshot,
        file,
        content,
      );
      if (isTransferred(body)) transfer.push(body.text.buffer);
    }
    this.#thread.notify("run", list, transfer);
  }

  forget(database: number): void {
    this.#thread.notify("forget", database);
  }

  release(snapshot: number): void {
    this.#thread.notify("release", snapshot);
  }

  /**
   * Interrupts a query if this thread is running it.
   * @returns whether it was.
   */
  stop(ticket: number, reason: number): boolean {
    if (ticket === 0 || this.currentTicket !== ticket) return false;
    if (this.#address === undefined || this.#isClosing) return false;
    Atomics.store(this.#cells, CELL.stopReason, reason);
    Atomics.store(this.#cells, CELL.stopped, ticket);
    interruptConnection(this.#library, this.#address);
    Atomics.notify(this.#cells, CELL.credits);
    return true;
  }

  /** Whether the thread has used up its stream credits and is waiting for the client. */
  get isOutOfCredit(): boolean {
    return this.currentTicket !== 0 && Atomics.load(this.#cells, CELL.credits) <= 0;
  }

  /**
   * Grants credits (`creditsOf`) to the current stream, as when the client has consumed a chunk.
   */
  addCredits(count: number): void {
    Atomics.add(this.#cells, CELL.credits, count);
    Atomics.notify(this.#cells, CELL.credits);
  }

  /** Closes the connection after the thread has finished its batches. */
  async close(): Promise<void> {
    this.#isClosing = true;
    using thread = this.#thread;
    await thread.call("close", undefined);
  }
}
