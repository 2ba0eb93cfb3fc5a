/**
 * A Talk or SendSnapshot stream between two nodes, framed without grpc-js, whose layers
 * cost more than the rest of a small request. It is valid gRPC: one HTTP/2 stream (RFC 9113) on its
 * own connection, with one message in each DATA frame.
 *
 * Both sides begin with fixed bytes, by which they recognize each other; talk_connections.ts leaves
 * any other peer to grpc-js. So only the frames that this file writes need to be read, and anything
 * else ends the stream. The flow control windows are larger than any TCP buffers, so that TCP alone
 * provides the backpressure.
 */
import { Buffer } from "node:buffer";
import { GRPC_MESSAGE_BYTES_MAX } from "../limits.ts";
import {
  type ByteStream,
  type Method,
  PATHS,
  type StreamEnd,
  type StreamEvents,
} from "./byte_stream.ts";
import { closingCodeOf, endKindOf } from "./grpc_status.ts";

const TYPE = { data: 0, headers: 1, settings: 4, windowUpdate: 8 } as const;
const FLAG = { endStream: 1, ack: 1, endHeaders: 4 } as const;
const SETTING = { headerTableSize: 1, initialWindowSize: 4, maxFrameSize: 5 } as const;
const STREAM_ID = 1;

const FRAME_HEAD_BYTES = 9;
/** A gRPC message begins with a flag for compression, and its size. */
const PREFIX_BYTES = 5;
const FRAME_BYTES_MAX = PREFIX_BYTES + GRPC_MESSAGE_BYTES_MAX;

/** A larger message follows its frame's head in a second write, which costs less than a copy. */
const COPIED_BYTES_MAX = 64 * 1024;

const WINDOW_BYTES = 2 ** 30;
const DEFAULT_WINDOW_BYTES = 65_535;
const GRANT_BYTES = WINDOW_BYTES / 4;

/** A reason is cut to this, so that the trailers fit the default frame size. */
const REASON_CHARACTERS_MAX = 1000;

const GREETING = Buffer.concat([
  frame(TYPE.settings, 0, 0, [
    ...setting(SETTING.headerTableSize, 0),
    ...setting(SETTING.initialWindowSize, WINDOW_BYTES),
    ...setting(SETTING.maxFrameSize, FRAME_BYTES_MAX),
  ]),
  frame(TYPE.windowUpdate, 0, 0, uint32(WINDOW_BYTES - DEFAULT_WINDOW_BYTES)),
]);
const SETTINGS_ACK = frame(TYPE.settings, FLAG.ack, 0, []);

/** What the client sends before it waits for `ACCEPTANCE`. */
export function openingOf(method: Method, { isSecure }: { readonly isSecure: boolean }): Buffer {
  return Buffer.concat([
    Buffer.from("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"),
    GREETING,
    headers(0, {
      ":method": "POST",
      ":scheme": isSecure ? "https" : "http",
      ":path": PATHS[method],
      ":authority": "dust",
      "content-type": "application/grpc",
      te: "trailers",
    }),
  ]);
}

export const ACCEPTANCE: Buffer = Buffer.concat([
  GREETING,
  SETTINGS_ACK,
  headers(0, { ":status": "200", "content-type": "application/grpc" }),
]);

/** The part of a socket that the framer writes to. */
export interface FramerSocket {
  /** @returns false if the caller should wait for `onDrain`. */
  write(bytes: Uint8Array): boolean;
  /** Closes it after what was written. */
  destroySoon(): void;
  destroy(): void;
  pause(): void;
  resume(): void;
}

/** One end of the stream, from the moment that the other end is recognized. */
export class TalkFramer implements ByteStream {
  readonly #socket: FramerSocket;
  readonly #side: "client" | "server";
  #events: StreamEvents | undefined;
  #isOver = false;
  /** Whether the stream ended because the peer sent something that this file does not write. */
  isUnusual = false;
  /** The beginning of a frame: its head, or once that is complete, room for all of it. */
  #partial: Uint8Array | undefined;
  #partialBytes = 0;
  #ungrantedBytes = 0;
  #unaccepted: (() => void)[] = [];

