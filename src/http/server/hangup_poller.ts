/**
 * Notices clients that hang up while their request is in work, where the runtime does not. Deno 2.9.6 looks for that only
 * when a request came whole with its first read, of 512 bytes. For all others the request's signal says nothing until they
 * are answered, so that long queries went on for clients that were long gone.
 */
import type { Clock, Timer } from "../../os/clock.ts";
import { hungUpPorts } from "../../os/deno_workarounds/deno_connections.ts";
import type { Client } from "../exchange.ts";

/** How often it is looked, while anybody is watched: a look takes a millisecond, with 500 connections some more. */
const LOOK_MS = 1_000;

/** Those of one server. */
export class HangUps {
  readonly #clock: Clock;
  readonly #serverPort: number;
  /** The port of each client, by what is called once it has hung up. */
  readonly #watched = new Map<() => void, number>();
  #timer: Timer | undefined;

  constructor(options: { readonly clock: Clock; readonly serverPort: number }) {
    this.#clock = options.clock;
    this.#serverPort = options.serverPort;
  }

  /** As `Client.watch`. */
  watch(clientPort: number, onHangUp: () => void): () => void {
    this.#watched.set(onHangUp, clientPort);
    this.#timer ??= this.#clock.startTimer(LOOK_MS, () => this.#look());
    return () => {
      this.#watched.delete(onHangUp);
      if (this.#watched.size > 0) return;
      this.#timer?.cancel();
      this.#timer = undefined;
    };
  }

  #look(): void {
    const ports = hungUpPorts(this.#serverPort);
    for (const [onHangUp, port] of this.#watched) {
      if (!ports.has(port)) continue;
      this.#watched.delete(onHangUp);
      onHangUp();
    }
    this.#timer = this.#watched.size === 0
      ? undefined
      : this.#clock.startTimer(LOOK_MS, () => this.#look());
  }
}

/** A client as the runtime tells of it. */
export class WatchedClient implements Client {
  readonly #info: { readonly remoteAddr: Deno.NetAddr };
  readonly #hangUps: HangUps;

  constructor(info: { readonly remoteAddr: Deno.NetAddr }, hangUps: HangUps) {
    this.#info = info;
    this.#hangUps = hangUps;
  }

  get remoteAddr(): Deno.NetAddr {
    return this.#info.remoteAddr;
  }

  watch(onHangUp: () => void): () => void {
    return this.#hangUps.watch(this.remoteAddr.port, onHangUp);
  }
}
