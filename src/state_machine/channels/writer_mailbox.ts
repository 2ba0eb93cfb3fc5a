/**
 * Shared memory through which the main thread passes one small batch to the writer and receives its
 * reply. A message costs each side an event loop turn; if the writer is already waiting here, the
 * round trip takes half as long.
 *
 * A batch is submitted only while the writer listens, which it does briefly after small batches, and
 * only when no message or reply is in flight, so order is preserved. In both directions, anything
 * too large is sent as a message.
 *
 * Layout: 32-bit cells for the state, messages posted to the writer, messages it has received,
 * replies so far, batch size, reply size and kind of batch. At `ID_AT` follows the batch id as a Float64, because
 * it outgrows 32 bits within weeks. At `CELLS_BYTES` follow the batch and then the reply in UTF-8.
 */
import { Buffer } from "node:buffer";
import { MAILBOX_BATCH_BYTES_MAX } from "../shared/limits.ts";
import type { BatchRequest } from "./writer_messages.ts";

const CELL = {
  state: 0,
  posted: 1,
  received: 2,
  answers: 3,
  batchBytes: 4,
  answerBytes: 5,
  isSteps: 6,
} as const;
const ID_AT = 32;
const CELLS_BYTES = 40;
/** The writer is busy or its state unknown; it is waiting for a batch; it has been given one. */
const STATE = { away: 0, waiting: 1, given: 2 } as const;
const ANSWER_BYTES_MAX = 64 * 1024;
const ENCODER = new TextEncoder();

/** One view of the memory; each thread makes its own. */
export class WriterMailbox {
  readonly #cells: Int32Array<SharedArrayBuffer>;
  readonly #id: Float64Array<SharedArrayBuffer>;
  readonly #batch: Uint8Array<SharedArrayBuffer>;
  readonly #answer: Buffer<SharedArrayBuffer>;
  /**
   * Main thread: the reply to the last batch has not been read here yet, although it may have
   * arrived as a message.
   */
  #isGiven = false;

  constructor(memory: SharedArrayBuffer) {
    this.#cells = new Int32Array(memory, 0, ID_AT / 4);
    this.#id = new Float64Array(memory, ID_AT, 1);
    this.#batch = new Uint8Array(memory, CELLS_BYTES, MAILBOX_BATCH_BYTES_MAX);
    this.#answer = Buffer.from(
      memory,
      CELLS_BYTES + MAILBOX_BATCH_BYTES_MAX,
      ANSWER_BYTES_MAX,
    );
  }

  /** Allocates the memory that both threads share. */
  static allocate(): SharedArrayBuffer {
    return new SharedArrayBuffer(CELLS_BYTES + MAILBOX_BATCH_BYTES_MAX + ANSWER_BYTES_MAX);
  }

  /**
   * Main thread: copies a batch to the writer. No request may be outstanding.
   * @returns the reply, which is empty if it comes as a message; undefined if the batch was not
   * accepted.
   */
  submit({ kind, id, batch }: BatchRequest): Promise<string> | undefined {
    const cells = this.#cells;
    if (this.#isGiven || batch.byteLength > MAILBOX_BATCH_BYTES_MAX) return undefined;
    if (Atomics.load(cells, CELL.state) !== STATE.waiting || this.#hasMessage) return undefined;
    this.#batch.set(new Uint8Array(batch));
    cells[CELL.batchBytes] = batch.byteLength;
    cells[CELL.isSteps] = kind === "step" ? 1 : 0;
    this.#id[0] = id;
    const answers = Atomics.load(cells, CELL.answers);
    if (!this.#endWait(STATE.given)) return undefined;
    this.#isGiven = true;
    return this.#awaitReply(answers);
  }

  /** Main thread: call after posting a message, so that the writer returns to its event loop. */
  onPosted(): void {
    Atomics.add(this.#cells, CELL.posted, 1);
    this.#endWait(STATE.away);
  }

  /** Writer: call after receiving a message. */
  onReceived(): void {
    Atomics.add(this.#cells, CELL.received, 1);
  }

  /** Writer: accepts a batch from now on, so `take` must follow. Call it before replying. */
  listen(): void {
    Atomics.store(this.#cells, CELL.state, STATE.waiting);
  }

  /** Writer: waits for a batch. @returns undefined on timeout or if a message is pending. */
  take(waitMs: number): BatchRequest | undefined {
    const cells = this.#cells;
    if (!this.#hasMessage) Atomics.wait(cells, CELL.state, STATE.waiting, waitMs);
    if (Atomics.exchange(cells, CELL.state, STATE.away) !== STATE.given) return undefined;
    const batch = new Uint8Array(cells[CELL.batchBytes] ?? 0);
    batch.set(this.#batch.subarray(0, batch.length));
    return {
      kind: cells[CELL.isSteps] === 1 ? "step" : "apply",
      id: this.#id[0] ?? 0,
      batch: batch.buffer,
    };
  }

  /**
   * Writer: replies to the batch it took. An empty text means that a message follows.
   * @returns false if the text is too long.
   */
  answer(text: string): boolean {
    const { read, written } = ENCODER.encodeInto(text, this.#answer);
    if (read < text.length) return false;
    this.#cells[CELL.answerBytes] = written;
    Atomics.add(this.#cells, CELL.answers, 1);
    Atomics.notify(this.#cells, CELL.answers);
    return true;
  }

  get #hasMessage(): boolean {
    return Atomics.load(this.#cells, CELL.posted) !== Atomics.load(this.#cells, CELL.received);
  }

  #endWait(state: number): boolean {
    const before = Atomics.compareExchange(this.#cells, CELL.state, STATE.waiting, state);
    if (before !== STATE.waiting) return false;
    Atomics.notify(this.#cells, CELL.state);
    return true;
  }

  async #awaitReply(answers: number): Promise<string> {
    // A reply may be read before the writer notifies, and that notification then ends the next wait.
    while (Atomics.load(this.#cells, CELL.answers) === answers) {
      await Atomics.waitAsync(this.#cells, CELL.answers, answers).value;
    }
    this.#isGiven = false;
    return this.#answer.toString("utf8", 0, this.#cells[CELL.answerBytes]);
  }
}
