/**
 * A node's write queues: one for each database that has queued writes, so that a database whose
 * writes wait or are retried delays no other. Together they may hold a few times as much as one.
 */
import { formatDuration } from "../../../base/formats/duration.ts";
import { scaledLimit } from "../../../base/os/deno_memory_budget.ts";
import { OperatingError } from "../../../base/errors/errors.ts";
import type { StatusTree } from "../../../base/telemetry/status_tree.ts";
import { ALL_QUEUES_BYTES_MAX, ALL_QUEUES_CAPACITIES } from "../limits.ts";
import {
  type QueuedWrite,
  type QueueRequest,
  type SharedQueueState,
  WriteQueue,
  type WriteQueueOptions,
} from "./write_queue.ts";

export class WriteQueues {
  readonly #options: WriteQueueOptions;
  readonly #shared: SharedQueueState;
  /** The first request gets the next number. */
  readonly #startNumber: bigint;
  /** By database id, each with the number of its requests that have not settled. */
  readonly #queues = new Map<number | undefined, { readonly queue: WriteQueue; count: number }>();
  /** The number and the total length of those requests. */
  #count = 0;
  #characters = 0;
  #isStopping = false;

  constructor(options: WriteQueueOptions) {
    this.#options = options;
    this.#startNumber = BigInt(options.clock.wallMs()) * 1_000_000n;
    this.#shared = { lastSequenceNumber: this.#startNumber, spaceRefusal: undefined };
  }

  /** @see WriteQueue.submit */
  async submit(request: QueueRequest): Promise<QueuedWrite> {
    const [id, { length }] = [request.database?.id, request.text];
    const countMax = ALL_QUEUES_CAPACITIES * this.#options.settings.capacity;
    if (this.#count >= countMax || this.#characters >= scaledLimit(ALL_QUEUES_BYTES_MAX)) {
      throw new OperatingError(
        "overloaded",
        `Write queue is full: ${this.#count} requests are waiting`,
      );
    }
    const own = this.#queues.get(id) ??
      { queue: new WriteQueue(this.#options, this.#shared), count: 0 };
    this.#queues.set(id, own);
    if (this.#isStopping) own.queue.onShutdown();
    own.count++;
    this.#count++;
    this.#characters += length;
    const release = (): void => {
      this.#count--;
      this.#characters -= length;
      // During a shutdown, `flush` still needs the queue's count of failed requests.
      if (--own.count === 0 && !this.#isStopping) this.#queues.delete(id);
    };
    try {
      const queued = await own.queue.submit(request);
      queued.done.promise.then(release, release);
      return queued;
    } catch (error) {
      release();
      throw error;
    }
  }

  /**
   * Waits until a request is written.
   * @returns false if `timeoutMs` elapses first.
   * @throws the error that its batch failed with.
   */
  async written(queued: QueuedWrite, options: { readonly timeoutMs: number }): Promise<boolean> {
    const { promise, resolve } = Promise.withResolvers<"late">();
    const timer = this.#options.clock.startTimer(options.timeoutMs, () => resolve("late"));
    try {
      return await Promise.race([queued.done.promise, promise]) !== "late";
    } finally {
      timer.cancel();
    }
  }

  /** @see WriteQueue.onShutdown */
  onShutdown(): void {
    this.#isStopping = true;
    for (const { queue } of this.#queues.values()) queue.onShutdown();
  }

  /** @see WriteQueue.flush */
  async flush(timeoutMs: number): Promise<number> {
    this.#isStopping = true;
    const counts = await Promise.all(
      this.#queues.values().map(({ queue }) => queue.flush(timeoutMs)),
    );
    return counts.reduce((sum, each) => sum + each, 0);
  }

  /** The queues' section of /status. All requests up to its sequence number have settled. */
  stats(): StatusTree {
    const { batchSize, capacity, timeoutMs } = this.#options.settings;
    let settled = this.#shared.lastSequenceNumber;
    for (const { queue: { oldestNumber } } of this.#queues.values()) {
      if (oldestNumber !== undefined && oldestNumber <= settled) settled = oldestNumber - 1n;
    }
    return {
      batch_size: batchSize,
      max_size: capacity,
      sequence_number: settled === this.#startNumber ? 0n : settled,
      timeout: formatDuration(timeoutMs),
    };
  }
}
