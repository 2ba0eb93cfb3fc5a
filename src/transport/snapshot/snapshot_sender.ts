/**
 * Sends one snapshot to one member: an offer, then the file in chunks of PIECE_BYTES. It resumes at
 * the offset that the receiver reports (snapshot transfer, N3), and stays at most
 * the receiver's window ahead of what that has written, and WINDOW_BYTES ahead of the connection.
 *
 * Invariant: `onEnd` is called exactly once, and with `finished` only if the receiver confirmed
 * that the snapshot is complete, verified and durable.
 *
 * The Raft core and the node decide what to send and when to retry.
 */
import { runInBackground } from "../../base/async/background.ts";
import { crc32c } from "../../base/checksums/crc32c.ts";
import { OperatingError } from "../../base/errors/errors.ts";
import type { Clock, Timer } from "../../base/os/clock.ts";
import type { File } from "../../base/os/files/file_system.ts";
import type { DialedStream, StreamEnd, StreamEvents } from "../grpc/byte_stream.ts";
import { decodeWire, encodeChecked } from "../raft_stream/checked_codec.ts";
import { Chunk, ChunkAnswer, type Hello } from "../generated/dust.ts";
import {
  PIECE_BYTES,
  SNAPSHOT_RESUME_BYTES_PER_MS,
  SNAPSHOT_SILENCE_MS_MAX,
  WINDOW_BYTES,
} from "../limits.ts";
import type { SnapshotOffer, SnapshotTransferOutcome } from "../peer_services.ts";
import { WireError } from "../raft_stream/wire_error.ts";
import { toWire } from "./snapshot_message.ts";

/** The dependencies and callbacks of a snapshot sender. */
export interface SnapshotSenderOptions {
  readonly clock: Clock;
  readonly offer: SnapshotOffer;
  /** The content, `offer.sizeBytes` long. The sender only reads it, and closes it at the end. */
  readonly file: File;
  readonly dial: (events: StreamEvents) => DialedStream;
  readonly hello: () => Hello;
  /** Validates the receiver's hello. Returns the reason for a refusal, or undefined to accept. */
  readonly checkHello: (hello: Hello) => string | undefined;
  readonly onEnd: (outcome: SnapshotTransferOutcome, text: string) => void;
  readonly onBug: (error: unknown) => void;
}

const NO_BYTES = new Uint8Array(0);
const EMPTY_CHUNK: Chunk = {
  hello: undefined,
  offer: undefined,
  offset: 0,
  content: NO_BYTES,
  isLast: false,
  checksum: 0,
};

/**
 * Computes the CRC-32C of a file, in pieces so as not to block the event loop.
 * @throws {FatalError}
 */
export async function checksumOf(file: File, sizeBytes: number, before = 0): Promise<number> {
  const piece = new Uint8Array(PIECE_BYTES);
  let crc = before;
  for (let at = 0; at < sizeBytes;) {
    const size = await file.read(piece, at);
    if (size === 0) break;
    crc = crc32c(piece, crc, 0, size);
    at += size;
  }
  return crc;
}

/** One outbound transfer, which starts on construction. */
export class SnapshotSender {
  readonly #options: SnapshotSenderOptions;
  readonly #dialed: DialedStream;
  /** Bytes that the receiver has written; undefined before its first response. */
  #received: number | undefined;
  #windowBytes = 0;
  /** Bytes that the connection has not accepted yet. */
  #unacceptedBytes = 0;
  #isInstalled = false;
  /** The reason why the transfer failed, if it did. */
  #failure: string | undefined;
  #wake = Promise.withResolvers<void>();
  #silence: Timer | undefined;

