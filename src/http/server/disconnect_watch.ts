/**
 * Notices when the client of a running query goes away, so that the query can end. Watching begins only after
 * DISCONNECT_WATCH_DELAY_MS: using a request's signal doubles the cost of a short request (9 µs measured), and the
 * signal still tells later of a client that left before.
 */
import type { DelayedCalls } from "./delayed_calls.ts";
import type { Exchange } from "../exchange.ts";

/** Watches one request from its construction until `end`. */
export class DisconnectWatch {
  readonly #delays: DelayedCalls;
  readonly #exchange: Pick<Exchange, "request" | "client">;
  readonly #onDisconnect: () => void;
  #delay: number;
  #stopListening: (() => void) | undefined;
  #isGone = false;

  /**
   * `onDisconnect` is called until `end`, again and again: what the request has asked for may still wait for a leader,
   * and begin only then. It must not throw.
   */
  constructor(options: {
    readonly delays: DelayedCalls;
    readonly exchange: Pick<Exchange, "request" | "client">;
    readonly onDisconnect: () => void;
  }) {
    this.#delays = options.delays;
    this.#exchange = options.exchange;
    this.#onDisconnect = options.onDisconnect;
    this.#delay = this.#delays.add(() => this.#listen());
  }

  /** Whether the client was seen to have gone. */
  get isGone(): boolean {
    return this.#isGone;
  }

  /** Stops watching. To be called before the request is answered, since answering aborts the signal. */
  end(): void {
    this.#delays.cancel(this.#delay);
    this.#stopListening?.();
  }

  #listen(): void {
    const { request: { signal }, client } = this.#exchange;
    if (signal.aborted) return this.#tell();
    const onDisconnect = (): void => {
      this.#stopListening?.();
      this.#tell();
    };
    signal.addEventListener("abort", onDisconnect, { once: true });
    const unwatch = client?.watch?.(onDisconnect);
    this.#stopListening = () => {
      signal.removeEventListener("abort", onDisconnect);
      unwatch?.();
    };
  }

  readonly #tell = (): void => {
    this.#isGone = true;
    this.#onDisconnect();
    this.#delay = this.#delays.add(this.#tell);
  };
}
