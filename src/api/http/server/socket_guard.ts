/**
 * Limits the memory that the WebSockets of one thread hold, as for HTTP: messages that are still
 * arriving, and responses that clients have not read. Deno collects the fragments of a message
 * without any limit, and neither it nor `ws` reports progress within a message, so this polls the
 * kernel's byte counts. They also show when a socket needs a flush.
 */
import { Buffer } from "node:buffer";
import type { Clock, Timer } from "../../../base/os/clock.ts";
import { scaledLimit } from "../../../base/os/deno_memory_budget.ts";
import type { TcpSocket } from "../../../base/os/deno_sockets.ts";
import {
  LARGE_BODIES_BYTES_MAX,
  RESPONSE_STALL_MS_MAX,
  SOCKET_HELLO_BYTES_MAX,
  UNREAD_BYTES_MAX,
} from "../limits.ts";
import type { ServerSocket, SocketListener, SocketUpgrade } from "../shared/websocket.ts";

/** A poll costs some microseconds per socket, so it is rarer with many. */
const POLL = { intervalMsMin: 20, msPerSocket: 0.1 } as const;

/** An upper bound of what framing and TLS add to a message. Also covers what is read ahead. */
const OVERHEAD = { share: 0.01, bytes: 64, readAheadBytes: 128 * 1024 } as const;

/** A client that has read within this time is spared, unless twice the limit is held. */
const ACTIVE_MS = 250;

/** How long a client whose message was refused has to read why. */
const CLOSING_MS_MAX = 200;

/** A full send buffer holds more than this. */
const FLUSH_BYTES_MIN = 4096;

const TOO_BIG = 1009;

interface Guarded {
  readonly socket: ServerSocket;
  readonly tcp: TcpSocket;
  readonly messageBytesMax: number;
  hasMessage: boolean;
  /** The kernel's counts at the last poll. */
  readBytes: number;
  deliveredBytes: number;
  /** The size of the messages that were completed since then. */
  completedBytes: number;
  /** A lower bound of what has arrived of the next message. */
  partialBytes: number;
  /** `deliveredBytes` when the socket was last flushed. */
  flushedBytes: number;
  /** When the client last read something or had nothing to read. */
  progressMs: number;
  /** When the connection is cut, if it was closed for a message that goes on arriving. */
  cutMs: number;
}

/** One per thread. */
export class SocketGuard {
  readonly #clock: Clock;
  readonly #sockets = new Set<Guarded>();
  #timer: Timer | undefined;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Opens `upgrade` on a socket that is guarded until its listener is told that it has closed. */
  open(upgrade: SocketUpgrade, socket: ServerSocket, tcp: TcpSocket): SocketListener {
    const guarded: Guarded = {
      ...{ socket, tcp, messageBytesMax: upgrade.messageBytesMax, hasMessage: false },
      ...{ readBytes: 0, deliveredBytes: 0, ...tcp.traffic, completedBytes: 0, partialBytes: 0 },
      ...{ flushedBytes: 0, progressMs: this.#clock.monotonicMs(), cutMs: Infinity },
    };
    this.#sockets.add(guarded);
    this.#schedule();
    const listener = upgrade.onOpen(socket);
    return {
      onMessage: (message) => {
        guarded.hasMessage = true;
        guarded.completedBytes += Buffer.byteLength(message) * (1 + OVERHEAD.share) +
          OVERHEAD.bytes;
        listener.onMessage(message);
      },
      onClose: () => {
        this.#sockets.delete(guarded);
        listener.onClose();
      },
    };
  }

  #schedule(): void {
    if (this.#sockets.size === 0) return;
    const delayMs = Math.max(POLL.intervalMsMin, this.#sockets.size * POLL.msPerSocket);
    this.#timer ??= this.#clock.startTimer(delayMs, () => {
      this.#timer = undefined;
      const nowMs = this.#clock.monotonicMs();
      for (const guarded of this.#sockets) this.#inspect(guarded, nowMs);
      this.#limitArriving();
      this.#limitUnread(nowMs);
      this.#schedule();
    });
  }

  #inspect(guarded: Guarded, nowMs: number): void {
    const { socket, tcp: { traffic }, completedBytes, hasMessage } = guarded;
    if (traffic === undefined) return;
    const newBytes = traffic.readBytes - guarded.readBytes;
    const partialBytes = Math.max(0, guarded.partialBytes + newBytes - completedBytes);
    guarded.partialBytes = completedBytes > 0 ? Math.min(partialBytes, newBytes) : partialBytes;
    guarded.completedBytes = 0;
    const isSent = socket.bufferedAmount === 0;
    const isReading = traffic.deliveredBytes > guarded.deliveredBytes;
    if (isSent || isReading) guarded.progressMs = nowMs;
    if (isSent && !isReading && traffic.deliveredBytes - guarded.flushedBytes >= FLUSH_BYTES_MIN) {
      guarded.flushedBytes = traffic.deliveredBytes;
      socket.flush?.();
    }
    Object.assign(guarded, traffic);
    if (nowMs >= guarded.cutMs || nowMs - guarded.progressMs > RESPONSE_STALL_MS_MAX) {
      return this.#cut(guarded);
    }
    const bytesMax = hasMessage ? guarded.messageBytesMax : SOCKET_HELLO_BYTES_MAX;
    const isOver = guarded.partialBytes > bytesMax * (1 + OVERHEAD.share) + OVERHEAD.readAheadBytes;
    if (!isOver || guarded.cutMs < Infinity) return;
    socket.close(TOO_BIG, `Request too large: its message is over ${bytesMax} bytes`);
    guarded.cutMs = nowMs + CLOSING_MS_MAX;
  }

  /** Cuts the sockets with the largest unfinished messages. */
  #limitArriving(): void {
    const sockets = [...this.#sockets].filter(({ partialBytes }) => partialBytes > 0);
    let heldBytes = sockets.reduce((sum, { partialBytes }) => sum + partialBytes, 0);
    for (const guarded of sockets.sort((left, right) => right.partialBytes - left.partialBytes)) {
      if (heldBytes <= scaledLimit(LARGE_BODIES_BYTES_MAX)) return;
      heldBytes -= guarded.partialBytes;
      this.#cut(guarded);
    }
  }

  /** Cuts the sockets whose clients have been idle the longest. The session limits a single one. */
  #limitUnread(nowMs: number): void {
    const sockets = [...this.#sockets].filter(({ socket }) => socket.bufferedAmount > 0);
    let heldBytes = sockets.reduce((sum, { socket }) => sum + socket.bufferedAmount, 0);
    sockets.sort((left, right) => left.progressMs - right.progressMs).pop();
    for (const guarded of sockets) {
      const isActive = nowMs - guarded.progressMs < ACTIVE_MS;
      if (heldBytes <= UNREAD_BYTES_MAX * (isActive ? 2 : 1)) return;
      heldBytes -= guarded.socket.bufferedAmount;
      this.#cut(guarded);
    }
  }

  /** A close frame would wait behind what the client does not read. */
  #cut(guarded: Guarded): void {
    this.#sockets.delete(guarded);
    guarded.tcp.shutDown();
  }
}
