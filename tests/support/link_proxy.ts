/**
 * A TCP proxy that simulates the network in front of one address. As with TCP, bytes are never
 * changed or dropped in mid-stream: held data arrives late, or the connection is cut. The end of a
 * stream travels behind its data, so what a sender wrote before it closed its end still arrives.
 * test_network.ts decides the state of each link.
 */
import { runInBackground } from "../../src/base/async/background.ts";
import { sleep } from "./process.ts";

/** The faults on one direction of a link. */
export interface LinkState {
  /** Nothing passes. */
  readonly isHeld: boolean;
  /** Delay added to each chunk. */
  readonly delayMs: number;
  /** Bandwidth limit; Infinity for none. */
  readonly bytesPerSecond: number;
  /** A larger chunk is held, and with it all later ones, as with a wrong MTU. */
  readonly chunkBytesMax?: number;
  /** The share of packets that arrive only with a retransmission. */
  readonly lossRate?: number;
}

export const GOOD_LINK: LinkState = { isHeld: false, delayMs: 0, bytesPerSecond: Infinity };
export const HELD_LINK: LinkState = { ...GOOD_LINK, isHeld: true };

export const SICK_LINKS = {
  network_stalled: { ...GOOD_LINK, chunkBytesMax: 1_000 },
  network_lossy: { ...GOOD_LINK, lossRate: 1 / 3 },
} as const;

const RETRANSMIT_MS = 200;

export interface LinkProxyOptions {
  /** The node behind the proxy. */
  readonly name: string;
  /** Its host:port. */
  readonly target: string;
  /** Names the source of a connection from the proxy's end of it. */
  readonly sourceOf: (connection: Deno.TcpConn) => string | Promise<string>;
  /** The current state of the link from `from` to `to`; polled repeatedly. */
  readonly linkOf: (from: string, to: string) => LinkState;
}

interface Connection {
  readonly source: string;
  readonly ends: readonly Deno.TcpConn[];
  readonly flows: readonly Flow[];
}

const CHUNK_BYTES = 64 * 1024;
const POLL_MS = 10;

/** Bytes of one direction in transit, beyond which the sender blocks. */
const TRANSIT_BYTES_MAX = 1024 * 1024;

export class LinkProxy {
  /** The host:port to advertise. */
  readonly address: string;
  readonly #port: number;
  /** Undefined while the proxy is stopped. */
  #listener: Deno.TcpListener | undefined;
  readonly #options: LinkProxyOptions;
  readonly #connections = new Set<Connection>();

  constructor(options: LinkProxyOptions) {
    this.#options = options;
    this.#port = this.#listen(0);
    this.address = `127.0.0.1:${this.#port}`;
  }

  /** Both directions of every open connection. */
  get flows(): readonly Flow[] {
    return [...this.#connections].flatMap(({ flows }) => flows);
  }

  /** Breaks all connections from `source`, and discards their data. @returns their number. */
  cut(source: string): number {
    const chosen = [...this.#connections].filter((each) => each.source === source);
    for (const connection of chosen) this.#drop(connection);
    return chosen.length;
  }

  /** Closes the listener and every connection. */
  close(): void {
    this.#listener?.close();
    this.#listener = undefined;
    for (const connection of this.#connections) this.#drop(connection);
  }

  /** Listens on the same port again, after `close`. */
  reopen(): void {
    this.#listen(this.#port);
  }

  get #isClosed(): boolean {
    return this.#listener === undefined;
  }

  /** @returns the port. */
  #listen(port: number): number {
    const listener = this.#listener = Deno.listen({ hostname: "127.0.0.1", port });
    runInBackground(this.#accept(listener), failLoudly);
    return listener.addr.port;
  }

  async #accept(listener: Deno.TcpListener): Promise<void> {
    while (this.#listener === listener) {
      const client = await unlessBroken(listener.accept());
      if (client !== undefined) runInBackground(this.#serve(client), failLoudly);
    }
  }

  async #serve(client: Deno.TcpConn): Promise<void> {
    const { name, target, sourceOf, linkOf } = this.#options;
    const source = await sourceOf(client);
    const [hostname = "", port = ""] = target.split(":");
    // A held link blocks the handshake too.
    while (!this.#isClosed && (linkOf(source, name).isHeld || linkOf(name, source).isHeld)) {
      await sleep(POLL_MS);
    }
    const server = await unlessBroken(Deno.connect({ hostname, port: Number(port) }));
    if (server === undefined || this.#isClosed) {
      server?.close();
      return client.close();
    }
    client.setNoDelay();
    server.setNoDelay();
    const there = new Flow({ from: source, to: name, linkOf });
    const back = new Flow({ from: name, to: source, linkOf });
    const connection = { source, ends: [client, server], flows: [there, back] };
    this.#connections.add(connection);
    await Promise.all([there.carry(client, server), back.carry(server, client)]);
    this.#drop(connection);
  }

  #drop(connection: Connection): void {
    if (!this.#connections.delete(connection)) return;
    for (const flow of connection.flows) flow.abort();
    for (const end of connection.ends) end.close();
  }
}

/** One direction of one connection. */
export class Flow {
  readonly from: string;
  readonly to: string;
  /** Nothing is delivered before this `performance.now()`, even if the link is good. */
  releaseMs = 0;
  readonly #linkOf: LinkProxyOptions["linkOf"];
  /** The chunks in transit, oldest first; null is the end of the stream. */
  readonly #chunks: (Uint8Array | null)[] = [];
  /** When each of them was read. */
  readonly #sentMs: number[] = [];
  #transitBytes = 0;
  #wake: () => void = () => undefined;
  #isAborted = false;

