/**
 * Runs the requests of one stream one after another, however often they arrive, and tells a late one
 * from a repeat. Only the log keeps a transaction from committing twice. This keeps a stray attempt from
 * holding the write lock, or from taking it away.
 */
import type { Clock } from "../../../base/os/clock.ts";
import { STREAMS_MAX } from "./stream_registry.ts";

/** A stream is remembered for at least this long after it could have expired. */
const LATE_MS = 60_000;

/** The latest request of a stream on this node. */
export interface Turn {
  number: number;
  /** `HeldBaton.text` of its response. */
  baton: string | undefined;
  /** Those who wait for it; undefined if it is not running. */
  waiting: (() => void)[] | undefined;
}

/** One per node. */
export class StreamTurns {
  #recent = new Map<string, Turn>();
  #earlier = new Map<string, Turn>();
  #recentUntilMs = 0;
  readonly #options: { readonly clock: Pick<Clock, "monotonicMs">; readonly idleMsMax: number };

  constructor(options: { readonly clock: Pick<Clock, "monotonicMs">; readonly idleMsMax: number }) {
    this.#options = options;
  }

  /** Waits for the stream's running request. @returns undefined if a later one has run; else call `leave`. */
  async enter(stream: string, number: number): Promise<Turn | undefined> {
    const turn = this.#recent.get(stream) ?? this.#earlier.get(stream) ??
      { number, baton: undefined, waiting: undefined };
    const nowMs = this.#options.clock.monotonicMs();
    if (this.#recent.size >= STREAMS_MAX || nowMs >= this.#recentUntilMs) {
      [this.#earlier, this.#recent] = [this.#recent, new Map()];
      this.#recentUntilMs = nowMs + this.#options.idleMsMax + LATE_MS;
    }
    this.#recent.set(stream, turn);
    while (turn.waiting !== undefined) {
      const { waiting } = turn;
      await new Promise<void>((resolve) => waiting.push(resolve));
    }
    if (number < turn.number) return undefined;
    turn.number = number;
    turn.waiting = [];
    return turn;
  }

  leave(turn: Turn): void {
    for (const proceed of turn.waiting ?? []) proceed();
    turn.waiting = undefined;
  }
}
