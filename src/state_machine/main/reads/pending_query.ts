/**
 * The main thread's record of a query from request to result: queued, running on a reader thread,
 * or streaming. It is settled exactly once. Later replies are ignored, because a query may be given
 * to a second reader when the first is busy with a long query.
 */
import type { OperatingError } from "../../../base/errors/errors.ts";
import { logIndex } from "../../../base/names/ids.ts";
import { isTransferred, type RequestBody } from "../../../command/request.ts";
import type { QueryOutcome } from "../../../node/ports/queries.ts";
import type { DatabaseFile } from "../../shared/files/catalog_paths.ts";
import { STREAM_PART_BYTES } from "../../shared/limits.ts";
import { creditsOf } from "../../channels/reader_messages.ts";

/** Callbacks from a streamed result to the reader pool. */
export interface StreamHost {
  /** The number of bytes queued for the client changed by `bytes`, which may be negative. */
  onQueued(bytes: number): void;
  /** The client consumed data worth `credits` (reader_messages.ts); 0 for a very small part. */
  onConsumed(credits: number): void;
  /** The client canceled the stream. */
  onCanceled(): void;
}

export class PendingQuery {
  /** Identifies the query between threads. Positive, and fits into a shared memory cell. */
  readonly ticket: number;
  /** The caller's id for the query; undefined if it cannot be canceled. */
  readonly id: number | undefined;
  readonly flags: number;
  readonly timeoutMs: number;
  /** The read transaction that it belongs to; 0 for none. */
  readonly snapshot: number;
  /** Undefined for the default database. */
  readonly file: DatabaseFile | undefined;
  /** Arrival time on the monotonic clock. */
  readonly addedMs: number;
  readonly body: RequestBody;
  readonly outcome: Promise<QueryOutcome>;
  /** When the client last read from a streamed result. */
  consumedMs = -Infinity;
  #settle: {
    readonly resolve: (outcome: QueryOutcome) => void;
    readonly reject: (error: Error) => void;
  };
  #isSettled = false;
  /**
   * The outcome object, created in advance. A streamed result is resolved with it before its error
   * is known, and `setError` adds the error later.
   */
  readonly #answer: { readonly kind: "answer"; error?: string } = { kind: "answer" };
  #pieceBytes = 0;
  #stream: PieceQueue | undefined;

  constructor(options: {
    readonly ticket: number;
    readonly id: number | undefined;
    readonly flags: number;
    readonly timeoutMs: number;
    readonly snapshot?: number;
    readonly file?: DatabaseFile | undefined;
    readonly addedMs: number;
    readonly body: RequestBody;
  }) {
    this.ticket = options.ticket;
    this.id = options.id;
    this.flags = options.flags;
    this.timeoutMs = options.timeoutMs;
    this.snapshot = options.snapshot ?? 0;
    this.file = options.file;
    this.addedMs = options.addedMs;
    this.body = options.body;
    const { promise, resolve, reject } = Promise.withResolvers<QueryOutcome>();
    this.outcome = promise;
    this.#settle = { resolve, reject };
  }

  /** Whether the query needs an idle reader, because it cannot be reassigned once it is posted. */
  get needsIdleReader(): boolean {
    return isTransferred(this.body);
  }

  /** True once the first chunk of a streamed result has arrived. */
  get isStreaming(): boolean {
    return this.#stream !== undefined;
  }

  /** Size of the latest chunk of a streamed result. Large rows get a chunk each. */
  get pieceBytes(): number {
    return this.#pieceBytes;
  }

  /** Bytes of a streamed result that the client has not consumed yet. */
  get bufferedBytes(): number {
    return this.#stream?.bufferedBytes ?? 0;
  }

  setError(message: string): void {
    this.#answer.error = message;
  }

  /** Settles the query with its complete result. */
  answer(results: string, index: number): void {
    this.#resolve(Object.assign(this.#answer, { results, index: logIndex(index) }));
  }

  /** Settles the query with a large result of a read transaction. */
  records(records: Uint8Array<ArrayBuffer>, index: number): void {
    this.#resolve({ ...this.#answer, results: "", records, index: logIndex(index) });
  }

  /** Settles the query as a write, with the payload to propose. */
  write(payload: Uint8Array): void {
    this.#resolve({ kind: "write", payload });
  }

  /** Rejects the query, or errors its stream if streaming has begun. */
  fail(error: OperatingError): void {
    if (this.#stream !== undefined) return this.#stream.fail(error);
    if (this.#isSettled) return;
    this.#isSettled = true;
    this.#settle.reject(error);
  }

  /** Adds a chunk of a large result. The first chunk settles the query with a stream. */
  piece(
    bytes: Uint8Array,
    options: { readonly index: number; readonly isLast: boolean; readonly host: StreamHost },
  ): void {
    this.#pieceBytes = bytes.length;
    if (this.#stream === undefined) {
      this.#stream = new PieceQueue(options.host);
      const index = logIndex(options.index);
      this.#resolve(Object.assign(this.#answer, { results: this.#stream.readable, index }));
    }
    this.#stream.push(bytes, options);
  }

  #resolve(outcome: QueryOutcome): void {
    if (this.#isSettled) return;
    this.#isSettled = true;
    this.#settle.resolve(outcome);
  }
}

/** Buffers chunks between a reader thread, limited by credits, and the client that reads them. */
class PieceQueue {
  readonly readable: ReadableStream<Uint8Array>;
  readonly #host: StreamHost;
  #pieces: Uint8Array[] = [];
  /** Bytes of the first chunk that the client has already received. */
  #deliveredBytes = 0;
  #controller: ReadableStreamDefaultController<Uint8Array> | undefined;
  #wake: (() => void) | undefined;
  #isComplete = false;
  #isEnded = false;
  #bufferedBytes = 0;

  constructor(host: StreamHost) {
    this.#host = host;
    this.readable = new ReadableStream<Uint8Array>(
      {
        start: (controller) => {
          this.#controller = controller;
        },
        pull: () => this.#pull(),
        cancel: () => {
          this.#end();
          this.#host.onCanceled();
        },
      },
      { highWaterMark: 0 },
    );
  }

  get bufferedBytes(): number {
    return this.#bufferedBytes;
  }

  push(bytes: Uint8Array, options: { readonly isLast: boolean }): void {
    if (this.#isEnded) return;
    this.#pieces.push(bytes);
    this.#count(bytes.length);
    this.#isComplete = options.isLast;
    this.#wake?.();
  }

  fail(error: Error): void {
    if (this.#isEnded) return;
    this.#end();
    this.#controller?.error(error);
    this.#wake?.();
  }

  #end(): void {
    this.#isEnded = true;
    this.#pieces = [];
    this.#count(-this.#bufferedBytes);
  }

  #count(bytes: number): void {
    this.#bufferedBytes += bytes;
    this.#host.onQueued(bytes);
  }

  async #pull(): Promise<void> {
    while (this.#pieces.length === 0 && !this.#isEnded) {
      const { promise, resolve } = Promise.withResolvers<void>();
      this.#wake = resolve;
      await promise;
      this.#wake = undefined;
    }
    const [piece] = this.#pieces;
    if (this.#isEnded || piece === undefined) return;
    // Enqueue a chunk in parts. If it were enqueued whole, its memory would no longer be counted
    // although the client has not consumed it.
    const deliveredBytes = Math.min(this.#deliveredBytes + STREAM_PART_BYTES, piece.length);
    const before = this.#deliveredBytes === 0 ? 0 : creditsOf(this.#deliveredBytes);
    this.#controller?.enqueue(piece.subarray(this.#deliveredBytes, deliveredBytes));
    this.#deliveredBytes = deliveredBytes;
    this.#host.onConsumed(creditsOf(deliveredBytes) - before);
    if (deliveredBytes < piece.length) return;
    this.#deliveredBytes = 0;
    this.#pieces.shift();
    this.#count(-piece.length);
    if (!this.#isComplete || this.#pieces.length > 0) return;
    this.#isEnded = true;
    this.#controller?.close();
  }
}
