/**
 * Waits for the applied index: reads that must not run before this node has applied an index.
 * Each has a deadline on the monotonic clock; all of them end when the node stops.
 */
import { OperatingError } from "../../base/errors.ts";
import type { LogIndex } from "../../base/ids.ts";

interface Wait {
  readonly index: LogIndex;
  readonly deadlineMs: number;
  readonly resolve: () => void;
  readonly reject: (error: OperatingError) => void;
}

/** See the file's header. Bounded by the requests in flight, which src/http limits. */
export class AppliedWaits {
  readonly #onWait: () => void;
  #waits: Wait[] = [];

  /** `onWait` is called whenever somebody begins to wait. */
  constructor(onWait: () => void) {
    this.#onWait = onWait;
  }

  get isEmpty(): boolean {
    return this.#waits.length === 0;
  }

  /**
   * Resolves once `advance` has reached `index`.
   * @throws {OperatingError} `timeout` when `deadlineMs` passes first, `canceled` when `signal` aborts.
   */
  until(index: LogIndex, deadlineMs: number, signal?: AbortSignal): Promise<void> {
    return new Promise((resolve, reject) => {
      const wait = { index, deadlineMs, resolve, reject };
      this.#waits.push(wait);
      this.#onWait();
      signal?.addEventListener("abort", () => {
        this.#waits = this.#waits.filter((other) => other !== wait);
        reject(new OperatingError("canceled", "context canceled"));
      }, { once: true });
    });
  }

  /** The node has applied up to `index`. */
  advance(index: LogIndex): void {
    if (this.#waits.length === 0) return;
    const done = this.#waits.filter((wait) => wait.index <= index);
    if (done.length === 0) return;
    this.#waits = this.#waits.filter((wait) => wait.index > index);
    for (const wait of done) wait.resolve();
  }

  /** Ends waits whose deadline has passed. */
  expire(nowMs: number): void {
    const late = this.#waits.filter((wait) => wait.deadlineMs <= nowMs);
    if (late.length === 0) return;
    this.#waits = this.#waits.filter((wait) => wait.deadlineMs > nowMs);
    for (const wait of late) {
      const text = `index ${wait.index}: timeout waiting for fsm`;
      wait.reject(new OperatingError("timeout", text));
    }
  }

  /** Ends all waits with `error`. */
  abandon(error: OperatingError): void {
    const waits = this.#waits;
    this.#waits = [];
    for (const wait of waits) wait.reject(error);
  }
}