  constructor(socket: FramerSocket, side: "client" | "server") {
    this.#socket = socket;
    this.#side = side;
    socket.write(side === "server" ? ACCEPTANCE : SETTINGS_ACK);
  }

  /** Separate from the constructor, because the event handlers need the stream first. */
  attach(events: StreamEvents): void {
    this.#events = events;
  }

  write(bytes: Uint8Array, onAccepted: () => void): void {
    if (this.#isOver) return;
    const size = PREFIX_BYTES + bytes.length;
    const isCopied = bytes.length <= COPIED_BYTES_MAX;
    const data = Buffer.allocUnsafe(FRAME_HEAD_BYTES + (isCopied ? size : PREFIX_BYTES));
    data.writeUInt32BE(size << 8 | TYPE.data, 0);
    data[4] = data[9] = 0;
    data.writeUInt32BE(STREAM_ID, 5);
    data.writeUInt32BE(bytes.length, 10);
    if (isCopied) data.set(bytes, FRAME_HEAD_BYTES + PREFIX_BYTES);
    else this.#socket.write(data);
    if (this.#socket.write(isCopied ? data : bytes) && this.#unaccepted.length === 0) onAccepted();
    else this.#unaccepted.push(onAccepted);
  }

  finish(): void {
    if (this.#side === "server") {
      this.#sendStatus(0, { kind: "done", text: "The peer finished the stream" });
    } else if (!this.#isOver) this.#socket.write(frame(TYPE.data, FLAG.endStream, STREAM_ID, []));
  }

  close({ kind, text }: Parameters<ByteStream["close"]>[0]): void {
    if (this.#side === "server") this.#sendStatus(closingCodeOf(kind), { kind: "closed", text });
    else this.abort({ kind: "closed", text: "Closed by this node" });
  }

  pause(): void {
    this.#socket.pause();
  }

  resume(): void {
    this.#socket.resume();
  }

  /** The socket has taken all that was written. */
  onDrain(): void {
    for (const onAccepted of this.#unaccepted.splice(0)) if (!this.#isOver) onAccepted();
  }

  /** Takes the next bytes from the socket. Messages are views of them, unless they were split. */
  onChunk(chunk: Uint8Array): void {
    let at = 0;
    while (at < chunk.length && !this.#isOver) {
      const isWhole = this.#partial === undefined && chunk.length - at >= FRAME_HEAD_BYTES &&
        chunk.length - at >= frameBytesAt(chunk, at);
      at = isWhole ? this.#onFrame(chunk, at) : this.#collect(chunk, at);
    }
  }

  /** Ends the stream without a word to the peer. */
  abort(end: StreamEnd): void {
    if (this.#isOver) return;
    this.#socket.destroy();
    this.#end(end);
  }

  /** Adds to the partial frame. @returns the offset after the bytes that it took. */
  #collect(chunk: Uint8Array, at: number): number {
    const partial = this.#partial ??= new Uint8Array(FRAME_HEAD_BYTES);
    const end = Math.min(chunk.length, at + partial.length - this.#partialBytes);
    partial.set(chunk.subarray(at, end), this.#partialBytes);
    this.#partialBytes += end - at;
    if (this.#partialBytes < partial.length) {
      this.#events?.onPart?.(end - at);
      return end;
    }
    const size = frameBytesAt(partial, 0);
    if (size > FRAME_HEAD_BYTES + FRAME_BYTES_MAX) this.#refuse("a frame that is too large");
    else if (size > partial.length) (this.#partial = new Uint8Array(size)).set(partial);
    else {
      this.#partial = undefined;
      this.#partialBytes = 0;
      this.#onFrame(partial, 0);
    }
    return end;
  }

  /** @returns the offset after the frame. */
  #onFrame(bytes: Uint8Array, at: number): number {
    const from = at + FRAME_HEAD_BYTES;
    const to = at + frameBytesAt(bytes, at);
    const type = bytes[at + 3];
    const flags = bytes[at + 4];
    const isOfStream = uint32At(bytes, at + 5) === STREAM_ID;
    if (type === TYPE.data && isOfStream && flags === 0) this.#onData(bytes, from, to);
    else if (type === TYPE.data && isOfStream && to === from && this.#side === "server") {
      this.#events?.onHalfClose();
    } else if (type === TYPE.headers && isOfStream && this.#side === "client") {
      this.#onTrailers(Buffer.from(bytes.subarray(from, to)));
    } else if (type !== TYPE.windowUpdate && !(type === TYPE.settings && flags === FLAG.ack)) {
      this.#refuse(`a frame of type ${type}`);
    }
    return to;
  }

  #onData(bytes: Uint8Array, from: number, to: number): void {
    const size = to - from - PREFIX_BYTES;
    if (size < 0 || bytes[from] !== 0 || uint32At(bytes, from + 1) !== size) {
      return this.#refuse("a frame that is not one uncompressed message");
    }
    this.#ungrantedBytes += to - from;
    if (this.#ungrantedBytes >= GRANT_BYTES) {
      const grant = uint32(this.#ungrantedBytes);
      this.#ungrantedBytes = 0;
      for (const id of [0, STREAM_ID]) this.#socket.write(frame(TYPE.windowUpdate, 0, id, grant));
    }
    this.#events?.onBytes(new Uint8Array(bytes.buffer, bytes.byteOffset + to - size, size));
  }

  #onTrailers(block: Buffer): void {
    const [, code, text = ""] = TRAILERS.exec(block.toString("latin1")) ?? [];
    if (code === undefined) return this.#refuse("unknown trailers");
    this.abort({ kind: endKindOf(Number(code)), text: decodePercent(text) });
  }

  #sendStatus(code: number, end: StreamEnd): void {
    if (this.#isOver) return;
    const reason = encodeURI(end.text.slice(0, REASON_CHARACTERS_MAX).toWellFormed());
    this.#socket.write(
      headers(FLAG.endStream, { "grpc-status": `${code}`, "grpc-message": reason }),
    );
    this.#socket.destroySoon();
    this.#end(end);
  }

  #refuse(what: string): void {
    this.isUnusual = true;
    this.abort({ kind: "broken", text: `The peer sent ${what}` });
  }

  #end(end: StreamEnd): void {
    this.#isOver = true;
    this.#partial = undefined;
    this.#events?.onEnd(end);
  }
}

/** The header block of `#sendStatus`. Lengths lie between the names and the values. */
const TRAILERS =
  // deno-lint-ignore no-control-regex
  /^\0\x0bgrpc-status.(\d\d?)\0\x0cgrpc-message(?:[^\x7f]|\x7f[\x80-\xff]?[\0-\x7f])(.*)$/s;

function decodePercent(text: string): string {
  const bytes = text.replace(/%([\dA-F]{2})/g, (_, hex) => String.fromCharCode(parseInt(hex, 16)));
  return Buffer.from(bytes, "latin1").toString();
}

function frameBytesAt(bytes: Uint8Array, at: number): number {
  return FRAME_HEAD_BYTES + (uint32At(bytes, at) >>> 8);
}

function uint32At(bytes: Uint8Array, at: number): number {
  return ((bytes[at] ?? 0) << 24 | (bytes[at + 1] ?? 0) << 16 | (bytes[at + 2] ?? 0) << 8 |
    (bytes[at + 3] ?? 0)) >>> 0;
}

function frame(type: number, flags: number, streamId: number, body: readonly number[]): Buffer {
  return Buffer.from([...uint32(body.length << 8 | type), flags, ...uint32(streamId), ...body]);
}

function setting(id: number, value: number): number[] {
  return [0, id, ...uint32(value)];
}

function uint32(value: number): number[] {
  return [value >>> 24, value >>> 16 & 0xff, value >>> 8 & 0xff, value & 0xff];
}

/** Literal fields without indexing or Huffman coding (RFC 7541, section 6.2.2), in ASCII. */
function headers(flags: number, fields: Readonly<Record<string, string>>): Buffer {
  const block = Object.entries(fields).flatMap((field) => [0, ...field.flatMap(literal)]);
  return frame(TYPE.headers, flags | FLAG.endHeaders, STREAM_ID, block);
}

function literal(text: string): number[] {
  const rest = text.length - 127;
  const length = rest < 0
    ? [text.length]
    : rest < 128
    ? [127, rest]
    : [127, rest & 127 | 128, rest >> 7];
  return [...length, ...Buffer.from(text, "latin1")];
}
