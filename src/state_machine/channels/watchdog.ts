/**
 * Detects a hung writer from the main thread (crash-loop breaker, A4b). Work inside a single VM step
 * cannot be interrupted, and may never finish. One step may also be legitimate work, such as
 * dropping a huge table, so it may take as long as the whole write may.
 *
 * The threads share memory: at offset 0 an Int32 heartbeat that changes whenever the writer makes
 * progress in an entry, and from offset 8 two Float64 with the entry's index and timeout. The index
 * is 0 between entries, because a commit may wait for the disk indefinitely. The watchdog counts
 * polls, not elapsed time, so a suspended process is not taken for hung.
 */
import { assert } from "../../base/errors/assert.ts";
import type { Clock, Timer } from "../../base/os/clock.ts";
import { WATCHDOG_POLL_MS, WATCHDOG_POLLS_MAX } from "../shared/limits.ts";

/** The index reported for an interactive transaction, which is not a log entry. */
export const NO_ENTRY = -1;

const INDEX_AT = 8;
const SIZE_BYTES = 24;

/** The writer's side. */
export class WriterHeartbeat {
  readonly #beat: Int32Array<SharedArrayBuffer>;
  readonly #entry: Float64Array<SharedArrayBuffer>;

  constructor(memory: SharedArrayBuffer) {
    this.#beat = new Int32Array(memory, 0, 1);
    this.#entry = new Float64Array(memory, INDEX_AT, 2);
  }

  /** Allocates the memory that both threads share. */
  static allocate(): SharedArrayBuffer {
    return new SharedArrayBuffer(SIZE_BYTES);
  }

  /** The running entry; 0 for none. */
  get index(): number {
    return this.#entry[0] ?? 0;
  }

  /** The running entry's `db_timeout`; 0 for none. */
  get timeoutMs(): number {
    return this.#entry[1] ?? 0;
  }

  /** Changes whenever the writer makes progress. */
  get beats(): number {
    return Atomics.load(this.#beat, 0);
  }

  /** Marks the start of an entry, or with 0 its end. */
  enter(index: number, timeoutMs: number): void {
    this.#entry[0] = index;
    this.#entry[1] = timeoutMs;
    this.beat();
  }

  /** Signals progress. */
  beat(): void {
    Atomics.add(this.#beat, 0, 1);
  }
}

export interface WatchdogOptions {
  readonly memory: SharedArrayBuffer;
  readonly clock: Clock;
  /** Called once, with the index of the entry in which the writer hangs. */
  readonly onHung: (index: number) => void;
  /** The time limit of a write without a `db_timeout`. */
  readonly timeLimitMs: () => number;
  /** The poll interval, and the least number of polls without progress that count as a hang. */
  readonly pollMs?: number;
  readonly pollsMax?: number;
}

/** The main thread's side. Polls until it is stopped. */
export class Watchdog {
  readonly #watch: WriterHeartbeat;
  readonly #options: WatchdogOptions;
  #timer: Timer | undefined;
  #seen = { index: 0, beats: 0 };
  #polls = 0;

  constructor(options: WatchdogOptions) {
    this.#watch = new WriterHeartbeat(options.memory);
    this.#options = options;
    this.#arm();
  }

  /** Changes whenever the writer makes progress in an entry. */
  get beats(): number {
    return this.#watch.beats;
  }

  stop(): void {
    this.#timer?.cancel();
  }

  #arm(): void {
    const { clock, pollMs = WATCHDOG_POLL_MS } = this.#options;
    this.#timer = clock.startTimer(pollMs, () => this.#poll());
  }

  #poll(): void {
    const { index, beats, timeoutMs } = this.#watch;
    const isSame = index !== 0 && index === this.#seen.index && beats === this.#seen.beats;
    this.#seen = { index, beats };
    this.#polls = isSame ? this.#polls + 1 : 0;
    const { pollMs = WATCHDOG_POLL_MS, pollsMax = WATCHDOG_POLLS_MAX, timeLimitMs, onHung } =
      this.#options;
    assert(pollsMax > 0, "Watchdog: pollsMax");
    const isLate = this.#polls * pollMs >= (timeoutMs || timeLimitMs());
    if (this.#polls < pollsMax || !isLate) return this.#arm();
    onHung(index);
  }
}
