/**
 * Has short reads answered on the main thread: a message to a reader thread and back costs more than a point read does.
 * Those that come in one turn of the event loop are run together at its end, in one snapshot. Run as they come, between
 * the requests, they took twice as long.
 *
 * What turns out to be longer is left to the reader threads, which begin anew with it; and so is everything where nothing
 * would end it: with extensions of SQLite, with another build of it, and with a file that has to be read from a disk.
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

/** What a main thread needs to read by itself. */
export interface ShortReadsOptions {
  readonly live: LiveState;
  /** Of SQLite, that the file is used with. */
  readonly extensions: string;
  readonly gate: ReadGate;
  /** Takes what is not for here. */
  readonly pool: Pick<ReaderPool, "query">;
  readonly clock: Clock;
  /** What the connection needs while it is opened. */
  readonly files: FileReserve;
  readonly onFatal: (error: unknown) => void;
}

/** See the file's header. One per live file. */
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

  /** Reads that have not had their turn. */
  get waiting(): number {
    return this.#waiting.length;
  }

  /** As `ReaderPool.query`. */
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

  /** Ends a read that has not had its turn: the reader threads, which it may come to, do not know of it yet. */
  cancel(id: number): void {
    const place = this.#waiting.findIndex(({ request }) => request.id === id);
    const [canceled] = place < 0 ? [] : this.#waiting.splice(place, 1);
    canceled?.reject(new OperatingError("canceled", "context canceled"));
  }

  /** Waits until all have had their turn. */
  async finish(): Promise<void> {
    while (this.#waiting.length > 0) await this.#options.clock.sleep(0);
  }

  /** Closes the connection. What still waits goes to the pool. */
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
    // Loaded with the first read: it takes some MB, and more time than a turn.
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
