/**
 * Receives one snapshot from a stream: validates the sender, requests a sink, writes the chunks to
 * it, commits it, and only then delivers the Raft message.
 *
 * Invariant: the sink receives verified chunks in order and without gaps, one call at a time, and
 * its last call is `commit` or `abort`.
 *
 * snapshot_file.ts stores the bytes, and the node decides whether it wants the snapshot.
 */
import { runInBackground } from "../../base/async/background.ts";
import { OperatingError } from "../../base/errors/errors.ts";
import type { Clock, Timer } from "../../base/os/clock.ts";
import type { SnapshotMessage } from "../../raft/message.ts";
import type { ByteStream, StreamEvents } from "../grpc/byte_stream.ts";
import { decodeChecked } from "../raft_stream/checked_codec.ts";
import { Chunk, ChunkAnswer, type Hello } from "../generated/dust.ts";
import type { Admission } from "../raft_stream/inbound_stream.ts";
import { PIECE_BYTES, SNAPSHOT_SILENCE_MS_MAX, SNAPSHOT_WINDOW_BYTES } from "../limits.ts";
import type { SnapshotOffer, SnapshotSink } from "../peer_services.ts";
import { WireError } from "../raft_stream/wire_error.ts";
import { fromWire } from "./snapshot_message.ts";

/** The dependencies and callbacks of a snapshot receiver. */
export interface SnapshotReceiverOptions {
  readonly clock: Clock;
  /** Admits the sender or returns why not. Called once, with the offered message. */
  readonly admit: (hello: Hello, message: SnapshotMessage) => Admission;
  readonly receiveSnapshot: (offer: SnapshotOffer) => Promise<SnapshotSink | undefined>;
  /** Called once the content is complete and durable. */
  readonly deliver: (message: SnapshotMessage) => void;
  /** The sink failed: the disk is full, or the content does not match the offer. */
  readonly onRefused: (message: SnapshotMessage, reason: string) => void;
  /** The last callback, whatever the outcome. The sink is released, so another may be opened. */
  readonly onEnd: (receiver: SnapshotReceiver) => void;
  readonly onBug: (error: unknown) => void;
}

const EMPTY_RESPONSE: ChunkAnswer = {
  hello: undefined,
  receivedOffset: 0,
  isInstalled: false,
  isDeclined: false,
  windowBytes: 0,
};

/** One inbound transfer. */
export class SnapshotReceiver {
  readonly #stream: ByteStream;
  readonly #options: SnapshotReceiverOptions;
  #offer: SnapshotOffer | undefined;
  #sink: SnapshotSink | undefined;
  /** Chunks waiting for the sink; at most one window. */
  #waiting: Chunk[] = [];
  #waitingBytes = 0;
  #isWorking = false;
  #isOver = false;
  /** Bytes written to the sink. */
  #received = 0;
  #silence: Timer | undefined;

  constructor(stream: ByteStream, options: SnapshotReceiverOptions) {
    this.#stream = stream;
    this.#options = options;
    this.#expectChunk();
  }

  /** The message of the snapshot being received; undefined before the offer. */
  get message(): SnapshotMessage | undefined {
    return this.#offer?.message;
  }

  /** The handlers to attach to the byte stream. */
  get events(): StreamEvents {
    return {
      onBytes: (bytes) => this.#guard(() => this.#onChunk(bytes)),
      onHalfClose: () => undefined,
      onEnd: () => this.#end(),
    };
  }

