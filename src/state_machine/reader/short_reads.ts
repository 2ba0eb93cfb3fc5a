/**
 * Serves short reads on the main thread, because a round trip to a reader thread costs more than a
 * point read. Reads that arrive in one turn of the event loop run together at its end, in one read
 * transaction. Running each on arrival, between requests, was measured to take twice as long.
 *
 * A read that turns out to be long restarts on a reader thread. All reads go to reader threads when
 * they might not be interruptible: with SQLite extensions, with an unpinned SQLite build, or when
 * the file is on disk.
 */
import { runInBackground } from "../../base/background.ts";
import { OperatingError } from "../../base/errors.ts";
import { NO_EXTENSIONS } from "../../command/extension_list.ts";
import type { QueryRequest } from "../../command/request.ts";
import type { QueryOutcome } from "../../node/ports.ts";
import type { Clock } from "../../os/clock.ts";
import type { FileReserve } from "../../os/deno_workarounds/deno_file_reserve.ts";
import { SHORT_READ_CHARACTERS_MAX } from "../limits.ts";
import type { LiveState } from "../live_state.ts";
import type { ReadGate } from "./read_gate.ts";
import type { ReaderPool } from "./reader_pool.ts";
import type { ShortRead, ShortReader, ShortReadOutcome } from "./short_reader.ts";

interface Waiting extends ShortRead {
  readonly resolve: (outcome: QueryOutcome | Promise<QueryOutcome>) => void;
  readonly reject: (error: unknown) => void;
}

export interface ShortReadsOptions {
  readonly live: LiveState;
  /** The SQLite extensions that the database uses. */
  readonly extensions: string;
  readonly gate: ReadGate;
  /** Runs the reads that are not short. */
  readonly pool: Pick<ReaderPool, "query">;
  readonly clock: Clock;
  /** Lends the file descriptors that opening the connection needs. */
  readonly files: FileReserve;
  readonly onFatal: (error: unknown) => void;
}

/** One instance per live file. */
export class ShortReads {
  readonly #options: ShortReadsOptions;
  readonly #isPossible: boolean;
  #waiting: Waiting[] = [];
  #reader: ShortReader | undefined;
  #isClosed = false;

  constructor(options: ShortReadsOptions) {
    const { live: { library, isRam }, extensions } = options;
    this.#options = options;
    this.#isPossible = library.isPinned && isRam && extensions === NO_EXTENSIONS;
  }

  /** Number of reads that have not run yet. */
  get waiting(): number {
    return this.#waiting.length;
  }

  /** Same contract as `ReaderPool.query`. */
  query(
    request: QueryRequest,
    options: { readonly unified: boolean },
  ): Promise<QueryOutcome> {
    if (!this.#isPossible || request.body.text.length > SHORT_READ_CHARACTERS_MAX) {
      return this.#options.pool.query(request, options);
    }
    return new Promise((resolve, reject) => {
      if (this.#waiting.length === 0) this.#begin();
      this.#waiting.push({ request, isUnified: options.unified, resolve, reject });
    });
  }

  /** Cancels a read that has not run yet. The reader pool does not know about it at this point. */
  cancel(id: number): void {
    const place = this.#waiting.findIndex(({ request }) => request.id === id);
    const [canceled] = place < 0 ? [] : this.#waiting.splice(place, 1);
    canceled?.reject(new OperatingError("canceled", "context canceled"));
  }

  /** Waits until every queued read has run or moved to the pool. */
  async finish(): Promise<void> {
    while (this.#waiting.length > 0) await this.#options.clock.sleep(0);
  }

  /** Closes the connection. Reads that are still queued go to the pool. */
  close(): void {
    this.#isClosed = true;
    this.#reader?.close();
    this.#reader = undefined;
  }

  #begin(): void {
    if (this.#reader !== undefined) {
      this.#options.clock.atEndOfTurn(() => this.#runAll());
      return;
    }
    // Imported on the first read: the module takes several megabytes and more than one turn to
    // load.
    const loading = import("./short_reader.ts").then(({ ShortReader }) => {
      if (!this.#isClosed) this.#reader ??= new ShortReader(this.#options);
      this.#runAll();
    });
    runInBackground(loading, this.#options.onFatal);
  }

  #runAll(): void {
    const waiting = this.#waiting;
    this.#waiting = [];
    let outcomes: readonly ShortReadOutcome[] = [];
    try {
      if (!this.#options.gate.isClosed) outcomes = this.#reader?.runAll(waiting) ?? [];
    } catch (error) {
      return this.#options.onFatal(error);
    }
    waiting.forEach((each, place) => this.#settle(each, outcomes[place]));
  }

  #settle(
    { request, isUnified, resolve, reject }: Waiting,
    outcome: ShortReadOutcome,
  ): void {
    if (outcome instanceof OperatingError) return reject(outcome);
    if (outcome !== undefined) return resolve(outcome);
    try {
      resolve(this.#options.pool.query(request, { unified: isUnified }));
    } catch (error) {
      reject(error);
    }
  }
}
