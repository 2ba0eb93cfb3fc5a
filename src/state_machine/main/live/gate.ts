/**
 * Holds callers back during work that must run alone, and then lets them pass in order of arrival.
 * An open gate costs a caller only the test in this line:
 *
 *     if (gate.isClosed) await gate.wait();
 *
 * Invariant: from that line to the caller's next `await`, no such work is running.
 */
import { runInBackground } from "../../../base/async/background.ts";

interface Waiter {
  readonly work?: () => Promise<void>;
  readonly resolve: () => void;
  readonly reject: (error: unknown) => void;
}

export class Gate {
  readonly #queue: Waiter[] = [];
  #failure: { readonly error: unknown } | undefined;

  /** Stays true until the last waiter has passed, so that no new caller overtakes one. */
  get isClosed(): boolean {
    return this.#queue.length > 0;
  }

  /** Await the result directly: the next waiter passes one microtask later. */
  wait(): Promise<void> {
    return new Promise((resolve, reject) => this.#add({ resolve, reject }));
  }

  /** Runs `work` after all earlier callers have passed. If it fails, all later ones get its error. */
  closeFor(work: () => Promise<void>): Promise<void> {
    return new Promise((resolve, reject) => this.#add({ work, resolve, reject }));
  }

  #add(waiter: Waiter): void {
    if (this.#failure !== undefined) return waiter.reject(this.#failure.error);
    this.#queue.push(waiter);
    if (this.#queue.length > 1) return;
    runInBackground(this.#admitAll(), (error) => {
      this.#failure = { error };
      for (const { reject } of this.#queue) reject(error);
    });
  }

  async #admitAll(): Promise<void> {
    for (const { work, resolve } of this.#queue) {
      if (work !== undefined) await work();
      resolve();
      await Promise.resolve();
    }
    this.#queue.length = 0;
  }
}
