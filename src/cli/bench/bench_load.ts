/**
 * Closed-loop load: each of N clients sends a request, waits for the response, checks it and sends
 * the next. A warm-up precedes the measurement, and requests that start during it are not counted.
 * The measurement ends with the last response, so a slow or failed last request counts like any other.
 */
import { createHistogram, type Histogram } from "node:perf_hooks";
import { setTimeout as delay } from "node:timers/promises";
import { BenchConnection, type BenchTls, isFailure } from "./bench_connection.ts";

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
  /** A request with no response within this time counts as an error, and its connection is closed. */
  readonly timeoutMs?: number;
  /** Creates the request source for client number `client`, which connects to `address`. */
  readonly requests: (client: number, address: string) => RequestSource;
}

export interface LoadResult {
  /** In nanoseconds, to three significant digits. */
  readonly latencies: Histogram;
  readonly seconds: number;
  readonly errors: number;
  /** The first error response or connection failure; "" if there was none. */
  readonly firstError: string;
}

const TIMEOUT_MS_DEFAULT = 30_000;
const WATCH_PERIOD_MS = 1_000;
/** Delay before a client reconnects after a connection failure. */
const RECONNECT_DELAY_MS = 20;
const ERROR_LENGTH_MAX = 200;

/** Runs the load. Client errors are counted, not thrown. */
export async function runLoad(options: LoadOptions): Promise<LoadResult> {
  const load = new Load(options);
  return await load.run();
}

class Load {
  readonly #options: LoadOptions;
  readonly #latencies = createHistogram();
  /** Per client: its connection, and the start time of its request in flight (0 if none). */
  readonly #connections: (BenchConnection | undefined)[] = [];
  readonly #waitingSince: number[] = [];
  readonly #timeoutMs: number;
  readonly #measuredFrom: number;
  readonly #sendUntil: number;
  #lastSuccess = 0;
  #errors = 0;
  #firstError = "";

  constructor(options: LoadOptions) {
    this.#options = options;
    this.#timeoutMs = options.timeoutMs ?? TIMEOUT_MS_DEFAULT;
    this.#measuredFrom = performance.now() + options.warmUpSeconds * 1000;
    this.#sendUntil = this.#measuredFrom + options.seconds * 1000;
  }

  async run(): Promise<LoadResult> {
    const { clients, seconds } = this.#options;
    const watch = setInterval(() => this.#closeTimedOut(), WATCH_PERIOD_MS);
    await Promise.all(Array.from({ length: clients }, (_, client) => this.#runClient(client)));
    clearInterval(watch);
    return {
      latencies: this.#latencies,
      seconds: Math.max(seconds, (this.#lastSuccess - this.#measuredFrom) / 1000),
      errors: this.#errors,
      firstError: this.#firstError,
    };
  }

  /** Records at least one latency or error, however slow the server is. */
  async #runClient(client: number): Promise<void> {
    const { addresses, tls, requests } = this.#options;
    const address = addresses[client % addresses.length] ?? "";
    const source = requests(client, address);
    do {
      try {
        const connection = await BenchConnection.open(address, tls);
        this.#connections[client] = connection;
        using _closed = { [Symbol.dispose]: () => connection.close() };
        let isLast = false;
        while (!isLast) isLast = await this.#exchange({ client, connection, source });
      } catch (error) {
        if (!(error instanceof Error)) throw error;
        this.#countError(
          this.#isOverdue(client)
            ? `No response within ${this.#timeoutMs / 1000} s`
            : error.message,
        );
        this.#waitingSince[client] = 0;
        await delay(RECONNECT_DELAY_MS);
      }
    } while (performance.now() < this.#sendUntil);
  }

  /** @returns whether this was the client's last request. */
  async #exchange(options: {
    readonly client: number;
    readonly connection: BenchConnection;
    readonly source: RequestSource;
  }): Promise<boolean> {
    const { client, connection, source } = options;
    const request = source.next();
    const start = performance.now();
    this.#waitingSince[client] = start;
    const response = await connection.exchange(request);
    const end = performance.now();
    this.#waitingSince[client] = 0;
    const isMeasured = start >= this.#measuredFrom;
    if (isFailure(response)) this.#countError(`${response.status} ${response.body}`);
    else if (isMeasured) {
      this.#latencies.record(Math.max(1, Math.round((end - start) * 1e6)));
      this.#lastSuccess = end;
    }
    return isMeasured && end >= this.#sendUntil;
  }

  #countError(message: string): void {
    this.#errors += 1;
    if (this.#firstError === "") this.#firstError = message.slice(0, ERROR_LENGTH_MAX);
  }

  /** Closing a connection makes its pending read fail, and the client counts that error. */
  #closeTimedOut(): void {
    for (const [client, connection] of this.#connections.entries()) {
      if (this.#isOverdue(client)) connection?.close();
    }
  }

  #isOverdue(client: number): boolean {
    const since = this.#waitingSince[client] ?? 0;
    return since > 0 && performance.now() - since >= this.#timeoutMs;
  }
}
