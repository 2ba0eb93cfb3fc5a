/**
 * Reads waiting for this node to apply a given index. Each has a deadline on the monotonic clock,
 * and all fail when the node stops.
 */
import { OperatingError } from "../../../base/errors/errors.ts";
import type { LogIndex } from "../../../base/names/ids.ts";

interface Wait {
  readonly index: LogIndex;
  readonly deadlineMs: number;
  readonly resolve: () => void;
  readonly reject: (error: OperatingError) => void;
}

/** Bounded by the number of requests in flight, which src/api/http limits. */
export class AppliedWaiters {
  readonly #onWait: () => void;
  #waits: Wait[] = [];

  /** `onWait` is called whenever a read starts waiting. */
  constructor(onWait: () => void) {
    this.#onWait = onWait;
  }

  get isEmpty(): boolean {
    return this.#waits.length === 0;
  }

  /**
   * Resolves once `advance` has reached `index`.
   * @throws {OperatingError} `timeout` when `deadlineMs` passes first, `canceled` when `signal`
   * aborts.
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

  /** Resolves the waits for indexes up to `index`, which is now applied. */
  advance(index: LogIndex): void {
    if (this.#waits.length === 0) return;
    const done = this.#waits.filter((wait) => wait.index <= index);
    if (done.length === 0) return;
    this.#waits = this.#waits.filter((wait) => wait.index > index);
    for (const wait of done) wait.resolve();
  }

  /** Rejects the waits whose deadline has passed. */
  expire(nowMs: number): void {
    const late = this.#waits.filter((wait) => wait.deadlineMs <= nowMs);
    if (late.length === 0) return;
    this.#waits = this.#waits.filter((wait) => wait.deadlineMs > nowMs);
    for (const wait of late) {
      const text = `index ${wait.index}: timeout waiting for fsm`;
      wait.reject(new OperatingError("timeout", text));
    }
  }

  /** Rejects all waits with `error`. */
  abandon(error: OperatingError): void {
    const waits = this.#waits;
    this.#waits = [];
    for (const wait of waits) wait.reject(error);
  }
}
