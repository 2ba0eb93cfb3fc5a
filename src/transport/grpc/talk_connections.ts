/**
 * Gives a connection to talk_framer.ts if the other side begins with the framer's fixed bytes, and
 * to grpc-js otherwise: other calls, other clients, released nodes and proxies.
 */
import { Buffer } from "node:buffer";
import { connect, type Socket } from "node:net";
import { connect as connectTls } from "node:tls";
import { HANDSHAKE_TIMEOUT_MS } from "../limits.ts";
import { clientTlsOptions, hostOf } from "../tls/peer_credentials.ts";
import type { PeerTls } from "../tls/peer_tls.ts";
import type { ByteStream, DialedStream, StreamEnd, StreamEvents } from "./byte_stream.ts";
import { CLOSED_MESSAGE, noConnectionText } from "./grpc_status.ts";
import { ACCEPTANCE, openingOf, TalkFramer } from "./talk_framer.ts";

const CONNECTION_ENDED: StreamEnd = { kind: "broken", text: "The connection ended" };

/** Serves a new connection to the peer port. Nothing may have been read from it. */
export function acceptConnection(socket: Socket, { isSecure, onTalk, onOther }: {
  readonly isSecure: boolean;
  readonly onTalk: (stream: ByteStream) => StreamEvents;
  /** Must start reading the socket, which then gets the bytes again that were seen here. */
  readonly onOther: () => void;
}): void {
  const timer = setTimeout(() => socket.destroy(), HANDSHAKE_TIMEOUT_MS);
  socket.on("error", () => socket.destroy()).once("close", () => clearTimeout(timer));
  expect(socket, openingOf({ isSecure }), (isExpected, rest) => {
    clearTimeout(timer);
    if (!isExpected) {
      onOther();
      return void socket.push(rest);
    }
    const framer = frameSocket(socket, "server");
    framer.attach(onTalk(framer));
    framer.onChunk(rest);
  });
}

export interface TalkDialerOptions {
  readonly tls: PeerTls | undefined;
  readonly dialByGrpc: (address: string, events: StreamEvents) => DialedStream;
}

/** Opens Talk streams. The caller limits how long that may take. */
export class TalkDialer {
  readonly #options: TalkDialerOptions;
  /** The addresses whose last stream closed on something that the framer cannot read. */
  readonly #unusual = new Set<string>();

  constructor(options: TalkDialerOptions) {
    this.#options = options;
  }

  dial(address: string, events: StreamEvents): DialedStream {
    const { tls, dialByGrpc } = this.#options;
    const port = Number(/:(\d{1,5})$/.exec(address)?.[1]);
    if (this.#unusual.delete(address) || !(port <= 0xffff)) return dialByGrpc(address, events);
    const target = { host: hostOf(address), port, autoSelectFamily: true };
    const socket: Socket = tls === undefined
      ? connect(target)
      : connectTls({ ...target, ...clientTlsOptions(tls, address), ALPNProtocols: ["h2"] });
    const opening = new OpeningStream(socket, events);
    socket.on("error", ({ message }) => opening.fail(noConnectionText(message)));
    socket.once("close", () => opening.fail(CLOSED_MESSAGE));
    socket.once(tls === undefined ? "connect" : "secureConnect", () => {
      socket.write(openingOf({ isSecure: tls !== undefined }));
      expect(socket, ACCEPTANCE, (isExpected, rest) => {
        if (!isExpected) {
          socket.destroy();
          return opening.continueWith(dialByGrpc(address, events));
        }
        const framer = frameSocket(socket, "client");
        framer.attach(events);
        socket.once("close", () => framer.isUnusual && this.#unusual.add(address));
        opening.continueWith({ stream: framer, disconnect: () => socket.destroy() });
        framer.onChunk(rest);
      });
    });
    return opening;
  }
}

/** Holds what is written until it is known who frames the stream. */
class OpeningStream implements DialedStream {
  readonly #socket: Socket;
  readonly #events: StreamEvents;
  #dialed: DialedStream | undefined;
  /** Undefined once the stream has opened or failed. */
  #held: ((stream: ByteStream) => void)[] | undefined = [];

  readonly stream: ByteStream = {
    write: (bytes, onAccepted) => {
      if (this.#dialed !== undefined) this.#dialed.stream.write(bytes, onAccepted);
      else this.#held?.push((stream) => stream.write(bytes, onAccepted));
    },
    finish: () => this.#once((stream) => stream.finish()),
    pause: () => this.#once((stream) => stream.pause()),
    resume: () => this.#once((stream) => stream.resume()),
    close: (end) => {
      if (this.#dialed !== undefined) this.#dialed.stream.close(end);
      else this.fail(end.text, "closed");
    },
  };

  constructor(socket: Socket, events: StreamEvents) {
    this.#socket = socket;
    this.#events = events;
  }

  continueWith(dialed: DialedStream): void {
    const held = this.#held ?? [];
    this.#held = undefined;
    this.#dialed = dialed;
    for (const action of held) action(dialed.stream);
  }

  fail(text: string, kind: StreamEnd["kind"] = "broken"): void {
    if (this.#held === undefined) return;
    this.#held = undefined;
    this.#socket.destroy();
    this.#events.onEnd({ kind, text });
  }

  disconnect(): void {
    this.#socket.destroy();
    this.#dialed?.disconnect();
  }

  #once(action: (stream: ByteStream) => void): void {
    if (this.#dialed === undefined) this.#held?.push(action);
    else action(this.#dialed.stream);
  }
}

/**
 * Reads until the socket's first bytes are `expected` or differ from them.
 * @param then gets the bytes after them, or else all that were read.
 */
function expect(
  socket: Socket,
  expected: Buffer,
  then: (isExpected: boolean, rest: Buffer) => void,
): void {
  let seen = Buffer.alloc(0);
  takeChunks(socket, (chunk) => {
    seen = Buffer.concat([seen, chunk]);
    const size = Math.min(seen.length, expected.length);
    const isExpected = seen.subarray(0, size).equals(expected.subarray(0, size));
    if (isExpected && size < expected.length) return;
    Reflect.deleteProperty(socket, "push");
    then(isExpected, isExpected ? seen.subarray(size) : seen);
  });
  socket.read(0);
}

function frameSocket(socket: Socket, side: "client" | "server"): TalkFramer {
  const framer = new TalkFramer(socket.setNoDelay(), side);
  takeChunks(socket, (chunk) => framer.onChunk(chunk));
  socket.on("drain", () => framer.onDrain());
  socket.once("close", () => framer.abort(CONNECTION_ENDED));
  return framer;
}

/** Takes what the socket reads before its stream machinery does, which would buffer and delay it. */
function takeChunks(socket: Socket, onChunk: (chunk: Buffer) => void): void {
  socket.push = (chunk: Buffer | null): boolean => {
    if (chunk === null) socket.destroy();
    else onChunk(chunk);
    return !socket.isPaused();
  };
}
