/**
 * The main thread's handle for one reader thread: its Worker, the shared memory, its unfinished
 * batches, and the connection address that is used to interrupt its query (Q12).
 */
import { FatalError } from "../../base/errors.ts";
import type { BodyText } from "../../command/request.ts";
import { interruptConnection } from "../../sqlite/connection.ts";
import type { Library } from "../../sqlite/library.ts";
import type { LibraryLocation } from "../../sqlite/library_location.ts";
import type { PendingQuery } from "./pending_query.ts";
import { CELL, CELL_COUNT, type ReaderReply, type ReaderRequest } from "./reader_messages.ts";
import { startWorker } from "../../os/deno_embedded_files.ts";
import { STATEMENT_COUNTER_MEMORY } from "../../telemetry/statement_counters.ts";

/** Settings shared by all reader threads. */
export interface ReaderSetup {
  readonly library: Library;
  readonly location: LibraryLocation;
  readonly path: string;
  readonly gate: SharedArrayBuffer;
}

export class ReaderThread {
  /** Batches that were posted and are not finished, oldest first. */
  readonly batches: (readonly PendingQuery[])[] = [];
  /** When the thread became idle; undefined while it is busy. */
  idleSinceMs: number | undefined;
  #seenTicket = 0;
  #blockedMs = 0;
  readonly #worker: Worker;
  readonly #library: Library;
  readonly #cells: Int32Array<SharedArrayBuffer>;
  /** Address of its connection; undefined before it opens and once closing has been requested. */
  #address: bigint | undefined;
  readonly #closed = Promise.withResolvers<void>();

  constructor(
    setup: ReaderSetup,
    listener: {
      readonly onReply: (reply: ReaderReply) => void;
      readonly onFatal: (error: Error) => void;
    },
  ) {
    this.#library = setup.library;
    const cells = new SharedArrayBuffer(4 * CELL_COUNT);
    this.#cells = new Int32Array(cells);
    this.#worker = startWorker(new URL("./reader_worker.ts", import.meta.url), "dust-reader");
    this.#worker.onmessage = ({ data }: MessageEvent<ReaderReply>) => {
      if (data.kind === "opened") this.#address = data.address;
      if (data.kind === "closed") this.#closed.resolve();
      listener.onReply(data);
    };
    this.#worker.onerror = (event) => {
      event.preventDefault();
      listener.onFatal(new FatalError(74, `A reader thread failed: ${event.message}`));
    };
    const { location: library, path, gate } = setup;
    this.#post({ kind: "open", library, path, cells, gate, counters: STATEMENT_COUNTER_MEMORY });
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
    const list: (number | BodyText)[] = [];
    const transfer: Transferable[] = [];
    for (const { ticket, flags, timeoutMs, text } of queries) {
      list.push(ticket, flags, timeoutMs, text);
      if (typeof text !== "string") transfer.push(text.buffer);
    }
    this.#post({ kind: "queries", list }, transfer);
  }

  /**
   * Interrupts a query if this thread is running it.
   * @returns whether it was.
   */
  stop(ticket: number, reason: number): boolean {
    if (ticket === 0 || this.currentTicket !== ticket) return false;
    if (this.#address === undefined) return false;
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
  close(): Promise<void> {
    this.#address = undefined;
    this.#post({ kind: "close" });
    return this.#closed.promise;
  }

  #post(request: ReaderRequest, transfer: Transferable[] = []): void {
    this.#worker.postMessage(request, { transfer });
  }
}