  constructor(
    options: Pick<LinkProxyOptions, "linkOf"> & { readonly from: string; readonly to: string },
  ) {
    this.from = options.from;
    this.to = options.to;
    this.#linkOf = options.linkOf;
  }

  /** Whether data, or the end of the stream, waits for the link or for `releaseMs`. */
  get isWaiting(): boolean {
    const { chunkBytesMax = Infinity, ...link } = this.#linkOf(this.from, this.to);
    const isHeld = link.isHeld || (this.#chunks[0]?.length ?? 0) > chunkBytesMax ||
      performance.now() < this.releaseMs;
    return isHeld && this.#chunks.length > 0 && !this.#isAborted;
  }

  /** Resolves when the end of the stream is delivered, or the receiver is gone. */
  async carry(sender: Deno.TcpConn, receiver: Deno.TcpConn): Promise<void> {
    runInBackground(this.#read(sender), failLoudly);
    await unlessBroken(this.#deliver(receiver));
    this.abort();
  }

  abort(): void {
    this.#isAborted = true;
    this.#wake();
  }

  /** Reads ahead of delivery, because a reset of the sender's end would discard unread bytes. */
  async #read(sender: Deno.TcpConn): Promise<void> {
    const buffer = new Uint8Array(CHUNK_BYTES);
    while (!this.#isAborted) {
      const count = await unlessBroken(sender.read(buffer)) ?? null;
      this.#chunks.push(count === null ? null : buffer.slice(0, count));
      this.#sentMs.push(performance.now());
      this.#wake();
      if (count === null) return;
      this.#transitBytes += count;
      while (this.#transitBytes > TRANSIT_BYTES_MAX && !this.#isAborted) await sleep(POLL_MS);
    }
  }

  async #deliver(receiver: Deno.TcpConn): Promise<void> {
    while (!this.#isAborted) {
      if (this.#chunks.length === 0) {
        await new Promise<void>((resolve) => this.#wake = resolve);
        continue;
      }
      const { delayMs, lossRate = 0 } = this.#linkOf(this.from, this.to);
      const leftMs = (this.#sentMs[0] ?? 0) + delayMs - performance.now();
      if (leftMs > 0) {
        // A timer can fire up to a millisecond early, so the time is checked again.
        await sleep(leftMs);
        continue;
      }
      // Chunks that are due together share one loss.
      const dueMs = performance.now() - delayMs;
      const count = Math.max(1, this.#sentMs.findLastIndex((sentMs) => sentMs <= dueMs) + 1);
      if (Math.random() < lossRate) await sleep(RETRANSMIT_MS + 2 * delayMs);
      for (const chunk of this.#chunks.slice(0, count)) {
        const sendMs = (chunk?.length ?? 0) / this.#linkOf(this.from, this.to).bytesPerSecond *
          1000;
        if (sendMs > 0) await sleep(sendMs);
        while (this.isWaiting) await sleep(POLL_MS);
        if (chunk === null) return await receiver.closeWrite();
        for (let at = 0; at < chunk.length;) at += await receiver.write(chunk.subarray(at));
        this.#chunks.shift();
        this.#sentMs.shift();
        this.#transitBytes -= chunk.length;
      }
    }
  }
}

/** Reports a bug in the proxy itself, as opposed to a network error. */
function failLoudly(error: unknown): void {
  throw error;
}

/** @returns undefined if the connection was refused, or closed by either end. */
async function unlessBroken<T>(operation: Promise<T>): Promise<T | undefined> {
  try {
    return await operation;
  } catch (error) {
    const kinds = [
      Deno.errors.BadResource,
      Deno.errors.BrokenPipe,
      Deno.errors.ConnectionAborted,
      Deno.errors.ConnectionRefused,
      Deno.errors.ConnectionReset,
      Deno.errors.Interrupted,
      Deno.errors.NotConnected,
      Deno.errors.TimedOut,
    ];
    if (kinds.some((kind) => error instanceof kind)) return undefined;
    throw error;
  }
}
