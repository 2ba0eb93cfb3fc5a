/**
 * Detects clients that disconnect during a request, by polling the state of their TCP connections.
 *
 * Works around a defect of Deno 2.9.11: `Deno.serve` aborts `request.signal` on a disconnect only if
 * the whole request arrived in its first read, of 512 bytes. For other requests the signal stays
 * silent until the response is sent, so long queries would keep running without a client.
 */
import type { Clock, Timer } from "../../../base/os/clock.ts";
import type { TcpSocket } from "../../../base/os/deno_sockets.ts";

/** Poll interval while any client is watched. */
const POLL_INTERVAL_MS = 1_000;

/** Polls for disconnected clients of one server. */
export class HangUpPoller {
  readonly #clock: Clock;
  readonly #watched = new Map<() => void, TcpSocket>();
  #timer: Timer | undefined;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Implements `Client.watch`. */
  watch(socket: TcpSocket, onHangUp: () => void): () => void {
    this.#watched.set(onHangUp, socket);
    this.#timer ??= this.#clock.startTimer(POLL_INTERVAL_MS, () => this.#poll());
    return () => void this.#watched.delete(onHangUp);
  }

  #poll(): void {
    for (const [onHangUp, socket] of this.#watched) {
      if (!socket.hasHungUp) continue;
      this.#watched.delete(onHangUp);
      onHangUp();
    }
    this.#timer = this.#watched.size === 0
      ? undefined
      : this.#clock.startTimer(POLL_INTERVAL_MS, () => this.#poll());
  }
}
