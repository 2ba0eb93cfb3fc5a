/**
 * Detects that the client of a running query has disconnected, so that the query can be canceled.
 *
 * Works around a performance defect of Deno 2.9.11: accessing `request.signal` doubles the cost of a
 * short request (9 µs measured). Watching therefore starts only after DISCONNECT_WATCH_DELAY_MS. Nothing
 * is missed, because the signal also reports an earlier disconnect. hangup_poller.ts covers the
 * disconnects that Deno's signal does not report at all.
 */
import type { DelayedCalls } from "../shared/delayed_calls.ts";
import type { Exchange } from "../shared/exchange.ts";

/** Watches one request, from construction until `end`. */
export class DisconnectWatch {
  readonly #delays: DelayedCalls;
  readonly #exchange: Pick<Exchange, "request" | "client">;
  readonly #onDisconnect: () => void;
  #delay: number;
  #stopListening: (() => void) | undefined;
  #isDisconnected = false;

  /**
   * After a disconnect, `onDisconnect` is called repeatedly until `end`, because the query may
   * still be waiting for a leader and only start later. It must not throw.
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

  /** Whether a disconnect was detected. */
  get isDisconnected(): boolean {
    return this.#isDisconnected;
  }

  /** Stops watching. Must be called before responding, because responding aborts the signal. */
  end(): void {
    this.#delays.cancel(this.#delay);
    this.#stopListening?.();
  }

  #listen(): void {
    const { request: { signal }, client } = this.#exchange;
    if (signal.aborted) return this.#notify();
    const onDisconnect = (): void => {
      this.#stopListening?.();
      this.#notify();
    };
    signal.addEventListener("abort", onDisconnect, { once: true });
    const unwatch = client?.watch?.(onDisconnect);
    this.#stopListening = () => {
      signal.removeEventListener("abort", onDisconnect);
      unwatch?.();
    };
  }

  readonly #notify = (): void => {
    this.#isDisconnected = true;
    this.#onDisconnect();
    this.#delay = this.#delays.add(this.#notify);
  };
}
