/**
 * The streams that this node holds between their requests, by baton. An idle one expires. So does the
 * transaction of one whose latest request came through a node that is lost or has given up on it,
 * and one that keeps writers waiting after the loss of any node.
 */
import { addBounded } from "../../../base/collections/bounded_set.ts";
import { formatDuration } from "../../../base/formats/duration.ts";
import { InterruptedError, OperatingError } from "../../../base/errors/errors.ts";
import type { StreamsPort } from "../../../node/ports/clients.ts";
import type { Clock, Timer } from "../../../base/os/clock.ts";
import { pagedResultBytesMax } from "../../../base/os/deno_memory.ts";
import type { HranaStream } from "../stream/stream.ts";

/** Limits on the number of held streams, and on the total length of their SQL texts. */
export const STREAMS_MAX = 10_000;
const CHARACTERS_MAX = 64 * 1024 * 1024;

/** The paged results of all streams may total this many of the largest. */
const PAGED_RESULTS_MAX = 2;
const TOO_MANY_PAGES = "too many large results wait for their clients: begin it again";

/** How many revoked batons are remembered. Their requests arrive within seconds, or never. */
const REVOKED_MAX = 10_000;

const RELAY_LOST = "the node that served its client was lost: begin it again";
const PAUSED = "it was idle while others waited, and a node was lost: begin it again";

interface Waiting {
  readonly stream: HranaStream;
  readonly characters: number;
  readonly pagedBytes: number;
  readonly untilMs: number;
  /** @see StreamsPort.leadingTerm */
  readonly term: number | undefined;
  readonly endPause: (() => void) | undefined;
}

export class StreamRegistry {
  readonly #clock: Clock;
  readonly #idleMsMax: number;
  /** One for all streams, which costs less than starting a timer for each request. */
  #timer: Timer | undefined;
  /** In the order of their expiry. */
  readonly #waiting = new Map<string, Waiting>();
  #characters = 0;
  #pagedBytes = 0;
  readonly #host: Pick<StreamsPort, "relayLeases" | "leadingTerm">;
  /** The streams whose latest request came through another node, with the baton of that request. */
  readonly #relayed = new Map<
    HranaStream,
    { readonly baton: string; readonly endLease: () => void }
  >();
  readonly #revoked = new Set<string>();
  /** The batons that have expired unused: alone, and followed by the term in which this node has made them. */
  readonly #expired = new Set<string>();

  constructor({ clock, idleMsMax, host }: {
    readonly clock: Clock;
    readonly idleMsMax: number;
    readonly host: Pick<StreamsPort, "relayLeases" | "leadingTerm">;
  }) {
    this.#clock = clock;
    this.#idleMsMax = idleMsMax;
    this.#host = host;
  }

  /** Whether a stream that is not held yet must not begin to need it. */
  get isFull(): boolean {
    return this.#waiting.size >= STREAMS_MAX || this.#characters >= CHARACTERS_MAX;
  }

  keep(baton: string, stream: HranaStream): void {
    if (stream.pagedBytes > 0 && !this.#hasSpaceFor(stream)) {
      stream.abortTransaction(new OperatingError("overloaded", TOO_MANY_PAGES));
    }
    const [{ characters }, { pagedBytes }] = [stream.stored, stream];
    this.#waiting.set(baton, {
      stream,
      characters,
      pagedBytes,
      untilMs: this.#clock.monotonicMs() + this.#idleMsMax,
      term: this.#host.leadingTerm,
      endPause: stream.keepsLock
        ? this.#host.relayLeases.watchPause(() => abort(stream, PAUSED))
        : undefined,
    });
    this.#characters += characters;
    this.#pagedBytes += pagedBytes;
    this.#timer ??= this.#clock.startTimer(this.#idleMsMax, () => this.#expire());
  }

  #hasSpaceFor({ pagedBytes }: HranaStream): boolean {
    return this.#pagedBytes + pagedBytes <= PAGED_RESULTS_MAX * pagedResultBytesMax();
  }

  #expire(): void {
    for (const [baton, { stream, untilMs, term }] of this.#waiting) {
      const leftMs = untilMs - this.#clock.monotonicMs();
      if (leftMs > 0) {
        this.#timer = this.#clock.startTimer(Math.ceil(leftMs), () => this.#expire());
        return;
      }
      this.take(baton, stream.database);
      const limit = `${formatDuration(this.#idleMsMax)} (--transaction-idle-timeout)`;
      stream.abortTransaction(new OperatingError("timeout", `it was idle for over ${limit}`));
      stream.close();
      addBounded(this.#expired, baton, 2 * STREAMS_MAX);
      if (term !== undefined) addBounded(this.#expired, `${baton} ${term}`, 2 * STREAMS_MAX);
    }
    this.#timer = undefined;
  }

  /** Whether the stream of this baton was closed because it was idle. */
  hasExpired(baton: string): boolean {
    return this.#expired.has(baton);
  }

  /** Whether the baton has expired here, and no other leader can have continued from it. */
  isUnused(baton: string): boolean {
    return this.#expired.has(`${baton} ${this.#host.leadingTerm}`);
  }

  /** Like `take`, but the baton stays valid. */
  find(baton: string, database?: number): HranaStream | undefined {
    const stream = this.#waiting.get(baton)?.stream;
    return stream?.database === database ? stream : undefined;
  }

  /** Consumes a baton. @returns its stream, or undefined if the baton is unknown or expired. */
  take(baton: string, database?: number): HranaStream | undefined {
    const found = this.#waiting.get(baton);
    if (found === undefined || found.stream.database !== database) return undefined;
    found.endPause?.();
    if (this.#relayed.has(found.stream)) this.#host.relayLeases.poll();
    this.endRelay(found.stream);
    found.stream.abandonment = undefined;
    this.#waiting.delete(baton);
    this.#characters -= found.characters;
    this.#pagedBytes -= found.pagedBytes;
    return found.stream;
  }

  /** Ties the stream's transaction to `relay` until `endRelay`, or until the stream is taken again. */
  beginRelay(
    stream: HranaStream,
    { baton, relay }: { readonly baton: string; readonly relay: number },
  ): void {
    const endLease = this.#host.relayLeases.grant(relay, () => abort(stream));
    this.#relayed.set(stream, { baton, endLease });
  }

  endRelay(stream: HranaStream): void {
    this.#relayed.get(stream)?.endLease();
    this.#relayed.delete(stream);
  }

  /** Rolls back what a relayed request with this baton has begun, or refuses it if it is late. */
  revoke(baton: string): void {
    addBounded(this.#revoked, baton, REVOKED_MAX);
    for (const [stream, relayed] of this.#relayed) if (relayed.baton === baton) abort(stream);
  }

  isRevoked(baton: string): boolean {
    return this.#revoked.has(baton);
  }
}

function abort(stream: HranaStream, reason = RELAY_LOST): void {
  stream.abandonment = new InterruptedError(reason);
  stream.abortTransaction(stream.abandonment);
}
