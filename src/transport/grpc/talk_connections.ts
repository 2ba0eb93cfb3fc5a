/**
 * Gives a connection to talk_framer.ts if the other side begins with the framer's fixed bytes, and
 * to grpc-js otherwise: other calls, other clients and proxies.
 */
import { Buffer } from "node:buffer";
import { connect, type Socket } from "node:net";
import { connect as connectTls, type TLSSocket } from "node:tls";
import { clientTlsOptions, hostOf } from "../tls/peer_credentials.ts";
import type { PeerTls } from "../tls/peer_tls.ts";
import type { Acceptor, ByteStream, DialedStream, StreamEnd, StreamEvents } from "./byte_stream.ts";
import { CLOSED_MESSAGE, noConnectionText } from "./grpc_status.ts";
import { ACCEPTANCE, openingOf, TalkFramer } from "./talk_framer.ts";

const CONNECTION_ENDED: StreamEnd = { kind: "broken", text: "The connection ended" };

/** These have a connection of their own. */
const METHODS = ["talk", "send_snapshot"] as const;

/** Serves a new connection to the peer port. Nothing may have been read from it. */
export function acceptConnection(socket: Socket, { isSecure, timeoutMs, accept, onOther }: {
  readonly isSecure: boolean;
  readonly timeoutMs: number;
  readonly accept: Acceptor;
  /** Must start reading the socket, which then gets the bytes again that were seen here. */
  readonly onOther: () => void;
}): void {
  const timer = setTimeout(() => socket.destroy(), timeoutMs);
  socket.on("error", () => socket.destroy()).once("close", () => clearTimeout(timer));
  expect(socket, METHODS.map((method) => openingOf(method, { isSecure })), (found, rest) => {
    clearTimeout(timer);
    const method = METHODS[found];
    if (method === undefined) {
      onOther();
      return void socket.push(rest);
    }
    const framer = frameSocket(socket, "server");
    framer.attach(accept(method, framer));
    framer.onChunk(rest);
  });
}

export interface TalkDialerOptions {
  readonly method: typeof METHODS[number];
  readonly tls: PeerTls | undefined;
  readonly dialByGrpc: (address: string, events: StreamEvents) => DialedStream;
}

/** Opens the streams of one method. The caller limits how long that may take. */
export class TalkDialer {
  readonly #options: TalkDialerOptions;
  /** The addresses whose last stream closed on something that the framer cannot read. */
  readonly #unusual = new Set<string>();

  constructor(options: TalkDialerOptions) {
    this.#options = options;
  }

  dial(address: string, events: StreamEvents): DialedStream {
    const { method, tls, dialByGrpc } = this.#options;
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
      tls?.servers?.add(socket as TLSSocket);
      socket.write(openingOf(method, { isSecure: tls !== undefined }));
      expect(socket, [ACCEPTANCE], (found, rest) => {
        if (found < 0) {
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
 * Reads until the socket's first bytes are one of `expected`, or differ from all.
 * @param then gets its index and the bytes after it, or else -1 and all that were read.
 */
function expect(
  socket: Socket,
  expected: readonly Buffer[],
  then: (found: number, rest: Buffer) => void,
): void {
  let seen = Buffer.alloc(0);
  takeChunks(socket, (chunk) => {
    seen = Buffer.concat([seen, chunk]);
    const found = expected.findIndex((each) =>
      seen.subarray(0, each.length).equals(each.subarray(0, seen.length))
    );
    const size = expected[found]?.length ?? 0;
    if (seen.length < size) return;
    Reflect.deleteProperty(socket, "push");
    then(found, seen.subarray(size));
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
