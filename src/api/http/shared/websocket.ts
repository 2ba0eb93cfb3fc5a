/** The server's end of a WebSocket, independent of the HTTP server that accepted it. */

export type SocketMessage = string | Uint8Array;

export interface ServerSocket {
  /** Bytes that were sent and that the operating system has not accepted yet. */
  readonly bufferedAmount: number;
  /** Does nothing once the socket is closing. */
  send(message: SocketMessage): void;
  /** Present if the end of a message may stay unsent after the kernel's buffer was full. */
  flush?(): void;
  /** `reason` is at most 123 bytes long. */
  close(code: number, reason: string): void;
}

/** Its methods must not throw. */
export interface SocketListener {
  onMessage(message: SocketMessage): void;
  /** The socket was closed or has failed. May be called more than once. */
  onClose(): void;
}

/** How to accept a WebSocket handshake. */
export interface SocketUpgrade {
  /** The chosen subprotocol; undefined if the client offered none. */
  readonly protocol: string | undefined;
  /** A server that can, stops reading a longer message. The listener must check the size too. */
  readonly messageBytesMax: number;
  readonly onOpen: (socket: ServerSocket) => SocketListener;
  /** `Deno.serve` calls this instead of `onOpen` if the connection fails during the handshake. */
  readonly onFailure?: () => void;
}
