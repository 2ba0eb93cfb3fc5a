/**
 * Open Hrana streams, indexed by baton. A baton is an unguessable single-use token with which a
 * client continues its stream; each response carries a new one. An idle stream expires.
 *
 * Streams without state are not stored. Many clients return to a stream after minutes, and some
 * would fail permanently if it had expired. The baton of such a stream opens a new stream, at any
 * time and on any node.
 */
import type { Clock, Timer } from "../../os/clock.ts";
import type { Entropy } from "../../os/entropy.ts";
import type { HranaStream } from "./stream.ts";

/** How long an idle stream is kept. */
export const STREAM_IDLE_MS_MAX = 10_000;

/** Limits on the number and total size of stored streams. Beyond them a stream is closed. */
const STREAMS_MAX = 10_000;
const CHARACTERS_MAX = 64 * 1024 * 1024;

const BATON_BYTES = 16;

/** The prefix of the batons of streams without state. */
const EMPTY = "empty-";

interface Waiting {
  readonly stream: HranaStream;
  readonly characters: number;
  readonly timer: Timer;
}

/** Whether a baton belongs to a stream without state, and so opens a new stream. */
export function isStatelessBaton(baton: string): boolean {
  return baton.startsWith(EMPTY);
}

/** The streams that are waiting for their client's next request. */
export class HranaStreams {
  readonly #clock: Clock;
  readonly #waiting = new Map<string, Waiting>();
  readonly #entropy: Entropy;
  #characters = 0;

  constructor({ clock, entropy }: { readonly clock: Clock; readonly entropy: Entropy }) {
    this.#clock = clock;
    this.#entropy = entropy;
  }

  /** Stores a stream until its next request. @returns its baton, or undefined if it is closed. */
  keep(stream: HranaStream): string | undefined {
    if (stream.isClosed) return undefined;
    const baton = this.#entropy.bytes(BATON_BYTES).toHex();
    if (stream.isEmpty) return EMPTY + baton;
    const { characters } = stream;
    const isFull = this.#waiting.size >= STREAMS_MAX ||
      this.#characters + characters > CHARACTERS_MAX;
    if (isFull) {
      stream.close();
      return undefined;
    }
    const timer = this.#clock.startTimer(STREAM_IDLE_MS_MAX, () => this.take(baton)?.close());
    this.#waiting.set(baton, { stream, characters, timer });
    this.#characters += characters;
    return baton;
  }

  /** Consumes a baton. @returns its stream, or undefined if the baton is unknown or expired. */
  take(baton: string): HranaStream | undefined {
    const found = this.#waiting.get(baton);
    if (found === undefined) return undefined;
    found.timer.cancel();
    this.#waiting.delete(baton);
    this.#characters -= found.characters;
    return found.stream;
  }
}
