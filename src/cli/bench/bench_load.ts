/**
 * Closed-loop load: each of N clients sends a request, waits for the response, checks it and sends
 * the next. A warm-up precedes the measurement, and requests that start during it are not counted.
 */
import { setTimeout as delay } from "node:timers/promises";
import { BenchConnection, type BenchTls, isFailure } from "./bench_connection.ts";
import { LatencyHistogram } from "./latency_histogram.ts";

/** Generates the encoded requests of one client. */
export interface RequestSource {
  next(): Uint8Array;
}

export interface LoadOptions {
  /** `host:port` of the nodes. Clients are assigned to them round-robin. */
  readonly addresses: readonly string[];
  /** Undefined for plain HTTP. */
  readonly tls?: BenchTls | undefined;
  readonly clients: number;
  readonly seconds: number;
  readonly warmUpSeconds: number;
  /** Creates the request source for client number `client`, which connects to `address`. */
  readonly requests: (client: number, address: string) => RequestSource;
}

export interface LoadResult {
  readonly latencies: LatencyHistogram;
  readonly seconds: number;
  readonly errors: number;
  /** The first error response or connection failure; "" if there was none. */
  readonly firstError: string;
}

/** A request with no response within this time counts as an error, and its connection is closed. */
const RESPONSE_MS_MAX = 30_000;
const WATCH_PERIOD_MS = 1_000;
/** Delay before a client reconnects after a connection failure. */
const RECONNECT_DELAY_MS = 20;
/** How long to wait for requests in flight after the measurement ends. */
const DRAIN_MS_MAX = 5_000;
const ERROR_LENGTH_MAX = 200;

/** Runs the load. Client errors are counted, not thrown. */
export async function runLoad(options: LoadOptions): Promise<LoadResult> {
  const load = new Load(options);
  return await load.run();
}

class Load {
  readonly #options: LoadOptions;
  readonly #latencies = new LatencyHistogram();
  /** Per client: its connection, and the start time of its request in flight (0 if none). */
  readonly #connections: (BenchConnection | undefined)[] = [];
  readonly #waitingSince: number[] = [];
  #measuredFrom = Infinity;
  #measuredTo = Infinity;
  #stopping = false;
  #errors = 0;
  #firstError = "";

  constructor(options: LoadOptions) {
    this.#options = options;
  }

  async run(): Promise<LoadResult> {
    const { clients, seconds, warmUpSeconds } = this.#options;
    const all = Promise.all(
      Array.from({ length: clients }, (_, client) => this.#runClient(client)),
    );
    const watch = setInterval(() => this.#closeTimedOut(RESPONSE_MS_MAX), WATCH_PERIOD_MS);
    await delay(warmUpSeconds * 1000);
    this.#measuredFrom = performance.now();
    await delay(seconds * 1000);
    this.#measuredTo = performance.now();
    this.#stopping = true;
    await Promise.race([all, delay(DRAIN_MS_MAX)]);
    clearInterval(watch);
    this.#closeTimedOut(0);
    await all;
    return {
      latencies: this.#latencies,
      seconds: (this.#measuredTo - this.#measuredFrom) / 1000,
      errors: this.#errors,
      firstError: this.#firstError,
    };
  }

  async #runClient(client: number): Promise<void> {
    const { addresses, tls, requests } = this.#options;
    const address = addresses[client % addresses.length] ?? "";
    const source = requests(client, address);
    while (!this.#stopping) {
      try {
        const connection = await BenchConnection.open(address, tls);
        this.#connections[client] = connection;
        using _closed = { [Symbol.dispose]: () => connection.close() };
        while (!this.#stopping) await this.#exchange({ client, connection, source });
      } catch (error) {
        if (!(error instanceof Error)) throw error;
        this.#countError(error.message);
        this.#waitingSince[client] = 0;
        await delay(RECONNECT_DELAY_MS);
      }
    }
  }

  async #exchange(options: {
    readonly client: number;
    readonly connection: BenchConnection;
    readonly source: RequestSource;
  }): Promise<void> {
    const { client, connection, source } = options;
    const request = source.next();
    const start = performance.now();
    this.#waitingSince[client] = start;
    const response = await connection.exchange(request);
    const end = performance.now();
    this.#waitingSince[client] = 0;
    if (isFailure(response)) this.#countError(`${response.status} ${response.body}`);
    else if (start >= this.#measuredFrom && end <= this.#measuredTo) {
      this.#latencies.record(end - start);
    }
  }

  #countError(message: string): void {
    if (this.#stopping) return;
    this.#errors += 1;
    if (this.#firstError === "") this.#firstError = message.slice(0, ERROR_LENGTH_MAX);
  }

  /** Closing a connection makes its pending read fail, and the client counts that error. */
  #closeTimedOut(waitMsMax: number): void {
    const now = performance.now();
    for (const [client, since] of this.#waitingSince.entries()) {
      if (since > 0 && now - since >= waitMsMax) this.#connections[client]?.close();
    }
  }
}