  /** Ends the transfer early and sends the reason to the sender. */
  close(kind: "refused" | "busy" | "closed", text: string): void {
    if (this.#isOver) return;
    this.#stream.close({ kind, text });
    this.#end();
  }

  #onChunk(bytes: Uint8Array): void {
    if (this.#isOver) return;
    const chunk = decodeChecked(Chunk, bytes);
    this.#expectChunk();
    const bytesMax = SNAPSHOT_WINDOW_BYTES + PIECE_BYTES;
    if (this.#waitingBytes + chunk.content.length > bytesMax) {
      throw new WireError("Snapshot sender exceeded the flow control window");
    }
    this.#waiting.push(chunk);
    this.#waitingBytes += chunk.content.length;
    if (!this.#isWorking) runInBackground(this.#work(), this.#options.onBug);
  }

  /** Processes the queued chunks, and releases the sink if the transfer has ended. */
  async #work(): Promise<void> {
    this.#isWorking = true;
    try {
      for (;;) {
        const chunk = this.#isOver ? undefined : this.#waiting.shift();
        if (chunk === undefined) break;
        this.#waitingBytes -= chunk.content.length;
        if (this.#offer === undefined) await this.#begin(chunk);
        else await this.#add(chunk);
      }
    } catch (error) {
      this.#refuse(error);
    } finally {
      this.#isWorking = false;
    }
    if (this.#isOver) await this.#releaseSink();
  }

  async #begin({ hello, offer }: Chunk): Promise<void> {
    if (hello === undefined || offer?.message === undefined) {
      throw new WireError("Snapshot stream does not start with an offer");
    }
    const message = fromWire(offer.message);
    const admission = this.#options.admit(hello, message);
    if (admission.kind !== "admitted") return this.close(admission.kind, admission.text);
    this.#offer = {
      message,
      sizeBytes: offer.sizeBytes,
      checksum: offer.contentChecksum,
      note: offer.note.slice(),
      skipPoints: offer.skipPoints,
    };
    const sink = await this.#options.receiveSnapshot(this.#offer);
    this.#sink = sink;
    if (this.#isOver) return;
    if (sink === undefined) {
      this.#answer({ ...EMPTY_RESPONSE, hello: admission.answer, isDeclined: true });
      this.#stream.finish();
      this.#end();
      return;
    }
    this.#received = sink.resumeOffset;
    this.#answer({
      ...EMPTY_RESPONSE,
      hello: admission.answer,
      receivedOffset: this.#received,
      windowBytes: SNAPSHOT_WINDOW_BYTES,
    });
  }

  async #add({ offset, content, isLast }: Chunk): Promise<void> {
    const [sink, offer] = [this.#sink, this.#offer];
    if (sink === undefined || offer === undefined) {
      throw new WireError("Snapshot chunk without an offer");
    }
    if (offset !== this.#received || offset + content.length > offer.sizeBytes) {
      throw new WireError(
        `Invalid snapshot chunk at offset ${offset}; expected offset ${this.#received}`,
      );
    }
    if (content.length > 0) await sink.write(content, offset);
    this.#received += content.length;
    if (!isLast) return this.#answer({ ...EMPTY_RESPONSE, receivedOffset: this.#received });
    if (this.#received !== offer.sizeBytes) throw new WireError("Snapshot is shorter than offered");
    if (this.#isOver) return;
    this.#sink = undefined;
    await sink.commit();
    this.#options.deliver(offer.message);
    this.#answer({ ...EMPTY_RESPONSE, receivedOffset: this.#received, isInstalled: true });
    this.#stream.finish();
    this.#end();
  }

  #answer(answer: ChunkAnswer): void {
    if (this.#isOver) return;
    this.#stream.write(ChunkAnswer.encode(answer).finish(), () => undefined);
  }

  #expectChunk(): void {
    this.#silence?.cancel();
    this.#silence = this.#options.clock.startTimer(SNAPSHOT_SILENCE_MS_MAX, () => {
      // The sink is still writing, so the delay is not the sender's fault.
      if (this.#isWorking) this.#expectChunk();
      else this.close("closed", `No snapshot data for ${SNAPSHOT_SILENCE_MS_MAX} ms`);
    });
  }

  #end(): void {
    if (this.#isOver) return;
    this.#isOver = true;
    this.#silence?.cancel();
    this.#waiting = [];
    this.#waitingBytes = 0;
    if (!this.#isWorking) runInBackground(this.#releaseSink(), this.#options.onBug);
  }

  /** Releases the sink. Runs once, after the transfer has ended and no sink call is pending. */
  async #releaseSink(): Promise<void> {
    const sink = this.#sink;
    this.#sink = undefined;
    await sink?.abort();
    this.#options.onEnd(this);
  }

  #guard(action: () => void): void {
    try {
      action();
    } catch (error) {
      this.#refuse(error);
    }
  }

  /**
   * Invalid input from the peer or a full disk only ends the transfer. Any other error is a bug.
   */
  #refuse(error: unknown): void {
    if (error instanceof WireError) this.close("closed", error.message);
    else if (error instanceof OperatingError) {
      if (this.message !== undefined) this.#options.onRefused(this.message, error.message);
      this.close("busy", error.message);
    } else this.#options.onBug(error);
  }
}
