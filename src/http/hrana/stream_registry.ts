/** The streams that this node holds between their requests, by baton. An idle one expires. */
import type { Clock, Timer } from "../../os/clock.ts";
import type { HranaStream } from "./stream.ts";

/** Limits on the number of held streams, and on the total length of their SQL texts. */
export const STREAMS_MAX = 10_000;
const CHARACTERS_MAX = 64 * 1024 * 1024;

interface Waiting {
  readonly stream: HranaStream;
  readonly characters: number;
  readonly timer: Timer;
}

export class StreamRegistry {
  readonly #clock: Clock;
  readonly #idleMsMax: number;
  readonly #waiting = new Map<string, Waiting>();
  #characters = 0;

  constructor({ clock, idleMsMax }: { readonly clock: Clock; readonly idleMsMax: number }) {
    this.#clock = clock;
    this.#idleMsMax = idleMsMax;
  }

  /** Whether a stream that is not held yet must not begin to need it. */
  get isFull(): boolean {
    return this.#waiting.size >= STREAMS_MAX || this.#characters >= CHARACTERS_MAX;
  }

  keep(baton: string, stream: HranaStream): void {
    const { characters } = stream;
    const timer = this.#clock.startTimer(this.#idleMsMax, () => this.take(baton)?.close());
    this.#waiting.set(baton, { stream, characters, timer });
    this.#characters += characters;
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
