/**
 * Detects clients that disconnect during a request, by polling the state of their TCP connections.
 *
 * Works around a defect of Deno 2.9.6: `Deno.serve` aborts `request.signal` on a disconnect only if
 * the whole request arrived in its first read, of 512 bytes. For other requests the signal stays
 * silent until the response is sent, so long queries would keep running without a client.
 */
import type { Clock, Timer } from "../../os/clock.ts";
import { hungUpPorts } from "../../os/deno_workarounds/deno_connections.ts";
import { upgradeRequest } from "../../os/deno_websocket.ts";
import type { SocketUpgrade } from "../../os/websocket.ts";
import type { Client } from "../exchange.ts";

/** Poll interval while any client is watched. A poll takes 1 ms, a bit more at 500 connections. */
const POLL_INTERVAL_MS = 1_000;

/** Polls for disconnected clients of one server. */
export class HangUpPoller {
  readonly #clock: Clock;
  readonly #serverPort: number;
  /** Maps each callback to its client's port. */
  readonly #watched = new Map<() => void, number>();
  #timer: Timer | undefined;

  constructor(options: { readonly clock: Clock; readonly serverPort: number }) {
    this.#clock = options.clock;
    this.#serverPort = options.serverPort;
  }

  /** Implements `Client.watch`. */
  watch(clientPort: number, onHangUp: () => void): () => void {
    this.#watched.set(onHangUp, clientPort);
    this.#timer ??= this.#clock.startTimer(POLL_INTERVAL_MS, () => this.#poll());
    return () => {
      this.#watched.delete(onHangUp);
      if (this.#watched.size > 0) return;
      this.#timer?.cancel();
      this.#timer = undefined;
    };
  }

  #poll(): void {
    const ports = hungUpPorts(this.#serverPort);
    for (const [onHangUp, port] of this.#watched) {
      if (!ports.has(port)) continue;
      this.#watched.delete(onHangUp);
      onHangUp();
    }
    this.#timer = this.#watched.size === 0
      ? undefined
      : this.#clock.startTimer(POLL_INTERVAL_MS, () => this.#poll());
  }
}

/** The `Client` of a `Deno.serve` request. */
export class WatchedClient implements Client {
  readonly #request: Request;
  readonly #info: { readonly remoteAddr: Deno.NetAddr };
  readonly #hangUpPoller: HangUpPoller;

  constructor(
    request: Request,
    info: { readonly remoteAddr: Deno.NetAddr },
    hangUpPoller: HangUpPoller,
  ) {
    this.#request = request;
    this.#info = info;
    this.#hangUpPoller = hangUpPoller;
  }

  get remoteAddr(): Deno.NetAddr {
    return this.#info.remoteAddr;
  }

  watch(onHangUp: () => void): () => void {
    return this.#hangUpPoller.watch(this.remoteAddr.port, onHangUp);
  }

  upgrade(upgrade: SocketUpgrade): Response {
    return upgradeRequest(this.#request, upgrade);
  }
}
