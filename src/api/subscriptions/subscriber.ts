/** The part that all subscriptions share: waiting, heartbeats and the end. */
import { OperatingError } from "../../base/errors/errors.ts";
import type { Message } from "../../command/subscription.ts";
import type { Subscription } from "../../node/ports/subscription.ts";
import { HEARTBEAT_MS } from "./limits.ts";

/** One subscriber's position in what it follows. */
export interface Cursor {
  /**
   * Undefined if there is nothing new. The cursor then calls `wake` when there may be.
   * @throws {OperatingError} that ends the stream.
   */
  poll(wake: () => void): Message | Promise<Message | undefined> | undefined;
  heartbeat(): Message;
  close(): void;
}

export class Subscriber implements Subscription {
  requiredCluster: string | undefined;
  readonly #cursor: Cursor;
  readonly #onClose: () => void;
  #resume: (() => void) | undefined;
  #isWoken = false;
  /** How long the client has waited for the next message. */
  #quietMs = 0;
  #reason: OperatingError | undefined;
  #isClosed = false;

  constructor(cursor: Cursor, onClose: () => void) {
    this.#cursor = cursor;
    this.#onClose = onClose;
  }

  async next(): Promise<Message> {
    for (this.#quietMs = 0;;) {
      if (this.#reason !== undefined) throw this.#reason;
      this.#isWoken = false;
      const message = await this.#cursor.poll(this.#wake);
      if (message !== undefined) return message;
      if (this.#quietMs >= HEARTBEAT_MS) return this.#cursor.heartbeat();
      if (!this.#isWoken) await new Promise<void>((resolve) => this.#resume = resolve);
    }
  }

  onTick(elapsedMs: number): void {
    this.#quietMs += elapsedMs;
    if (this.#quietMs >= HEARTBEAT_MS) this.#wake();
  }

  /** Ends the stream with a reason. */
  end(reason: OperatingError): void {
    this.#reason ??= reason;
    this.#wake();
    if (this.#isClosed) return;
    this.#isClosed = true;
    this.#cursor.close();
    this.#onClose();
  }

  close(): void {
    this.end(new OperatingError("canceled", "The client has disconnected"));
  }

  readonly #wake = (): void => {
    this.#isWoken = true;
    this.#resume?.();
    this.#resume = undefined;
  };
}

/** The subscribers that wait for one source. */
export class Waiters {
  readonly #wakes = new Set<() => void>();

  get isEmpty(): boolean {
    return this.#wakes.size === 0;
  }

  add(wake: () => void): undefined {
    this.#wakes.add(wake);
  }

  delete(wake: (() => void) | undefined): void {
    if (wake !== undefined) this.#wakes.delete(wake);
  }

  wakeAll(): void {
    const wakes = [...this.#wakes];
    this.#wakes.clear();
    for (const wake of wakes) wake();
  }
}
