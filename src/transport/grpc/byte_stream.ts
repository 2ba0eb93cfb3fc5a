/**
 * The bidirectional stream of byte messages on which the rest of the transport is built. It is
 * implemented over gRPC (grpc_endpoint.ts, talk_framer.ts), and in memory for tests. Messages arrive whole and in
 * order, or the stream ends.
 *
 * Invariant: `onEnd` is called exactly once, and no event follows it.
 */

/** The three methods of the service `Peer` in proto/dust.proto. */
export const PATHS = {
  talk: "/dust.v1.Peer/Talk",
  send_snapshot: "/dust.v1.Peer/SendSnapshot",
  call: "/dust.v1.Peer/Call",
} as const;

export type Method = keyof typeof PATHS;

/** How a stream ended. */
export interface StreamEnd {
  /**
   * `done`: both sides finished. `refused`: the peer rejected the stream permanently. `busy`: the
   * peer rejected it temporarily. `broken`: the connection was lost or never established. `closed`:
   * this side closed it early.
   */
  readonly kind: "done" | "refused" | "busy" | "broken" | "closed";
  /** A human-readable reason. */
  readonly text: string;
}

/** Handlers for the events of a stream. */
export interface StreamEvents {
  /** A message arrived. The receiver may keep the bytes. */
  onBytes(bytes: Uint8Array): void;
  /** Part of a large message arrived. Not every kind of stream reports this. */
  onPart?(sizeBytes: number): void;
  /** The peer has finished sending. A stream that this node opened gets `onEnd` instead. */
  onHalfClose(): void;
  /** The stream has ended. */
  onEnd(end: StreamEnd): void;
}

/** One end of a stream. */
export interface ByteStream {
  /**
   * Sends one message. `onAccepted` is called once the connection has accepted it, which provides
   * backpressure from a receiver that does not read. It may be called at once, and is not called if the stream ends first.
   * Does nothing after the stream has ended. The caller must not change the bytes afterwards.
   */
  write(bytes: Uint8Array, onAccepted: () => void): void;
  /** Finishes sending. On the accepting side this ends the stream. */
  finish(): void;
  /** Ends the stream early. When the accepting side calls this, the peer receives the reason. */
  close(end: { readonly kind: "refused" | "busy" | "closed"; readonly text: string }): void;
  /** Pauses and resumes reading, to apply backpressure to the sender. */
  pause(): void;
  resume(): void;
}

/** An opened stream with its dedicated connection. */
export interface DialedStream {
  readonly stream: ByteStream;
  /** Closes the connection. */
  disconnect(): void;
}

/** Accepts a stream that another node opened. */
export type Acceptor = (method: Method, stream: ByteStream) => StreamEvents;