  constructor(options: SnapshotSenderOptions) {
    this.#options = options;
    this.#dialed = options.dial({
      onBytes: (bytes) => this.#onAnswer(bytes),
      onHalfClose: () => undefined,
      onEnd: (end) => this.#onStreamEnd(end),
    });
    // The receiver first checksums its partial file. Allow time for that, or every retry would time
    // out in the same way.
    const resumeMs = options.offer.sizeBytes / SNAPSHOT_RESUME_BYTES_PER_MS;
    this.#expectResponse(Math.max(SNAPSHOT_SILENCE_MS_MAX, Math.ceil(resumeMs)));
    runInBackground(this.#run(), options.onBug);
  }

  /** Whether the receiver accepted the offer. */
  get wasAccepted(): boolean {
    return this.#received !== undefined;
  }

  /** Ends the transfer early. */
  cancel(text: string): void {
    this.#fail(text);
  }

  async #run(): Promise<void> {
    const { file, onEnd } = this.#options;
    try {
      await this.#send();
    } catch (error) {
      if (!(error instanceof OperatingError)) throw error;
      this.#fail(error.message);
    } finally {
      this.#silence?.cancel();
      file.close();
      if (this.#isInstalled) this.#dialed.stream.finish();
      else this.#dialed.stream.close({ kind: "closed", text: this.#failure ?? "Transfer ended" });
      this.#dialed.disconnect();
    }
    onEnd(this.#isInstalled ? "finished" : "failed", this.#failure ?? "Installed");
  }

  async #send(): Promise<void> {
    const { offer, hello, file } = this.#options;
    const { message, sizeBytes, checksum, note, skipPoints = [] } = offer;
    const wire = {
      message: toWire(message),
      sizeBytes,
      contentChecksum: checksum,
      note,
      skipPoints: [...skipPoints],
    };
    this.#write({ ...EMPTY_CHUNK, hello: hello(), offer: wire });
    await this.#until(() => this.#received !== undefined);
    let at = this.#received ?? 0;
    const piece = new Uint8Array(PIECE_BYTES);
    for (let isLast = false; !isLast && this.#failure === undefined;) {
      await this.#until(() =>
        at - (this.#received ?? 0) < this.#windowBytes && this.#unacceptedBytes < WINDOW_BYTES
      );
      if (this.#failure !== undefined) return;
      const content = piece.subarray(0, sizeBytes - at);
      const size = content.length === 0 ? 0 : await file.read(content, at);
      if (size < content.length) {
        this.#fail(`Cannot read ${file.path}: it ends at ${at + size} of ${sizeBytes}`);
        return;
      }
      isLast = at + size === sizeBytes;
      this.#write({ ...EMPTY_CHUNK, offset: at, content, isLast });
      at += size;
    }
    await this.#until(() => this.#isInstalled);
  }

  /** Waits until a response makes `condition` true, or the transfer fails. */
  async #until(condition: () => boolean): Promise<void> {
    while (this.#failure === undefined && !condition()) await this.#wake.promise;
  }

  #write(chunk: Chunk): void {
    if (this.#failure !== undefined) return;
    const size = chunk.content.length;
    this.#unacceptedBytes += size;
    this.#dialed.stream.write(encodeChecked(Chunk, chunk), () => {
      this.#unacceptedBytes -= size;
      this.#wakeUp();
    });
  }

  #onAnswer(bytes: Uint8Array): void {
    if (this.#failure !== undefined || this.#isInstalled) return;
    try {
      this.#take(decodeWire(ChunkAnswer, bytes));
    } catch (error) {
      if (error instanceof WireError) this.#fail(error.message);
      else this.#options.onBug(error);
    }
    this.#wakeUp();
  }

  #take({ hello, receivedOffset, isDeclined, isInstalled, windowBytes }: ChunkAnswer): void {
    const before = this.#received;
    if (before === undefined) {
      const refusal = hello === undefined ? "No hello" : this.#options.checkHello(hello);
      if (refusal !== undefined) return this.#fail(refusal);
    }
    if (isDeclined) return this.#fail("The receiver declined the snapshot");
    if (receivedOffset < (before ?? 0) || receivedOffset > this.#options.offer.sizeBytes) {
      throw new WireError(`The receiver acknowledged an invalid offset: ${receivedOffset}`);
    }
    if (windowBytes > 0) this.#windowBytes = windowBytes;
    this.#received = receivedOffset;
    this.#isInstalled = isInstalled;
    this.#expectResponse();
  }

  #onStreamEnd({ kind, text }: StreamEnd): void {
    if (!this.#isInstalled) this.#fail(kind === "done" ? "The receiver ended the transfer" : text);
  }

  #expectResponse(silenceMsMax = SNAPSHOT_SILENCE_MS_MAX): void {
    this.#silence?.cancel();
    this.#silence = this.#options.clock.startTimer(silenceMsMax, () => {
      this.#fail(`No progress for ${silenceMsMax} ms`);
    });
  }

  #fail(text: string): void {
    if (this.#isInstalled) return;
    this.#failure ??= text;
    this.#wakeUp();
  }

  #wakeUp(): void {
    this.#wake.resolve();
    this.#wake = Promise.withResolvers();
  }
}
